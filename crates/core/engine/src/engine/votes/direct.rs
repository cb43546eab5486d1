//! Abstains in the direct ballots in which the gate lets no client of this trustee vote.

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::proof::rules_value;
use quorate_protocol::wire::PolicyRuling;
use quorate_protocol::{Choice, TxId, Value};

use crate::api::{Now, Reject};
use crate::engine::Engine;
use crate::engine::gate::{Deed, Voter};
use crate::engine::local::Journal;
use crate::policy::Verdict;

/// How many refused votes are remembered, so that the node can abstain if their ballots start.
const MOST_REFUSED: usize = 1_024;

/// How soon an abstention that could not be signed is tried again.
const RETRY_MS: u64 = 1_000;

impl Engine {
    pub(crate) fn note_refused(&mut self, tx_id: &TxId) {
        self.gate.refused.truncate(MOST_REFUSED);
        self.gate.refused.push_front(tx_id.clone());
        self.touch(tx_id);
    }

    /// Abstains in a direct ballot that this node will not vote in, so that it is not marked silent.
    /// An abstention is final, so the node first leaves half of the vote timeout for a correction.
    /// Returns when to look again.
    pub(crate) fn abstain(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        let has_voted = self.own_recorded(&ballot.tx_id).is_some();
        if has_voted || ballot.requested.is_some() || ballot.roll_called {
            return None;
        }
        let is_unverified = self
            .verification(&ballot.tx_id)
            .is_some_and(|verification| verification.problem().is_some());
        let is_held = is_unverified || self.lacks_consent(ballot);
        let proposal = self.state.proposal(&ballot.tx_id);
        let proposed = proposal.map(|proposal| rules_value(proposal.rules.digest()));
        let leading = ballot.leading().map(|votes| votes.value);
        let is_shut = match proposed.as_ref().or(leading) {
            // A node that only waits for its clock or its quarantine may still vote in time.
            Some(value) => matches!(
                self.check_bars(Deed::Vote(&ballot.tx_id, value)),
                Err(Reject::Policy { .. })
            ),
            None => self.paused().is_some() || self.lacks_policy(),
        };
        // A give-up bars no vote once the others have decided, but no client would cast that vote.
        let is_barred = is_shut || self.keeps_give_up(&ballot.tx_id);
        let was_refused = self.gate.refused.contains(&ballot.tx_id);
        let may_refuse = self.enforces() || is_barred || is_held || was_refused;
        if !may_refuse {
            return None;
        }
        let tx_id = &ballot.tx_id;
        let deadline_ms = ballot.deadline_ms()?;
        let local = self.locals.get(tx_id)?;
        let is_free = self
            .first_choice(tx_id)
            .is_none_or(|first| first == Choice::Abstention);
        let is_able =
            self.is_in_service() && self.config.signs_votes && local.journal == Journal::Known;
        if !is_free || !is_able || local.is_voting() || now.wall_ms >= deadline_ms {
            return None;
        }
        let wait_ms =
            (deadline_ms - ballot.rules.vote_timeout_ms() / 2).saturating_sub(now.wall_ms);
        let is_correctable = ballot.is_open() || is_held && !is_final(ballot.state);
        let wait_ms = if is_correctable { wait_ms } else { 0 };
        let wait_ms = wait_ms.max(local.abstain_mono.saturating_sub(now.mono_ms));
        if wait_ms > 0 {
            return Some(now.mono_ms + wait_ms);
        }
        if let Some(value) = leading
            && let Some(refusal) = self.refusal_for_all_clients(now, tx_id, value)
        {
            self.report_ruling("vote", tx_id, value, String::new(), refusal);
        } else if !(is_barred || is_held || was_refused) {
            // A client may still vote, and the sign guard would refuse that after an abstention.
            return None;
        }
        self.local(now, tx_id).abstain_mono = now.mono_ms + RETRY_MS;
        self.begin_vote(now, tx_id, Choice::Abstention, Voter::Node, None)
            .ok()?;
        Some(now.mono_ms + RETRY_MS)
    }

    /// The policy's refusal of a direct vote, if no client could get that vote signed.
    fn refusal_for_all_clients(
        &self,
        now: Now,
        tx_id: &TxId,
        value: &Value,
    ) -> Option<PolicyRuling> {
        let policy = self.policy()?;
        let action = self.state.action(tx_id, value);
        let ruling = self.with_case(now.wall_ms, &action, None, |case| policy.rule_direct(case));
        if *ruling.verdict != Verdict::Refuse {
            return None;
        }
        Some(policy.view(ruling))
    }
}
