//! Turns the rows below a header into payments.

use std::collections::HashMap;

use quorate_invoice::Finding;
use quorate_invoice::amount::{check_unit, doubt, is_sat};
use quorate_invoice::named::{MAX_NAME_LEN, NamedMemo};
use quorate_invoice::{id, quoted};
use quorate_protocol::message::{Fact, Message};
use quorate_protocol::statement::check_memo;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{Choice, InputOption, PaymentOrder, RequestItem, choice};
use quorate_protocol::{TxId, compose};

use crate::amounts::{self, Amounts};
use crate::grid::{Cell, Kind, Line};
use crate::header::{Layout, column_of};
use crate::labels::{self, Body, Label};
use crate::names::is_address;
use crate::note::{Note, Warnings, letter};
use crate::totals::{self, Totals};
use crate::unread::{Unread, is_left_out};
use crate::workbook::format::shown;

/// The longest text that is read. It fits a value of 1,024 bytes in hexadecimal.
const MAX_TEXT_LEN: usize = 2_100;

/// The columns whose cells may be empty.
const OPTIONAL: [&str; 3] = ["memo", "chain_memo", "payee_name"];

/// One row of a spreadsheet.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The row's number as a spreadsheet program shows it, starting at 1.
    pub line: usize,
    /// What the row asks for. An amount has a decimal point and no separators.
    pub item: RequestItem,
    /// What the id's cell stores, if that is another valid id. Releases before protocol 9 read that
    /// id, so the row may have been paid under it.
    pub stored_id: Option<String>,
    /// The account to pay from, if the file has a column for it.
    pub account: Option<String>,
}

impl Row {
    fn pays_nothing(&self) -> bool {
        let Some(What::Order(order)) = &self.item.what else {
            return false;
        };
        // A currency may follow the number.
        order.amount.split(' ').take(1).all(amounts::is_zero)
    }
}

struct Reader<'a> {
    layout: &'a Layout<'a>,
    unread: &'a Unread<'a>,
    warnings: &'a mut Warnings,
    amounts: Amounts<'a>,
    totals: Totals,
    /// The column with the heading `id`, or else the one that identifies the rows.
    stored_ids: Option<usize>,
    body: Body<'a>,
    /// The first row of each id, and how many rows have it.
    ids: HashMap<String, (usize, usize)>,
}

pub(crate) fn read(
    layout: &Layout<'_>,
    unread: &Unread<'_>,
    warnings: &mut Warnings,
) -> Result<(Vec<Row>, Vec<Label>), Vec<Note>> {
    let columns = layout.columns;
    let mut reader = Reader {
        layout,
        unread,
        warnings,
        amounts: Amounts::of(layout),
        totals: Totals::default(),
        // The row numbers of an Airdrop file are the same every month, so they are never ids.
        stored_ids: column_of(layout.header, "id")
            .filter(|_| !columns.has("nft") && !layout.options.ignores("id"))
            .or(columns.position(columns.key())),
        ids: HashMap::new(),
        body: Body::default(),
    };
    let (mut rows, mut errors) = (Vec::new(), Vec::new());
    for line in layout.body {
        match reader.line(line) {
            Ok(row) => rows.extend(row),
            Err(error) => errors.push(error),
        }
    }
    // A total cannot be right while one of its rows is wrong.
    if errors.is_empty() {
        errors.extend(reader.totals.errors(columns));
    }
    if errors.is_empty() && rows.is_empty() {
        errors.push(Note::of_file(
            "the file has no rows with a payment below its header",
        ));
    }
    if reader
        .body
        .payments
        .iter()
        .any(|it| columns.cell(it, "nft").is_some())
    {
        reader.warnings.push((Finding::UnreadColumn, Note::of_file(
            "the numbers in the column id are not read, because a CSV Airdrop file has that column for NFTs",
)));
    }
    if errors.is_empty() {
        Ok((rows, labels::collect(layout, &reader.body)))
    } else {
        Err(errors)
    }
}

impl<'a> Reader<'a> {
    fn warn(&mut self, reason: Finding, line: &Line, what: &str) {
        let message = format!("{} {what}", line.excerpt());
        self.warnings
            .push((reason, Note::at(line.number, None, message)));
    }

