//! Signs and collects the acts with which operators give a payment up.
//!
//! A give-up is a stop. It takes effect in the journal, and the node signs and publishes its act
//! whenever that act is missing, so also after a restart and for a new nonce. Missing acts are
//! published together. Otherwise the first cancellation could release a later payment whose act is
//! still being signed.
//!
//! Until its payment has a nonce, a give-up has no act. The gate then withholds this trustee's
//! approval and vote, until an operator overrules the give-up. [`super::endings`] publishes it at
//! that stage, if the operator has asked for that.

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::statement::{OperatorActBody, Signed, parse};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, OperatorActKind, SignedStatement};
use quorate_protocol::{NodeId, TxId, reasons};

use crate::api::{Now, Record, Reject};
use crate::engine::peers::mesh::Worth;
use crate::engine::votes::outcomes::RETRY_MS;
use crate::engine::{Engine, Pending, Timer};

/// The nonce of a ballot that can still be given up.
fn cancellable_nonce(ballot: &Ballot) -> Option<u64> {
    let nonce = ballot.reservation.as_ref()?.nonce;
    let is_open = ballot.state == BallotState::Submitted && !ballot.given_up;
    if is_open && ballot.rules.settlement().has_cancellations() {
        Some(nonce)
    } else {
        None
    }
}

impl Engine {
    /// Whether the node may lack recent ballots, and may be unable to tell its peers of a give-up.
    pub fn is_out_of_touch(&self, now: Now) -> bool {
        let is_alone = self.state.rules().threshold() > 1 && self.connected().next().is_none();
        is_alone || self.cannot_publish(now)
    }

    /// If the other trustees may have paid or ended ids without this node's knowledge, the time at
    /// which it last heard of them.
    pub fn out_of_touch_ms(&self) -> Option<u64> {
        let rules = self.state.rules();
        let members = || rules.members().map(|member| &member.node_id);
        let reached = members().filter(|member| self.is_own(member) || self.reaches(member));
        let is_cut_off = reached.count() < rules.starters().min(rules.threshold());
        (is_cut_off || self.is_out_of_touch(self.clock.now)).then(|| self.state.time_ms())
    }

    /// Whether the operator can give this ballot up. A node that is out of touch cannot know that the
    /// ballot has no nonce, so it keeps the give-up until the ballot gets one.
    pub fn takes_give_up(&self, now: Now, tx_id: &TxId) -> bool {
        let is_submitted = self.state.ballot(tx_id).is_some_and(|ballot| {
            ballot.state == BallotState::Submitted && ballot.reservation.is_some()
        });
        let may_be_submitted = self.is_out_of_touch(now) && !self.has_ended_on_chain(tx_id);
        // A refusal of the repeated command would tell the operator that nothing was given up.
        let is_repeated = self.give_up_refusal(tx_id).is_some();
        self.state.rules().settlement().has_cancellations()
            && (is_submitted || may_be_submitted || is_repeated)
    }

    fn has_ended_on_chain(&self, tx_id: &TxId) -> bool {
        let ballot = self.state.observable(tx_id);
        ballot.is_some_and(|ballot| is_final(ballot.state) && ballot.reservation.is_some())
    }

    /// Makes the operator's give-ups durable, and publishes them if the node can.
    pub(crate) fn operator_give_up(&mut self, now: Now, command: &[TxId]) -> Result<(), Reject> {
        for tx_id in command {
            // Other trustees may have cancelled a payment since it was listed.
            let is_done = self
                .state
                .ballot(tx_id)
                .is_some_and(|ballot| ballot.given_up);
            if !is_done && !self.takes_give_up(now, tx_id) {
                return Err(Reject::Invalid {
                    field: "tx_id",
                    detail: format!(
                        "{tx_id} has no transaction that waits for the chain, so it cannot be \
                         cancelled. Nothing was given up"
                    ),
                });
            }
        }
        for tx_id in command {
            // An earlier pass would let a paused node go on sending the payment that its operator
            // now wants to stop.
            self.revoke_pass(tx_id);
            // The journal gets the give-up before the act is signed, so that a crash cannot lose a
            // stop that the operator was told is accepted.
            self.keep_give_up(&tx_id.user_id(), true);
            self.drop_given_up_approvals(&tx_id.user_id());
            self.revisit(now, &tx_id.user_id());
            self.touch(tx_id);
        }
        self.pursue_give_ups(now);
        Ok(())
    }

