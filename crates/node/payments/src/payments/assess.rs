//! Runs every check of a payment. The purpose decides only how long the chain may take, and leaves
//! out the checks whose findings nobody would see.

use std::time::Duration;

use quorate_engine::policy::Signal;
use quorate_invoice::warning::{
    compare, decisive, dissent, is_decisive, item_error, message_of, rank, warning,
};
use quorate_invoice::{Finding, Origin, Status, quoted};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::human::mentioned_time;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::message::{Fact, Message};
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{InputOption, ItemError, Payment, RequestAct, RunId, Total, Warning};
use quorate_protocol::{TxId, compose, reasons};

use super::book::Book;
use quorate_engine::IdDecline;
use quorate_protocol::statement::request_digest;
use quorate_protocol::wire;

use super::examine::{Depth, examine};
use super::facts::Viewer;
use super::item::Item;
use super::known::{self, Known, Stage};
use super::{doubts, duplicates, limits, recent, series, totals, wallets};

/// How long one call simulates single rows. A long list gets less time for each of its parts, so that it is
/// reviewed within a minute.
pub(super) const SIMULATING: Duration = Duration::from_secs(10);
pub(super) const SIMULATING_MANY: Duration = Duration::from_secs(2);
const MANY: usize = 500;

/// What an assessment is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A person is about to request or approve the rows together.
    Review,
    /// A person is about to vote directly.
    Vote,
    /// A person approves the rows, and has named what their review showed.
    Confirmation,
    /// A callback is asked about each row by itself.
    Callback,
    /// The rows are listed, which must not wait for the chain.
    List,
    /// The rows are requested.
    Request,
    /// A client approves the rows without naming a review.
    Approval,
    /// A rule, a watcher or a callback approves the rows.
    Automatic,
}

/// One payment under assessment.
pub struct Row {
    /// The bytes that would be signed, and their id.
    pub item: Item,
    /// Its description, which collects the findings.
    pub payment: Payment,
    /// The memo that the caller has given, beside that of an open request.
    pub(super) memo: String,
    /// The run of its request, if it has one.
    pub(super) run: Option<RunId>,
    /// The id that its invoice has already.
    pub(super) same_invoice: Option<TxId>,
    /// Whether the caller will do nothing with it, so that the chain need not be asked about it.
    pub(super) is_left_out: bool,
}

impl Row {
    /// A row with only the findings that follow from its value and the address book.
    pub fn new(viewer: &Viewer<'_>, item: Item) -> Self {
        let (book, attachment) = (&viewer.book, item.attachment.as_deref());
        Self::of(
            book.describe(&viewer.rules, &item.tx_id, &item.value, attachment),
            item,
        )
    }

    /// Begins an assessment with the doubts that reading the item has raised.
    pub fn of(mut payment: Payment, item: Item) -> Self {
        payment.warnings.extend(item.doubts.clone());
        let run = payment.run_id();
        Self {
            item,
            payment,
            run,
            memo: String::new(),
            same_invoice: None,
            is_left_out: false,
        }
    }

    /// Whether it is neither requested nor decided.
    pub fn is_new(&self) -> bool {
        self.payment.status.is_empty()
    }

    fn is_decided(&self) -> bool {
        matches!(
            Status::of(&self.payment),
            Status::Submitted | Status::Confirmed
        )
    }

    /// Adds a warning, unless another check has found the same kind.
    pub(super) fn add(&mut self, warning: impl Into<Option<Warning>>) {
        let all = &mut self.payment.warnings;
        all.extend(
            warning
                .into()
                .filter(|new| all.iter().all(|it| it.reason != new.reason)),
        );
    }

    /// Says that a comparison with earlier payments has failed, which makes a rule wait.
    pub(super) fn leave_unchecked(&mut self, purpose: Purpose, why: &str) {
        self.payment.unchecked |= purpose == Purpose::List;
        self.add(Finding::RunUnchecked.warning(why));
    }

    /// The gravest finding that holds or refuses it for an origin.
    pub fn stop(&self, origin: Origin) -> Option<ItemError> {
        self.payment.warnings.iter().find_map(|it| {
            let finding = Finding::of(&it.reason)?;
            // The engine refuses these itself, with the cause as its reason. A screening must not hold
            // a payment for them, because that hold would outlast the cause.
            let stops = !matches!(
                finding,
                Finding::NotSigning
                    | Finding::GivenUp
                    | Finding::OtherValueDeclined
                    | Finding::RequesterLeft
            ) && finding.stops(origin, self.payment.gas > 0);
            stops.then(|| finding.refusal(message_of(it)))
        })
    }

