//! Builds the view of a ballot that clients and operators see: each trustee's vote, the tally, and
//! what the ballot is waiting for.

use crate::ballot::{Ballot, RecordedVote, ValueCount};
use crate::choice::{Choice, Value};
use crate::fsm::names;
use crate::ids::{NodeId, TxId};
use crate::rules::Member;
use crate::state::LogState;
use crate::wire::{self, BallotState, ChainOutcome, Standing, Submission, Tally, TrusteeStanding};

/// The values that a ballot can still decide, or the one that it has decided.
#[derive(Default)]
struct Reachable<'a> {
    values: Vec<&'a Value>,
    /// Whether enough members can still vote to decide a value that has no vote yet.
    any: bool,
}

impl LogState {
    /// The view of one ballot for clients. The submission's `attempts` is left 0, because only the
    /// node knows it.
    pub fn view(&self, tx_id: &TxId) -> Option<wire::Ballot> {
        let ballot = self.ballots.get(tx_id)?;
        let tally = tally(ballot);
        let reachable = self.reachable(ballot, &tally);
        let most = tally.first().map_or(0, |votes| votes.count);
        let threshold = ballot.rules.threshold();
        Some(wire::Ballot {
            tx_id: tx_id.to_string(),
            state: ballot.state.into(),
            since_ms: ballot.since_ms,
            opened_ms: ballot.opened_ms,
            rules: Some(ballot.rules.summary()),
            trustees: ballot
                .rules
                .members()
                .map(|member| self.standing(ballot, member))
                .collect(),
            votes_missing: threshold.saturating_sub(most) as u32,
            reachable: reachable
                .values
                .into_iter()
                .map(wire::Choice::from)
                .collect(),
            any_reachable: reachable.any,
            started: ballot.is_started(),
            deadline_ms: ballot.deadline_ms().unwrap_or(0),
            value: ballot.value.as_ref().map(wire::Choice::from),
            submission: submission(ballot),
            violations: ballot.violations.iter().map(violation).collect(),
            reason: self.reason(ballot, &tally),
            revision: ballot.revision,
            path: ballot.path.clone(),
            continued_as: String::new(),
            given_up_by: ballot.given_up_by.iter().map(NodeId::to_string).collect(),
            promised_by: ballot.promised_by.iter().map(NodeId::to_string).collect(),
            cancelled_by: ballot.cancelled_by.iter().map(NodeId::as_str).collect(),
            replaceable: false,
            advice: String::new(),
            failure: ballot.failure().into(),
            undone_ms: ballot.undone_ms().unwrap_or(0),
            tally: tally
                .into_iter()
                .map(|ValueCount { value, count }| Tally {
                    value: Some(value.into()),
                    count: count as u32,
                })
                .collect(),
        })
    }

    fn standing(&self, ballot: &Ballot, member: &Member) -> TrusteeStanding {
        let node_id = &member.node_id;
        let recorded = ballot.votes.get(node_id);
        let banned = self.is_banned(node_id);
        let standing = match recorded {
            Some(recorded) => standing_of_vote(ballot, node_id, recorded),
            None if banned => Standing::Banned,
            None if ballot.silent.contains(node_id) => Standing::Silent,
            None => Standing::Missing,
        };
        let vote = recorded.map(|recorded| &recorded.vote.body);
        TrusteeStanding {
            node_id: node_id.to_string(),
            standing: standing.into(),
            choice: vote.map(|vote| wire::Choice::from(&vote.choice)),
            time_ms: vote.map_or(0, |vote| vote.time_ms),
            peer_id: member.peer_id.as_bytes().to_vec(),
            banned,
        }
    }

    /// Members that can still vote, ascending.
    fn awaited<'a>(&'a self, ballot: &'a Ballot) -> impl Iterator<Item = &'a NodeId> {
        ballot
            .without_vote()
            .filter(|node_id| !self.is_out(ballot, node_id))
    }

