//! Applies a cell's number format (ECMA-376 part 1, 18.8.31), as a program with English settings
//! does. A format for dates or fractions is refused.

use quorate_invoice::amount::plain;

use crate::grid::{Cell, Kind};

const DATE: &str = "the cell holds a date, a time or a fraction, or has a number format that \
                    Quorate cannot show. Format the cell as text and type it again";

/// A spreadsheet keeps this many significant digits.
pub(crate) const DIGITS: usize = 15;

/// Marks a format whose currency sign depends on the reader's country. [`shown`] leaves it out.
pub(crate) const LOCAL_CURRENCY: &str = "[¤]";

/// The code of a format that a file need not define.
pub(super) fn built_in(id: u32) -> &'static str {
    match id {
        1 => "0",
        2 => "0.00",
        3 | 37 | 38 | 41 => "#,##0",
        4 | 39 | 40 | 43 => "#,##0.00",
        5 | 6 | 42 => "[¤]#,##0",
        7 | 8 | 44 => "[¤]#,##0.00",
        9 => "0%",
        10 => "0.00%",
        11 => "0.00E+00",
        48 => "0.0E+0",
        12..=22 | 27..=36 | 45..=47 | 50..=81 => "yyyy",
        _ => "General",
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Literal(char),
    /// A placeholder for a digit. `0` always shows a digit, unlike `#` and `?`.
    Digit {
        is_forced: bool,
    },
    Point,
    Comma,
    Percent,
    Exponent,
    General,
    Text,
    Unsupported,
}

#[derive(Default)]
struct Section {
    tokens: Vec<Token>,
    /// A condition such as `>=100`.
    condition: Option<String>,
}

/// What a cell shows.
pub(crate) fn shown(cell: &Cell) -> Result<String, &'static str> {
    match cell.kind {
        Kind::Date => Err(DATE),
        Kind::Error => Err("the cell shows an error instead of a value. Correct its formula"),
        Kind::NoResult => Err(
            "the cell has a formula, but the file does not have its result. Open the file in a \
             spreadsheet program, and save it again",
        ),
        _ => {
            let Some(code) = &cell.format else {
                return Ok(cell.text.to_string());
            };
            Ok(apply(code, cell).ok_or(DATE)?.trim().to_owned())
        }
    }
}

/// The text that a format puts around a positive number.
pub(crate) fn literals(code: &str) -> String {
    let tokens = sections(&format!("{code:.255}"))
        .into_iter()
        .take(1)
        .flat_map(|it| it.tokens);
    tokens
        .map(|it| if let Token::Literal(c) = it { c } else { ' ' })
        .collect()
}

fn apply(code: &str, cell: &Cell) -> Option<String> {
    // Excel allows 255 characters.
    let mut sections = (code.len() <= 1024).then(|| sections(code))?;
    let has_text = sections.len() > 3 || sections.last()?.tokens.contains(&Token::Text);
    let for_text = sections.pop_if(|_| has_text);
    let number = cell
        .text
        .parse::<f64>()
        .ok()
        .filter(|_| cell.kind != Kind::Text);
    let section = match number {
        None => for_text.as_ref(),
        Some(number) if number < 0.0 => None,
        Some(0.0) if sections.len() > 2 && sections[0].condition.is_none() => sections.get(2),
        Some(number) => sections.iter().find(|it| it.applies_to(number)),
    };
    match section {
        Some(section) => section.show(&cell.text, number.unwrap_or_default().abs()),
        None => Some(cell.text.to_string()),
    }
}

fn sections(code: &str) -> Vec<Section> {
    let (mut all, mut section, mut rest) = (Vec::new(), Section::default(), code.chars());
    while let Some(c) = rest.next() {
        let tokens = &mut section.tokens;
        let is_next = |word: &str| {
            rest.as_str()
                .get(..word.len())
                .is_some_and(|it| it.eq_ignore_ascii_case(word))
        };
        match c.to_ascii_lowercase() {
            ';' => all.push(std::mem::take(&mut section)),
            '"' => tokens.extend(rest.by_ref().take_while(|c| *c != '"').map(Token::Literal)),
            '\\' => tokens.extend(rest.next().map(Token::Literal)),
            // Padding, as wide as the next character or filled with it.
            '_' | '*' => tokens.extend(rest.next().map(|_| Token::Literal(' '))),
            '[' => {
                let inside: String = rest.by_ref().take_while(|c| *c != ']').collect();
                if let Some(currency) = inside.strip_prefix('$') {
                    tokens.extend(
                        currency
                            .chars()
                            .take_while(|c| *c != '-')
                            .map(Token::Literal),
                    );
                } else if inside.starts_with(['<', '>', '=']) {
                    section.condition = Some(inside);
                } else if inside.chars().all(|c| "hmsHMS".contains(c)) {
                    tokens.push(Token::Unsupported);
                }
            }
            'g' if is_next("eneral") => tokens.extend(rest.nth(5).map(|_| Token::General)),
            'e' if is_next("+") || is_next("-") => {
                rest = rest.as_str()[1..].trim_start_matches(['0', '#']).chars();
                tokens.push(Token::Exponent);
            }
            '0' | '#' | '?' => tokens.push(Token::Digit {
                is_forced: c == '0',
            }),
            '.' if !tokens.contains(&Token::Point) => tokens.push(Token::Point),
            ',' => tokens.push(Token::Comma),
            '%' => tokens.push(Token::Percent),
            '@' if !tokens.contains(&Token::Text) => tokens.push(Token::Text),
            'a' | 'b' | 'd' | 'e' | 'g' | 'h' | 'm' | 's' | 'y' | '/' | '@' => {
                tokens.push(Token::Unsupported)
            }
            _ => tokens.push(Token::Literal(c)),
        }
    }
    all.push(section);
    all
}

