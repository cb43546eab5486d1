//! Applies the trustee's policy to the votes that clients submit, and abstains in their place.

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::proof::rules_value;
use quorate_protocol::wire::PolicyRuling;
use quorate_protocol::{Choice, TxId, Value};

use super::clients::unavailable;
use crate::api::{Now, Reject};
use crate::engine::Engine;
use crate::engine::gate::Deed;
use crate::engine::local::Journal;
use crate::policy::Verdict;

/// How many refused votes are remembered, so that the node can abstain if their ballots start.
const MOST_REFUSED: usize = 1_024;

/// How soon an abstention that could not be signed is tried again.
const RETRY_MS: u64 = 1_000;

impl Engine {
    /// Checks a vote that a client submits, whether the node or the client signs it.
    pub(crate) fn admit_vote(
        &mut self,
        now: Now,
        tx_id: &TxId,
        choice: &Choice,
        client: &str,
    ) -> Result<(), Reject> {
        let Some(value) = choice.value() else {
            return Ok(());
        };
        // These two checks need no policy. A direct vote could otherwise get past the approval that
        // a replacement needs, or past a colleague's stop.
        self.check_replacing_vote(tx_id)?;
        self.check_unstopped_vote(tx_id, value, client)
            .inspect_err(|_| self.note_refused(tx_id))?;
        let Some(policy) = self.policy().cloned() else {
            return Ok(());
        };
        self.permit(Deed::Vote(tx_id, value))?;
        let user_id = tx_id.user_id();
        let owed = self
            .owed_vote(&user_id)
            .filter(|owed| owed.release.ballot == *tx_id);
        // Under an enforced policy, the node accepts a client's vote for a request only when its
        // own vote would be due. The client could otherwise get past the limits and the check of
        // funds.
        if let Some(is_due) = owed.map(|owed| owed.holding.is_none()) {
            return match is_due && self.still_grants(now, &user_id) || policy.only_reports {
                true => Ok(()),
                false => Err(unavailable(
                    "VOTE_NOT_DUE",
                    "this request's vote is not due yet",
                )),
            };
        }
        let action = self.state.action(tx_id, value);
        let ruling = self.with_case(now.wall_ms, &action, Some(&[client]), |case| {
            policy.rule_direct(case)
        });
        let view = policy.view(ruling);
        let refusal = if view.enforced && *ruling.verdict == Verdict::Refuse {
            Some(view.message.clone())
        } else {
            None
        };
        self.report_ruling("vote", tx_id, value, client.to_owned(), view);
        let Some(why) = refusal else {
            return Ok(());
        };
        self.note_refused(tx_id);
        Err(Reject::Policy {
            reason: "POLICY_REFUSED",
            why,
        })
    }

    pub(super) fn note_refused(&mut self, tx_id: &TxId) {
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
        let is_barred = match proposed.as_ref().or(leading) {
            // A node that only waits for its clock or its quarantine may still vote in time.
            Some(value) => matches!(
                self.permit(Deed::Vote(&ballot.tx_id, value)),
                Err(Reject::Policy { .. })
            ),
            None => self.paused().is_some() || self.lacks_policy(),
        };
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
        self.begin_vote(now, tx_id, Choice::Abstention, None).ok()?;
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
