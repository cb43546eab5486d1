//! Finds the header of a table, and says which column holds what.

use std::collections::BTreeMap;

use quorate_invoice::amount::Mark;
use quorate_invoice::{id, quoted};
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::InputOption;

use crate::grid::{Cell, HEADER_WITHIN, Line, Table};
use crate::note::{Note, letter};

/// The columns that are read.
pub const COLUMNS: [&str; 10] = [
    "id",
    "invoice",
    "payee",
    "payee_name",
    "amount",
    "asset",
    "value",
    "memo",
    "chain_memo",
    "account",
];

/// The headings of Safe's CSV Airdrop, which has called the amount both `amount` and `value`.
const AIRDROP: [(&str, &str); 6] = [
    ("receiver", "payee"),
    ("token_address", "asset"),
    ("amount", "amount"),
    ("value", "amount"),
    ("token_type", "token_type"),
    ("id", "nft"),
];

/// Other spellings of `chain_memo`. If it were not read, an exchange could not credit the payment.
const CHAIN_MEMO: [&str; 3] = ["chain memo", "chain-memo", "chainmemo"];

/// What the user says about a file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The name of the worksheet to read.
    pub worksheet: Option<String>,
    /// The file's own heading for each of some [`COLUMNS`].
    pub headings: Vec<(&'static str, String)>,
    /// The headings of columns that are not read, although their names are known.
    pub ignored: Vec<String>,
    /// The name of the batch, from which a file without ids gets them.
    pub id_prefix: Option<String>,
    /// The name of the run. It gives the prefix if the file needs one and there is none.
    pub name: Option<String>,
    /// The asset of every row, for a file without such a column.
    pub asset: Option<String>,
    /// The decimal mark of amounts that are text.
    pub decimal_mark: Option<Mark>,
    /// Whether [`crate::Sheet::round`] rounds down the amounts that have too many decimals.
    pub round_down: bool,
    /// The trustee's accounts, if it runs several. Otherwise a column named `account` is not read,
    /// because many files have one for bookkeeping.
    pub accounts: Vec<String>,
    /// Whether the user has named the paying account. A column named `account` in which no row names
    /// an account is then not read.
    pub is_account_chosen: bool,
}

/// Compares headings without regard to letter case and line breaks.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|it| it.split_whitespace().map(str::to_lowercase));
    one.eq(other)
}

pub(crate) fn column_of(line: &Line, heading: &str) -> Option<usize> {
    Some(
        line.cells
            .iter()
            .find(|it| is_same(&it.text, heading))?
            .column,
    )
}

impl Options {
    pub(crate) fn maps(&self, name: &str) -> bool {
        self.headings.iter().any(|(mapped, _)| *mapped == name)
    }

    pub(crate) fn ignores(&self, heading: &str) -> bool {
        self.ignored.iter().any(|ignored| is_same(ignored, heading))
    }

    /// The options for a file that has no ids of its own.
    pub(crate) fn without_ids(&self) -> Self {
        let of_name = || self.name.as_deref().map(id::prefix_for);
        Self {
            id_prefix: self.id_prefix.clone().or_else(of_name),
            ..self.clone()
        }
    }

    /// The options with what follows from the file's header and its rows.
    pub(crate) fn for_table(&self, header: &Line, body: &[Line]) -> Self {
        let names = self.names(header);
        let column = |wanted: &str| Some(names.iter().find(|(name, _)| *name == wanted)?.1);
        let mut options = match column("id").or(column("invoice")) {
            Some(_) => self.clone(),
            None => self.without_ids(),
        };
        if self.is_account_chosen
            && !self.maps("account")
            && let Some(column) = column("account")
        {
            let mut cells = body.iter().filter_map(|line| line.get(column));
            if !cells.any(|cell| self.is_account(&cell.text)) {
                options.accounts.clear();
            }
        }
        options
    }

