//! Reads the amounts of a file. Texts share one number format, and a workbook's number must be what
//! its cell shows.

use quorate_invoice::Finding;
use quorate_invoice::amount::{self, Mark, SPACES, Written};
use quorate_invoice::quoted;
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::InputOption;

use crate::grid::{Cell, Kind, Line};
use crate::header::Layout;
use crate::note::{Note, Warnings};
use crate::workbook::format::{DIGITS, shown};

pub(crate) struct Amounts<'a> {
    layout: &'a Layout<'a>,
    /// The file's decimal mark, and how it is known.
    mark: Option<(Mark, Message)>,
    /// Whether the column after the amounts has a number in every row, as a column of codes does.
    has_numbers_beside: bool,
    /// Whether that column counts the rows of an Airdrop file, and so has no parts of amounts.
    is_numbered: bool,
    /// The number of fields that most rows of a CSV file have, if that is more than the header has.
    width: usize,
}

impl<'a> Amounts<'a> {
    pub(crate) fn of(layout: &'a Layout<'a>) -> Self {
        let (columns, body) = (layout.columns, layout.body);
        let evidence = |line: &Line| {
            let cell = columns
                .cell(line, "amount")
                .filter(|it| it.kind == Kind::Text && !line.is_hidden)?;
            let mark = cell.text.parse::<Written>().ok()?.only_mark()?;
            Some((
                mark,
                format!("{} in row {}", quoted(&cell.text), line.number).into(),
            ))
        };
        let given = layout
            .options
            .decimal_mark
            .map(|mark| (mark, Message::input(InputOption::DecimalMark)));
        let next = columns.position("amount").map_or(0, |at| at + 1);
        let has_number = |line: &Line| {
            line.get(next)
                .is_some_and(|it| it.text.parse::<Written>().is_ok())
        };
        let payments = body.iter().filter(|it| columns.cell(it, "payee").is_some());
        let number = |text: &str| text.parse().ok().filter(|it: &u32| it.to_string() == text);
        let numbers =
            Option::<Vec<_>>::from_iter(payments.map(|it| number(columns.text(it, "nft"))));
        let is_numbered = numbers.is_some_and(|all| match all[..] {
            [0 | 1, ..] => all.is_sorted_by(|one, next| one < next || *next == 0 && *one == 0),
            _ => all.len() > 1 && all.is_sorted_by(|one, next| next.checked_sub(*one) == Some(1)),
        });
        let mut widths: Vec<_> = body.iter().map(|it| it.width).collect();
        widths.sort_unstable();
        Self {
            layout,
            mark: given.or_else(|| body.iter().find_map(evidence)),
            is_numbered: is_numbered && columns.name(next) == Some("nft"),
            has_numbers_beside: body.len() > 1 && body.iter().all(has_number),
            width: layout.header.width.max(
                widths
                    .get(widths.len().saturating_sub(1) / 2)
                    .copied()
                    .unwrap_or(0),
            ),
        }
    }

    /// The amount of a row as a plain number, and the currency that stands beside it.
    pub(crate) fn read(
        &self,
        line: &Line,
        warnings: &mut Warnings,
    ) -> Result<(String, String), Note> {
        let note = |message: Message| self.layout.columns.note(line.number, "amount", message);
        let cell = self.layout.columns.cell(line, "amount");
        let cell = cell
            .ok_or_else(|| note("the amount is missing. Fill it in, or delete the row".into()))?;
        if cell.kind != Kind::Text {
            return number(cell).map_err(|why| note(why.into()));
        }
        // Accounting formats show a dash for 0.
        if matches!(
            cell.text
                .trim_matches(|it| "$€£".contains(it) || SPACES.contains(&it)),
            "-" | "–"
        ) {
            return Ok(("0".to_owned(), String::new()));
        }
        let warn = &mut |reason, message| warnings.push((reason, note(message)));
        self.check_whole(line, cell, &mut |reason, text| warn(reason, text.into()))
            .map_err(|why| note(why.into()))?;
        self.text(&shown(cell).map_err(|why| note(why.into()))?, warn)
            .map_err(note)
    }

