//! The state machine of a ballot, defined as a table of moves.
//!
//! `count(v)` is the number of recorded votes for v, without struck and late votes. `open` is the
//! number of members that have neither voted nor been banned. A *dissenter* is a trustee that is
//! neither banned nor struck and whose recorded vote is for another value. An abstention is not
//! dissent. The first row whose guard holds applies.
//!
//! | # | from | on, guard | to | also |
//! |---|---|---|---|---|
//! | 1 | – | first valid vote | COLLECTING | |
//! | 2 | COLLECTING, THRESHOLD_REACHED | two choices signed by one trustee | ABORTED_BYZANTINE | DOUBLE_VOTING. Under `outvote` its votes are struck; a value that so falls below t goes back to COLLECTING |
//! | 3 | COLLECTING | some count(v) >= t, and a dissenter (under `outvote`: row 4) | ABORTED_BYZANTINE | MINORITY_VOTE |
//! | 4 | COLLECTING | some count(v) >= t | THRESHOLD_REACHED | |
//! | 5 | COLLECTING | no v with count(v) + open >= t | ABORTED_SPLIT | |
//! | 6 | COLLECTING | deadline passed, started | ABORTED_TIMEOUT | |
//! | 7 | COLLECTING | expired, not started | removed | |
//! | 8 | THRESHOLD_REACHED | a dissenter (under `outvote`: unchanged) | ABORTED_BYZANTINE | MINORITY_VOTE |
//! | 9 | THRESHOLD_REACHED | same value, or abstention | unchanged | recorded |
//! | 10 | THRESHOLD_REACHED | settle window over, reservation made | SUBMITTED | |
//! | 11 | SUBMITTED | t observations: good | CONFIRMED | |
//! | 12 | SUBMITTED | t observations: reverted, or given up and cancelled | FAILED | |
//! | 13 | CONFIRMED, FAILED | t observations: undone | SUBMITTED | |
//! | 14 | SUBMITTED and every final state | any further vote | unchanged | recorded as late |
//! | 15 | any | deadline passed | unchanged | SILENT_FAILURE |
//! | 16 | COLLECTING, THRESHOLD_REACHED | the rules have changed, and it cannot go on under its own | FAILED | |
//! | 17 | SUBMITTED | a change of rules that hands no account over: certified, and nothing else is SUBMITTED | CONFIRMED | the next epoch |
//! | 18 | SUBMITTED | certified, in a cluster without a chain | CONFIRMED | |
//! | 19 | COLLECTING, THRESHOLD_REACHED | its request has expired, is cancelled or has lost its approvals, a request needs its id, or t members have given its id up | ABORTED_TIMEOUT | nobody is marked silent |
//!
//! [`next_move`] implements rows 2 to 6 and 8, which follow from the recorded votes. The other rows
//! are separate operations on the [state](crate::state), because they need a new vote (1, 9, 14), a
//! proof (10 to 13, 16 to 18), a request (19) or only the time (7, 15).

use crate::ballot::{Ballot, ValueCount};
use crate::choice::Value;
use crate::ids::NodeId;
use crate::rules::Rules;
use crate::wire::{BallotState, DissentPolicy};

/// A move that the table gives.
#[derive(Clone, Debug, PartialEq)]
pub struct Move {
    /// The row of the table.
    pub row: u8,
    /// The new state.
    pub to: BallotState,
    /// The value with t votes, if there is one.
    pub value: Option<Value>,
    /// A human-readable reason. It is stored in events and snapshots, so its wording must not
    /// change between versions.
    pub reason: String,
}

