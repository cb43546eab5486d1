//! Collects every text from which a person could take the unit, the account or the network of a
//! payment. `agreement` compares them with what the node would pay.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_invoice::amount::{Mark, Written};
use quorate_invoice::quoted;

use crate::grid::{Cell, Kind, Line};
use crate::header::Layout;
use crate::names::{has, is_ticker, mentions, words};
use crate::note::letter;
use crate::prose::{OTHER_FIGURES, OTHER_SUBJECTS};
use crate::workbook::format::{LOCAL_CURRENCY, literals, shown};

/// The numbers of all rows.
pub(crate) const ALL: Range<usize> = 0..usize::MAX;

/// The words that introduce the paying account.
pub(crate) const ACCOUNT: &str =
    "account konto from sender source payer safe multisig wallet vault treasury";

/// The words that introduce a network.
pub(crate) const NETWORK: &str = "network chain chainid blockchain netzwerk réseau";

const UNIT: &str = "currency ccy unit units token symbol ticker asset coin denom denomination währung \
                    einheit devise moneda valuta";

/// The headings of columns that name people and purposes.
const NAMES: &str = "name payee recipient receiver to beneficiary vendor supplier customer client \
    employee company people approvers department dept abteilung team division business cost project \
    category type tier plan label alias tag day approver owner by initials role skill pair";

/// The headings of figures that are given only for information.
const FIGURES: &str = "value price rate fee gas fiat original local";

/// What a text is about.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Topic {
    /// The amounts, as their heading, their format or a column of currencies is.
    Unit,
    /// The same in the heading of the amounts, where the file has no asset. An unknown word is the unit
    /// in brackets or after "in", and also in capitals unless the whole header is in capitals.
    Heading {
        has_tickers: bool,
    },
    /// The same in a column where the file has no asset, so that any unknown word is the unit.
    OnlyUnit,
    /// The same in a column of currencies, where a cell without a known name is an unknown currency.
    Currency,
    /// The assets, in a column where a denomination such as `uusdc` only names the token.
    Token,
    Network,
    Account,
    /// The payees or the assets, as their headings are. It can name a network.
    Addresses,
    /// Anything, as a title is.
    Prose,
    /// People or purposes, as a column of departments is.
    Names,
    /// The cells of any other column.
    Unknown,
}

/// A place in the file, with its texts.
#[derive(Debug, PartialEq)]
pub(crate) struct Label {
    pub(crate) place: String,
    pub(crate) topic: Topic,
    /// Each text, with the numbers of the rows that it speaks of.
    pub(crate) texts: BTreeMap<String, Vec<Range<usize>>>,
    /// The asset in lower case, for a total of only one.
    pub(crate) asset: String,
}

impl Label {
    fn new(
        place: String,
        topic: Topic,
        all: impl IntoIterator<Item = (String, Range<usize>)>,
    ) -> Self {
        let mut texts = BTreeMap::<_, Vec<_>>::new();
        for (text, rows) in all {
            texts.entry(text).or_default().push(rows);
        }
        Self {
            place,
            topic,
            texts,
            asset: String::new(),
        }
    }
}

/// What the rows below the header have turned out to be.
#[derive(Default)]
pub(crate) struct Body<'a> {
    pub(crate) payments: Vec<&'a Line>,
    pub(crate) comments: Vec<&'a Line>,
    /// Each total, with the rows and the asset that it adds up.
    pub(crate) totals: Vec<(&'a Line, Range<usize>, String)>,
}

/// The currency that a number shows without having it in a format code of its own.
fn currency(cell: &Cell) -> Option<String> {
    let code = cell.format.as_ref().or(cell.inherited.as_ref());
    match code.filter(|_| cell.kind != Kind::Text)? {
        code if code.starts_with(LOCAL_CURRENCY) => Some("¤".into()),
        code => cell.format.is_none().then(|| literals(code)),
    }
}

fn seen(cell: &Cell) -> String {
    currency(cell).unwrap_or_default() + &shown(cell).unwrap_or_default()
}

fn row(line: &Line) -> Range<usize> {
    line.number..line.number + 1
}