    fn reachable<'a>(&self, ballot: &Ballot, tally: &[ValueCount<'a>]) -> Reachable<'a> {
        let threshold = ballot.rules.threshold();
        match ballot.state {
            BallotState::Collecting => {
                let open = self.awaited(ballot).count();
                let can = tally.iter().filter(|votes| votes.count + open >= threshold);
                Reachable {
                    values: can.map(|votes| votes.value).collect(),
                    any: open >= threshold,
                }
            }
            BallotState::ThresholdReached
            | BallotState::Submitted
            | BallotState::Confirmed
            | BallotState::Failed => {
                let decided = tally.iter().map(|votes| votes.value);
                let is_decided = |value: &&Value| Some(*value) == ballot.value.as_ref();
                Reachable {
                    values: decided.filter(is_decided).collect(),
                    any: false,
                }
            }
            _ => Reachable::default(),
        }
    }

    /// The certificate or abort proof of a ballot, once there is one, and the evidence of every
    /// proven lie in it. Returns `None` for a ballot that is unknown or was collected.
    pub fn proofs(&self, tx_id: &TxId) -> Option<wire::GetCertificateResponse> {
        let ballot = self.ballot(tx_id)?;
        let rules = || ballot.rules.proof();
        let proof = match (&ballot.certificate, &ballot.aborts[..]) {
            (Some(decided), _) => Some(crate::proof::certificate(rules(), decided.clone())),
            (None, []) => None,
            (None, aborts) => Some(crate::proof::abort_proof(
                ballot.signers().proof(),
                aborts.to_vec(),
            )),
        };
        let proven = ballot
            .violations
            .iter()
            .filter_map(|violation| violation.misbehaviour.clone());
        let evidence = proven.map(|misbehaviour| wire::Evidence {
            rules: Some(rules()),
            misbehaviour: Some(misbehaviour),
        });
        Some(wire::GetCertificateResponse {
            proof,
            evidence: evidence.collect(),
        })
    }

    /// One sentence: why it is in this state, and what it waits for.
    fn reason(&self, ballot: &Ballot, tally: &[ValueCount<'_>]) -> String {
        let why = match self.proposal(&ballot.tx_id) {
            Some(proposal) => format!("{}: {}", proposal.rules.changes_in_words(), ballot.reason),
            None => crate::words::shown_reason(&ballot.reason),
        };
        if ballot.state == BallotState::ThresholdReached
            && let Some(change) = &self.changing
        {
            return format!("{why}; it waits until {change} has changed the rules, or has failed");
        }
        let threshold = ballot.rules.threshold();
        let is_change = self.changing.as_ref() == Some(&ballot.tx_id);
        if is_change && self.awaits_holders() && self.due_change().is_some() {
            return format!(
                "{why}; the new rules wait until {threshold} trustees confirm that they hold this \
                 node's replicated log"
            );
        }
        match ballot.state {
            BallotState::Collecting => {
                let votes = match tally.first() {
                    // A reader can see the ballot after the deciding vote but before the move.
                    Some(ValueCount { value, count }) if *count >= threshold => {
                        let value = ballot.rules.words(value);
                        format!("{count} of them for {value}, which is enough")
                    }
                    Some(ValueCount { value, count }) => {
                        let value = ballot.rules.words(value);
                        format!("{} more for {value} would decide", threshold - count)
                    }
                    None => format!("{threshold} votes for one value would decide"),
                };
                let missing = match &*names(self.awaited(ballot)) {
                    "" => String::from("nobody is left to vote"),
                    names => format!("not voted: {names}"),
                };
                format!(
                    "{why}; {} of {} voted, {votes}; {missing}; {}",
                    ballot.votes.len(),
                    ballot.rules.total(),
                    clock(ballot)
                )
            }
            BallotState::ThresholdReached => match ballot.settled_ms() {
                Some(settled) => format!(
                    "{why}; the settle window ends at {}, and then it gets its reservation",
                    utc(settled)
                ),
                None => why,
            },
            BallotState::Submitted => {
                let waits = if ballot.given_up {
                    String::from("given up: it waits for the cancellation to be final")
                } else if ballot.certificate.is_none() {
                    format!("it waits for the decisions of {threshold} trustees")
                } else if ballot.reservation.is_none() {
                    String::from("certified; it waits until no other ballot is SUBMITTED")
                } else {
                    format!("certified; it waits until {threshold} trustees see it on the chain")
                };
                match &ballot.lease {
                    Some(lease) => format!("{why}; {waits}; {} is submitting it", lease.holder),
                    None => format!("{why}; {waits}"),
                }
            }
            _ => why,
        }
    }
}