    /// Refuses an approval if there are more decisive findings than the person was shown.
    pub fn outdated(&self, shown: &[String]) -> Option<ItemError> {
        let count = |reason: &str| {
            decisive(&self.payment)
                .filter(|it| it.reason == reason)
                .count()
        };
        // The engine judges those declines, because the caller who has made one need not read it.
        // A client of 0.3.0 shows REQUESTER_LEFT without naming it here, and could never approve.
        let is_new = |it: &&Warning| {
            it.reason != Finding::OtherValueDeclined
                && it.reason != Finding::RequesterLeft
                && count(&it.reason) > shown.iter().filter(|own| **own == it.reason).count()
        };
        let new = Vec::from_iter(
            decisive(&self.payment)
                .filter(is_new)
                .map(message_of)
                .take(3),
        );
        (!new.is_empty() && !self.is_decided()).then(|| {
            let mut why =
                Message::from("it has a new warning since your review, so review it again");
            for (at, message) in new.into_iter().enumerate() {
                why.push(if at == 0 { ": " } else { "; " });
                why.push(message);
            }
            item_error("digest", reasons::REVIEW_OUTDATED, why)
        })
    }
}

/// Adds the findings to the rows that are not decided yet. Returns the totals of a review with their
/// warnings. `earlier` has the totals of the earlier parts of a long list.
pub async fn assess(
    viewer: &Viewer<'_>,
    all: &mut [Row],
    purpose: Purpose,
    earlier: &[Total],
) -> Result<(Vec<Total>, Vec<Warning>), ApiError> {
    // A late vote is still compared with the other votes and payments.
    let rows =
        &mut Vec::from_iter(all.iter_mut().filter(|it| {
            !it.item.tx_id.is_rules() && (purpose == Purpose::Vote || !it.is_decided())
        }));
    let known = Vec::from_iter(rows.iter().map(|Row { item, payment, .. }| {
        let expires_ms = payment.request.as_ref().map(|it| it.expires_ms);
        let attached = (item.value.clone(), item.attachment.clone());
        Known::new(
            &viewer.rules,
            item.tx_id.user_id(),
            attached,
            Stage::Listed { expires_ms },
        )
    }));
    let mut asked = Vec::new();
    for (row, item) in rows.iter().zip(&known) {
        if !row.is_left_out {
            asked.push(item.clone());
        }
    }
    let time = if rows.len() > MANY {
        SIMULATING_MANY
    } else {
        SIMULATING
    };
    // The chain comes first, so that the search below sees what was requested while it answered.
    let examined = match purpose {
        Purpose::Review | Purpose::Confirmation => {
            examine(viewer, &asked, Depth::Effects, time).await
        }
        Purpose::Vote => examine(viewer, &asked, Depth::Outcome, time).await,
        Purpose::Approval => examine(viewer, &asked, Depth::Batches, SIMULATING).await,
        Purpose::Request | Purpose::Automatic => examine(viewer, &asked, Depth::Payees, time).await,
        Purpose::Callback => recent::for_callback(viewer, &asked).await,
        Purpose::List => recent::for_list(viewer, &asked).await,
    };
    for ((row, item), examined) in rows
        .iter_mut()
        .filter(|row| !row.is_left_out)
        .zip(&asked)
        .zip(examined)
    {
        // The simulation of a decided payment would see its own effects.
        if !row.is_decided() {
            row.payment.unchecked =
                !examined.is_complete && matches!(purpose, Purpose::List | Purpose::Automatic);
            examined.add_to(&viewer.book, item, row);
        }
    }
    if !matches!(
        purpose,
        Purpose::Request | Purpose::Approval | Purpose::Vote
    ) {
        if purpose == Purpose::Automatic {
            add_requests(viewer, rows).await?;
        }
        wallets::add_doubts(viewer, rows, purpose).await;
        series::add_doubts(viewer, rows, purpose).await;
    }
    let mut summed = Default::default();
    let is_shown = !matches!(purpose, Purpose::Approval | Purpose::Automatic);
    if is_shown && !(rows.is_empty() && earlier.is_empty()) {
        add_obstacles(viewer, rows, purpose).await?;
        let pending =
            known::in_memory(viewer, (purpose == Purpose::Request).then_some(&known)).await?;
        duplicates::add(viewer, (rows, &known), &pending, purpose).await?;
        if purpose != Purpose::Request {
            add_history(viewer, rows, purpose).await?;
            doubts::add(viewer, rows).await;
            add_give_ups(viewer, rows).await?;
            summed = totals::add(viewer, (rows, &known), &pending, purpose, earlier).await?;
            let waits = limits::waits(viewer, &known, &pending, earlier, &mut summed.0).await?;
            for (row, waits) in rows.iter_mut().zip(waits) {
                row.payment.warnings.extend(waits);
            }
        }
    }
    let payments = all.iter_mut().map(|it| &mut it.payment);
    match purpose {
        Purpose::Review | Purpose::Confirmation => compare(payments),
        _ => payments.for_each(|it| it.warnings.sort_by_key(|it| rank(&it.reason))),
    }
    Ok(summed)
}

