//! Shows the first rows of a file, so that a person can say what each column holds.
//!
//! The likely choice is only selected for that person. No file is ever read by it unconfirmed. If
//! several columns could be the amount, not even the likely choice has one.

use std::collections::HashSet;

use quorate_invoice::amount::Written;
use quorate_protocol::wire::GetAddressBookResponse;

use crate::figures::{self, Figures};
use crate::file::tables;
use crate::grid::{Cell, HEADER_WITHIN, Line, MAX_ROWS, Table};
use crate::header::{COLUMNS, Columns, Options, is_same};
use crate::lists;
use crate::names::{is_address, is_ticker, mentions, words};
use crate::note::Note;
use crate::unread::is_number;

/// How many rows a preview has.
const SAMPLE_ROWS: usize = 20;

/// The most columns about which a person is asked.
const MOST_COLUMNS: usize = 100;

/// For each heading of a [`Preview`], the one of [`COLUMNS`] that it holds, if it is read.
pub type Choice = Vec<Option<&'static str>>;

/// The beginning of a file.
#[derive(Clone, Debug)]
pub struct Preview {
    /// The headings from left to right.
    pub headings: Vec<String>,
    /// The first rows, with one shortened text for each heading.
    pub rows: Vec<Vec<String>>,
    /// The columns that have numbers.
    pub figures: Vec<Figures>,
    /// Whether the options say all that is needed to read the columns.
    pub is_certain: bool,
}

/// Finds the header even if none of its names is known. Returns `None` for a file without a header.
pub fn preview(bytes: &[u8], options: &Options) -> Option<Preview> {
    let is_header = |line: &Line| options.is_header(line);
    let all = tables(bytes, options.worksheet.as_deref(), is_header).ok()?;
    let visible = || all.iter().filter(|table| !table.is_hidden);
    let known = visible().find_map(|table| Some((table, options.header_of(table)?)));
    let likely = || visible().find_map(|table| Some((table, likely_header(table)?)));
    let (table, at) = known.or_else(likely)?;
    let header = &table.lines[at];
    let body = &table.lines[at + 1..];
    let is_long = |cell: &Cell| cell.text.len() > 200;
    if header.cells.len() > MOST_COLUMNS || header.cells.iter().any(is_long) {
        return None;
    }
    let texts = |line: &Line| {
        let cells = header.cells.iter().map(|heading| line.get(heading.column));
        Vec::from_iter(cells.map(|cell| format!("{:.100}", cell.map_or("", |cell| &*cell.text))))
    };
    let mut preview = Preview {
        headings: header.texts().map(str::to_owned).collect(),
        rows: body.iter().take(SAMPLE_ROWS).map(texts).collect(),
        figures: figures::of(
            header,
            &body[..body.len().min(MAX_ROWS)],
            options.decimal_mark,
        ),
        is_certain: known.is_some()
            && Columns::of(header, &options.for_table(header, body)).is_ok(),
    };
    preview.is_certain &= !preview.overlooks_invoices(options);
    Some(preview)
}

/// The widest row of words above a row with a number. A payment must never be taken for the header,
/// because it would not be paid.
fn likely_header(table: &Table) -> Option<usize> {
    if table.lines.first().and_then(lists::payment).is_some() {
        return None;
    }
    let is_word = |text: &str| !is_amount(text) && !is_address(text);
    let pairs = table.lines.windows(2).take(HEADER_WITHIN).enumerate();
    let candidates = pairs.filter(|(_, pair)| {
        pair[0].cells.len() >= 2 && pair[0].texts().all(is_word) && pair[1].texts().any(is_amount)
    });
    let widest = candidates.min_by_key(|(_, pair)| std::cmp::Reverse(pair[0].cells.len()));
    widest.map(|(at, _)| at)
}

fn may_be_invoice_number(text: &str) -> bool {
    text.contains(|letter: char| letter.is_ascii_digit()) && !text.contains(['.', ','])
}

fn is_amount(text: &str) -> bool {
    let has_short_unit =
        |written: Written| written.unit.len() <= 5 && !text.starts_with(char::is_alphabetic);
    is_number(text) || text.parse::<Written>().is_ok_and(has_short_unit)
}

/// Whether a text looks like the name of a person or a company.
fn may_be_name(text: &str) -> bool {
    let is_odd = |letter: char| letter.is_ascii_digit() || letter == '@';
    text.starts_with(|first: char| first.is_alphabetic() && !first.is_lowercase())
        && !text.contains(is_odd)
        && !is_ticker(text)
        && text.split_whitespace().count() <= 5
}