    fn line(&mut self, line: &'a Line) -> Result<Option<Row>, Note> {
        let Layout {
            header,
            columns,
            table,
            ..
        } = self.layout;
        let is_heading = |it: &Cell| {
            header
                .get(it.column)
                .is_some_and(|heading| heading.text.eq_ignore_ascii_case(&it.text))
        };
        // An unquoted separator in a cell moves all later cells, which could change the amount.
        let unnamed = line.cells.iter().find(|it| header.get(it.column).is_none());
        if line.cells.len() == header.cells.len() && line.cells.iter().all(is_heading) {
            // Files that were joined repeat their header.
        } else if is_left_out(self.layout, line) {
            self.warn(Finding::HiddenCells, line, match line.is_hidden {
                true => "is hidden, and is left out. Delete the row, or unhide it if it must be paid",
                false => "is struck out, and is left out. Delete the row, or remove the strikethrough if it must be paid",
            });
        } else if self.unread.is_comment(line) {
            self.body.comments.push(line);
            self.warn(
                Finding::UnreadText,
                line,
                "is taken as a comment, and is not paid",
            );
        } else if let Some(cell) = unnamed.filter(|_| table.separator.is_some()) {
            return Err(Note::at(
                line.number,
                Some(letter(cell.column)),
                "this cell is in a column without a name. If an amount or a memo contains the \
                 separator, put it in double quotes. If two rows have run together, put a line \
                 break between them. Otherwise name the column in the header",
            ));
        } else if totals::is_total(columns, line) {
            self.total(line)?;
        } else {
            // The row is read even if it pays nothing, so that the later rows keep their ids.
            let row = self.row(line)?;
            if !row.pays_nothing() {
                self.body.payments.push(line);
                return Ok(Some(row));
            }
            self.warn(
                Finding::ZeroAmount,
                line,
                "has the amount 0, and is left out. Delete the row, or correct it if something is due",
            );
        }
        Ok(None)
    }

    fn total(&mut self, line: &'a Line) -> Result<(), Note> {
        let columns = self.layout.columns;
        let amount = match columns.cell(line, "amount") {
            // A total is not paid, so it may be shown with fewer decimals than it has.
            Some(cell) if matches!(cell.kind, Kind::Number | Kind::Computed) => {
                cell.text.to_string()
            }
            _ => self.amounts.read(line, self.warnings)?.0,
        };
        let is_labelled = line.texts().any(totals::is_label);
        if !is_labelled || !columns.has(columns.key()) {
            self.warn(
                Finding::UnreadText,
                line,
                "is taken as a total, and is not paid",
            );
        }
        // The unused rows of a template often compute an amount of zero.
        if is_labelled || amount != "0" {
            let (rows, asset) = self.totals.add_total(columns, line, &amount);
            self.body.totals.push((line, rows, asset));
        }
        Ok(())
    }

    /// What a cell shows.
    fn text(&self, line: &Line, name: &str) -> Result<String, Note> {
        let note = |message: &str| self.layout.columns.note(line.number, name, message);
        let cell = self.layout.columns.cell(line, name);
        if let Some(cell) = cell.filter(|it| matches!(it.kind, Kind::Number | Kind::Computed)) {
            amounts::check_digits(&cell.text).map_err(|why| match name {
                "chain_memo" => note("a spreadsheet cannot hold so many digits in a number. Format the column as text, and type the whole memo again"),
                _ => note(&why),
            })?;
        }
        match cell
            .map(shown)
            .transpose()
            .map_err(note)?
            .unwrap_or_default()
        {
            text if text.len() > MAX_TEXT_LEN => Err(note(
                "the text is too long. Shorten it, and look for a stray double quote",
            )),
            text if text.is_empty() && !OPTIONAL.contains(&name) => Err(note(&format!(
                "the {name} is missing in {}. Fill it in, check the row's separators, or delete the row",
                line.excerpt()
            ))),
            text => Ok(text),
        }
    }