    pub(crate) fn is_account(&self, text: &str) -> bool {
        let mut names = self.accounts.iter();
        names.any(|name| name.eq_ignore_ascii_case(text.trim()))
    }

    /// Whether a row is the header of a CSV Airdrop file.
    fn is_airdrop(&self, line: &Line) -> bool {
        let has = |heading| column_of(line, heading).is_some();
        has("receiver") && has("token_address") && !has("payee") && !self.maps("payee")
    }

    /// The columns that a row would name if it were the header.
    pub(crate) fn names(&self, line: &Line) -> Vec<(&'static str, usize)> {
        let airdrop = if self.is_airdrop(line) {
            &AIRDROP[..]
        } else {
            &[]
        };
        let usual = airdrop
            .iter()
            .copied()
            .chain(COLUMNS.map(|it| (it, it)))
            .chain(CHAIN_MEMO.map(|it| (it, "chain_memo")));
        let usual = usual.filter(|(_, name)| match *name {
            "id" | "invoice" => !self.maps("id") && !self.maps("invoice"),
            // Quorate's own export has this heading, and scripts rely on its not being read.
            "payee_name" => false,
            "value" => !self.maps("value") && !self.maps("amount"),
            "account" => !self.maps("account") && !self.accounts.is_empty(),
            name => !self.maps(name),
        });
        let own = self
            .headings
            .iter()
            .map(|(name, heading)| (&**heading, *name));
        let known: Vec<_> = own.chain(usual).collect();
        let name = |cell: &Cell| {
            Some((
                known.iter().find(|it| is_same(it.0, &cell.text))?.1,
                cell.column,
            ))
        };
        let read = line.cells.iter().filter(|cell| !self.ignores(&cell.text));
        let mut names: Vec<_> = read.filter_map(name).collect();
        // A file that has ids keeps them, whatever else it has.
        if names.iter().any(|(name, _)| *name == "id") {
            names.retain(|(name, _)| *name != "invoice");
        }
        names
    }

    /// A header has two known names. `invoice` and `account` do not count, because they are common
    /// in titles.
    pub(crate) fn is_header(&self, line: &Line) -> bool {
        self.names(line)
            .iter()
            .filter(|(name, _)| !["invoice", "account"].contains(name))
            .count()
            >= 2
    }

    /// The index of a table's header.
    pub(crate) fn header_of(&self, table: &Table) -> Option<usize> {
        table
            .lines
            .iter()
            .take(HEADER_WITHIN)
            .position(|it| self.is_header(it))
    }
}

/// The position of each column that is read.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Columns {
    positions: BTreeMap<&'static str, usize>,
    pub(crate) is_airdrop: bool,
    /// The text that every row has in place of an asset column.
    pub(crate) asset: Option<String>,
}