pub(crate) fn collect(layout: &Layout<'_>, body: &Body<'_>) -> Vec<Label> {
    let Layout {
        table,
        columns,
        header,
        above,
        ..
    } = layout;
    let amounts = columns.position("amount").unwrap_or(0);
    let mut unread = BTreeMap::<_, Vec<_>>::new();
    for line in &body.payments {
        // Nothing says that the third column of a list without a header has only memos.
        let is_unread = |it: &&Cell| {
            columns
                .name(it.column)
                .is_none_or(|it| it == "memo" && table.is_list)
        };
        for cell in line.cells.iter().filter(is_unread) {
            unread.entry(cell.column).or_default().push((cell, *line));
        }
    }
    let heading = |column| {
        header
            .get(column)
            .filter(|_| !table.is_list)
            .map(seen)
            .unwrap_or_default()
    };
    let numeric = unread
        .iter()
        .filter(|it| it.1.iter().any(|it| it.0.text.parse::<Written>().is_ok()));
    let figures = BTreeMap::from_iter(
        numeric
            .map(|it| (*it.0, heading(*it.0)))
            .filter(|(_, it)| {
                mentions(it, FIGURES) || mentions(it, "amount betrag total equivalent usd eur $ €")
            })
            .filter(|(_, it)| !mentions(it, "date time"))
            .take(100),
    );

    // A cell above or below other figures speaks of those, unless it may span the amounts too.
    let prose = |line: &Line, rows| {
        let nearest = line
            .cells
            .iter()
            .map(|it| it.column)
            .rfind(|it| *it <= amounts);
        let own = line
            .cells
            .iter()
            .filter(|it| Some(it.column) == nearest || !figures.contains_key(&it.column));
        let text = Vec::from_iter(own.map(seen)).join(" ");
        let over = line.get(amounts).map(seen).filter(|it| {
            *it != text && !mentions(&text, OTHER_SUBJECTS) && !mentions(&text, OTHER_FIGURES)
        });
        let texts = over
            .into_iter()
            .chain([text])
            .map(|it| (it, Range::clone(&rows)));
        Label::new(format!("row {}", line.number), Topic::Prose, texts)
    };
    let mut all = Vec::from_iter(above.iter().map(|it| prose(it, ALL)));
    all.push(Label::new(
        "the worksheet's tab".into(),
        Topic::Prose,
        [(table.name.clone(), ALL)],
    ));
    let last = body.payments.last().map_or(0, |it| it.number);
    // A comment among the payments heads the rows up to the next such heading.
    let mut section = last + 1..last + 1;
    for line in body.comments.iter().rev() {
        let next = body
            .payments
            .get(body.payments.partition_point(|it| it.number < line.number));
        if let Some(next) = next.filter(|it| it.number < section.start) {
            section = next.number..section.start;
        }
        all.push(prose(line, next.map_or(ALL, |_| section.clone())));
    }
    for (line, rows, asset) in &body.totals {
        all.push(Label {
            asset: asset.clone(),
            ..prose(line, rows.clone())
        });
    }

    let has_tickers = header.texts().any(|text| text.contains(char::is_lowercase));
    for cell in &header.cells {
        let text = seen(cell);
        let topic = match columns.name(cell.column) {
            Some("amount") if columns.asset.is_some() => Topic::Heading { has_tickers },
            Some("amount") => Topic::Unit,
            Some("payee" | "asset") => Topic::Addresses,
            None if !unread.contains_key(&cell.column) && is_remark(&text) => Topic::Prose,
            _ => continue,
        };
        all.push(Label::new(
            format!("the heading of column {}", letter(cell.column)),
            topic,
            [(text, ALL)],
        ));
    }
    let formats = body
        .payments
        .iter()
        .filter_map(|it| Some((currency(columns.cell(it, "amount")?)?, row(it))));
    all.push(Label::new(
        format!("the number format in column {}", letter(amounts)),
        Topic::Unit,
        formats,
    ));

    // Other figures that equal a row's amount say which unit that amount has.
    let repeats_amount = |line: &Line, column: usize| {
        let both = line.get(amounts).zip(line.get(column));
        both.is_some_and(|(amount, figure)| is_same_number(&amount.text, &figure.text))
    };
    let mut sums = figures.clone();
    sums.retain(|_, heading| !mentions(heading, "fee gas rate price"));
    for (column, heading) in &sums {
        if body
            .payments
            .iter()
            .all(|line| repeats_amount(line, *column))
        {
            let place = format!("column {}, which has the same amounts,", letter(*column));
            all.push(Label::new(place, Topic::Unit, [(heading.clone(), ALL)]));
        }
    }

    for (column, cells) in unread.iter().filter(|it| !figures.contains_key(it.0)) {
        let (heading, mut place) = (heading(*column), format!("column {}", letter(*column)));
        if heading.is_empty() && !table.is_list {
            let remarks = cells
                .iter()
                .map(|it| (seen(it.0), ALL))
                .filter(|it| is_remark(&it.0));
            all.push(Label::new(place.clone(), Topic::Prose, remarks));
        } else if !heading.is_empty() {
            place += &format!(" ({})", quoted(&heading));
        }
        let mut cells = cells.clone();
        let topic = match topic(&heading) {
            Topic::Unit if is_of_figures(*column, &heading, &figures) => {
                if mentions(&heading, "fee gas") {
                    continue;
                }
                cells.retain(|(_, line)| sums.keys().any(|column| repeats_amount(line, *column)));
                Topic::Currency
            }
            Topic::Unit if columns.asset.is_some() && words(&heading).len() == 1 => Topic::OnlyUnit,
            Topic::Unit if mentions(&heading, "token") => Topic::Token,
            // Such a column may also count hours or pieces.
            Topic::Unit if mentions(&heading, "unit units einheit") => Topic::Unit,
            Topic::Unit => Topic::Currency,
            other => other,
        };
        let texts = cells
            .iter()
            .map(|(cell, line)| (format!("{:.100}", seen(cell)), row(line)));
        if table.is_list {
            let tickers = texts.clone().filter(|(text, _)| is_ticker(text));
            all.push(Label::new(place.clone(), Topic::Currency, tickers));
        }
        all.push(Label::new(place, topic, texts));
    }
    all
}

