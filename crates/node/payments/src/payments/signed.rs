//! Says what a passkey has really approved, for the message with its confirmation code.
//!
//! Everything here follows from the signed bytes and this trustee's address book. Memos and the names
//! of runs are left out, because a requester chooses them. Nothing is shortened.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Engine;
use quorate_engine::replacements::predecessors;
use quorate_invoice::{Finding, quoted, text};
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::TxId;
use quorate_protocol::payment::{Address, Token, Transfer};

use super::assess::{Purpose, Row, assess};
use super::book::Book;
use super::facts::Viewer;
use super::item::Item;
use super::review::rows;
use crate::people::challenges::Approved;

/// For how many of an asset's known payees the message has the total.
const LARGEST: usize = 5;

/// The findings that mean that something may be paid twice.
const DUPLICATES: [Finding; 8] = [
    Finding::Replacement,
    Finding::PaidByEarlierCluster,
    Finding::PaidAlready,
    Finding::DuplicateRow,
    Finding::SameInvoice,
    Finding::SimilarId,
    Finding::LikelyDuplicate,
    Finding::RepeatedRun,
];

/// What an approval does.
pub struct Summary {
    /// The only request's id, or the number of requests.
    pub subject: String,
    /// Human-readable lines.
    pub lines: Vec<String>,
    /// The ids of the requests that the lines cover. The others are not open.
    pub tx_ids: BTreeSet<String>,
}

/// An address, and the memo by which an exchange tells its customers apart.
type Payee = (Address, String);

/// What each payee gets of each asset. `u128::MAX` stands for any amount.
#[derive(Default)]
struct Totals(BTreeMap<Token, BTreeMap<Payee, u128>>);

impl Totals {
    fn add(&mut self, transfer: Transfer) {
        let payees = self.0.entry(transfer.token).or_default();
        let total = payees.entry((transfer.payee, transfer.memo)).or_default();
        *total = total.saturating_add(transfer.units);
    }

    /// The total of each asset, the largest totals of known payees, and all other payees.
    fn lines(&self, book: &Book) -> Vec<String> {
        let is_known = |(address, memo): &Payee| book.name(address).is_some() && memo.is_empty();
        let mut lines = Vec::new();
        for (token, payees) in &self.0 {
            let total = payees.values().copied().fold(0, u128::saturating_add);
            let noun = if payees.len() == 1 { "payee" } else { "payees" };
            let sum = book.sum(token, total);
            lines.push(format!("Total: {sum} to {} {noun}", payees.len()));
            let mut largest_first = Vec::from_iter(payees);
            largest_first.sort_by_key(|(_, units)| Reverse(**units));
            let (known, others): (Vec<_>, Vec<_>) =
                largest_first.into_iter().partition(|it| is_known(it.0));
            for (payee, units) in others.iter().chain(known.iter().take(LARGEST)) {
                lines.push(format!("• {}", payment(book, token, **units, payee)));
            }
            let rest = known.into_iter().skip(LARGEST);
            let (added, listed): (Vec<(&Payee, &u128)>, Vec<_>) =
                rest.partition(|it| book.is_added(&it.0.0));
            for (group, whose) in [
                (listed, "in your operator's address book"),
                (added, "that people have added on the pages"),
            ] {
                if !group.is_empty() {
                    let total = group.iter().map(|it| *it.1).fold(0, u128::saturating_add);
                    let sum = book.sum(token, total);
                    lines.push(format!(
                        "• {sum} in smaller amounts to {} more {whose}",
                        group.len()
                    ));
                }
            }
        }
        lines
    }
}

fn payment(book: &Book, token: &Token, units: u128, (address, memo): &Payee) -> String {
    let payee = match book.name(address) {
        // A gateway may have chosen this name.
        Some(name) if book.is_added(address) => {
            format!("{address} (added on the pages as {})", quoted(name))
        }
        Some(name) => format!("{name} ({address})"),
        None => format!("{address} (NOT in your address book)"),
    };
    let mut line = format!("{} to {payee}", book.sum(token, units));
    if !memo.is_empty() {
        let shown = text::phrase(memo.as_bytes(), text::WHOLE).unwrap_or_else(|| hex::encode(memo));
        line += &format!(" with the chain memo {shown}");
    }
    line
}