impl Columns {
    pub(crate) fn of(header: &Line, options: &Options) -> Result<Self, Note> {
        let refuse = |message: Message| Err(Note::at(header.number, None, message));
        let (mut positions, found) = (BTreeMap::new(), header.excerpt());
        for (name, column) in options.names(header) {
            if let Some(first) = positions.insert(name, column) {
                let (first, second) = (letter(first), letter(column));
                return refuse(Message::from(format!(
                    "the columns {first} and {second} are both named {name}. Rename one of them"
                )));
            }
        }
        let has = |name: &str| positions.contains_key(name);
        if let Some((name, heading)) = options.headings.iter().find(|(name, _)| !has(name)) {
            return refuse(Message::from(format!(
                "the {name} cannot be read from a column {}, because the header is {found}. Check \
                 the spelling, use each heading once, and name either an id or an invoice column",
                quoted(heading)
            )));
        }
        let mut ignored = options.ignored.iter();
        if let Some(heading) = ignored.find(|heading| column_of(header, heading).is_none()) {
            return refuse(Message::from(format!(
                "the column {} cannot be left out, because the header is {found}. Check the spelling",
                quoted(heading)
            )));
        }
        let asset = options.asset.as_ref().map(|it| it.trim().to_owned());
        if asset.is_some() && (has("asset") || has("value")) {
            return refuse(compose!(
                format!("the header {found} has its own column for what is paid. Leave out "),
                Message::input(InputOption::Asset),
                ", and name your own heading with ",
                Message::heading("asset")
            ));
        }
        let needed: &[&str] = match has("value") {
            true if ["payee", "payee_name", "amount", "asset", "chain_memo"]
                .into_iter()
                .any(has) =>
            {
                return refuse(
                    "the header has a value column and also columns of a payment. Use either \
                     id, payee, amount and asset, or id and value"
                        .into(),
                );
            }
            true => &["id"],
            false if asset.is_some() => &["payee", "amount"],
            false => &["payee", "amount", "asset"],
        };
        if let Some(name) = needed.iter().find(|name| !has(name)) {
            let or = match *name {
                "asset" => compose!(
                    ". If all rows have the same asset, name it with ",
                    Message::input(InputOption::Asset)
                ),
                _ => Message::default(),
            };
            return refuse(compose!(
                format!("the header {found} has no column named {name}. "),
                "Add one, or name your own heading with ",
                Message::heading(name),
                or
            ));
        }
        let is_airdrop = options.is_airdrop(header);
        match (has("id") || has("invoice"), options.id_prefix.is_some()) {
            (true, true) => refuse(compose!(
                "the file has its own ids, and a prefix could pay its rows again under new ones. \
                 Leave out ",
                Message::input(InputOption::IdPrefix)
            )),
            (false, false) if is_airdrop => refuse(compose!(
                "a CSV Airdrop file has no ids for its payments. Give the batch a name that all \
                 trustees use, such as grants-2026-03, with ",
                Message::input(InputOption::IdPrefix)
            )),
            (false, false) => refuse(compose!(
                "the header has no column named id or invoice, so name the run with ",
                Message::input(InputOption::IdPrefix),
                ". If the file has references under another heading, use ",
                Message::heading("id")
            )),
            _ => Ok(Self {
                positions,
                is_airdrop,
                asset,
            }),
        }
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.positions.get(name).copied()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.positions.contains_key(name)
    }

    /// The name of the column that identifies a row.
    pub(crate) fn key(&self) -> &'static str {
        if self.has("invoice") { "invoice" } else { "id" }
    }

    /// The name of a column, if it is read.
    pub(crate) fn name(&self, column: usize) -> Option<&'static str> {
        Some(self.positions.iter().find(|(_, at)| **at == column)?.0)
    }

    /// Whether a cell is part of the id or of what is paid.
    pub(crate) fn decides(&self, cell: &Cell) -> bool {
        let name = self.name(cell.column);
        name.is_some_and(|name| name != "memo" && name != "payee_name")
    }

    pub(crate) fn cell<'a>(&self, line: &'a Line, name: &str) -> Option<&'a Cell> {
        line.get(self.position(name)?)
    }

    /// The stored text of a cell. It is empty if there is no such cell.
    pub(crate) fn text<'a>(&'a self, line: &'a Line, name: &str) -> &'a str {
        let given = self.asset.as_deref().filter(|_| name == "asset");
        self.cell(line, name)
            .map_or(given.unwrap_or(""), |it| &it.text)
    }

    pub(crate) fn note(&self, line: usize, name: &str, message: impl Into<Message>) -> Note {
        let label = self
            .position(name)
            .map(|at| format!("{} ({name})", letter(at)));
        Note::at(line, label, message)
    }
}

/// A table whose header is known.
pub(crate) struct Layout<'a> {
    pub(crate) table: &'a Table,
    pub(crate) options: &'a Options,
    pub(crate) columns: &'a Columns,
    pub(crate) above: &'a [Line],
    pub(crate) header: &'a Line,
    pub(crate) body: &'a [Line],
}
