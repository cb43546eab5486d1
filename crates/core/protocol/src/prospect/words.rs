//! Words a prospect for the people who approve payments. The sentences name no command, because the
//! pages show them too.

use super::{IdState, Stage, is_cancelling};
use crate::TxId;
use crate::wire::{FailureEvidence, PaymentOutcome, Prospect, ProspectKind};
use crate::words::without;

/// How many trustees a sentence names.
const NAMED: usize = 8;

/// The name of a kind without its protobuf prefix, such as UNDER_WAY.
pub fn kind_word(kind: ProspectKind) -> &'static str {
    without("PROSPECT_KIND_", kind.as_str_name())
}

/// The texts of a prospect that are not empty, in the order in which they are shown.
pub fn sentences(prospect: &Prospect) -> impl Iterator<Item = String> {
    let waits_for = match prospect.waits_for.as_str() {
        "" => String::new(),
        cause => format!("Now: {}.", cause.trim_end_matches('.')),
    };
    let all = [
        prospect.summary.clone(),
        waits_for,
        prospect.advice.clone(),
        prospect.refund_advice.clone(),
    ];
    all.into_iter().filter(|text| !text.is_empty())
}

/// Lists names as in "ann, ben or cat".
pub(super) fn listed(names: &[String], conjunction: &str) -> String {
    match names {
        [] => String::new(),
        [only] => only.clone(),
        _ if names.len() > NAMED => {
            let more = names.len() - NAMED;
            format!("{} {conjunction} {more} more", names[..NAMED].join(", "))
        }
        [first @ .., last] => format!("{} {conjunction} {last}", first.join(", ")),
    }
}

/// Says that so many of these trustees act, as in "ann or ben declines" and "2 of ann, ben and cat
/// decline".
fn some_of(needed: u32, names: &[String], verb: &str) -> String {
    match needed as usize {
        1 => format!("{} {verb}s", listed(names, "or")),
        all if all >= names.len() => format!("{} {verb}", listed(names, "and")),
        _ => format!("{needed} of {} {verb}", listed(names, "and")),
    }
}

fn more(number: u32, noun: &str) -> String {
    match number {
        1 => format!("1 more {noun}"),
        _ => format!("{number} more {noun}s"),
    }
}

/// Says who must still decline a request.
fn declines(prospect: &Prospect) -> String {
    let mut willing = [&prospect.approved_by[..], &prospect.awaited_trustees].concat();
    willing.sort_unstable();
    let too = if prospect.declined_by.is_empty() {
        ""
    } else {
        " too"
    };
    let who = some_of(prospect.missing_declines, &willing, "decline");
    format!("{who} it{too}")
}

pub(super) fn out_of_touch(tx_id: &TxId, last_known: &str) -> String {
    format!(
        "This node is cut off or still starting, so it cannot say whether {tx_id} will be paid. It \
         may be paid already. This is what the node last knew: {last_known}"
    )
}

/// Fills in the summary and the advice.
pub(super) fn describe(
    id: &IdState,
    stage: Stage<'_>,
    outcome: &PaymentOutcome,
    prospect: &mut Prospect,
) {
    prospect.summary = summary(id, stage, outcome, prospect);
    let mut advice = Vec::new();
    if prospect.stop_unpublished {
        advice.push(
            "Your node obeys your stop, but the other trustees may not know of it, so tell them \
             yourself."
                .to_owned(),
        );
    }
    if !prospect.cancellable_by.is_empty() {
        let requester = &prospect.cancellable_by;
        advice.push(format!("Its requester, {requester}, can cancel it."));
    }
    advice.extend(give_ups(id, stage, prospect));
    prospect.advice = advice.join(" ");
}