    fn text(
        &self,
        text: &str,
        warn: &mut impl FnMut(Finding, Message),
    ) -> Result<(String, String), Message> {
        let (written, shown): (Written, _) = (text.parse()?, quoted(text));
        let (mark, source) = self
            .mark
            .clone()
            .unwrap_or((Mark::Point, Message::default()));
        let name = mark.name();
        let evidence = || {
            compose!(
                format!("decimal mark is a {name} according to "),
                source.clone()
            )
        };
        let number = written.with(mark).ok_or_else(|| {
            compose!(
                format!("{shown} has another number format than the file, whose "),
                evidence(),
                ". Write all amounts in one format"
            )
        })?;
        if let Some((point, comma)) = written
            .ambiguity()
            .filter(|_| self.layout.options.decimal_mark.is_none())
        {
            let groups_thousands = text.contains(',') == (mark == Mark::Point);
            // Programs separate cells with commas only where the point is the decimal mark.
            let has_commas = self.layout.table.separator == Some(b',');
            let reading = compose!(
                format!("the amount {shown} is read as {number}, because the "),
                evidence()
            );
            match (self.mark.is_some(), groups_thousands) {
                (true, true) => warn(
                    Finding::NumberFormat,
                    compose!(
                        reading,
                        format!(". If that is right, write {number} or choose "),
                        Message::input(InputOption::DecimalMark),
                        format!(" {name}")
                    ),
                ),
                (true, false) if has_commas == (mark == Mark::Point) => {}
                (true, false) => warn(Finding::AmbiguousAmount, reading),
                (false, false) if has_commas => warn(
                    Finding::AmbiguousAmount,
                    amount::doubt(text).unwrap_or_default().into(),
                ),
                (false, _) => {
                    return Err(compose!(
                        format!("the amount {shown} is ambiguous. Choose "),
                        Message::input(InputOption::DecimalMark),
                        format!(" point if it means {point}, or "),
                        Message::input(InputOption::DecimalMark),
                        format!(" comma if it means {comma}")
                    ));
                }
            }
        }
        Ok((number.to_owned(), written.unit.clone()))
    }

    /// Looks for a separator without quotes that has split the amount, or has moved another cell
    /// into its place.
    fn check_whole(
        &self,
        line: &Line,
        cell: &Cell,
        warn: &mut impl FnMut(Finding, String),
    ) -> Result<(), String> {
        let Layout {
            columns,
            header,
            table,
            options,
            ..
        } = self.layout;
        let next = columns.name(cell.column + 1);
        // A payee or an asset in its own column shows that no cell before it has moved. If one has,
        // the node finds neither in its address book.
        let later = ["payee", "asset"]
            .into_iter()
            .filter_map(|name| columns.cell(line, name));
        let mut later = later.filter(|it| it.column > cell.column).peekable();
        let is_in_place = later.peek().is_some() && later.all(|it| it.text.parse::<f64>().is_err());
        if is_in_place && line.width <= self.width || self.is_numbered && line.width <= header.width
        {
            return Ok(());
        }
        let rest = line
            .get(cell.column + 1)
            .filter(|_| table.separator == Some(b','));
        let rest = rest.map_or("", |it| &it.text);
        let joined = format!("{},{rest}", cell.text);
        let is_amount =
            |it: Written| amount::check_unit(&it.unit, columns.text(line, "asset")).is_ok();
        if !joined.parse().is_ok_and(is_amount) {
            if line.width > self.width && !is_in_place {
                warn(
                    Finding::NumberFormat,
                    format!(
                        "this row has more separators than the others, so {} may belong to another \
                     column. Put a cell that contains the separator in double quotes, and remove \
                     extra separators",
                        quoted(&cell.text)
                    ),
                );
            }
            return Ok(());
        }
        let message = format!(
            "{} may be one amount that its comma has split into two cells. Write the whole amount \
             with a decimal point, two or four decimals and no comma, such as 1250.00",
            quoted(&joined)
        );
        let is_key = next == Some(columns.key());
        let is_short = rest.bytes().take_while(u8::is_ascii_digit).count() <= 3;
        // An export has several columns of small numbers side by side, and somebody has chosen this one.
        let is_chosen = options.maps("amount") && next.is_none() && line.width == header.width;
        match &self.mark {
            _ if is_chosen && is_short && !cell.text.contains('.') => {
                warn(Finding::NumberFormat, message)
            }
            _ if line.width > header.width || is_short && !is_key && !cell.text.contains('.') => {
                return Err(message);
            }
            _ if !is_short && options.decimal_mark == Some(Mark::Point) => {}
            _ if is_key && (self.has_numbers_beside || line.get(cell.column + 2).is_none()) => {}
            Some((Mark::Point, _)) => warn(Finding::AmbiguousAmount, message),
            _ if self.has_numbers_beside && !is_short => warn(Finding::AmbiguousAmount, message),
            _ => warn(Finding::NumberFormat, message),
        }
        Ok(())
    }
}

