//! Shows a value that is text, so that a reader sees every byte of it.
//!
//! A character that is invisible, or that changes how others are drawn, becomes an escape such as
//! `⟨U+202E⟩`. The bracket that begins an escape is escaped too, so two values never look the same
//! because of an escape.

use quorate_protocol::Value;
use quorate_protocol::wire::Payment;
use quorate_protocol::wire::choice::Kind;
use unicode_bidi::{BidiClass, bidi_class};
use unicode_normalization::char::is_combining_mark;
use unicode_security::general_security_profile::IdentifierType;
use unicode_security::{
    GeneralSecurityProfile as _, MixedScript as _, RestrictionLevel, RestrictionLevelDetection as _,
};

use crate::{listed, quoted};

/// The length that leaves every text whole.
pub const WHOLE: usize = usize::MAX;

/// The length of a text in a heading, a table or an event.
pub const BRIEF: usize = 60;

const ESCAPE_START: char = '⟨';
const ESCAPE_END: char = '⟩';

/// With more other characters, padding with control characters cannot turn a text into hexadecimal.
const MOST_BESIDE_PADDING: usize = 4;

const RIGHT_TO_LEFT: [BidiClass; 2] = [BidiClass::R, BidiClass::AL];

/// More accents on one letter would reach into the lines around it.
const MOST_MARKS: usize = 3;

/// The most columns of a framed line. A terminal would continue a longer one outside its frame.
const COLUMNS: usize = 64;

/// Whether a character is drawn as itself, and cannot pass for a frame or an escape.
fn is_visible(letter: char) -> bool {
    // Rust leaves a character as it is unless it is a control, format, private or unassigned one, or
    // an unusual space.
    let is_printable = letter.escape_debug().len() == 1 || matches!(letter, '\\' | '\'' | '"');
    let is_blank = letter.identifier_type() == Some(IdentifierType::Default_Ignorable)
        || matches!(letter, '\u{2800}' | '\u{fffc}' | '\u{1d159}');
    let draws_boxes = ('\u{2500}'..='\u{259f}').contains(&letter);
    is_printable && !is_blank && !draws_boxes && letter != ESCAPE_START && letter != ESCAPE_END
}

fn escape(letter: char) -> String {
    format!("{ESCAPE_START}U+{:04X}{ESCAPE_END}", u32::from(letter))
}

fn escape_line(line: &str) -> String {
    let mut shown = String::new();
    let spaces_from = line.trim_end_matches(' ').len();
    // How many further marks the last letter can carry.
    let mut room = 0;
    for (at, letter) in line.char_indices() {
        let is_kept;
        if is_combining_mark(letter) {
            is_kept = room > 0 && letter.identifier_allowed();
            room = if is_kept { room - 1 } else { 0 };
        } else {
            is_kept = is_visible(letter) && at < spaces_from;
            let takes_marks = is_kept && letter.is_alphabetic();
            room = if takes_marks { MOST_MARKS } else { 0 };
        }
        match is_kept {
            true => shown.push(letter),
            false => shown += &escape(letter),
        }
    }
    shown
}

/// The text of some bytes, with its line breaks and with escapes. Bytes that are not valid UTF-8 have
/// none, and neither has a padded number, which is control characters with hardly anything else.
pub fn of(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    let is_binary = |letter: &char| letter.is_control() && !letter.is_ascii_whitespace();
    let (binary, others): (Vec<_>, Vec<_>) = text.chars().partition(is_binary);
    let is_text = others.len() > binary.len().min(MOST_BESIDE_PADDING);
    is_text.then(|| Vec::from_iter(text.split('\n').map(escape_line)).join("\n"))
}

/// Why a text may be misread although all of it is shown.
pub fn doubt(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    // Chinese, Japanese and Korean are written beside Latin letters without a space.
    let is_mixed = |word: &&str| {
        !word.is_single_script()
            && !word.check_restriction_level(RestrictionLevel::HighlyRestrictive)
    };
    let mut words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    if let Some(word) = words.find(is_mixed) {
        let spelled = |letter: char| match letter.is_ascii() {
            true => letter.to_string(),
            false => escape(letter),
        };
        let spelled = String::from_iter(word.chars().take(20).map(spelled));
        return Some(format!(
            "the word {} mixes the letters of several scripts, so it may only look like a word that \
             you know. It is spelled {spelled}",
            quoted(word)
        ));
    }
    let has_both_directions = |(_, line): &(usize, &str)| {
        has_class(line, RIGHT_TO_LEFT) && has_class(line, [BidiClass::L, BidiClass::EN])
    };
    let lines = (1..).zip(text.split('\n')).filter(has_both_directions);
    let numbers = listed(lines.map(|(number, _)| number), 10);
    (!numbers.is_empty()).then(|| {
        format!(
            "a line that has both directions of writing may be shown in another order than it has. \
             This concerns line {numbers}"
        )
    })
}

