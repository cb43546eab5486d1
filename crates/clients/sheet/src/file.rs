//! Reads a whole file: it chooses the format and the worksheet, and collects rows and warnings.

use std::sync::Arc;

use quorate_invoice::Finding;
use quorate_invoice::{listed, quoted};
use quorate_protocol::compose;
use quorate_protocol::message::{Fact, Message};
use quorate_protocol::statement::check_memo;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{InputOption, ItemError, ItemReview};

use crate::agreement::{self, Payer};
use crate::grid::{HEADER_WITHIN, Line, MAX_FILE_LEN, MAX_ROWS, Table};
use crate::header::{Columns, Layout, Options};
use crate::labels::Label;
use crate::note::Note;
use crate::rounding::rounded;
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
    /// The name of the batch, if the ids of the rows are derived from it.
    pub id_prefix: Option<String>,
    /// The name of the run: the given one, or else the id prefix.
    pub name: Option<String>,
    /// The rows of all accounts, if the file has an id prefix and a column for the account.
    pub all_rows: Arc<[Row]>,
    columns: Columns,
    labels: Arc<[Label]>,
    round_down: bool,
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
                    let mut part = self.without_rows();
                    if parts.is_empty() {
                        part.warnings.clone_from(&self.warnings);
                    }
                    parts.push((account.clone(), part));
                    parts.len() - 1
                });
            parts[at].1.rows.push(row.clone());
        }
        parts
    }

    /// The part for an account that no row names. An earlier copy of the file may have had rows for it.
    pub fn without_rows(&self) -> Self {
        Self {
            rows: Vec::new(),
            warnings: Vec::new(),
            id_prefix: self.id_prefix.clone(),
            name: self.name.clone(),
            all_rows: self.all_rows.clone(),
            columns: self.columns.clone(),
            labels: self.labels.clone(),
            round_down: self.round_down,
        }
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

    /// Rounds down the amounts that have more decimals than their asset, each with a warning, if
    /// [`Options::round_down`] is set. Call it before the node reviews the rows.
    pub fn round(&mut self, payer: &Payer) {
        for row in self.rows.iter_mut().filter(|_| self.round_down) {
            if let Some(What::Order(order)) = &mut row.item.what
                && let Some(amount) = rounded(order, payer)
            {
                let symbol = payer
                    .asset(&order.asset)
                    .map_or(&order.asset, |it| &it.symbol);
                let message = format!("{} is rounded down to {amount} {symbol}", order.amount);
                self.warnings.push((
                    Finding::RoundedDown,
                    self.columns.note(row.line, "amount", message),
                ));
                order.amount = amount;
            }
        }
    }

    /// Takes the node's review of each row, and adds a doubt for every unit, account or network in the
    /// file that disagrees with it. An error about excess decimals gets its advice.
    pub fn compare(&mut self, payer: &Payer, reviews: &mut [ItemReview]) {
        let doubts = agreement::doubts(&self.labels, &self.rows, reviews, payer);
        self.warnings
            .extend(doubts.into_iter().map(|it| (Finding::FileDisagrees, it)));
        for (row, review) in self.rows.iter().zip(reviews) {
            if let (Some(What::Order(order)), Some(error)) = (&row.item.what, &mut review.error)
                && error.field == "amount"
                && let Some(amount) = rounded(order, payer)
            {
                compose!(
                    ". Correct it, or ",
                    Message::input(InputOption::RoundDown),
                    " to pay ",
                    amount
                )
                .append_to(&mut error.message, &mut error.mentions);
            }
        }
    }

    /// Adds the column to the node's error about the row with this number.
    pub fn locate(&self, line: usize, error: &ItemError) -> Note {
        let name = match error.field.as_str() {
            "tx_id" => self.columns.key(),
            other => other,
        };
        self.columns
            .note(line, name, Message::new(&error.message, &error.mentions))
    }
}

/// Reads a CSV or xlsx file. The content decides which of the two it is.
///
/// # Errors
/// Returns every error that was found, and then the doubts, which may explain the errors.
pub fn read(bytes: &[u8], options: &Options) -> Result<Sheet, Vec<Note>> {
    if let Some(Err(why)) = options.name.as_deref().map(check_memo) {
        let why = format!("the name of the run is written like a memo, and {why}");
        return Err(vec![Note::of_file(why)]);
    }
    let tables = tables(bytes, options.worksheet.as_deref(), |it| {
        options.is_header(it) || lists::payment(it).is_some()
    });
    let mut others = tables.map_err(|it| vec![it])?;
    if others.iter().all(|it| options.header_of(it).is_none()) {
        for table in &mut others {
            lists::add_header(table, &options.without_ids()).map_err(|it| vec![it])?;
        }
    }
    let (chosen, at) = choose(&others, options).map_err(|it| vec![it])?;
    let table = &others.remove(chosen);
    let (above, header, body) = (&table.lines[..at], &table.lines[at], &table.lines[at + 1..]);
    check_rows(body).map_err(|it| vec![it])?;
    let options = &options.for_table(header, body);
    let columns = Columns::of(header, options).map_err(|it| vec![it])?;
    let layout = Layout {
        table,
        options,
        columns: &columns,
        above,
        header,
        body,
    };
    let (unread, mut warnings) = (Unread::of(&layout), Vec::new());
    unread.warnings(&others, &mut warnings);
    match rows::read(&layout, &unread, &mut warnings) {
        Ok((rows, labels)) => {
            accounts::compare_ids(&rows, &mut warnings);
            let is_shared = |it: &&Row| it.account.is_some() && options.id_prefix.is_some();
            Ok(Sheet {
                all_rows: rows.iter().filter(is_shared).cloned().collect(),
                rows,
                warnings,
                id_prefix: options.id_prefix.clone(),
                name: options.name.clone().or(options.id_prefix.clone()),
                columns,
                labels: labels.into(),
                round_down: options.round_down,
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
        Err(Note::of_file(compose!(
            "a CSV file has no worksheets. Leave out ",
            Message::input(InputOption::Worksheet)
        )))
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
            (Some((one, _)), Some((other, _)), _) => compose!(
                format!(
                    "the worksheets {} and {} both have payments. Choose one with ",
                    quoted(&tables[one].name),
                    quoted(&tables[other].name)
                ),
                Message::input(InputOption::Worksheet)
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
            )
            .into(),
            (None, ..) => compose!(
                "the file has no header that names the columns id, payee, amount and asset, or the \
                 columns id and value.",
                widest
                    .map(|line| format!(" Row {} is {}.", line.number, line.excerpt()))
                    .unwrap_or_default(),
                " Add such a row, or name your own headings with ",
                Message::mention(
                    "--column, as in --column payee=Vendor --column amount=Sum",
                    Fact::Input(InputOption::Headings.into())
                ),
                ". With ",
                Message::input(InputOption::Asset),
                " and ",
                Message::input(InputOption::IdPrefix),
                ", the file needs no columns for the asset and the id"
            ),
        },
    ))
}
