//! The conventions for payments that a node and its clients must agree on.
//!
//! [`amount`] reads amounts as people write them, [`id`] turns invoice numbers into transaction
//! ids, [`named`] puts a payee's name into a memo, [`outcome`] labels failed and undone payments,
//! [`text`] shows a value that is text,
//! [`finding`] declares what can speak against a payment, and [`warning`] compares the payments of a
//! list.
//!
//! Nodes and clients must also agree on how rows match earlier requests. A derived id must never
//! change, because its invoice would then be paid again.

pub mod amount;
pub mod finding;
pub mod id;
pub mod lines;
pub mod named;
pub mod outcome;
pub mod rows;
pub mod search;
pub mod status;
pub mod text;
pub mod warning;

use unicode_normalization::char::is_combining_mark;

pub use finding::{Finding, Origin};
pub use status::Status;

/// A user's text in quotes for a message. It is shortened, and control characters are escaped.
pub fn quoted(text: &str) -> String {
    let mut shown = String::from('"');
    for letter in text.chars().take(80) {
        // Escaping would tear apart the words of these scripts.
        let spells = is_combining_mark(letter) && shown.ends_with(named::spells_with_marks);
        if letter == '\'' || spells && named::spells_with_marks(letter) {
            shown.push(letter);
        } else {
            shown.extend(letter.escape_debug());
        }
    }
    if text.chars().nth(80).is_some() {
        shown.push('…');
    }
    shown + "\""
}

/// Lists the first `most` items, and counts the others, as in "a, b and 7 more".
pub fn listed(items: impl IntoIterator<Item: ToString>, most: usize) -> String {
    let mut items = items.into_iter();
    let first: Vec<_> = items.by_ref().take(most).map(|it| it.to_string()).collect();
    match items.count() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