impl Preview {
    fn header(&self) -> Line {
        let cell = |(column, heading): (usize, &String)| Cell {
            column,
            text: heading.as_str().into(),
            ..Cell::default()
        };
        Line {
            cells: self.headings.iter().enumerate().map(cell).collect(),
            ..Line::default()
        }
    }

    /// How these options read the columns.
    pub fn read_by(&self, options: &Options) -> Choice {
        let mut choice = vec![None; self.headings.len()];
        for (name, column) in options.names(&self.header()) {
            choice[column] = Some(name).filter(|name| COLUMNS.contains(name));
        }
        choice
    }

    /// A choice from its names, unless they do not fit this header. An empty name is not read.
    pub fn choice(&self, names: &[String]) -> Option<Choice> {
        let column = |name: &String| match name.as_str() {
            "" => Some(None),
            name => COLUMNS.into_iter().find(|known| *known == name).map(Some),
        };
        let choice: Choice = names.iter().map(column).collect::<Option<_>>()?;
        (choice.len() == self.headings.len()).then_some(choice)
    }

    /// Whether most cells of a column pass a test.
    fn is_mostly(&self, column: usize, test: &dyn Fn(&str) -> bool) -> bool {
        let cells = self.rows.iter().map(|row| row[column].as_str());
        let cells = Vec::from_iter(cells.filter(|text| !text.is_empty()));
        2 * cells.iter().filter(|text| test(text)).count() > cells.len()
    }

    /// Whether a column's heading has a word, other than as in "Invoice Date".
    fn is_headed(&self, column: usize, word: &str) -> bool {
        mentions(&self.headings[column], word) && !mentions(&self.headings[column], "date")
    }

    /// Whether the run's name would give the ids, although an unread column seems to hold invoice
    /// numbers. Only those keep an invoice from being paid again in another run.
    fn overlooks_invoices(&self, options: &Options) -> bool {
        let read = self.read_by(options);
        if options.id_prefix.is_some()
            || read.contains(&Some("id"))
            || read.contains(&Some("invoice"))
        {
            return false;
        }
        (0..read.len()).any(|column| {
            read[column].is_none()
                && !options.ignores(&self.headings[column])
                && self.is_headed(column, "invoice")
                && self.is_mostly(column, &may_be_invoice_number)
        })
    }

    /// Whether most cells of a column differ, as names do and departments do not.
    fn is_varied(&self, column: usize) -> bool {
        let cells = self.rows.iter().map(|row| row[column].as_str());
        let cells = Vec::from_iter(cells.filter(|text| !text.is_empty()));
        3 * HashSet::<_>::from_iter(&cells).len() >= 2 * cells.len()
    }

    /// The columns that could be the amount, because they have numbers and no other purpose.
    pub fn amount_candidates(&self, choice: &Choice) -> Vec<&Figures> {
        let is_free =
            |figures: &&Figures| matches!(choice[figures.column], None | Some("amount" | "memo"));
        self.figures.iter().filter(is_free).collect()
    }

    /// Makes one column the amount, in place of any other.
    pub fn pay(&self, choice: &mut Choice, column: usize) {
        for (at, name) in choice.iter_mut().enumerate() {
            name.take_if(|name| *name == "amount");
            if at == column {
                *name = Some("amount");
            }
        }
    }

    /// Selects the amount only if Quorate's own headings name it, or no other column could be it.
    fn settle_amount(&self, choice: &mut Choice, options: &Options) {
        let read = self.read_by(options);
        let amount = |choice: &Choice| choice.iter().position(|name| *name == Some("amount"));
        if read.contains(&Some("payee"))
            && amount(&read).is_some()
            && amount(&read) == amount(choice)
        {
            return;
        }
        match self.amount_candidates(choice)[..] {
            [] => {}
            [only] => self.pay(choice, only.column),
            _ => choice.iter_mut().for_each(|name| {
                name.take_if(|name| *name == "amount");
            }),
        }
    }

    /// An earlier choice that a person must confirm again. It loses an amount that is not certain, and
    /// gains the column of names, which release 0.3.0 could read only as a note.
    pub fn revised(&self, mut earlier: Choice, likely: &Choice, options: &Options) -> Choice {
        self.settle_amount(&mut earlier, options);
        let names = likely.iter().position(|name| *name == Some("payee_name"));
        if let Some(column) = names.filter(|_| !earlier.contains(&Some("payee_name")))
            && matches!(earlier[column], None | Some("memo"))
        {
            earlier[column] = Some("payee_name");
        }
        earlier
    }