fn is_digit(token: &&Token) -> bool {
    matches!(token, Token::Digit { .. })
}

impl Section {
    fn applies_to(&self, number: f64) -> bool {
        self.condition.as_ref().is_none_or(|condition| {
            let bound = condition
                .trim_start_matches(['<', '>', '=', ' '])
                .parse::<f64>();
            bound.is_ok_and(|bound| {
                let relations = [
                    ('<', number < bound),
                    ('=', number == bound),
                    ('>', number > bound),
                ];
                relations
                    .iter()
                    .any(|(sign, holds)| *holds && condition.contains(*sign))
            })
        })
    }

    fn show(&self, text: &str, number: f64) -> Option<String> {
        let tokens = &self.tokens[..];
        let count =
            |tokens: &[Token], wanted| tokens.iter().filter(|it| **it == wanted).count() as i32;
        let point = tokens
            .iter()
            .position(|it| *it == Token::Point)
            .unwrap_or(tokens.len());
        let (before, after) = tokens.split_at(point);
        let [mut places, decimals] = [before, after].map(|it| it.iter().filter(is_digit).count());
        // A comma between placeholders groups thousands. Any other comma divides by 1,000.
        let last = before.iter().rposition(|it| is_digit(&it)).unwrap_or(0);
        let grouping = count(&before[..last], Token::Comma);
        let mut scale =
            2 * count(tokens, Token::Percent) - 3 * (count(tokens, Token::Comma) - grouping);
        let (digits, magnitude) = significant(number)?;
        if tokens.contains(&Token::Exponent) {
            scale = -magnitude;
        }
        let rounded = round(
            digits,
            magnitude + 1 - DIGITS as i32 + scale,
            decimals as i32,
        );
        let (whole, part) = rounded.split_once('.').unwrap_or((&rounded, ""));
        let forced = before
            .iter()
            .skip_while(|it| **it != Token::Digit { is_forced: true });
        let forced = forced.filter(is_digit).count();
        let whole = format!("{:0>forced$}", whole.trim_start_matches('0'));
        let (mut whole, mut part, mut shown) = (whole.bytes(), part.chars(), String::new());
        for (at, token) in tokens.iter().enumerate() {
            match token {
                Token::Digit { is_forced } if at > point => {
                    shown.extend(part.next().or(is_forced.then_some('0')))
                }
                Token::Digit { .. } | Token::Point => {
                    // The first placeholder takes all digits for which the others have no room.
                    places = places.saturating_sub(1);
                    while whole.len() > places {
                        shown.extend(whole.next().map(char::from));
                        let is_gap = grouping > 0 && whole.len() > 0 && whole.len() % 3 == 0;
                        shown.extend(is_gap.then_some(','));
                    }
                    shown.extend((at == point).then_some('.'));
                }
                Token::Literal(c) => shown.push(*c),
                Token::Percent => shown.push('%'),
                Token::Exponent => shown += &format!("E{magnitude:+03}"),
                Token::General | Token::Text if shown.len() <= 1024 => shown += text,
                Token::Comma => {}
                _ => return None,
            }
        }
        Some(shown)
    }
}

/// The significant digits of a number, and the power of ten of the first.
fn significant(number: f64) -> Option<(u64, i32)> {
    let scientific = format!("{number:.*e}", DIGITS - 1).replace('.', "");
    let (digits, magnitude) = scientific.split_once('e')?;
    Some((digits.parse().ok()?, magnitude.parse().ok()?))
}

/// Rounds `digits` × 10^`power` half up.
fn round(digits: u64, power: i32, decimals: i32) -> String {
    let dropped = (-power - decimals).clamp(0, DIGITS as i32 + 1);
    let unit = 10_u64.pow(dropped.unsigned_abs());
    plain(&((digits + unit / 2) / unit).to_string(), power + dropped)
}
