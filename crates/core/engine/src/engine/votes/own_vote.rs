//! Follows this trustee's vote from its signature until the replicated log has recorded or refused it.

use quorate_protocol::state::Refusal;
use quorate_protocol::statement::{self, StatementError, VoteBody};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{self, VoteRecorded};
use quorate_protocol::{Choice, TxId};

use super::clients::{RETRY_MS, unavailable};
use crate::api::{GuardedVote, Now, Reject};
use crate::engine::Engine;
use crate::engine::gate::Voter;

impl Engine {
    /// Handles the result of signing a vote.
    pub(crate) fn vote_signed(
        &mut self,
        now: Now,
        tx_id: &TxId,
        statement: Vec<u8>,
        result: Result<wire::SignedStatement, String>,
    ) {
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        // The ballot may have expired and begun again meanwhile, with a fresh
        // statement in the guard: this signature is of no use any more.
        if local
            .guard
            .as_ref()
            .is_none_or(|guard| guard.statement != statement)
        {
            return;
        }
        // The gate may have withheld an earlier signature of the same statement meanwhile.
        if !std::mem::take(&mut local.signing_vote) {
            return;
        }
        match result {
            Ok(signed) => self.say_own_vote(now, tx_id, signed),
            Err(why) => {
                self.admission.vote_failed(tx_id);
                let why = format!("the vote key could not sign: {why}");
                self.reject_waiters(tx_id, &unavailable("VOTE_KEY_AWAY", &why));
                // Nobody waits any more: there may be nothing left to know about it.
                self.touch(tx_id);
            }
        }
    }

    /// Queues this trustee's vote for the log, and sends it to the peers.
    pub(crate) fn say_own_vote(&mut self, now: Now, tx_id: &TxId, signed: wire::SignedStatement) {
        let local = self.local(now, tx_id);
        local.own_vote = Some(signed.clone());
        local.own_vote_mono = now.mono_ms;
        self.writer.backlog.put(now, Said::Vote(signed.clone()));
        self.spread_vote(now, tx_id, signed);
        self.touch(tx_id);
    }

    /// Stops sending a vote that the gate has withheld. A peer or a store that has received the vote
    /// can still record it. The sign guard keeps the choice.
    pub(crate) fn end_withheld_vote(&mut self, vote: &VoteBody, bar: &Reject) {
        let tx_id = &vote.tx_id;
        self.writer.drop_votes(&self.config.node_id, vote);
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        // A peer can bring back a vote from before a lost disk, while another choice is under way.
        let is_guarded = |guard: &GuardedVote| guard.choice == vote.choice;
        if !local.guard.as_ref().is_some_and(is_guarded) || local.grounds.take().is_none() {
            return;
        }
        local.signing_vote = false;
        local.own_vote = None;
        self.unspread.forget(tx_id);
        self.admission.vote_failed(tx_id);
        let cause = match bar {
            Reject::Policy { why, .. } | Reject::Unavailable { why, .. } => why.clone(),
            other => other.to_string(),
        };
        let why = format!(
            "this node has stopped sending the vote, but a peer that has already received it can \
             still record it. The reason is that {cause}"
        );
        self.reject_waiters(tx_id, &unavailable("VOTE_NOT_DUE", &why));
        self.touch(tx_id);
    }

    /// Checks whether this trustee's pending vote can still be recorded. Returns when to check
    /// again.
    pub(crate) fn follow_own_vote(&mut self, now: Now, tx_id: &TxId) -> Option<u64> {
        let recorded = self.own_recorded(tx_id).is_some();
        let lifetime = self.rules_of(tx_id).vote_lifetime_ms();
        let pause_ms = RETRY_MS + self.slack_ms();
        let local = self.locals.get_mut(tx_id)?;
        let vote = local.own_vote.as_ref()?;
        if recorded {
            local.own_vote = None;
            return None;
        }
        if now.mono_ms < local.own_vote_mono {
            return Some(local.own_vote_mono);
        }
        local.own_vote_mono = now.mono_ms + pause_ms;
        let again = local.own_vote_mono;
        let vote = vote.clone();
        let (_, body) = statement::parse::<VoteBody>(&vote.statement).ok()?;
        if now.wall_ms > body.time_ms.saturating_add(lifetime) {
            // Too old to be recorded: the choice stays guarded, and the client that
            // repeats it gets a fresh statement.
            local.own_vote = None;
            self.reject_waiters(
                tx_id,
                &unavailable(
                    "VOTE_TOO_OLD",
                    "the vote became too old before it reached the replicated log",
                ),
            );
            return None;
        }
        // A node without peers or a store sends nothing, but its client must learn of a stop too.
        if !self.lets_vote_leave(&body) {
            return None;
        }
        if let Some(refusal) = self.refusal_of(now, tx_id, &vote) {
            match refusal {
                Refusal::Statement(StatementError::WrongRules { .. }) => self.vote_anew(now, tx_id),
                refusal => self.own_vote_refused(tx_id, refusal),
            }
            return None;
        }
        self.writer.backlog.put(now, Said::Vote(vote));
        Some(again)
    }

