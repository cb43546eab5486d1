//! Turns the bytes of a CSV file into cells, whatever its encoding and its separator are.

use std::borrow::Cow;

use csv_core::{ReadFieldResult, ReaderBuilder};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::grid::{Cell, Content, HEADER_WITHIN, Line, MAX_CELL_LEN, Table};
use crate::note::Note;

pub(crate) const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];

/// Reads a file with the first separator that gives it a header.
pub(crate) fn read(bytes: &[u8], is_header: impl Fn(&Line) -> bool) -> Result<Table, Note> {
    let mut text = decode(bytes)?.replace("\r\n", "\n");
    text = text.trim_end_matches('\u{1a}').replace('\r', "\n");
    text.push('\n');
    let named = text.trim_start_matches('"').strip_prefix("sep=");
    let named = named
        .and_then(|rest| rest.chars().next())
        .filter(char::is_ascii);
    let has_header = |separator: &char| {
        let mut first = lines(&text, *separator as u8).take(HEADER_WITHIN);
        first.any(|line| line.is_ok_and(|line| is_header(&line)))
    };
    // Without a header the file is refused, and the message should show its cells.
    let commonest = SEPARATORS
        .into_iter()
        .rev()
        .max_by_key(|it| text.matches(*it).count());
    let separator = named
        .into_iter()
        .chain(SEPARATORS)
        .find(has_header)
        .or(commonest)
        .unwrap_or(',') as u8;
    let mut table = Table {
        separator: Some(separator),
        ..Table::default()
    };
    for line in lines(&text, separator) {
        table.push(line?);
        if table.is_full() {
            break;
        }
    }
    Ok(table)
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Note> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or_else(|| match bytes {
        [_, 0, ..] => (UTF_16LE, 0),
        [0, _, ..] => (UTF_16BE, 0),
        _ if str::from_utf8(bytes).is_ok() => (UTF_8, 0),
        _ => (WINDOWS_1252, 0),
    });
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    text.ok_or_else(|| Note::damaged(format!("its text is not valid {}", encoding.name())))
}

/// The rows that are not empty. The text must end with a line break. It is read field by field,
/// so that a line with millions of separators needs no memory.
fn lines(text: &str, separator: u8) -> impl Iterator<Item = Result<Line, Note>> {
    let mut reader = ReaderBuilder::new().delimiter(separator).build();
    let (mut rest, mut field) = (text.as_bytes(), vec![0; MAX_CELL_LEN]);
    let (mut content, mut number) = (Content::default(), 0);
    let all = std::iter::from_fn(move || {
        // The reader skips empty lines, but a spreadsheet program numbers them.
        number += 1 + rest.iter().position(|byte| *byte != b'\n')?;
        let mut line = Line {
            number,
            ..Line::default()
        };
        loop {
            let (result, read, len) = reader.read_field(rest, &mut field);
            let raw = rest[..read.saturating_sub(1)].trim_ascii();
            rest = &rest[read..];
            let ReadFieldResult::Field { record_end } = result else {
                let message = "a double quote in this row is never closed, or a cell has more \
                               than 128 KiB. Close or remove the quote";
                return Some(Err(Note::at(number, None, message)));
            };
            if raw.starts_with(b"\"") && !raw.ends_with(b"\"") && field[..len].contains(&separator)
            {
                let message = "a double quote in this row is closed in the middle of another cell, \
                               so the cells between them are read as one. Remove that quote";
                return Some(Err(Note::at(number, None, message)));
            }
            if len > 0 {
                // Files that were joined have a byte-order mark before each header.
                let is_blank = |c: char| c.is_whitespace() || c == '\u{feff}';
                let text = String::from_utf8_lossy(&field[..len])
                    .trim_matches(is_blank)
                    .into();
                let cell = Cell {
                    column: line.width,
                    text,
                    ..Cell::default()
                };
                if let Err(error) = content.add(&mut line, cell) {
                    return Some(Err(error));
                }
            }
            line.width += 1;
            if record_end {
                return Some(Ok(line));
            }
        }
    });
    all.filter(|line| !line.as_ref().is_ok_and(|line| line.cells.is_empty()))
}