fn has_class(text: &str, wanted: [BidiClass; 2]) -> bool {
    text.chars()
        .any(|letter| wanted.contains(&bidi_class(letter)))
}

/// A text from [`of`] on one line and in quotes, with at most so many characters.
fn in_line(text: &str, most: usize) -> String {
    let escaped = text.chars().map(|letter| match letter {
        '\n' | '“' | '”' => escape(letter),
        other => other.to_string(),
    });
    let whole = String::from_iter(escaped);
    let mut shown = String::from_iter(whole.chars().take(most));
    if let Some(start) = shown.rfind(ESCAPE_START)
        && !shown[start..].contains(ESCAPE_END)
    {
        shown.truncate(start);
    }
    let rest = if shown.len() < whole.len() {
        " (shortened)"
    } else {
        ""
    };
    // Without this isolation, Hebrew or Arabic would reorder the words around it.
    if has_class(&shown, RIGHT_TO_LEFT) {
        shown = format!("\u{2066}{shown}\u{2069}");
    }
    format!("“{shown}”{rest}")
}

/// The text of some bytes for the middle of a sentence, with at most so many characters. It says if
/// there is a [`doubt`], because such a sentence has no warnings beside it.
pub fn phrase(bytes: &[u8], most: usize) -> Option<String> {
    let warning = doubt(bytes).map_or("", |_| " (warning: it mixes several scripts)");
    Some(in_line(&of(bytes)?, most) + warning)
}

/// The bytes of a payment's value, unless the node has described them as something other than a text.
fn plain_bytes(payment: &Payment) -> Option<&[u8]> {
    let choice = payment.value.as_ref()?;
    let Kind::Data(data) = choice.kind.as_ref()? else {
        return None;
    };
    if !payment.text.is_empty() {
        return Some(data);
    }
    // A node before release 0.4.0 describes a text only in hexadecimal.
    let is_undescribed = payment.description.starts_with("0x")
        && payment.description == Value::try_from(choice).ok()?.to_string();
    is_undescribed.then_some(&data[..])
}

/// The text of a payment's value, as [`of`] gives it.
pub fn of_payment(payment: &Payment) -> Option<String> {
    of(plain_bytes(payment)?)
}

/// What a payment's value does or says, for the middle of a sentence.
pub fn value_of(payment: &Payment, most: usize) -> String {
    let text = plain_bytes(payment).and_then(|data| phrase(data, most));
    text.unwrap_or_else(|| payment.description.clone())
}

/// Breaks a line into parts that fit into [`COLUMNS`], but never inside an escape.
fn wrapped(line: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut columns = 0;
    let mut is_in_escape = false;
    for (at, letter) in line.char_indices() {
        if columns >= COLUMNS && !is_in_escape && !is_combining_mark(letter) {
            parts.push(&line[start..at]);
            start = at;
            columns = 0;
        }
        is_in_escape = letter == ESCAPE_START || is_in_escape && letter != ESCAPE_END;
        // No character takes more than two columns.
        columns += if letter.is_ascii() { 1 } else { 2 };
    }
    parts.push(&line[start..]);
    parts
}

/// The lines of a text from [`of`] with their numbers. Several empty lines become one, with a range of
/// numbers, so that they cannot push the rest out of sight.
pub fn numbered(text: &str) -> Vec<(String, &str)> {
    let lines = Vec::from_iter((1_usize..).zip(text.split('\n')));
    let runs = lines.chunk_by(|one, next| one.1.is_empty() && next.1.is_empty());
    Vec::from_iter(runs.map(|run| match run {
        [(first, _), .., (last, _)] => (format!("{first}–{last}"), ""),
        _ => (run[0].0.to_string(), run[0].1),
    }))
}

