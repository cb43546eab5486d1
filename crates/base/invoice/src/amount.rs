//! Reads and writes amounts of an asset, exactly and without floating point.

use std::str::FromStr;

use crate::quoted;

/// What people put between groups of digits, apart from commas and points.
pub const SPACES: [char; 6] = [' ', '\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

/// What follows a negative amount in its error. Nobody should be led to remove only the sign.
pub const NEGATIVE: &str = "is negative, and cannot be paid. If it is a credit note, subtract it \
                            from a payment to the same payee, or leave it out";

/// The names of a currency, and what the symbols of the assets in that currency contain.
const CURRENCIES: [(&[&str], &[&str]); 7] = [
    (&["$", "US$", "USD"], &["USD", "DAI"]),
    (&["€", "EUR"], &["EUR"]),
    (&["£", "GBP"], &["GBP"]),
    (&["CHF"], &["CHF"]),
    (&["¥", "JPY"], &["JPY"]),
    (&["Ξ", "ETHER"], &["ETH"]),
    (&["₿", "BITCOIN"], &["BTC"]),
];

/// The character between the whole number and the decimals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// As in 1,250.50.
    Point,
    /// As in 1.250,50.
    Comma,
}

impl Mark {
    /// `point` or `comma`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Point => "point",
            Self::Comma => "comma",
        }
    }
}

impl FromStr for Mark {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "point" | "." => Ok(Self::Point),
            "comma" | "," => Ok(Self::Comma),
            _ => Err("the decimal mark must be point or comma"),
        }
    }
}

/// An amount as it was written, with its meaning under each decimal mark. A meaning is a plain
/// number such as `1250.5`, and there is at least one.
#[derive(Clone, Debug)]
pub struct Written {
    /// The currency sign or the symbol beside the number. It may be empty.
    pub unit: String,
    point: Option<String>,
    comma: Option<String>,
}

impl FromStr for Written {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let refuse = |why: &str| format!("{} {why}", quoted(text));
        let malformed = || refuse("is not an amount: write a positive number such as 1250.50");
        if text.len() > 200 {
            return Err(malformed());
        }
        let is_unit = |c: char| c.is_alphabetic() || c.is_whitespace() || "$€£¥₿".contains(c);
        let number = text.trim_matches(is_unit);
        let has_sign = number.starts_with(['-', '−', '–', '('])
            || number
                .strip_suffix('-')
                .is_some_and(|it| !it.ends_with(['.', ',']));
        if has_sign && number.contains(|c: char| c.is_ascii_digit()) {
            return Err(refuse(NEGATIVE));
        }
        let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let exponent = i32::from(exponent.parse::<i8>().map_err(|_| malformed())?);
        let readings = [('.', ','), (',', '.')].map(|(mark, gap)| {
            let (whole, decimals) = match digits.split_once(mark) {
                Some((whole, decimals)) => (whole, Some(decimals).filter(|it| is_digits(it))?),
                None => (digits, ""),
            };
            let whole = match is_digits(whole) || whole.is_empty() && !decimals.is_empty() {
                true => whole.to_owned(),
                false => ungrouped(whole, gap).filter(|_| digits == number)?,
            };
            Some((whole + decimals, exponent - decimals.len() as i32))
        });
        if readings.iter().all(Option::is_none) {
            return Err(malformed());
        }
        if readings.iter().flatten().any(|(_, power)| *power > 0) {
            return Err(refuse(
                "may be a number that a spreadsheet has rounded: write all of its digits",
            ));
        }
        let [point, comma] = readings.map(|it| it.map(|(digits, power)| plain(&digits, power)));
        let unit = text.replacen(number, " ", 1).trim().to_owned();
        Ok(Self { unit, point, comma })
    }
}

impl Written {
    /// The number, if the amount is valid with this decimal mark.
    pub fn with(&self, mark: Mark) -> Option<&str> {
        match mark {
            Mark::Point => self.point.as_deref(),
            Mark::Comma => self.comma.as_deref(),
        }
    }

    /// The decimal mark, if the amount is valid with only one.
    pub fn only_mark(&self) -> Option<Mark> {
        match (&self.point, &self.comma) {
            (Some(_), Some(_)) => None,
            (Some(_), None) => Some(Mark::Point),
            (None, _) => Some(Mark::Comma),
        }
    }

