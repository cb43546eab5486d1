//! The order in which statements arrive decides only five things: on which side of row 10 a dissent
//! falls, which votes are late, whether row 5 applies rather than row 2 or 3, whether a trustee's
//! vote comes before or after its ban, and the epoch in which a ballot opens.
//!
//! At the end of a run, the statements of one ballot are recorded on two new logs in two different
//! orders, and every move is made as soon as the table allows it. Both logs must find exactly the
//! same violations. They must also reach the same state, except that ABORTED_SPLIT may replace
//! ABORTED_BYZANTINE, and that two values may both get t votes if 2t <= N. The world's own ballot
//! must have found the same violations, except for votes that a ban kept out.
//!
//! This is checked under the assumption `store`.

use std::collections::BTreeSet;

use fastrand::Rng;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::misbehaviour::Kind;
use quorate_protocol::wire::{BallotState, SignedStatement, ViolationType};
use quorate_testkit::{FakeVerifier, ops};

use super::{banned_by, honest_store};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Who did what.
type Found = BTreeSet<(String, ViolationType)>;

/// Outcomes do not depend on the order of arrival.
#[derive(Default)]
pub(super) struct Order {
    /// Who was ever banned.
    banned: BTreeSet<String>,
}

impl Invariant for Order {
    fn name(&self) -> &'static str {
        "order"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, _world: &World, what: &Happening<'_>) -> Result<(), String> {
        if let Happening::Entry { entry, .. } = what {
            self.banned.extend(banned_by(entry).map(str::to_owned));
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        if !honest_store(world) {
            return Ok(());
        }
        let mut rng = Rng::with_seed(world.plan().seed);
        let state = world.store().views()[0].state();
        // Prefer ballots that contain a violation.
        let ballots = || state.ballots().filter(|ballot| is_short(ballot));
        let telling = ballots()
            .filter(|ballot| !ballot.violations.is_empty())
            .count();
        let least = usize::from(telling > 0);
        let count = if telling > 0 {
            telling
        } else {
            ballots().count()
        };
        if count == 0 {
            return Ok(());
        }
        let mut chosen = ballots().filter(|ballot| ballot.violations.len() >= least);
        let Some(ballot) = chosen.nth(rng.usize(0..count)) else {
            return Ok(());
        };
        if world.has_lost_members(ballot) {
            return Ok(());
        }
        self.judge(ballot, &mut rng)
    }
}

impl Order {
    fn judge(&self, ballot: &Ballot, rng: &mut Rng) -> Result<(), String> {
        let first = ballot.votes.values().map(|recorded| &recorded.vote.signed);
        let second = ballot.second_votes.values().map(|vote| &vote.signed);
        let mut votes: Vec<&SignedStatement> = first.chain(second).collect();
        rng.shuffle(&mut votes);
        let (state, found) = replay(ballot, &votes);
        rng.shuffle(&mut votes);
        let (other_state, other_found) = replay(ballot, &votes);
        let tx_id = &ballot.tx_id;
        if found != other_found {
            return Err(format!(
                "{tx_id}: {found:?} is found in one order, {other_found:?} in another"
            ));
        }
        let aborts = [BallotState::AbortedByzantine, BallotState::AbortedSplit];
        let alike = state == other_state
            || (aborts.contains(&state) && aborts.contains(&other_state))
            || 2 * ballot.rules.threshold() <= ballot.rules.total();
        if !alike {
            return Err(format!(
                "{tx_id}: one order leads to {state:?}, another to {other_state:?}"
            ));
        }
        let happened = proven(ballot, &votes);
        let kept_away = |(name, _): &&(String, ViolationType)| self.banned.contains(name);
        if let Some(more) = happened.difference(&found).next() {
            return Err(format!(
                "{tx_id}: {more:?} was found, and its votes do not show it"
            ));
        }
        match found.difference(&happened).find(|found| !kept_away(found)) {
            None => Ok(()),
            Some(less) => Err(format!("{tx_id}: {less:?} was not found")),
        }
    }
}

/// No vote is so late that the deadline comes between.
fn is_short(ballot: &Ballot) -> bool {
    let times = ballot
        .votes
        .values()
        .map(|recorded| recorded.vote.body.time_ms);
    let times = times.chain(ballot.second_votes.values().map(|vote| vote.body.time_ms));
    let (least, most) = times.fold((u64::MAX, 0), |(least, most), time| {
        (least.min(time), most.max(time))
    });
    most < least.saturating_add(ballot.rules.vote_timeout_ms())
}

/// The violations that the ballot's own votes prove. A ban for a lie in a finished ballot may carry
/// a vote that the ballot never recorded. What that vote proves is checked with the ban.
fn proven(ballot: &Ballot, votes: &[&SignedStatement]) -> Found {
    let proven = ballot.violations.iter().filter(|violation| {
        let evidence = violation.misbehaviour.as_ref();
        let evidence = evidence.and_then(|misbehaviour| misbehaviour.kind.as_ref());
        let on_record = |signed: &SignedStatement| votes.contains(&signed);
        match (violation.kind, evidence) {
            (ViolationType::DoubleVoting, Some(Kind::DoubleVote(double))) => {
                let mut both = [&double.first, &double.second].into_iter().flatten();
                both.all(on_record)
            }
            (ViolationType::MinorityVote, Some(Kind::MinorityVote(minority))) => {
                let mut all = minority.dissent.iter().chain(&minority.majority);
                all.all(on_record)
            }
            (ViolationType::DoubleVoting | ViolationType::MinorityVote, _) => true,
            _ => false,
        }
    });
    proven
        .map(|violation| (violation.node_id.to_string(), violation.kind))
        .collect()
}

fn replay(ballot: &Ballot, votes: &[&SignedStatement]) -> (BallotState, Found) {
    let mut state = LogState::new(ballot.rules.clone());
    let times = ballot
        .votes
        .values()
        .map(|recorded| recorded.vote.body.time_ms);
    let times = times.chain(ballot.second_votes.values().map(|vote| vote.body.time_ms));
    // All of them can be recorded at the time of the last.
    let now_ms = times.max().unwrap_or(0).max(ballot.rules.vote_timeout_ms());
    for vote in votes {
        let op = ops::record_vote((*vote).clone());
        // What is refused leaves no trace, and the comparison shows that.
        let _ = state.apply(&op, now_ms, &FakeVerifier);
        while let Some(next) = state.next_move(&ballot.tx_id, now_ms) {
            let op = ops::advance(&ballot.tx_id, next.to);
            if state.apply(&op, now_ms, &FakeVerifier).is_err() {
                break;
            }
        }
    }
    match state.ballot(&ballot.tx_id) {
        Some(ballot) => (ballot.state, proven(ballot, votes)),
        None => (BallotState::Unspecified, Found::new()),
    }
}