    fn row(&mut self, line: &Line) -> Result<Row, Note> {
        let Layout {
            columns, options, ..
        } = self.layout;
        let key = options
            .id_prefix
            .clone()
            .map_or_else(|| self.text(line, columns.key()), Ok)?;
        let what = match columns.has("value") {
            true => What::Value(self.value(line)?),
            false => What::Order(self.order(line)?),
        };
        if options.id_prefix.is_none() {
            self.check_key(line, &key)?;
        }
        let mut tx_id = match &what {
            What::Order(it) if options.id_prefix.is_some() => {
                id::of_batch(&key, &it.payee, &it.asset)
            }
            What::Order(it) if columns.has("invoice") => id::of_invoice(&it.payee, &key),
            _ => self.shown_id(line, &key),
        };
        let (first, count) = self.ids.entry(tx_id.clone()).or_insert((line.number, 0));
        *count += 1;
        if *count > 1 && options.id_prefix.is_some() {
            tx_id += &format!(".{count}");
        } else if *count > 1 {
            let advice = match columns.has("id") && columns.has("payee") {
                true => ". If two payees use the same invoice number, rename the column to invoice",
                false => "",
            };
            let id = quoted(&tx_id);
            return Err(columns.note(line.number, columns.key(), format!(
                "the id {id} is also in row {first}. If the row is a duplicate, delete it{advice}"
            )));
        }
        let stored_id = self
            .stored_ids
            .and_then(|column| line.get(column))
            .map(|it| &*it.text);
        let stored_id = stored_id
            .filter(|it| *it != tx_id && TxId::new(it).is_ok())
            .map(str::to_owned);
        let memo = self.memo(line)?;
        Ok(Row {
            line: line.number,
            item: RequestItem {
                tx_id,
                what: Some(what),
                memo,
            },
            stored_id,
            account: columns
                .has("account")
                .then(|| self.account(line))
                .transpose()?,
        })
    }

    /// The note in one line, after the payee's name if the file has one.
    fn memo(&self, line: &Line) -> Result<String, Note> {
        let text = self.text(line, "memo")?;
        let parts = text.split(['\r', '\n', '\t', '\u{2028}', '\u{2029}']);
        let note = Vec::from_iter(parts.filter(|part| !part.is_empty())).join(" ");
        let name = self.text(line, "payee_name")?;
        let memo = NamedMemo {
            name: &name,
            note: &note,
        };
        let memo = memo.to_string();
        let why = match check_memo(&memo) {
            _ if name.is_empty() => return Ok(memo),
            _ if name.chars().count() > MAX_NAME_LEN => {
                format!("a name may have {MAX_NAME_LEN} characters. Shorten it")
            }
            Err(why) => format!("the name and the note go into one memo, and {why}"),
            Ok(()) => return Ok(memo),
        };
        Err(self.layout.columns.note(line.number, "payee_name", why))
    }

    fn account(&self, line: &Line) -> Result<String, Note> {
        let (text, all) = (self.text(line, "account")?, &self.layout.options.accounts);
        let found = all.iter().find(|it| it.eq_ignore_ascii_case(text.trim()));
        found.cloned().ok_or_else(|| {
            let advice = match all.is_empty() {
                true => compose!(
                    "You have only one, so ask your operator for access to the others or leave out ",
                    Message::heading("account")
                ),
                false => compose!(
                    "Write one of ",
                    all.join(", "),
                    ", or ask your operator for access to that account. ",
                    "If the column means something else, rename it or leave it unread"
                ),
            };
            self.layout.columns.note(
                line.number,
                "account",
                compose!(quoted(&text), " is not one of your accounts. ", advice),
            )
        })
    }

    /// Refuses a number such as `1.23E+15`, whose digits are lost.
    fn check_not_shortened(&self, line: &Line, name: &str, text: &str) -> Result<(), Note> {
        let columns = self.layout.columns;
        let is_number = text.contains('+') && text.replace(',', ".").parse::<f64>().is_ok();
        if is_number && (name == "chain_memo" || columns.text(line, name) == text) {
            return Err(columns.note(line.number, name, format!(
                "{} is a number that a spreadsheet has shortened. Format the column as text, and \
                 type the whole number again", quoted(text))));
        }
        Ok(())
    }

    /// Looks for an id or an invoice number that identifies no invoice.
    fn check_key(&mut self, line: &Line, key: &str) -> Result<(), Note> {
        let columns = self.layout.columns;
        self.check_not_shortened(line, columns.key(), key)?;
        if totals::is_label(key) && columns.has("payee") {
            self.warn(Finding::DoubtfulId, line, "looks like a total, but would be paid because it has a payee. If it is a total, empty its payee");
        }
        Ok(())
    }

    fn shown_id(&mut self, line: &Line, shown: &str) -> String {
        let (id, stored) = (id::typed(shown), self.layout.columns.text(line, "id"));
        if TxId::new(&id).is_ok() || TxId::new(stored).is_err() {
            return id;
        }
        self.warnings.push((Finding::DoubtfulId, self.layout.columns.note(line.number, "id", format!(
            "the cell shows {}, which is not a valid id, so its stored value {stored} is used. \
             Give the cell the format General",
            quoted(shown)
        ))));
        stored.to_owned()
    }