    /// The meanings with a decimal point and with a decimal comma, if they differ as for `3.000`.
    pub fn ambiguity(&self) -> Option<(&str, &str)> {
        let both = self.with(Mark::Point).zip(self.with(Mark::Comma));
        both.filter(|(point, comma)| point != comma)
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The digits of a whole number in groups of three, or in the Indian groups of `1,00,000`.
fn ungrouped(whole: &str, separator: char) -> Option<String> {
    let gap = whole
        .chars()
        .find(|c| *c == separator || SPACES.contains(c))?;
    let groups: Vec<_> = whole.split(gap).collect();
    let [first, middle @ .., last] = &groups[..] else {
        return None;
    };
    let has_groups_of = |len| first.len() <= len && middle.iter().all(|it| it.len() == len);
    let is_valid = groups.iter().all(|it| is_digits(it))
        && !first.starts_with('0')
        && last.len() == 3
        && (has_groups_of(3) || gap == ',' && has_groups_of(2));
    is_valid.then(|| groups.concat())
}

/// Writes `digits` × 10^`power` with a decimal point and without needless zeros.
pub fn plain(digits: &str, power: i32) -> String {
    let zeros = "0".repeat(power.unsigned_abs() as usize);
    let (padded, decimals) = match power < 0 {
        true => (format!("{zeros}{digits}"), zeros.len()),
        false => (format!("{digits}{zeros}"), 0),
    };
    let (whole, part) = padded.split_at(padded.len() - decimals);
    match (whole.trim_start_matches('0'), part.trim_end_matches('0')) {
        (whole, "") => format!("{whole:0>1}"),
        (whole, part) => format!("{whole:0>1}.{part}"),
    }
}

/// Whether a word is `sat` or its plural.
pub fn is_sat(word: &str) -> bool {
    word.eq_ignore_ascii_case("sat") || word.eq_ignore_ascii_case("sats")
}

/// Refuses an amount such as `600.000` for a unit without decimals, which [`read`] takes as 600.
///
/// # Errors
/// A human-readable reason.
pub fn check_whole(text: &str, symbol: &str) -> Result<(), String> {
    let written: Written = text.parse()?;
    let Some((point, comma)) = written.ambiguity() else {
        return Ok(());
    };
    let large = if text.contains(',') { point } else { comma };
    Err(format!(
        "{} is ambiguous, and {symbol} has no decimals. Write only digits: {large} if the \
         separator groups thousands",
        quoted(text.trim())
    ))
}

/// Checks that the currency beside an amount is that of the asset, so that $100 never pays 100 ETH.
///
/// # Errors
/// A human-readable reason.
pub fn check_unit(unit: &str, symbol: &str) -> Result<(), String> {
    let asset = symbol.to_uppercase();
    let fits = |word: &str| {
        let currency = CURRENCIES.iter().find(|(names, _)| names.contains(&word));
        word == asset
            || is_sat(word) && is_sat(symbol)
            || currency.is_some_and(|(_, parts)| parts.iter().any(|it| asset.contains(it)))
    };
    match unit.to_uppercase().split_whitespace().all(fits) {
        true => Ok(()),
        false => Err(format!(
            "the amount is in {}, but the asset is {}. Quorate converts no currencies, so give \
             the amount of that asset as a plain number",
            quoted(unit),
            quoted(symbol)
        )),
    }
}

/// Reads one amount by itself, and returns it in the asset's smallest unit. A single point is a
/// decimal point here, because programs rely on that. See [`doubt`].
///
/// # Errors
/// A human-readable reason.
pub fn read(text: &str, symbol: &str, decimals: u32) -> Result<u128, String> {
    let (written, shown): (Written, _) = (text.parse()?, quoted(text.trim()));
    check_unit(&written.unit, symbol)?;
    if let Some((large, small)) = written.ambiguity().filter(|_| text.contains(',')) {
        return Err(format!(
            "{shown} is ambiguous, because its comma may separate thousands or decimals: write \
             {large} or {small}"
        ));
    }
    let number = written.point.or(written.comma).unwrap_or_default();
    let (whole, part) = number.split_once('.').unwrap_or((&number, ""));
    let (found, decimals) = (part.len(), decimals as usize);
    if found > decimals {
        return Err(match decimals {
            0 => format!("{shown} is not a whole number, but this unit has no decimals"),
            _ => format!("{shown} has {found} decimals, but the asset has only {decimals}"),
        });
    }
    let units = format!("{whole}{part:0<decimals$}").parse();
    units.map_err(|_| format!("{shown} is too large"))
}

/// The warning for an amount such as `3.000` that is read with a decimal point.
pub fn doubt(text: &str) -> Option<String> {
    let written = text.parse::<Written>().ok()?;
    let (small, large) = written.ambiguity()?;
    Some(format!(
        "the amount {} is read as {small}, because its point is a decimal point. If you mean \
         {large}, write it without the point",
        quoted(text.trim())
    ))
}

/// Writes an amount with a decimal point and without separators.
pub fn write(units: u128, decimals: u32) -> String {
    let decimals = decimals as usize;
    let digits = format!("{units:0>width$}", width = decimals + 1);
    let (whole, part) = digits.split_at(digits.len() - decimals);
    match part.trim_end_matches('0') {
        "" => whole.to_owned(),
        // An amount of money reads better as 1250.50 than as 1250.5.
        part => format!("{whole}.{part:0<width$}", width = decimals.min(2)),
    }
}

/// Writes one of the fields of `ChainStatus` that the API defines in wei.
pub fn ether(wei: u128) -> String {
    let text = write(wei, 18);
    match text.contains('.') {
        true => format!("{} ether", text.trim_end_matches('0')),
        false => format!("{text} ether"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_read_as_people_write_them() {
        for text in [
            "1250.50",
            "1250,5",
            "$1,250.50",
            "1.250,50 usdc",
            "US$ 1250.5",
            "1.2505E+03",
            "1,250.50",
            "1.250,50",
            "1 250,50",
            "1'250.500",
            " 1250.5000000 ",
        ] {
            assert_eq!(read(text, "USDC", 6), Ok(1_250_500_000), "{text}");
        }
        for (text, units) in [
            ("1,250,000", 1_250_000_000),
            ("0,125", 125),
            ("1.250", 1_250),
            ("7", 7_000),
            ("1,00,000.00", 100_000_000),
            ("1E-03", 1),
            ("2,5e-2", 25),
            (".5", 500),
        ] {
            assert_eq!(read(text, "USDC", 3), Ok(units), "{text}");
        }
        let large = "9".repeat(40);
        for (text, words) in [
            ("1,250", "ambiguous"),
            ("0.1234567", "7 decimals"),
            (&*large, "too large"),
        ] {
            assert!(read(text, "USDC", 6).unwrap_err().contains(words), "{text}");
        }
        for text in [
            "",
            "-1",
            "+1",
            "1e6",
            "€5",
            "5k",
            "(5)",
            "1,0,000",
            "1.23457E+11",
            "1,25.0",
            "1.2.3",
            "5.",
            "1 2",
            "١",
            "1,250 000.5",
        ] {
            assert!(read(text, "USDC", 6).is_err(), "{text}");
        }
    }

    #[test]
    fn every_written_amount_is_read_back() {
        for decimals in [0, 1, 3, 6, 18, 36] {
            for units in (0..128)
                .flat_map(|shift| [1 << shift, u128::MAX >> shift])
                .chain([0, 1_250])
            {
                assert_eq!(read(&write(units, decimals), "", decimals), Ok(units));
            }
        }
        assert_eq!(write(1_250_500_000, 6), "1250.50");
        // A float would make this 28,999,999.
        assert_eq!(read("0.29", "BTC", 8), Ok(29_000_000));
    }

    #[test]
    fn a_unit_without_decimals_takes_no_doubtful_separator() {
        for text in ["600.000", "600,000 sats"] {
            assert!(check_whole(text, "sat").unwrap_err().contains("600000"));
        }
        assert_eq!(check_whole("1,600,000", "sat"), Ok(()));
    }

    #[test]
    fn dollars_are_never_paid_as_ether() {
        assert!(read("$100", "ETH", 18).unwrap_err().contains("converts no"));
    }

    #[test]
    fn only_a_point_that_could_group_thousands_is_doubtful() {
        assert!(doubt("100.000").unwrap().contains("read as 100,"));
        for text in ["0.125", "1250.500", "3.0000", "3", "1,000.000"] {
            assert_eq!(doubt(text), None, "{text}");
        }
    }
}
