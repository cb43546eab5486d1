//! Ranks the warnings of a review, and finds those that follow from a list of payments alone.

use std::collections::HashMap;
use std::hash::Hash;

use quorate_protocol::message::Message;
use quorate_protocol::wire::{Ballot, PastRun, Payment, Warning};
use quorate_protocol::{Rules, Value, command, compose};

pub use crate::finding::{Rank, item_error, warning};
use crate::{Finding, id, listed, quoted, status};

/// The rank of a reason.
pub fn rank(reason: &str) -> Rank {
    Finding::of(reason).map_or(Rank::Ordinary, Finding::rank)
}

/// Whether a reason could change a decision.
pub fn is_decisive(reason: &str) -> bool {
    matches!(rank(reason), Rank::Decisive(_))
}

/// The warnings and signals of a payment that could change a decision.
pub fn decisive(payment: &Payment) -> impl Iterator<Item = &Warning> {
    let all = payment.warnings.iter().chain(&payment.signals);
    all.filter(|it| is_decisive(&it.reason))
}

/// Warns if a ballot has votes for another value than this one.
pub fn dissent(
    rules: &Rules,
    ballot: &Ballot,
    value: &Value,
    account: Option<&str>,
) -> Option<Warning> {
    let own = Some(value.into());
    let other = &ballot.tally.iter().find(|it| it.value != own)?.value;
    let voters = ballot.trustees.iter().filter(|it| it.choice == *other);
    let (tx_id, voters) = (&ballot.tx_id, listed(voters.map(|it| &it.node_id), 10));
    let mut message = format!(
        "in {tx_id}, {voters} voted for {}, which is not this payment. A vote cannot be changed, \
         and a trustee that votes against t others is banned",
        rules.words(&Value::try_from(other.as_ref()?).ok()?)
    );
    if rules.settlement().shares_markers() {
        let again = command!(on account, "quorate vote --again {}", tx_id);
        message += &format!(
            ". If that vote is the wrong one, do not vote in this ballot. Instead, have all trustees \
             run {again} with the right --call and --amount. Only one of the two ballots can then \
             be paid"
        );
    }
    Some(Finding::Dissent.warning(message))
}

/// The doubt about a run that pays an earlier run again, although `later` has followed that run.
pub fn repeated_run(later: &PastRun) -> Warning {
    let name = later.label.as_ref().map_or("", |label| &label.name);
    Finding::RepeatedRun.warning(compose!(
        format!(
            "an earlier run is being repeated, but {} has already requested the next run {} on ",
            later.id.as_ref().map_or("", |id| &id.requested_by),
            quoted(name)
        ),
        status::time(later.requested_ms),
        ". If both are for the same period, everybody is paid twice. Otherwise check who has joined \
         or left since"
    ))
}

/// The message of a warning with its facts.
pub fn message_of(warning: &Warning) -> Message {
    Message::new(&warning.message, &warning.mentions)
}

/// The same warning as one about a call of a batch.
pub fn of_call(number: u32, found: &Warning) -> Warning {
    warning(&found.reason, Message::of_call(number, message_of(found)))
}

/// Warns where two payments of one list are the same or have similar ids, and sorts all warnings.
///
/// A node does this for the items of one call. A client that needs several calls for its list does
/// it again for the whole list, which repeats no warning.
pub fn compare<'a>(payments: impl IntoIterator<Item = &'a mut Payment>) {
    let payments: &mut Vec<_> = &mut payments.into_iter().collect();
    let transfer = |it: &Payment| {
        let all = it
            .movements
            .iter()
            .map(|it| [&it.payee, &it.token, &it.amount, &it.chain_memo]);
        // An older node lists no movements.
        let plain =
            (!it.payee.is_empty()).then_some([&it.payee, &it.token, &it.amount, &it.chain_memo]);
        Vec::from_iter(all.chain(plain).map(|it| it.map(String::clone)))
    };
    warn_of_equal(payments, Finding::DuplicateRow, transfer, |others| {
        format!(
            "this list also has the same payment as {others}. Remove the duplicate, unless it is \
             meant to be paid more than once"
        )
    });
    warn_of_equal(
        payments,
        Finding::SimilarId,
        |it| vec![id::folded(&it.tx_id)],
        |others| {
            format!(
                "the id differs only in leading zeros or letter case from {others} in this list. If \
             they are one invoice, remove the duplicate. Otherwise give them clearly different ids"
            )
        },
    );
    for payment in payments {
        payment.warnings.sort_by_key(|it| rank(&it.reason));
    }
}

fn warn_of_equal<K: Eq + Hash>(
    payments: &mut [&mut Payment],
    finding: Finding,
    key: impl Fn(&Payment) -> Vec<K>,
    message: impl Fn(String) -> String,
) {
    let mut groups = HashMap::<K, Vec<usize>>::new();
    for (at, payment) in payments.iter().enumerate() {
        for key in key(payment) {
            let group = groups.entry(key).or_default();
            if group.last() != Some(&at) {
                group.push(at);
            }
        }
    }
    // A batch that repeats one of its own calls can also repeat another request.
    let is_repeated =
        |known: &Warning| known.reason == finding && message_of(known).call().is_none();
    for group in groups.values() {
        for &at in group {
            let others = group.iter().map(|other| &payments[*other].tx_id);
            let others = listed(others.filter(|it| **it != payments[at].tx_id).take(3), 3);
            let warnings = &mut payments[at].warnings;
            if !others.is_empty() && !warnings.iter().any(is_repeated) {
                warnings.push(finding.warning(message(others)));
            }
        }
    }
}