    /// Ends this trustee's give-up of a payment. An act that the node has published still counts,
    /// because the other trustees keep it.
    pub(crate) fn overrule_give_up(&mut self, now: Now, tx_id: &TxId) -> Result<(), Reject> {
        let tx_id = tx_id.user_id();
        let tries = self.state.ballots_of(&tx_id);
        let mut ballots = tries.iter().filter_map(|id| self.state.ballot(id));
        let has_enough = |ballot: &Ballot| {
            ballot.given_up || self.give_up_acts(ballot).len() >= ballot.rules.threshold()
        };
        if ballots.any(has_enough) || self.state.is_given_up_for_good(&tx_id) {
            return Err(Reject::Policy {
                reason: reasons::TOO_LATE,
                why: format!(
                    "enough trustees have given {tx_id} up, so that can no longer be taken back. \
                     Nothing was changed"
                ),
            });
        }
        // A restore can revive a revoked operator certificate, which must not end a stop.
        if self.is_paused_by_restore()
            && let Some(refusal) = self.pause_refusal()
        {
            return Err(refusal);
        }
        // An earlier release has stored its give-ups without dropping the approvals.
        self.drop_given_up_approvals(&tx_id);
        self.keep_give_up(&tx_id, false);
        self.withdraw_unwritten_give_up(&tx_id);
        self.forget_spread_give_up(&tx_id);
        self.revisit(now, &tx_id);
        Ok(())
    }

    /// Forgets who has approved a payment that is given up before its nonce. Those approvals would
    /// otherwise pay it as soon as the give-up is overruled, without a new review.
    pub(super) fn drop_given_up_approvals(&mut self, tx_id: &TxId) {
        let Some(refusal) = self.give_up_refusal(tx_id) else {
            return;
        };
        self.refuse_waiting_votes(tx_id, |_, _| Some(refusal.clone()));
        if self.approvals.approved.contains_key(tx_id) {
            self.keep_approval(tx_id, None);
        }
        self.drop_approvers_of(tx_id);
    }

    /// Whether the journal has a give-up for this payment. It covers all tries, because a node that
    /// is out of touch does not know which try is the current one.
    pub fn keeps_give_up(&self, tx_id: &TxId) -> bool {
        let kept = &self.gate.kept.give_ups;
        !kept.is_empty() && kept.contains(&tx_id.user_id())
    }

    pub(super) fn keep_give_up(&mut self, tx_id: &TxId, stands: bool) {
        if !stands {
            self.keep_give_up_for_good(tx_id, false);
        }
        let kept = &mut self.gate.kept.give_ups;
        let is_news = match stands {
            true => kept.insert(tx_id.clone()),
            false => kept.remove(tx_id),
        };
        if is_news {
            self.gate.changed_consents += 1;
            let tx_id = tx_id.clone();
            self.persist(Record::GiveUp { tx_id, stands });
        }
    }

    /// Forgets the give-up of a payment that has used its id up and has ended. After an abort the
    /// give-up stays, because anybody can request the same id again.
    pub(super) fn forget_finished_give_up(&mut self, tx_id: &TxId) {
        if self.state.is_settled(tx_id) {
            self.keep_give_up(tx_id, false);
        }
    }

    fn has_own_act(&self, ballot: &Ballot) -> bool {
        let local = self.locals.get(&ballot.tx_id);
        let act = local.and_then(|local| local.give_ups.get(self.node_id()));
        act.is_some_and(|act| Some(act.body.nonce) == cancellable_nonce(ballot))
    }

    /// Whether this trustee has asked to give a ballot up.
    pub(super) fn has_given_up(&self, ballot: &Ballot) -> bool {
        self.keeps_give_up(&ballot.tx_id) || self.has_own_act(ballot)
    }

    /// Whether this node has accepted a give-up, and has not published its act yet.
    pub fn owes_give_up(&self, ballot: &Ballot) -> bool {
        self.keeps_give_up(&ballot.tx_id)
            && cancellable_nonce(ballot).is_some()
            && self.takes_part(ballot)
            && !self.has_own_act(ballot)
    }

    fn owed_give_ups(&self) -> Vec<TxId> {
        let owed = self
            .state
            .submitted()
            .filter(|ballot| self.owes_give_up(ballot));
        owed.map(|ballot| ballot.tx_id.clone()).collect()
    }

    fn has_unsent_give_up(&self, tx_id: &TxId) -> bool {
        let local = self.locals.get(tx_id);
        let act = local.and_then(|local| local.unsent_give_up.as_ref());
        let nonce = self.state.ballot(tx_id).and_then(cancellable_nonce);
        act.is_some_and(|act| Some(act.body.nonce) == nonce)
    }

    /// Signs the acts that the journal calls for, and publishes them once all are signed.
    pub(crate) fn pursue_give_ups(&mut self, now: Now) {
        // Every ballot is evaluated when the node enters service, which leads here again.
        if self.check_live().is_err() {
            return;
        }
        let owed = self.owed_give_ups();
        let unsigned = Vec::from_iter(owed.iter().filter(|id| !self.has_unsent_give_up(id)));
        if !unsigned.is_empty() {
            for tx_id in unsigned {
                self.sign_give_up(now, tx_id);
            }
            return self.timers.wake_at(Timer::GiveUps, now.mono_ms + RETRY_MS);
        }
        let take = |id: &TxId| Some(*self.locals.get_mut(id)?.unsent_give_up.take()?);
        let acts = Vec::from_iter(owed.iter().filter_map(take));
        if !acts.is_empty() {
            self.publish_acts(now, acts);
        }
    }