    /// Completes what the options read, from what the cells hold.
    pub fn likely(&self, options: &Options, book: &GetAddressBookResponse) -> Choice {
        let mut choice = self.read_by(options);
        for (column, name) in choice.iter_mut().enumerate() {
            let has_no_account = !self.rows.iter().any(|row| options.is_account(&row[column]));
            name.take_if(|name| *name == "account" && has_no_account);
        }
        if choice.contains(&Some("value"))
            && !choice.contains(&Some("payee"))
            && book.assets.is_empty()
        {
            return choice;
        }
        for name in &mut choice {
            name.take_if(|name| *name == "value");
        }
        let is_payee = |text: &str| {
            let mut payees = book.payees.iter();
            payees.any(|payee| is_same(&payee.name, text))
        };
        let is_asset = |text: &str| {
            let mut assets = book.assets.iter();
            assets.any(|asset| {
                [&asset.symbol, &asset.token]
                    .iter()
                    .any(|known| known.eq_ignore_ascii_case(text))
            })
        };
        let has = |column, test: &dyn Fn(&str) -> bool| self.is_mostly(column, test);
        // A note is kept for ever, and every trustee reads it.
        let is_note = |text: &str| {
            text.contains(char::is_alphabetic) && !is_address(text) && !text.contains('@')
        };
        let is_invoice = |column: usize| {
            // Whole numbers under a heading such as "Invoice sum" could be the amount.
            let mut rest = words(&self.headings[column]).into_iter();
            let is_only_number = rest.all(|word| mentions(word, "invoice no nr number id"));
            self.is_headed(column, "invoice")
                && has(column, &may_be_invoice_number)
                && (is_only_number || !has(column, &is_amount))
        };
        // Half of a name, as under "First name", would never be recognised in the address book.
        let is_named =
            |column: usize| column < self.headings.len() && self.is_headed(column, "name");
        let is_half = |column: usize| {
            let has_one_word = |text: &str| !text.contains(char::is_whitespace);
            let has_other_half =
                is_named(column + 1) || column.checked_sub(1).is_some_and(is_named);
            is_named(column) && has_other_half && has(column, &has_one_word)
        };
        let is_name =
            |column| has(column, &may_be_name) && self.is_varied(column) && !is_half(column);
        let has_figures = |column| self.figures.iter().any(|it| it.column == column);
        let rules: [Rule<'_>; 8] = [
            ("asset", &|column| has(column, &is_asset)),
            ("payee", &|column| has(column, &is_address)),
            ("payee", &|column| has(column, &is_payee)),
            ("invoice", &is_invoice),
            ("memo", &|column| self.is_headed(column, "memo")),
            ("payee_name", &|column| {
                self.is_headed(column, "name") && is_name(column)
            }),
            ("payee_name", &is_name),
            ("memo", &|column| {
                has(column, &is_note) && !has_figures(column)
            }),
        ];
        for (name, fits) in rules {
            let payees = choice.iter().position(|name| *name == Some("payee"));
            let is_needless = choice.contains(&Some(name))
                || name == "invoice" && choice.contains(&Some("id"))
                || name == "asset" && options.asset.is_some()
                || name == "payee_name" && !payees.is_some_and(|it| has(it, &is_address));
            let found = (0..choice.len()).find(|column| choice[*column].is_none() && fits(*column));
            if !is_needless && let Some(column) = found {
                choice[column] = Some(name);
            }
        }
        self.settle_amount(&mut choice, options);
        choice
    }

    /// The options that read the columns as chosen, with as few headings as that takes.
    ///
    /// # Errors
    /// Fails if no options read them so.
    pub fn options(&self, choice: &Choice, base: &Options) -> Result<Options, Note> {
        let mut options = Options {
            headings: Vec::new(),
            ignored: Vec::new(),
            ..base.clone()
        };
        // One heading changes how others are read, as `id` does for `invoice`.
        for _ in 0..=2 * self.headings.len() {
            let read = self.read_by(&options);
            let mut columns = 0..read.len().min(choice.len());
            let Some(column) = columns.find(|column| read[*column] != choice[*column]) else {
                return Ok(options);
            };
            let heading = self.headings[column].clone();
            match choice[column] {
                Some(name) => options.headings.push((name, heading)),
                None => options.ignored.push(heading),
            }
        }
        Err(Note::of_file(
            "these columns cannot be read together. Choose either an id or an invoice number, and give \
             each column a heading of its own",
        ))
    }
}

/// What a column holds, and the test of a column for it.
type Rule<'a> = (&'static str, &'a dyn Fn(usize) -> bool);