/// Whether a plain number is 0.
pub(crate) fn is_zero(number: &str) -> bool {
    number.chars().all(|digit| matches!(digit, '0' | '.'))
}

/// The number of digits from the first that is not zero. Zeros at the end count, because a
/// spreadsheet puts them in place of the digits that it drops.
fn digits(number: &str) -> usize {
    number
        .trim_start_matches(['-', '0', '.'])
        .bytes()
        .filter(u8::is_ascii_digit)
        .count()
}

pub(crate) fn check_digits(number: &str) -> Result<(), String> {
    match digits(number) <= DIGITS {
        true => Ok(()),
        false => Err(format!(
            "the number {number:.40} has more than {DIGITS} significant digits, so the spreadsheet \
             may have changed it. Round it, or format the cell as text and type it again"
        )),
    }
}

/// Removes the error of binary arithmetic, as in 110.00000000000001. Such an error is tiny, fills
/// almost all digits, and follows a run of zeros or nines.
fn without_noise(stored: f64) -> f64 {
    // A difference keeps the error of its larger operands, so small results need more tolerance.
    let tolerance = (stored * 2e-15).max(stored.min(1.0) * 1e-8);
    let clean = (0..=30_u8).find_map(|decimals| {
        let rounded: f64 = format!("{stored:.*}", usize::from(decimals)).parse().ok()?;
        let run = 2e-3 / 10_f64.powi(decimals.into());
        ((rounded - stored).abs() <= tolerance.min(run)).then_some(rounded)
    });
    clean
        .filter(|_| digits(&stored.to_string()) >= DIGITS - 3)
        .unwrap_or(stored)
}

/// The number in a workbook's cell, and the currency that its format shows.
pub(crate) fn number(cell: &Cell) -> Result<(String, String), String> {
    let mut shown = shown(cell)?;
    let stored = cell.text.parse::<f64>().ok().filter(|it| *it >= 0.0);
    let stored =
        stored.ok_or_else(|| format!("the number {:.40} {}", cell.text, amount::NEGATIVE))?;
    let is_typed = cell.kind == Kind::Number && digits(&cell.text) <= DIGITS;
    let clean = without_noise(stored);
    // The General format shows as many decimals as fit, and never all of an endless fraction.
    if !is_typed
        && cell.text.contains('.')
        && cell
            .format
            .as_ref()
            .is_none_or(|it| it.to_lowercase().contains("general"))
    {
        let fits = digits(&clean.to_string()) < DIGITS - 1;
        let general = if fits {
            Ok(clean)
        } else {
            format!("{clean:.9e}").parse()
        };
        shown = shown.replace(&*cell.text, &general.unwrap_or(clean).to_string());
    }
    let written = shown.trim_start_matches(|c: char| !c.is_ascii_digit() && c != '.');
    let written = written.trim_end_matches(|c: char| !c.is_ascii_digit());
    let visible = written
        .replace(|c| c == ',' || SPACES.contains(&c), "")
        .parse::<f64>();
    let visible = visible.unwrap_or(0.0);
    let looks_negative = visible > 0.0
        && shown
            .split(written)
            .take(1)
            .any(|it| it.contains(['-', '(']));
    if looks_negative || visible != stored && visible != clean {
        check_digits(&stored.trunc().to_string())?;
        return Err(format!(
            "the cell shows {}, but holds {:.40}. Round the number with ROUND, type the amount to \
             pay, or choose a number format that shows all of its digits",
            quoted(&shown),
            cell.text
        ));
    }
    check_digits(&visible.to_string())?;
    let unit = shown.replacen(written, " ", 1);
    Ok((
        visible.to_string(),
        unit.trim_matches(|c| ".,+-".contains(c) || SPACES.contains(&c))
            .to_owned(),
    ))
}