/// The move that rows 2 to 6 and 8 give for a ballot's votes at `now_ms`
/// (milliseconds since the Unix epoch), if any.
pub fn next_move(
    ballot: &Ballot,
    is_banned: &dyn Fn(&NodeId) -> bool,
    now_ms: u64,
) -> Option<Move> {
    use BallotState::{
        AbortedByzantine, AbortedSplit, AbortedTimeout, Collecting, ThresholdReached,
    };
    // A SUBMITTED ballot may already be paid, so no later vote may abort it and free its id.
    if !ballot.is_open() {
        return None;
    }
    let rules = &ballot.rules;
    let threshold = rules.threshold();
    let outvote = rules.dissent() == DissentPolicy::Outvote;
    let leading = ballot.leading();
    // Once a value has reached t votes, only its votes matter, even if another value gets more.
    // That can happen under `outvote` with 2t <= N.
    let candidate = match (&ballot.value, ballot.state) {
        (Some(value), ThresholdReached) => {
            let count = ballot.counts().get(value).copied().unwrap_or(0);
            Some(ValueCount { value, count })
        }
        _ => leading,
    };
    let reached = candidate.filter(|votes| votes.count >= threshold);
    let value = reached.map(|votes| votes.value.clone());
    let make = |row, to, reason| {
        let value = value.clone();
        Some(Move {
            row,
            to,
            value,
            reason,
        })
    };
    let dissenters = || match reached {
        Some(votes) if !outvote => dissenters(ballot, votes.value, is_banned),
        _ => Vec::new(),
    };

    // Row 2.
    if !outvote && !ballot.second_votes.is_empty() {
        let liars = names(ballot.second_votes.keys());
        return make(2, AbortedByzantine, format!("{liars} signed two choices"));
    }
    match ballot.state {
        // Row 2 under `outvote`.
        ThresholdReached if reached.is_none() => {
            let liars = names(ballot.struck.iter());
            let left = candidate.map_or(0, |votes| votes.count);
            make(
                2,
                Collecting,
                format!(
                    "{liars} signed two choices and lost the vote, which leaves {left} of the {threshold} votes needed"
                ),
            )
        }
        // Row 8. Row 9: none.
        ThresholdReached => match &*dissenters() {
            [] => None,
            found => make(8, AbortedByzantine, against(rules, found, reached)),
        },
        // Rows 3 and 4.
        _ if reached.is_some() => match (&*dissenters(), reached) {
            ([], Some(ValueCount { value, count })) => make(
                4,
                ThresholdReached,
                format!(
                    "{count} of {} trustees voted for {}",
                    rules.total(),
                    rules.words(value)
                ),
            ),
            (found, _) => make(3, AbortedByzantine, against(rules, found, reached)),
        },
        _ => {
            let open = ballot.without_vote().filter(|id| !is_banned(id)).count();
            let most = leading.map_or(0, |votes| votes.count);
            // Row 5.
            if most + open < threshold {
                return make(
                    5,
                    AbortedSplit,
                    format!(
                        "no value can get {threshold} votes any more: the most is {most}, and {open} can still vote"
                    ),
                );
            }
            // Row 6.
            let deadline = ballot.deadline_ms()?;
            if now_ms < deadline {
                return None;
            }
            let missing = names(ballot.without_vote());
            let missing = match &*missing {
                "" => String::from("everybody voted"),
                names => format!("not voted: {names}"),
            };
            make(
                6,
                AbortedTimeout,
                format!(
                    "the deadline passed with {most} of the {threshold} votes needed; {missing}"
                ),
            )
        }
    }
}

fn dissenters<'a>(
    ballot: &'a Ballot,
    value: &Value,
    is_banned: &dyn Fn(&NodeId) -> bool,
) -> Vec<&'a NodeId> {
    ballot
        .counted_votes()
        .filter(|vote| vote.body.choice.value().is_some_and(|own| own != value))
        .map(|vote| &vote.node_id)
        .filter(|node_id| !is_banned(node_id))
        .collect()
}

fn against(rules: &Rules, dissenters: &[&NodeId], reached: Option<ValueCount<'_>>) -> String {
    let dissenters = names(dissenters.iter().copied());
    match reached {
        Some(ValueCount { value, count }) => {
            let value = rules.words(value);
            format!("{dissenters} voted against {value}, which has {count} votes")
        }
        None => format!("{dissenters} dissented"),
    }
}

/// Lists the first few names and counts the rest, so that a message stays short even with 200
/// members.
pub(crate) fn names<'a>(ids: impl Iterator<Item = &'a NodeId>) -> String {
    const SHOWN: usize = 8;
    let ids: Vec<&NodeId> = ids.collect();
    let shown: Vec<&str> = ids.iter().take(SHOWN).map(|id| id.as_str()).collect();
    match ids.len().saturating_sub(SHOWN) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
