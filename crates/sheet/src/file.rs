//! Reads a whole file: it chooses the format and the worksheet, and collects rows and warnings.

use quorate_invoice::Finding;
use quorate_invoice::{listed, quoted};
use quorate_protocol::wire::ItemError;

use crate::grid::{HEADER_WITHIN, Line, MAX_FILE_LEN, MAX_ROWS, Table};
use crate::header::{Columns, Layout, Options};
use crate::note::Note;
use crate::rows::{self, Row};
use crate::unread::Unread;
use crate::{accounts, csv, lists, workbook};

/// The payments of a spreadsheet.
#[derive(Clone, Debug, PartialEq)]
pub struct Sheet {
    /// The payments in the order of the file. Their ids are all different.
    pub rows: Vec<Row>,
    /// What was not read or may have been misread, each with its stable reason.
    pub warnings: Vec<(Finding, Note)>,
    columns: Columns,
}

impl Sheet {
    /// The rows of each account, if the file has a column for it. The first part has the warnings.
    pub fn by_account(&self) -> Vec<(String, Self)> {
        let mut parts = Vec::<(String, Self)>::new();
        for (row, account) in self
            .rows
            .iter()
            .filter_map(|it| Some((it, it.account.as_ref()?)))
        {
            let at = parts
                .iter()
                .position(|it| it.0 == *account)
                .unwrap_or_else(|| {
                    let warnings = if parts.is_empty() {
                        self.warnings.clone()
                    } else {
                        Vec::new()
                    };
                    parts.push((
                        account.clone(),
                        Self {
                            rows: Vec::new(),
                            warnings,
                            columns: self.columns.clone(),
                        },
                    ));
                    parts.len() - 1
                });
            parts[at].1.rows.push(row.clone());
        }
        parts
    }

    /// Leaves out the rows of other accounts, with a warning.
    ///
    /// # Errors
    /// Fails if no row is left.
    pub fn only(mut self, account: &str) -> Result<Self, Vec<Note>> {
        let others = self.by_account().into_iter().filter(|it| it.0 != account);
        let others =
            Vec::from_iter(others.map(|(name, it)| format!("{} for {name}", it.rows.len())))
                .join(", ");
        self.rows
            .retain(|it| it.account.as_ref().is_none_or(|it| it == account));
        if self.rows.is_empty() {
            return Err(vec![Note::of_file(format!(
                "the file has no row for the account {account}. It has {others}"
            ))]);
        } else if !others.is_empty() {
            let note = Note::of_file(format!(
                "only the rows for the account {account} are used. The file also has {others}"
            ));
            self.warnings.push((Finding::OtherRows, note));
        }
        Ok(self)
    }

    /// Adds the column to the node's error about the row with this number.
    pub fn locate(&self, line: usize, error: &ItemError) -> Note {
        let name = match error.field.as_str() {
            "tx_id" => self.columns.key(),
            other => other,
        };
        self.columns.note(line, name, &error.message)
    }
}

/// Reads a CSV or xlsx file. The content decides which of the two it is.
///
/// # Errors
/// Returns every error that was found, and then the doubts, which may explain the errors.
pub fn read(bytes: &[u8], options: &Options) -> Result<Sheet, Vec<Note>> {
    let tables = tables(bytes, options.worksheet.as_deref(), |it| {
        options.is_header(it) || lists::is_bare(it, options)
    });
    let mut others = tables.map_err(|it| vec![it])?;
    for table in &mut others {
        lists::add_header(table, options);
    }
    let (chosen, at) = choose(&others, options).map_err(|it| vec![it])?;
    let table = &others.remove(chosen);
    let (above, header, body) = (&table.lines[..at], &table.lines[at], &table.lines[at + 1..]);
    check_rows(body).map_err(|it| vec![it])?;
    let columns = Columns::of(header, options).map_err(|it| vec![it])?;
    let layout = Layout {
        table,
        options,
        columns: &columns,
        above,
        header,
        body,
    };
    lists::check_asset(&layout).map_err(|it| vec![it])?;
    let (unread, mut warnings) = (Unread::of(&layout), Vec::new());
    unread.warnings(&others, &mut warnings);
    match rows::read(&layout, &unread, &mut warnings) {
        Ok(rows) => {
            accounts::check_is_read(&layout).map_err(|it| vec![it])?;
            accounts::compare_ids(&rows, &mut warnings);
            Ok(Sheet {
                rows,
                warnings,
                columns,
            })
        }
        Err(mut errors) => {
            errors.extend(
                warnings
                    .into_iter()
                    .filter(|it| it.0.is_doubt())
                    .map(|it| it.1),
            );
            Err(errors)
        }
    }
}

pub(crate) fn check_rows(body: &[Line]) -> Result<(), Note> {
    match body.len() <= MAX_ROWS {
        true => Ok(()),
        false => Err(Note::of_file(format!(
            "the file has more than {MAX_ROWS} rows. Split it into smaller files"
        ))),
    }
}

pub(crate) fn tables(
    bytes: &[u8],
    worksheet: Option<&str>,
    is_header: impl Fn(&Line) -> bool,
) -> Result<Vec<Table>, Note> {
    if bytes.len() > MAX_FILE_LEN {
        Err(Note::of_file(format!(
            "the file is larger than {} MiB. Split it into smaller files",
            MAX_FILE_LEN >> 20
        )))
    } else if bytes.starts_with(b"PK\x03\x04") {
        workbook::read(bytes, worksheet)
    } else if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        Err(Note::damaged("it is an old xls file, or it has a password"))
    } else if worksheet.is_some() {
        Err(Note::of_file(
            "a CSV file has no worksheets. Leave out --sheet",
        ))
    } else {
        Ok(vec![csv::read(bytes, is_header)?])
    }
}

/// The index of the one table that has a header, and the index of that header.
fn choose(tables: &[Table], options: &Options) -> Result<(usize, usize), Note> {
    let mut found = tables
        .iter()
        .enumerate()
        .filter_map(|(at, it)| Some((at, options.header_of(it)?)));
    let first_rows = tables
        .iter()
        .flat_map(|it| it.lines.iter().take(HEADER_WITHIN));
    let widest = first_rows.rev().max_by_key(|it| it.cells.len().min(3));
    Err(Note::of_file(
        match (found.next(), found.next(), &options.worksheet) {
            (Some(only), None, _) => return Ok(only),
            (Some((one, _)), Some((other, _)), _) => format!(
                "the worksheets {} and {} both have payments. Choose one with --sheet",
                quoted(&tables[one].name),
                quoted(&tables[other].name)
            ),
            (None, _, Some(name)) if widest.is_none() => format!(
                "the worksheet {} is missing, hidden or empty. Choose one of {}",
                quoted(name),
                listed(
                    tables
                        .iter()
                        .filter(|it| !it.is_hidden)
                        .map(|it| quoted(&it.name)),
                    20
                )
            ),
            (None, ..) => format!(
                "the file has no header that names the columns id, payee, amount and asset, or the \
             columns id and value.{} Add such a row, or name your own headings, as in --column \
             payee=Vendor. With --asset, the file needs no asset column",
                widest
                    .map(|it| format!(" Row {} is {}.", it.number, it.excerpt()))
                    .unwrap_or_default()
            ),
        },
    ))
}
