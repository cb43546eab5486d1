//! An error or a warning, with its place in the file.

use quorate_invoice::Finding;
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use std::fmt;

/// What the reader says about a file, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The row's number, unless the note is about the whole file.
    pub line: Option<usize>,
    /// The column's letter and name, such as `C (amount)`, if the note is about one cell.
    pub column: Option<String>,
    /// What was found, and how to correct it.
    pub message: Message,
}

/// Warnings, each with its stable reason.
pub(crate) type Warnings = Vec<(Finding, Note)>;

impl Note {
    /// The message, after its row and its column.
    pub fn with_place(&self) -> Message {
        let place = match (self.line, &self.column) {
            (Some(line), Some(column)) => format!("row {line}, column {column}: "),
            (Some(line), None) => format!("row {line}: "),
            (None, _) => String::new(),
        };
        compose!(place, self.message.clone())
    }

    /// Puts the notes of several accounts in the file's order. Those without a row come last.
    pub fn sort_by_row(notes: &mut [Self]) {
        notes.sort_by_key(|note| note.line.unwrap_or(usize::MAX));
    }

    pub(crate) fn of_file(message: impl Into<Message>) -> Self {
        Self {
            line: None,
            ..Self::at(0, None, message)
        }
    }

    pub(crate) fn at(line: usize, column: Option<String>, message: impl Into<Message>) -> Self {
        Self {
            line: Some(line),
            column,
            message: message.into(),
        }
    }

    pub(crate) fn damaged(why: impl fmt::Display) -> Self {
        let why = why.to_string().replace(char::is_control, " ");
        Self::of_file(format!(
            "the file is not a valid CSV or xlsx file ({why:.200}). Save it again as CSV or xlsx"
        ))
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.with_place().text)
    }
}

impl std::error::Error for Note {}

/// A column's letters: A for 0, and AA for 26.
pub(crate) fn letter(column: usize) -> String {
    let last = char::from(b'A' + (column % 26) as u8);
    match column / 26 {
        0 => last.into(),
        more => format!("{}{last}", letter(more - 1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_follow_the_order_of_the_rows() {
        let mut notes = [
            Note::at(4, None, "a"),
            Note::of_file("b"),
            Note::at(3, None, "c"),
        ];
        Note::sort_by_row(&mut notes);
        assert_eq!(notes.map(|note| note.line), [Some(3), Some(4), None]);
    }
}