/// What a request does apart from plain payments: its calls, or its whole value.
fn other_effects(viewer: &Viewer<'_>, Row { item, payment, .. }: &Row) -> Vec<String> {
    let tx_id = &payment.tx_id;
    if !payment.text.is_empty() {
        let mut lines = vec![format!("{tx_id} has this text as its value:")];
        lines.extend(text::framed(&payment.text));
        return lines;
    }
    if payment.payee.is_empty() && payment.calls.is_empty() {
        return vec![format!("{tx_id} has the value {}", payment.description)];
    }
    let action = item.action(&viewer.rules);
    let mut lines = Vec::new();
    if let Some(first) = &action.again {
        lines.push(format!(
            "{tx_id} takes the place of {first}, and only one of the two can be paid."
        ));
    }
    if let Some(failed) = predecessors(&viewer.rules, &item.tx_id).next() {
        lines.push(format!(
            "{tx_id} replaces {failed}, and pays it twice if that was paid after all."
        ));
    }
    for (call, part) in payment.calls.iter().zip(action.parts()) {
        if !call.payee.is_empty() {
            continue;
        }
        let mut line = format!("{tx_id}, call {}: {}", call.number, call.description);
        // The requester has named this function, so only its bytes are certain.
        if !call.claim.is_empty()
            && let Some(raw) = &part.call
        {
            line += &format!(", with the data 0x{}", hex::encode(&raw.data));
        }
        lines.push(line);
    }
    lines
}

/// The messages of warnings can quote memos, so these lines only count them.
fn warnings(rows: &[Row], approved: &[Approved]) -> Vec<String> {
    let count = |findings: &[Finding]| {
        let has_one = |row: &&Row| {
            let mut found = row
                .payment
                .warnings
                .iter()
                .flat_map(|it| Finding::of(&it.reason));
            found.any(|finding| findings.contains(&finding))
        };
        rows.iter().filter(has_one).count()
    };
    let overruling = approved.iter().filter(|request| request.overrules).count();
    let counts = [
        (count(&DUPLICATES), "may repeat another payment"),
        (
            count(&[Finding::RunUnchecked]),
            "could not be compared with earlier runs",
        ),
        (
            count(&[Finding::MixedScripts]),
            "may be misread, because of letters from several scripts",
        ),
        (
            overruling,
            "would be approved in spite of any decline or stop at your company",
        ),
    ];
    let found = counts.into_iter().filter(|(count, _)| *count > 0);
    Vec::from_iter(found.map(|(count, what)| match approved.len() {
        1 => format!("Warning: it {what}."),
        _ => format!("Warning: {count} of them {what}."),
    }))
}

fn open_item(engine: &Engine, approved: &Approved) -> Option<Item> {
    let tx_id = TxId::new(&approved.tx_id).ok()?;
    let digest = hex::decode(&approved.digest).ok()?;
    let request = engine.state().requested(&tx_id)?.of_digest(&digest)?;
    (request.expires_ms == approved.expires_ms).then(|| Item::of_request(&tx_id, request))
}

/// Describes those requests of a challenge that are still open.
pub async fn summary(viewer: &mut Viewer<'_>, approved: &[Approved]) -> Result<Summary, ApiError> {
    let items = viewer.look_up(approved, open_item).await?;
    let (mut rows, _) = rows(viewer, items.into_iter().flatten().collect()).await?;
    assess(viewer, &mut rows, Purpose::List, &[]).await?;
    let mut transfers = Vec::new();
    let mut others = Vec::new();
    for row in &rows {
        let movements = viewer.rules.movements(&row.item.action(&viewer.rules));
        transfers.extend(movements.into_iter().map(|movement| movement.transfer));
        others.extend(other_effects(viewer, row));
        tokio::task::coop::consume_budget().await;
    }
    let mut lines = match &transfers[..] {
        [only] if rows.len() == 1 => {
            let payee = (only.payee.clone(), only.memo.clone());
            vec![payment(&viewer.book, &only.token, only.units, &payee)]
        }
        _ => {
            let mut totals = Totals::default();
            transfers.into_iter().for_each(|it| totals.add(it));
            totals.lines(&viewer.book)
        }
    };
    lines.extend(others);
    lines.extend(warnings(&rows, approved));
    Ok(Summary {
        subject: match &rows[..] {
            [only] => only.payment.tx_id.clone(),
            _ => format!("{} requests", rows.len()),
        },
        lines,
        tx_ids: rows.into_iter().map(|row| row.payment.tx_id).collect(),
    })
}