/// The rows that a rule approves come without their requests, so this adds their memos and runs.
async fn add_requests(viewer: &Viewer<'_>, rows: &mut [&mut Row]) -> Result<(), ApiError> {
    let items = Vec::from_iter(rows.iter().map(|row| row.item.clone()));
    let found = viewer.look_up(&items, |engine, item| {
        let request = engine
            .state()
            .requested(&item.tx_id)?
            .of_value(&item.value)?;
        let run = RunId {
            requested_by: request.by.to_string(),
            expires_ms: request.expires_ms,
        };
        Some((request.memo.clone(), run))
    });
    for (row, found) in rows.iter_mut().zip(found.await?) {
        if let Some((memo, run)) = found {
            row.memo = memo;
            row.run = Some(run);
        }
    }
    Ok(())
}

/// Adds why this node would not pay now.
async fn add_obstacles(
    viewer: &Viewer<'_>,
    rows: &mut [&mut Row],
    purpose: Purpose,
) -> Result<(), ApiError> {
    let items = Vec::from_iter(rows.iter().map(|it| it.item.clone()));
    let replaced = viewer.look_up(&items, |engine, it| {
        engine.replacement_obstacle(&it.tx_id, &it.value)
    });
    let (claims, blocked) = (viewer.node.claims.as_ref(), viewer.node.account_refusal());
    // `Submit` refuses such a vote itself, unless others have opened its ballot.
    let blocked = blocked.filter(|_| purpose != Purpose::Vote);
    for (row, not_failed) in rows.iter_mut().zip(replaced.await?) {
        let claimed = claims.and_then(|it| it.refusal(&row.item.tx_id, &row.item.value));
        row.add(not_failed.map(|it| Finding::NotFailed.warning(it)));
        row.add(claimed.map(|it| Finding::OtherAccount.warning(it)));
        row.add(
            blocked
                .as_ref()
                .map(|it| Finding::AccountBlocked.warning(it)),
        );
    }
    Ok(())
}

/// Extends the warning about a repetition, if the trustees have given the earlier payment up.
async fn add_give_ups(viewer: &Viewer<'_>, rows: &mut [&mut Row]) -> Result<(), ApiError> {
    let mut items = Vec::new();
    let mut repetitions = Vec::new();
    for row in rows {
        for found in &mut row.payment.warnings {
            if found.reason == Finding::SharedMarker || found.reason == Finding::Replacement {
                items.push(row.item.clone());
                repetitions.push(found);
            }
        }
    }
    let given_up = viewer.look_up::<Item, _>(&items, |engine, item| {
        engine.repeated_give_up(&item.tx_id, &item.action(engine.state().rules()))
    });
    for (repetition, stopped) in repetitions.into_iter().zip(given_up.await?) {
        if let Some(stopped) = stopped {
            repetition.message += &format!(
                ". The trustees have given {stopped} up, so ask why before you approve. It may have been refunded"
            );
        }
    }
    Ok(())
}

/// An anomaly signal of the engine as a warning, with the book's name after each address.
pub fn signal(book: &Book, signal: Signal) -> Warning {
    let mut named = Message::default();
    for part in Message::new(&signal.message, &signal.mentions).parts() {
        named.push(part);
        if let Some(Fact::Address(address)) = part.fact
            && let Some(name) = book.name(&Address::canonical(address))
        {
            named.push(format!(" ({name})"));
        }
    }
    warning(signal.reason, named)
}

/// What the engine says about one row.
struct History {
    ruling: Option<wire::PolicyRuling>,
    signals: Vec<Signal>,
    /// The ballot in which the caller means to vote.
    ballot: Option<wire::Ballot>,
    other_declines: Vec<IdDecline>,
}

