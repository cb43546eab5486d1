//! Carries a payee's name in the memo of a request, as in `[Payee] Hana Sato | Salary January`.
//!
//! The memo is signed already, and earlier releases show it as it is. The name is the requester's
//! claim, and is part of neither the id nor the value.

use std::fmt;

use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::is_combining_mark;

use crate::search::fold;

/// Programs write memos of their own, which may well begin with `Payee:` and must stay plain notes.
const START: &str = "[Payee] ";
const FOLDED_START: &str = "[PAYEE] ";
const BETWEEN: &str = " | ";

/// The most characters of a name.
pub const MAX_NAME_LEN: usize = 80;

/// The two parts of a memo. Each may be empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NamedMemo<'a> {
    /// The payee's name.
    pub name: &'a str,
    /// The rest of the memo.
    pub note: &'a str,
}

impl<'a> NamedMemo<'a> {
    /// Splits a memo. One that has no name is all note.
    pub fn read(memo: &'a str) -> Self {
        Self::after(START, memo).unwrap_or(Self {
            name: "",
            note: memo,
        })
    }

    /// Splits a memo that has gone through [`fold`], if it has a name.
    pub fn read_folded(memo: &'a str) -> Option<Self> {
        Self::after(FOLDED_START, memo)
    }

    fn after(start: &str, memo: &'a str) -> Option<Self> {
        let rest = memo.strip_prefix(start)?;
        let (name, note) = rest.split_once(BETWEEN).unwrap_or((rest, ""));
        let name = name.trim();
        let is_name = (1..=MAX_NAME_LEN).contains(&name.chars().count());
        is_name.then_some(Self { name, note })
    }
}

impl fmt::Display for NamedMemo<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A bar would end the name early, and a spreadsheet's spaces come in many kinds.
        let words = Vec::from_iter(self.name.split_whitespace());
        let name = words.join(" ").replace('|', "/");
        match (name.as_str(), self.note) {
            ("", note) => f.write_str(note),
            (name, "") => write!(f, "{START}{name}"),
            (name, note) => write!(f, "{START}{name}{BETWEEN}{note}"),
        }
    }
}

/// Each word is a letter, followed by the Latin, Cyrillic and Greek characters that look like it.
const ALIKE: &str = "aаα bвьβ cсς dԁđ eеε hнһηħ jјϳ kкκ li1|ıłǀіӏι mмμ nΝп o0øоοσ pрρ qԛ sѕ tтτ uυ vνѵ wԝω xхχ yуүΥγ zζ";

/// Whether a character belongs to a script of South or Southeast Asia, or is kana. There, a vowel
/// sign, a tone mark or a voicing mark makes another name, unlike an accent.
pub(crate) fn spells_with_marks(letter: char) -> bool {
    matches!(letter, '\u{900}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{3041}'..='\u{30ff}')
}

/// Keeps the marks that spell a word, and the other characters that `is_kept` names.
fn spelling(word: impl Iterator<Item = char>, is_kept: fn(char) -> bool) -> String {
    let mut kept = String::new();
    for letter in word {
        let spells = is_combining_mark(letter)
            && spells_with_marks(letter)
            && kept.ends_with(spells_with_marks);
        if spells || is_kept(letter) {
            kept.push(letter);
        }
    }
    kept
}

/// What remains of a name without letter case, accents, punctuation and look-alike characters.
pub fn skeleton(name: &str) -> String {
    let latin = |c: char| ALIKE.split(' ').find(|it| it.contains(c))?.chars().next();
    let plain = |c: char| latin(c).unwrap_or(c);
    let all = name
        .nfkd()
        .map(plain)
        .flat_map(char::to_lowercase)
        .map(plain);
    let all = spelling(all, |c| c.is_alphanumeric() && !is_combining_mark(c));
    all.replace('ß', "ss").replace("rn", "m").replace("vv", "w")
}

fn sorted_words(name: &str, reduce: fn(&str) -> String) -> String {
    let folded = fold(name);
    let parts = folded.split(|letter: char| letter.is_whitespace() || ",-_".contains(letter));
    let mut words = Vec::from_iter(parts.map(reduce).filter(|word| !word.is_empty()));
    words.sort_unstable();
    words.join(" ")
}

/// What the spellings of one name have in common. Letter case, accents, punctuation and the order of
/// the words do not count, so `SATO, Hana` and `hana-sato` have the same key.
pub fn key(name: &str) -> String {
    sorted_words(name, |word| spelling(word.chars(), char::is_alphanumeric))
}

/// What a name also has in common with those that only look like it. An imitation must raise the doubts
/// that the name itself would, but is not the same person.
pub fn likeness(name: &str) -> String {
    sorted_words(name, skeleton)
}

/// Whether two texts are spellings of one name.
pub fn is_same(one: &str, other: &str) -> bool {
    let own = key(one);
    !own.is_empty() && own == key(other)
}

/// A name without its last part in brackets. An address book has one address for each name, so it
/// lists a second wallet or a namesake as `Hana Sato (savings)`.
pub fn without_remark(name: &str) -> &str {
    let split = name
        .strip_suffix(')')
        .and_then(|rest| rest.rsplit_once('('));
    match split {
        Some((start, _)) if !start.trim().is_empty() => start.trim_end(),
        _ => name,
    }
}

/// Whether an entry of the address book belongs to the person with this name.
pub fn is_entry_of(entry: &str, name: &str) -> bool {
    is_same(entry, name) || is_same(without_remark(entry), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_and_a_note_come_back_apart() {
        for (name, note) in [("Hana Sato", "May | June"), ("Hana Sato", ""), ("", "Rent")] {
            let memo = NamedMemo { name, note };
            assert_eq!(NamedMemo::read(&memo.to_string()), memo);
        }
        let untidy = NamedMemo {
            name: " A\u{a0}| B\n",
            note: "x",
        };
        assert_eq!(untidy.to_string(), "[Payee] A / B | x");
        assert_eq!(NamedMemo::read("[Payee]  | x").name, "");
        assert_eq!(NamedMemo::read("Payee: Acme").name, "");
        assert_eq!(fold(START), FOLDED_START);
    }

    #[test]
    fn a_vowel_sign_makes_another_name_but_a_stray_mark_does_not() {
        for (one, other) in [
            ("कमल", "कमला"),
            ("राम", "रमा"),
            ("ใหม", "ใหม่"),
            ("たかき", "たかぎ"),
        ] {
            assert_ne!(likeness(one), likeness(other));
            assert!(!is_same(one, other));
        }
        assert_eq!(likeness("Ha\u{93e}na"), likeness("Hana"));
        assert_eq!(crate::quoted("शर्मा's \"\u{202e}"), r#""शर्मा's \"\u{202e}""#);
    }

    #[test]
    fn spellings_of_a_name_are_the_same_person() {
        for spelling in [
            "SATO, Hana",
            "hana-sato",
            "Hána\u{a0}Sato",
            "Ha\u{200b}na Sato.",
        ] {
            assert!(is_same("Hana Sato", spelling), "{spelling}");
        }
        assert!(!is_same("Hana Sato", "Hana Saito") && !is_same("", "?"));
        assert!(!is_same("Hana Sato", "H\u{430}na Sato"));
        assert_eq!(likeness("Hana Sato"), likeness("Sato, H\u{430}na"));
        assert!(is_entry_of("Hana Sato (savings)", "Hana Sato"));
        assert!(!is_entry_of("Hana Sato", "Hana Sato (Osaka)"));
    }
}