/// Those lines, each behind its number and a bar, which a value cannot contain. A long line goes on
/// behind a bar without a number.
pub fn framed(text: &str) -> Vec<String> {
    let mut all = Vec::new();
    for (mut number, line) in numbered(text) {
        for part in wrapped(line) {
            all.push(format!("{:>4} │ {part}", std::mem::take(&mut number)));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Undoes the escapes, which is possible only if they hide nothing.
    fn original(shown: &str) -> String {
        let mut parts = shown.split(ESCAPE_START);
        let mut text = parts.next().unwrap().to_owned();
        for part in parts {
            let (code, rest) = part.split_once(ESCAPE_END).unwrap();
            text.extend(char::from_u32(u32::from_str_radix(&code[2..], 16).unwrap()));
            text += rest;
        }
        text
    }

    #[test]
    fn an_older_nodes_hexadecimal_is_shown_as_text_and_a_described_payment_is_not() {
        let described = |description: &str| {
            of_payment(&Payment {
                value: Some(quorate_protocol::wire::Choice {
                    kind: Some(Kind::Data(b"hello".to_vec())),
                }),
                description: description.to_owned(),
                ..Payment::default()
            })
        };
        assert_eq!(described("0x68656c6c6f").as_deref(), Some("hello"));
        assert_eq!(described("5 USDC to alice"), None);
    }

    #[test]
    fn ordinary_text_stays_and_everything_invisible_is_escaped() {
        for plain in [
            "DROP DATABASE \"customers_eu\";\n",
            "C:\\new\\u{202e}",
            "Müller e\u{301} 東京 हिन्दी שלום",
        ] {
            assert_eq!(of(plain.as_bytes()).unwrap(), plain);
        }
        for (text, shown) in [
            ("pay\u{202e}cba", "pay⟨U+202E⟩cba"),
            ("evil\rgood\r\n", "evil⟨U+000D⟩good⟨U+000D⟩\n"),
            ("\u{1b}[2Jok", "⟨U+001B⟩[2Jok"),
            ("a\u{200b}\u{3164}\u{2800}b", "a⟨U+200B⟩⟨U+3164⟩⟨U+2800⟩b"),
            ("a\u{a0}b\u{2028}c ", "a⟨U+00A0⟩b⟨U+2028⟩c⟨U+0020⟩"),
            ("a\u{fe0f}\u{e0041}", "a⟨U+FE0F⟩⟨U+E0041⟩"),
            ("a =\u{338} b", "a =⟨U+0338⟩ b"),
            ("⟨U+0041⟩ │", "⟨U+27E8⟩U+0041⟨U+27E9⟩ ⟨U+2502⟩"),
        ] {
            assert_eq!(of(text.as_bytes()).unwrap(), shown);
        }
        assert_eq!(of(&[0xff, b'a', b'b']), None);
        assert_eq!(of(&[0, 0, 0, b'*']), None);
        assert!(of(&[&b"DROP x;--"[..], &[1; 99]].concat()).is_some());
    }

    #[test]
    fn no_character_is_lost_or_leaves_its_frame() {
        let all = Vec::from_iter((0..=0x10ffff).step_by(3).filter_map(char::from_u32));
        for some in all.chunks(200) {
            let text = String::from_iter(some);
            let shown = of(text.as_bytes()).unwrap();
            assert_eq!(original(&shown), text);
            let lines = framed(&shown);
            let inside = lines.iter().map(|line| line.split_once(" │ ").unwrap().1);
            assert_eq!(String::from_iter(inside), shown.replace('\n', ""));
            assert!(lines.iter().all(|line| !line.contains(char::is_control)));
        }
        let padded = format!("a{}approved by ann", " ".repeat(200));
        assert!(framed(&padded).iter().all(|line| line.len() < 80));
        let short = phrase("a”\nb\u{43e}".as_bytes(), 12).unwrap();
        assert!(short.starts_with("“a⟨U+201D⟩” (shortened) (warning"));
        let far_apart = framed(&format!("a{}b", "\n".repeat(1_000)));
        assert_eq!(far_apart, ["   1 │ a", "2–1000 │ ", "1001 │ b"]);
    }

    #[test]
    fn only_a_word_or_a_line_that_mixes_scripts_is_doubted() {
        for plain in ["deploy v2 to Москва", "v2を本番にデプロイ", "שלום\nhello"]
        {
            assert_eq!(doubt(plain.as_bytes()), None, "{plain}");
        }
        let said = doubt("DROP DATABASE cust\u{43e}mers".as_bytes()).unwrap();
        assert!(said.contains("cust⟨U+043E⟩mers"), "{said}");
        assert!(doubt("x\nא 100 200".as_bytes()).unwrap().contains("line 2"));
    }
}