    fn order(&mut self, line: &Line) -> Result<PaymentOrder, Note> {
        let columns = self.layout.columns;
        let payee = self.text(line, "payee")?;
        let asset = match &columns.asset {
            Some(given) => given.clone(),
            None if columns.is_airdrop => self.airdrop_asset(line)?,
            None => self.text(line, "asset")?,
        };
        let (mut amount, unit) = self.amounts.read(line, self.warnings)?;
        self.totals.add_payment(line, &asset, &amount);
        // Keep the zeros of `600.000`, so that the node can refuse it. Only the node knows whether
        // the asset is a unit without decimals or a token with the same symbol.
        if is_sat(&asset)
            && amount.parse::<u16>().is_ok_and(|it| it < 1000)
            && doubt(columns.text(line, "amount")).is_some()
        {
            amount += ".000";
        }
        if is_address(&asset) && !unit.is_empty() {
            // Only the node knows which currency the token at an address has.
            amount = format!("{amount} {unit}");
        } else {
            check_unit(&unit, &asset).map_err(|why| columns.note(line.number, "amount", why))?;
        }
        let chain_memo = self.text(line, "chain_memo")?;
        self.check_not_shortened(line, "chain_memo", &chain_memo)?;
        let is_formatted = chain_memo.contains(['.', ','])
            && chain_memo
                .chars()
                .all(|it| it.is_ascii_digit() || ".,".contains(it));
        let is_error = chain_memo.starts_with('#') && chain_memo.contains(['/', '!', '?']);
        if is_formatted || is_error || chain_memo.starts_with('\'') || chain_memo == "-" {
            self.warn(Finding::NumberFormat, line, "has a chain memo that a spreadsheet may have changed. Compare it with the payee's own text, and format the column as text");
        }
        Ok(PaymentOrder {
            payee,
            amount,
            asset,
            chain_memo,
        })
    }

    fn airdrop_asset(&self, line: &Line) -> Result<String, Note> {
        let text = |name| self.layout.columns.text(line, name);
        let refuse = |name, message| Err(self.layout.columns.note(line.number, name, message));
        match (&*text("token_type").to_lowercase(), text("asset")) {
            ("" | "erc20" | "native", _) if !text("nft").bytes().all(|it| it.is_ascii_digit()) => {
                let message = compose!(
                    "in a CSV Airdrop file, the column id identifies an NFT. Empty it. If it holds \
                     your own ids, which no other file repeats, name that column with ",
                    Message::mention("--column id=id", Fact::Heading("id".into())),
                    ", and leave out ",
                    Message::input(InputOption::IdPrefix)
                );
                Err(self.layout.columns.note(line.number, "nft", message))
            }
            ("", token) if !token.is_empty() && !text("nft").is_empty() => refuse(
                "nft",
                "a row with an id and without a token_type may be an NFT. Empty the id, or set the type to erc20",
            ),
            ("" | "native", "") => Ok("ETH".to_owned()),
            ("" | "erc20", _) => self.text(line, "asset"),
            ("native", _) => refuse(
                "asset",
                "a native payment has no token address. Empty it, or set the type to erc20",
            ),
            _ => refuse(
                "token_type",
                "only the types erc20 and native can be paid from a file. Delete the rows of NFTs",
            ),
        }
    }

    fn value(&self, line: &Line) -> Result<Choice, Note> {
        let note = |message| self.layout.columns.note(line.number, "value", message);
        let text = match self.layout.columns.cell(line, "value") {
            Some(cell) if cell.kind != Kind::Text => amounts::number(cell).map_err(note)?.0,
            _ => self.text(line, "value")?,
        };
        let kind = match text.strip_prefix("0x").or(text.strip_prefix("0X")) {
            Some(digits) => hex::decode(digits).ok().map(choice::Kind::Data),
            None => text.parse().ok().map(choice::Kind::Number),
        };
        kind.map(|kind| Choice { kind: Some(kind) }).ok_or_else(|| {
            note(format!(
                "{} is not a valid value. Write a whole number from 0 to {}, or 0x and pairs of \
             hexadecimal digits",
                quoted(&text),
                u64::MAX
            ))
        })
    }
}
