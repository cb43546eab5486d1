//! Reads and writes amounts of an asset, exactly and without floating point.

/// What people put between groups of three digits, apart from commas and points.
const SPACES: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

/// Reads an amount as people write it, and returns it in the asset's smallest unit.
pub(crate) fn read(text: &str, decimals: u32) -> Result<u128, String> {
    let text = text.trim();
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    let shown: String = text.chars().take(60).collect();
    let malformed = || format!("{shown:?} is not an amount: write a number such as 1250.50");
    // The last comma or point is the decimal mark, unless it occurs more than once.
    let mark = text.rfind([',', '.']);
    let mark = mark.filter(|at| text.matches(&text[*at..=*at]).count() == 1);
    let (whole, part) = mark.map_or((text, "0"), |at| (&text[..at], &text[at + 1..]));
    let is_first_group =
        |group: &str| is_digits(group) && group.len() <= 3 && !group.starts_with('0');
    if is_first_group(whole) && part.len() == 3 && is_digits(part) && text.contains(',') {
        return Err(format!(
            "{shown:?} is ambiguous, because its comma may separate thousands or decimals: write \
             {whole}{part} or {whole}.{part}0"
        ));
    }
    let digits = match whole.chars().find(|c| !c.is_ascii_digit()) {
        None => whole.to_owned(),
        Some(gap) => {
            let groups: Vec<&str> = whole.split(gap).collect();
            let is_grouped = (gap == ',' || gap == '.' || SPACES.contains(&gap))
                && is_first_group(groups[0])
                && groups[1..].iter().all(|it| is_digits(it) && it.len() == 3);
            is_grouped.then(|| groups.concat()).ok_or_else(malformed)?
        }
    };
    if !is_digits(&digits) || !is_digits(part) {
        return Err(malformed());
    }
    let (part, decimals) = (part.trim_end_matches('0'), decimals as usize);
    if part.len() > decimals {
        let found = part.len();
        return Err(format!(
            "{shown:?} has {found} decimals, but the asset has only {decimals}"
        ));
    }
    let units = format!("{digits}{part:0<decimals$}").parse();
    units.map_err(|_| format!("{shown:?} is too large"))
}

/// Writes an amount with a decimal point and without separators.
pub(crate) fn write(units: u128, decimals: u32) -> String {
    let decimals = decimals as usize;
    let digits = format!("{units:0>width$}", width = decimals + 1);
    let (whole, part) = digits.split_at(digits.len() - decimals);
    match part.trim_end_matches('0') {
        "" => whole.to_owned(),
        // An amount of money reads better as 1250.50 than as 1250.5.
        part => format!("{whole}.{part:0<width$}", width = decimals.min(2)),
    }
}
