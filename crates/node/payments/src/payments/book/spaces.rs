//! Makes the kind and the number of spaces in a payee's name irrelevant, because nobody can see them.

use std::collections::BTreeSet;

use quorate_protocol::payment::Address;

use super::{Book, spellings};

/// Whether a character is a visible gap within a line. Line breaks and characters without a width are
/// not, so a name that has them still matches no other name.
fn is_space(letter: char) -> bool {
    letter.is_whitespace() && !letter.is_control() && !matches!(letter, '\u{2028}' | '\u{2029}')
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(is_space).filter(|word| !word.is_empty())
}

pub(super) fn has_same_words(one: &str, other: &str) -> bool {
    words(one).eq(words(other))
}

/// A name with one ordinary space between its words, and none around them.
pub fn with_plain_spaces(name: &str) -> String {
    Vec::from_iter(words(name)).join(" ")
}

impl Book {
    /// The address of the payee with a name in lower case.
    pub(super) fn address_of(&self, name: &str) -> Option<&Address> {
        if let Some(exact) = spellings(name).find_map(|name| self.payees.get(&name)) {
            return Some(exact);
        }
        if self.format.is_address(name) {
            return None;
        }
        let mut found = BTreeSet::new();
        for name in spellings(name) {
            let same = self
                .payees
                .iter()
                .filter(|(other, _)| has_same_words(other, &name));
            found.extend(same.map(|(_, address)| address));
        }
        // A book can have two payees whose names differ only in spaces. Neither of them is guessed.
        if found.len() > 1 {
            return None;
        }
        found.pop_first()
    }
}
