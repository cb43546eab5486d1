//! Ranks the warnings of a review, and finds those that follow from a list of payments alone.

use std::collections::HashMap;
use std::hash::Hash;

use quorate_protocol::wire::{ItemError, Payment, Warning};

use crate::{id, listed};

/// The reasons that could change a decision, in the order in which a review shows them.
const DECISIVE: [&str; 32] = [
    "OTHER_ACCOUNT",
    "REPLACEMENT",
    "ACCOUNT_BLOCKED",
    "ANSWERS_FALSE",
    "FALSE_FUNCTION",
    "BATCH_HELD",
    "PAID_BY_EARLIER_CLUSTER",
    "UNPAYABLE_PAYEE",
    "UNPAYABLE_TOKEN",
    "WRONG_DECIMALS",
    "CHAIN_MEMO_REQUIRED",
    "DECLINED",
    "DECLINED_BEFORE",
    "DUPLICATE_ROW",
    "SIMILAR_ID",
    "DOUBTFUL_ID",
    "HIDDEN_CELLS",
    "UNREAD_PAYMENT",
    "NUMBER_FORMAT",
    "DATA_OVERRIDES",
    "FILE_WITHOUT_CHAIN",
    "LOOKALIKE_PAYEE",
    "FORMER_ADDRESS",
    "APPROVAL_REVOKED",
    "FINALITY_BROKEN",
    "COMPETING_REQUEST",
    "BALANCE_TOO_LOW",
    "LIMIT_WAIT",
    "LIKELY_DUPLICATE",
    "AMBIGUOUS_AMOUNT",
    "EARLIER_ID",
    "ACCOUNT_UNCHECKED",
];

/// The reasons that ordinary files have, often in every row.
const ROUTINE: [&str; 5] = [
    "COST",
    "UNREAD_COLUMN",
    "SAME_CALL",
    "FIRST_PAYMENT",
    "NOT_SIMULATED",
];

/// How much attention a warning needs. The order of the values is the order of a review.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// It could change the decision. The number orders such warnings.
    Decisive(usize),
    /// It is neither decisive nor routine, or comes from a later version.
    Ordinary,
    /// It is common in ordinary business.
    Routine,
}

/// The rank of a reason.
pub fn rank(reason: &str) -> Rank {
    match DECISIVE.iter().position(|it| *it == reason) {
        Some(at) => Rank::Decisive(at),
        None if ROUTINE.contains(&reason) => Rank::Routine,
        None => Rank::Ordinary,
    }
}

/// Whether a reason leaves doubt about what a file means. Only a person may accept such a file.
pub fn is_doubt(reason: &str) -> bool {
    matches!(
        reason,
        "SIMILAR_ID" | "DOUBTFUL_ID" | "HIDDEN_CELLS" | "UNREAD_PAYMENT" | "NUMBER_FORMAT"
    )
}

/// A warning.
pub fn warning(reason: &str, message: impl ToString) -> Warning {
    let (reason, message) = (reason.to_owned(), message.to_string());
    Warning { reason, message }
}

/// The refusal of one item.
pub fn item_error(field: &str, reason: &str, message: impl ToString) -> ItemError {
    ItemError {
        field: field.to_owned(),
        reason: reason.to_owned(),
        message: message.to_string(),
    }
}

/// Warns where two payments of one list are the same or have similar ids, and sorts all warnings.
///
/// A node does this for the items of one call. A client that needs several calls for its list does
/// it again for the whole list, which repeats no warning.
pub fn compare<'a>(payments: impl IntoIterator<Item = &'a mut Payment>) {
    let payments: &mut Vec<_> = &mut payments.into_iter().collect();
    let transfer = |it: &Payment| {
        (!it.payee.is_empty())
            .then(|| [&it.payee, &it.token, &it.amount, &it.chain_memo].map(String::clone))
    };
    warn_of_equal(payments, "DUPLICATE_ROW", transfer, |others| {
        format!(
            "this list also has the same payment as {others}. Remove the duplicate, unless it is \
             meant to be paid more than once"
        )
    });
    warn_of_equal(
        payments,
        "SIMILAR_ID",
        |it| Some(id::folded(&it.tx_id)),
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
    reason: &str,
    key: impl Fn(&Payment) -> Option<K>,
    message: impl Fn(String) -> String,
) {
    let mut groups = HashMap::<K, Vec<usize>>::new();
    for (at, payment) in payments.iter().enumerate() {
        if let Some(key) = key(payment) {
            groups.entry(key).or_default().push(at);
        }
    }
    for group in groups.values() {
        for &at in group {
            let others = group.iter().map(|other| &payments[*other].tx_id);
            let others = listed(others.filter(|it| **it != payments[at].tx_id).take(3), 3);
            let warnings = &mut payments[at].warnings;
            if !others.is_empty() && warnings.iter().all(|it| it.reason != reason) {
                warnings.push(warning(reason, message(others)));
            }
        }
    }
}