    /// Signs the same choice again, because the rules changed before the vote was recorded.
    fn vote_anew(&mut self, now: Now, tx_id: &TxId) {
        self.local(now, tx_id).own_vote = None;
        let begun = match self.first_choice(tx_id) {
            Some(choice) if self.config.signs_votes => {
                self.begin_vote(now, tx_id, choice, Voter::Earlier, None)
            }
            _ => Err(unavailable(
                "RULES_CHANGED",
                "the rules have changed, so the same choice must be signed again under the new \
                 rules",
            )),
        };
        if let Err(reject) = begun {
            self.reject_waiters(tx_id, &reject);
        }
    }

    /// Why this trustee's vote would have no effect in the log as it is.
    fn refusal_of(&self, now: Now, tx_id: &TxId, vote: &wire::SignedStatement) -> Option<Refusal> {
        if tx_id.is_rules()
            && let Err(refusal) = self.state.check_proposed(tx_id, &Choice::Abstention)
        {
            return Some(refusal);
        }
        let op = wire::board_op::Op::RecordVote(wire::RecordVoteOp {
            vote: Some(vote.clone()),
            only_first: true,
        });
        let op = wire::BoardOp { op: Some(op) };
        let mut excerpt = self.state.excerpt(tx_id);
        let taken = excerpt.apply(&op, now.wall_ms, self.verifier.as_ref());
        // Ignore TooOld while the log's time is ahead, because that time will be moved back.
        taken.err().filter(|refusal| {
            !matches!(refusal, Refusal::TooOld { .. }) || self.log_is_ahead(now).is_none()
        })
    }

    fn own_vote_refused(&mut self, tx_id: &TxId, refusal: Refusal) {
        let reject = match refusal {
            Refusal::OtherChoice { choice } => {
                // Adopt what the log has: this signature is never used again.
                if let Some(local) = self.locals.get_mut(tx_id) {
                    local.guard = Some(GuardedVote {
                        choice: choice.clone(),
                        statement: Vec::new(),
                    });
                }
                Reject::SecondChoice {
                    tx_id: tx_id.clone(),
                    first: choice,
                }
            }
            Refusal::Banned(node_id) => Reject::Banned {
                node_id,
                reason: "a violation: run `quorate violations` to see which".into(),
            },
            Refusal::Collected(state) => Reject::BallotClosed {
                tx_id: tx_id.clone(),
                state,
            },
            other => Reject::Refused(other),
        };
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.own_vote = None;
        }
        self.reject_waiters(tx_id, &reject);
        self.touch(tx_id);
    }

    /// Tells the clients with pending votes that the store is unavailable and the result is
    /// unknown. The votes are retried.
    pub(crate) fn store_is_away(&mut self, why: &str) {
        let reject = unavailable("COORDINATOR_UNAVAILABLE", why);
        let locals = self.locals.iter();
        let voting = locals.filter(|(_, local)| local.own_vote.is_some());
        let voting: Vec<_> = voting.map(|(tx_id, _)| tx_id.clone()).collect();
        for tx_id in voting {
            self.reject_waiters(&tx_id, &reject);
        }
    }

    /// The log has a vote.
    pub(crate) fn vote_recorded(&mut self, now: Now, tx_id: &TxId, recorded: &VoteRecorded) {
        if self.config.node_id.as_str() == recorded.node_id
            && let Some(local) = self.locals.get_mut(tx_id)
        {
            local.own_vote = None;
            self.admission.vote_recorded(now, tx_id);
            self.unspread.recorded(tx_id, self.state.head().number);
        }
    }
}