    fn sign_give_up(&mut self, now: Now, tx_id: &TxId) {
        let Some(nonce) = self.state.ballot(tx_id).and_then(cancellable_nonce) else {
            return;
        };
        let own = self.config.node_id.clone();
        let local = self.local(now, tx_id);
        if std::mem::replace(&mut local.signing_give_up, true) {
            return;
        }
        // The act must replace the one for an earlier nonce, even if the clock has been set back.
        let earlier_ms = local.give_ups.get(&own).map_or(0, |act| act.body.time_ms);
        let body = OperatorActBody {
            kind: OperatorActKind::GiveUp,
            subject: tx_id.to_string(),
            pardoned: Vec::new(),
            time_ms: now.wall_ms.max(earlier_ms.saturating_add(1)),
            nonce,
        };
        let rules = self.rules_of(tx_id);
        self.sign(now, |_| Pending::SignGiveUp(tx_id.clone()), &rules, &body);
    }

    pub(crate) fn give_up_signed(
        &mut self,
        now: Now,
        tx_id: &TxId,
        result: Result<SignedStatement, String>,
    ) {
        let act = self.own_act(result);
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        local.signing_give_up = false;
        if let Some(act) = act {
            local.unsent_give_up = Some(Box::new(act));
            self.timers.wake_by(Timer::GiveUps, now.mono_ms);
        }
    }

    /// Keeps an act that gives a submission up, for as long as that can be done.
    pub(crate) fn take_give_up(&mut self, act: Signed<OperatorActBody>) -> Worth {
        let Ok(tx_id) = TxId::new(&act.body.subject) else {
            return Worth::Spent;
        };
        let ballot = self.state.ballot(&tx_id);
        if !ballot.is_some_and(|ballot| ballot.state == BallotState::Submitted && !ballot.given_up)
        {
            return Worth::Spent;
        }
        let Some(local) = self.locals.get_mut(&tx_id) else {
            return Worth::Spent;
        };
        let known = local.give_ups.get(&act.node_id);
        // A replayed act for an earlier nonce must not replace the act for the current one, or the
        // cancellation could lack its t signatures.
        if known.is_some_and(|known| known.body.time_ms >= act.body.time_ms) {
            return Worth::Spent;
        }
        local.give_ups.insert(act.node_id.clone(), act);
        self.touch(&tx_id);
        Worth::New
    }

    /// Who has given this submission up so far, and by which acts.
    pub fn give_up_acts(&self, ballot: &Ballot) -> Vec<(&NodeId, &SignedStatement)> {
        let nonce = ballot
            .reservation
            .as_ref()
            .map(|reservation| reservation.nonce);
        let acts = self.locals.get(&ballot.tx_id).map(|local| &local.give_ups);
        let acts = acts.into_iter().flatten();
        // A cancellation excludes its payment only by using the same nonce, so acts for another
        // nonce do not count.
        acts.filter(|(by, act)| Some(act.body.nonce) == nonce && !self.state.is_banned(by))
            .map(|(by, act)| (by, &act.signed))
            .collect()
    }

    /// Queues t acts that give a submission up, for as long as they are in hand. They can stop
    /// counting before they are written, because a signer is banned or the chain shows a result that
    /// is later undone. Fewer than t would be written again and again, so they are then taken back.
    pub(crate) fn write_give_up(&mut self, now: Now, ballot: &Ballot) {
        if self.owes_give_up(ballot) {
            self.timers.wake_by(Timer::GiveUps, now.mono_ms + RETRY_MS);
        } else if is_final(ballot.state) && self.keeps_give_up(&ballot.tx_id) {
            self.forget_finished_give_up(&ballot.tx_id.user_id());
        }
        let local = self.locals.get(&ballot.tx_id);
        let is_open = !ballot.given_up && ballot.state == BallotState::Submitted;
        if !is_open || local.is_none_or(|local| local.give_ups.is_empty()) {
            return;
        }
        let t = ballot.rules.threshold();
        let acts = self.give_up_acts(ballot).into_iter().take(t);
        let acts: Vec<_> = acts.map(|(_, signed)| Said::Act(signed.clone())).collect();
        let backlog = &mut self.writer.backlog;
        if acts.len() == t {
            return backlog.put_proof(now, acts.into_iter());
        }
        backlog.keep(0, |message| match &message.said {
            Some(Said::Act(act)) => {
                !parse(&act.statement).is_ok_and(|(_, body)| ballot.is_given_up_by(&body))
            }
            _ => true,
        });
    }

    /// The acts in hand that give something up, for a peer that may not have heard them.
    pub(crate) fn give_ups_to_resend(&self) -> impl Iterator<Item = SignedStatement> {
        let acts = self
            .locals
            .values()
            .flat_map(|local| local.give_ups.values());
        acts.map(|act| act.signed.clone())
    }
}