fn summary(
    id: &IdState,
    stage: Stage<'_>,
    outcome: &PaymentOutcome,
    prospect: &Prospect,
) -> String {
    let tx_id = &id.tx_id;
    match stage {
        Stage::Paid(_) => format!("{tx_id} is paid."),
        Stage::Submitted(ballot) if is_cancelling(ballot) => format!(
            "{tx_id} may still be paid. The trustees have given it up, but it was decided first, \
             so the chain executes either the payment or its cancellation."
        ),
        Stage::Submitted(_) => {
            format!("{tx_id} is decided, and will be paid. A decline can no longer stop it.")
        }
        Stage::Approved(_) => format!(
            "{tx_id} has enough approvals, and will still be paid unless {}.",
            declines(prospect)
        ),
        Stage::Voted(_) => format!("{tx_id} has enough votes, and will be paid."),
        Stage::Requested(_) if prospect.missing_declines == 0 => format!(
            "{tx_id} needs {}, and can still be paid when a banned trustee is admitted again.",
            more(prospect.missing_approvals, "approval")
        ),
        Stage::Requested(_) => format!(
            "{tx_id} can still be paid, unless {}. It needs {}, which a trustee's node may give \
             without asking a person.",
            declines(prospect),
            more(prospect.missing_approvals, "approval")
        ),
        Stage::Voting(_) => format!(
            "{tx_id} can still be paid. It needs {}, and a decline does not stop direct votes.",
            more(prospect.missing_approvals, "vote")
        ),
        Stage::Declined(_) => format!(
            "{tx_id} is not being paid now, because {} declined it. It can still be paid if \
             trustees change their answers, or if it is requested again.",
            listed(&prospect.declined_by, "and")
        ),
        Stage::Dormant if outcome.status.is_empty() => {
            format!(
                "Nobody has requested {tx_id} on this account. It can be paid if somebody does."
            )
        }
        Stage::Dormant => format!(
            "{tx_id} is not being paid now, because it {}. It can still be paid if somebody \
             requests it again.",
            past_end(&outcome.status)
        ),
        Stage::UsedUp(_) if outcome.failure() == FailureEvidence::Observed => format!(
            "{tx_id} will never be paid. The trustees saw on the chain that it failed or was \
             cancelled."
        ),
        Stage::UsedUp(ballot) if ballot.given_up_by.is_empty() => {
            format!("{tx_id} will never be paid, because it was aborted and cannot be tried again.")
        }
        Stage::UsedUp(ballot) => {
            let mut text = format!(
                "{tx_id} will never be paid, because {} gave it up for good.",
                listed(&ballot.given_up_by, "and")
            );
            if outcome.digest.is_empty() {
                text += " Nobody had requested exactly this id here, so make sure that the \
                         payment does not have another id.";
            }
            if 2 * id.rules.threshold() <= id.rules.total() {
                text += " Half of the trustees are enough to pay in this cluster, so that holds \
                         only while the store shows all nodes the same log.";
            }
            text
        }
        Stage::Promising(ballot) => format!(
            "{tx_id} may still be paid, although {} gave it up. It ends for good when {} trustees' \
             nodes have confirmed that, which usually takes seconds.",
            listed(&ballot.given_up_by, "and"),
            id.rules.threshold()
        ),
        Stage::Unproven(_) => format!(
            "{tx_id} may still be paid. Its ballot has ended, but too few trustees' nodes have \
             confirmed that."
        ),
        Stage::PaidElsewhere(_) => format!(
            "{tx_id} may have been paid. It failed because of another transaction, which may have \
             made the same payment."
        ),
    }
}

/// Says how the last request or ballot of an id has ended.
fn past_end(status: &str) -> &'static str {
    match status {
        "CANCELLED" => "was cancelled",
        "DECLINED" => "was declined",
        "EXPIRED" => "has expired",
        _ => "was aborted",
    }
}

/// Says what give-ups can still do.
fn give_ups(id: &IdState, stage: Stage<'_>, prospect: &Prospect) -> Option<String> {
    if prospect.missing_give_ups == 0 {
        let is_undecided = !id.is_used && !id.takes_endings && !id.tx_id.is_rules();
        return is_undecided.then(|| {
            "Nobody can end it for good until all trustees have upgraded their nodes.".to_owned()
        });
    }
    let operators = match (prospect.missing_give_ups, &prospect.given_up_by[..]) {
        (1, []) => "the operator of one trustee gives".to_owned(),
        (number, []) => format!("the operators of {number} trustees give"),
        (1, so_far) => format!("one more trustee besides {} gives", listed(so_far, "and")),
        (number, so_far) => format!(
            "{number} more trustees besides {} give",
            listed(so_far, "and")
        ),
    };
    Some(match stage {
        Stage::Submitted(_) => format!(
            "If {operators} it up, a cancellation is sent, but the payment may still come first."
        ),
        _ => format!("It ends for good if {operators} it up."),
    })
}