fn standing_of_vote(ballot: &Ballot, node_id: &NodeId, recorded: &RecordedVote) -> Standing {
    if ballot.second_votes.contains_key(node_id) {
        return Standing::Equivocated;
    }
    if recorded.late {
        return Standing::Late;
    }
    match (&recorded.vote.body.choice, &ballot.value) {
        (Choice::Abstention, _) => Standing::Abstained,
        (Choice::Value(_), None) => Standing::Voted,
        (Choice::Value(own), Some(decided)) if own == decided => Standing::Agreed,
        (Choice::Value(_), Some(_)) => Standing::Dissented,
    }
}

/// Votes per value, most first, the smallest value first among equals.
fn tally(ballot: &Ballot) -> Vec<ValueCount<'_>> {
    let counts = ballot.counts().into_iter();
    let mut tally: Vec<_> = counts
        .map(|(value, count)| ValueCount { value, count })
        .collect();
    tally.sort_by_key(|votes| std::cmp::Reverse(votes.count));
    tally
}

fn submission(ballot: &Ballot) -> Option<Submission> {
    let reservation = ballot.reservation.clone()?;
    let observed = ballot.observed.as_ref();
    // An undone transaction is no longer in its block.
    let seen = observed.filter(|observed| observed.outcome != ChainOutcome::Undone);
    let outcome = observed.map_or(ChainOutcome::Unspecified, |observed| observed.outcome);
    Some(Submission {
        reservation: Some(reservation),
        tx_hash: seen.map(|seen| seen.tx_hash.clone()).unwrap_or_default(),
        // A node adds these from its own endpoints.
        chain_tx_hash: Vec::new(),
        explorer_url: String::new(),
        transaction_hash: String::new(),
        attempt_ids: Vec::new(),
        block_number: seen.map_or(0, |seen| seen.block_number),
        attempts: 0,
        certified: ballot.certificate.is_some(),
        given_up: ballot.given_up,
        outcome: outcome.into(),
    })
}

fn violation(violation: &crate::ballot::Violation) -> wire::Violation {
    wire::Violation {
        node_id: violation.node_id.to_string(),
        r#type: violation.kind.into(),
        detected_ms: violation.detected_ms,
        proven: violation.misbehaviour.is_some(),
    }
}

fn clock(ballot: &Ballot) -> String {
    match ballot.deadline_ms() {
        Some(deadline) => format!("it times out at {}", utc(deadline)),
        None => format!(
            "it has not started: that needs {} voters, and without them it is removed at {}",
            ballot.rules.starters(),
            utc(ballot.expires_ms())
        ),
    }
}

/// Milliseconds since the Unix epoch as people read them, such as
/// `2026-11-21T12:55:00Z`.
fn utc(time_ms: u64) -> String {
    const DAY_S: u64 = 86_400;
    let seconds = time_ms / 1_000;
    let mut days = seconds / DAY_S;
    let second = seconds % DAY_S;
    if days > 2_900_000 {
        return format!("{time_ms} ms since 1970");
    }
    let is_leap = |year: u64| {
        year.is_multiple_of(400) || (year.is_multiple_of(4) && !year.is_multiple_of(100))
    };
    let mut year = 1970;
    while days >= 365 + u64::from(is_leap(year)) {
        days -= 365 + u64::from(is_leap(year));
        year += 1;
    }
    let february = 28 + u64::from(is_leap(year));
    let mut month = 1;
    for length in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    let hour = second / 3_600;
    let minute = second / 60 % 60;
    let day = days + 1;
    let second = second % 60;
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

#[cfg(test)]
mod tests {
    use super::utc;

    #[test]
    fn times_are_readable() {
        assert_eq!(utc(0), "1970-01-01T00:00:00Z");
        assert_eq!(utc(951_782_400_000), "2000-02-29T00:00:00Z");
        assert_eq!(utc(1_709_251_199_999), "2024-02-29T23:59:59Z");
        assert_eq!(utc(1_795_000_000_000), "2026-11-18T11:06:40Z");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01T00:00:00Z");
        assert_eq!(utc(u64::MAX), format!("{} ms since 1970", u64::MAX));
    }
}
