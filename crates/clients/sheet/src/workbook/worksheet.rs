//! Reads the cells of one worksheet.

use super::styles::{RichText, Shared, unescaped};
use super::xml::{Attributes, Package, Step};
use crate::grid::{Cell, Content, Kind, Line, MAX_CELLS, MAX_COLUMNS, Table};
use crate::note::Note;

/// A row that is lower than this many points, or a column that is narrower than this many
/// characters, cannot be read on the screen.
const LEAST_HEIGHT: f64 = 3.0;
const LEAST_WIDTH: f64 = 1.0;

/// A `c` element as it is stored.
#[derive(Default)]
struct Stored {
    column: usize,
    style: Option<usize>,
    kind: String,
    value: Option<String>,
    inline: RichText,
    has_formula: bool,
}

pub(super) fn read(
    package: &mut Package<'_>,
    path: &str,
    shared: &Shared,
    content: &mut Content,
    table: &mut Table,
) -> Result<(), Note> {
    let (mut line, mut stored, mut column) = (Line::default(), Stored::default(), 0);
    let (mut hidden, mut range, mut covered) = (vec![false; MAX_COLUMNS], String::new(), 0);
    let is_hidden = |it: Attributes<'_>, size, least| {
        it.flag("hidden") == Some(true) || it.get::<f64>(size).is_some_and(|size| size < least)
    };
    let (mut column_styles, mut row_style) = (vec![None::<usize>; MAX_COLUMNS], None);
    let disorder = || Note::damaged("its rows are out of order, or its ranges overlap");
    package.walk(path, |step| {
        match step {
            _ if table.is_full() => {}
            Step::Open("cols", "col", it) => {
                let [min, max] =
                    ["min", "max"].map(|name| it.get(name).unwrap_or(1).clamp(1, MAX_COLUMNS));
                if is_hidden(it, "width", LEAST_WIDTH) {
                    hidden[min - 1..max.max(min)].fill(true);
                }
                column_styles[min - 1..max.max(min)].fill(it.get("style"));
                covered += max.abs_diff(min);
            }
            Step::Open("sheetData", "row", it) => {
                line.number = it.get::<u32>("r").map_or(line.number + 1, |it| it as usize);
                (line.is_hidden, column) = (is_hidden(it, "ht", LEAST_HEIGHT), 0);
                row_style = it.get("s");
            }
            Step::Close("sheetData", "row", _) => {
                if table
                    .lines
                    .last()
                    .is_some_and(|last| last.number >= line.number)
                {
                    return Err(disorder());
                }
                let cells = std::mem::take(&mut line.cells);
                table.push(Line { cells, ..line });
            }
            Step::Open("row", "c", it) => {
                if let Some(name) = it.get::<String>("r") {
                    let place = position(&name)
                        .filter(|(row, _)| line.cells.is_empty() || *row == line.number);
                    (line.number, column) = place.ok_or_else(disorder)?;
                }
                let (style, kind) = (it.get("s"), it.text("t"));
                stored = Stored {
                    column,
                    style,
                    kind,
                    ..Stored::default()
                };
                column += 1;
            }
            Step::Open("c", "f", _) => stored.has_formula = true,
            Step::Close("c", "v", text) => stored.value = Some(text.to_owned()),
            Step::Close("row", "c", _) => {
                let mut cell = stored.cell(shared)?;
                cell.is_hidden = hidden.get(cell.column) == Some(&true);
                let style = row_style
                    .or_else(|| *column_styles.get(cell.column)?)
                    .filter(|_| stored.style.is_none());
                cell.inherited = style.and_then(|it| shared.styles.get(it)?.format.clone());
                content.add(&mut line, cell)?;
            }
            Step::Open(_, "mergeCell", it) => covered += cover(table, &it.text("ref")).unwrap_or(0),
            Step::Open(_, "conditionalFormatting", it) => range = it.text("sqref"),
            Step::Open(_, "cfRule", it) => {
                if it
                    .get("dxfId")
                    .and_then(|id: usize| shared.disguises.get(id))
                    == Some(&true)
                {
                    table.conditional.get_or_insert_with(|| range.clone());
                }
            }
            // A rule that refers to another worksheet has its style in an extension.
            Step::Open("font", "strike", it) if it.flag("val") != Some(false) => {
                table.conditional.get_or_insert_with(|| table.name.clone());
            }
            _ => stored.inline.follow(step)?,
        }
        if covered > 10 * MAX_CELLS {
            Err(disorder())
        } else {
            Ok(())
        }
    })
}

impl Stored {
    fn cell(&mut self, shared: &Shared) -> Result<Cell, Note> {
        let value = self.value.as_deref().unwrap_or_default().trim();
        let plain = |text: &str| (text.into(), false);
        let number = value.parse::<f64>().ok().filter(|it| it.is_finite());
        let (kind, (text, is_struck)) = match (&*self.kind, number) {
            ("inlineStr", _) => (Kind::Text, self.inline.take()),
            // An empty text is a result too.
            ("str", _) if self.value.is_some() => (Kind::Text, (unescaped(value), false)),
            _ if value.is_empty() && self.has_formula => (Kind::NoResult, plain("=…")),
            _ if value.is_empty() => (Kind::Text, self.inline.take()),
            ("s", _) => {
                let text = value
                    .parse()
                    .ok()
                    .and_then(|at: usize| shared.texts.get(at));
                (
                    Kind::Text,
                    text.ok_or_else(|| Note::damaged("a cell's text is missing"))?
                        .clone(),
                )
            }
            ("b", _) => (
                Kind::Text,
                plain(&(!matches!(value, "0" | "false")).to_string()),
            ),
            ("e", _) => (Kind::Error, plain(value)),
            ("d", _) => (Kind::Date, plain(value)),
            (_, Some(number)) if self.has_formula => (Kind::Computed, plain(&number.to_string())),
            (_, Some(number)) => (Kind::Number, plain(&number.to_string())),
            (_, None) => (Kind::Text, plain(value)),
        };
        let style = shared
            .styles
            .get(self.style.unwrap_or(0))
            .cloned()
            .unwrap_or_default();
        Ok(Cell {
            column: self.column,
            text,
            format: style.format,
            inherited: None,
            kind,
            is_hidden: false,
            is_struck: is_struck || style.is_struck,
        })
    }
}

/// The row's number and the column's index for a name such as `B7`.
fn position(name: &str) -> Option<(usize, usize)> {
    let at = name.find(|c: char| !c.is_ascii_alphabetic());
    let (letters, row) = name.split_at(at.filter(|at| (1..=3).contains(at))?);
    let letters = letters
        .bytes()
        .map(|it| usize::from(it.to_ascii_uppercase() - b'A'));
    let column = letters.fold(0, |column, letter| column * 26 + letter + 1);
    Some((row.parse::<u32>().ok()? as usize, column - 1))
}

/// Hides what a merged cell covers. Returns how many rows and cells it has visited.
fn cover(table: &mut Table, range: &str) -> Option<usize> {
    let (first, last) = range.split_once(':')?;
    let ((top, left), (bottom, right)) = (position(first)?, position(last)?);
    let (from, mut visited) = (table.lines.partition_point(|it| it.number < top), 0);
    for line in table.lines[from..]
        .iter_mut()
        .take_while(|it| it.number <= bottom)
    {
        let from = line.cells.partition_point(|it| it.column < left);
        for cell in line.cells[from..]
            .iter_mut()
            .take_while(|it| it.column <= right)
        {
            cell.is_hidden |= (line.number, cell.column) != (top, left);
            visited += 1;
        }
        visited += 1;
    }
    Some(visited)
}