fn is_same_number(one: &str, other: &str) -> bool {
    let (Ok(one), Ok(other)) = (one.parse::<Written>(), other.parse::<Written>()) else {
        return false;
    };
    let mut marks = [Mark::Point, Mark::Comma].into_iter();
    marks.any(|mark| one.with(mark).is_some() && one.with(mark) == other.with(mark))
}

/// Whether a text beside the table speaks of all rows, as "All amounts in USD" and "Chain: Base" do.
fn is_remark(text: &str) -> bool {
    let key = text.split_once(':').map(|it| topic(it.0));
    mentions(text, "amounts figures payments beträge")
        || matches!(key, Some(Topic::Unit | Topic::Network | Topic::Account))
}

/// What a column is about. The last noun of its heading decides, so `network fee` has no networks.
fn topic(heading: &str) -> Topic {
    let mut words = words(heading).into_iter().map(str::to_lowercase);
    let noun = words
        .rfind(|it| !has("id name code address (", it))
        .unwrap_or_default();
    let has_names = words.any(|it| has(NAMES, &it));
    match &*noun {
        noun if has(NETWORK, noun) => Topic::Network,
        noun if has(UNIT, noun) && !has_names => Topic::Unit,
        noun if has(ACCOUNT, noun) && !has_names => Topic::Account,
        _ if mentions(heading, NAMES) => Topic::Names,
        _ => Topic::Unknown,
    }
}

/// Whether a column of units belongs to other figures, as `invoice currency` to `invoice amount`.
fn is_of_figures(column: usize, heading: &str, figures: &BTreeMap<usize, String>) -> bool {
    let first = words(heading).first().map(|it| it.to_lowercase());
    let first = first.filter(|it| !has(UNIT, it)).unwrap_or_default();
    has("fee gas home reporting", &first)
        || figures.iter().any(|(at, other)| {
            mentions(other, &first)
                || at + 1 == column && mentions(other, "value fiat original local")
        })
}