/// Adds the policy's ruling, the anomaly signals, and what trustees have said about the id.
async fn add_history(
    viewer: &Viewer<'_>,
    rows: &mut [&mut Row],
    purpose: Purpose,
) -> Result<(), ApiError> {
    let items = Vec::from_iter(rows.iter().map(|it| (it.item.clone(), purpose)));
    let judged = viewer.look_up(&items, |engine, (item, purpose)| {
        let action = item.action(engine.state().rules());
        let ruling = (*purpose == Purpose::Review)
            .then(|| engine.ruling(wall_ms(), &item.tx_id, &item.value, &action));
        let ballot = (*purpose == Purpose::Vote).then(|| engine.view(&item.tx_id));
        let digest = request_digest(
            engine.state().rules().cluster_id(),
            &item.tx_id,
            &item.value,
        );
        History {
            ruling: ruling.flatten(),
            signals: engine.signals(&action),
            ballot: ballot.flatten(),
            other_declines: engine.other_declines(&item.tx_id, &digest),
        }
    });
    for (row, history) in rows.iter_mut().zip(judged.await?) {
        let History {
            ruling,
            signals,
            ballot,
            other_declines,
        } = history;
        let is_wanted = |it: &Warning| match purpose {
            Purpose::Callback => true,
            Purpose::List => is_decisive(&it.reason),
            // The warning of this name has searched the whole history.
            _ => it.reason != Finding::SameCall,
        };
        let payment = &mut row.payment;
        let signals = signals.into_iter().map(|it| signal(&viewer.book, it));
        payment.signals.extend(signals.filter(is_wanted));
        payment.policy = payment.policy.take().or(ruling);
        if payment.own_answer() == RequestAct::Unspecified
            && let Some(ruling) = &mut payment.policy
            && matches!(&*ruling.result, "allow" | "hold")
            && let Some(why) = viewer.node.recent.answers().holds.get(&payment.digest[..])
        {
            ruling.result = "hold".into();
            ruling.message += why;
        }
        payment
            .warnings
            .extend(earlier_declines(viewer, &row.item.tx_id));
        let declines = other_declines.iter().map(IdDecline::words);
        let declines = declines.map(|words| Finding::OtherValueDeclined.warning(words));
        payment.warnings.extend(declines);
        if let Some(ballot) = ballot {
            payment.warnings.retain(|it| it.reason != Finding::Dissent);
            row.add(dissent(
                &viewer.rules,
                &ballot,
                &row.item.value,
                viewer.account(),
            ));
        }
        row.add(misplaced_memo(viewer, row));
    }
    Ok(())
}

/// The declines of an earlier request with this id.
fn earlier_declines(viewer: &Viewer<'_>, tx_id: &TxId) -> Vec<Warning> {
    let Some(earlier) = viewer
        .closed(tx_id)
        .into_iter()
        .find(|it| !it.declines.is_empty())
    else {
        return Vec::new();
    };
    let opened = mentioned_time(earlier.opened_ms);
    let what = compose!("the request of ", opened, " with this id");
    let warn = |decline| Finding::DeclinedBefore.warning(viewer.declined(decline, what.clone()));
    earlier.declines.iter().map(warn).collect()
}

fn misplaced_memo(viewer: &Viewer<'_>, row: &Row) -> Option<Warning> {
    let (payment, has_memos) = (&row.payment, viewer.book.format.check_memo("").is_ok());
    (has_memos && payment.chain_memo.is_empty()).then_some(())?;
    let mut memos = payment.request.iter().map(|it| &it.memo).chain([&row.memo]);
    Some(Finding::MisplacedMemo.warning(compose!(
        "the memo ",
        quoted(memos.find(|memo| is_deposit_number(memo))?),
        " looks like an exchange's deposit number, but only the trustees see it. If the payee \
         needs it, request the payment with ",
        Message::input(InputOption::ChainMemo),
        ", or with the column chain_memo"
    )))
}

/// Exchanges give out decimal numbers, hexadecimal codes and UUIDs, and call them a memo or a tag.
fn is_deposit_number(memo: &str) -> bool {
    let memo = memo.to_lowercase();
    let words = Vec::from_iter(
        memo.split(|c: char| !c.is_alphanumeric() && c != '-')
            .filter(|it| !it.is_empty()),
    );
    let is_code = |word: &&str| {
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        let least = if word.contains('-') { 36 } else { 8 };
        let is_hex = word.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-');
        digits == word.len() && digits >= 5 || is_hex && digits > 0 && word.len() >= least
    };
    let is_named = words
        .iter()
        .any(|it| matches!(*it, "memo" | "tag" | "deposit" | "uid"));
    (words.len() == 1 || is_named) && words.iter().any(is_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deposit_number_is_told_apart_from_a_description() {
        let uuid = "3f2b8c1e-9a4d-4e6f-8b7a-1c2d3e4f5a6b";
        for memo in [
            "104729",
            " #104729 ",
            "Memo: 104729",
            "Kraken tag 8817263",
            "9F3A77C01B",
            uuid,
        ] {
            assert!(is_deposit_number(memo), "{memo}");
        }
        for memo in [
            "",
            "2026",
            "2026-12-31",
            "invoice 104729",
            "INV-104729",
            "deposit for 2027",
        ] {
            assert!(!is_deposit_number(memo), "{memo}");
        }
    }

    #[test]
    fn every_signal_of_the_engine_is_a_finding() {
        for reason in quorate_engine::signals::PAYMENT_SIGNALS {
            assert!(Finding::of(reason).is_some(), "{reason}");
        }
    }
}
