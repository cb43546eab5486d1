//! Signs and collects the acts with which operators give a payment up.
//!
//! The acts of one command count together or not at all. Otherwise the first cancellation could
//! release a later payment whose act is still being signed.

use std::sync::Arc;

use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::{OperatorActBody, Signed, parse};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, OperatorActKind, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use crate::api::{Now, Reject};
use crate::engine::peers::mesh::Worth;
use crate::engine::{Engine, Pending};

impl Engine {
    /// Signs this operator's acts to give up these submissions. A repeated command keeps the acts
    /// that are signed but not sent, so that even a slow signer gets through a long list.
    pub(crate) fn operator_give_up(&mut self, now: Now, command: &[TxId]) -> Result<(), Reject> {
        self.check_live()?;
        let mut open = Vec::new();
        for tx_id in command {
            if let Some((ballot, nonce)) = self.cancellable(tx_id) {
                open.push((tx_id, nonce, ballot.rules.clone()));
            } else if self.state.ballot(tx_id).is_none_or(|it| !it.given_up) {
                return Err(Reject::Invalid {
                    field: "tx_id",
                    detail: format!(
                        "{tx_id} has no transaction that waits for the chain, so it cannot be cancelled"
                    ),
                });
            }
        }
        let all = Arc::<[TxId]>::from(command);
        for (tx_id, nonce, rules) in open {
            self.attempts.let_pay.remove(&nonce);
            if self.has_unsent_give_up(tx_id, nonce) {
                continue;
            }
            let body = OperatorActBody {
                kind: OperatorActKind::GiveUp,
                subject: tx_id.to_string(),
                pardoned: Vec::new(),
                time_ms: now.wall_ms,
                nonce,
            };
            let pending = Pending::SignGiveUp(tx_id.clone(), all.clone());
            self.sign(now, |_| pending, &rules, &body);
        }
        self.publish_give_ups(now, command);
        Ok(())
    }

    /// A ballot with its nonce, if it can still be given up.
    fn cancellable(&self, tx_id: &TxId) -> Option<(&Ballot, u64)> {
        let ballot = self.state.ballot(tx_id)?;
        let nonce = ballot.reservation.as_ref()?.nonce;
        let is_open = ballot.state == BallotState::Submitted && !ballot.given_up;
        (is_open && ballot.rules.settlement().has_cancellations()).then_some((ballot, nonce))
    }

    fn has_unsent_give_up(&self, tx_id: &TxId, nonce: u64) -> bool {
        let local = self.locals.get(tx_id);
        let act = local.and_then(|it| it.unsent_give_up.as_ref());
        act.is_some_and(|it| it.body.nonce == nonce)
    }

    pub(crate) fn give_up_signed(
        &mut self,
        now: Now,
        tx_id: &TxId,
        command: &[TxId],
        act: Signed<OperatorActBody>,
    ) {
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.unsent_give_up = Some(Box::new(act));
        }
        self.publish_give_ups(now, command);
    }

    /// Publishes the acts of a command, unless one of them is not signed yet.
    fn publish_give_ups(&mut self, now: Now, command: &[TxId]) {
        // The last act is usually signed last, so the search begins there.
        let mut open = command.iter().rev().filter_map(|it| self.cancellable(it));
        if !open
            .all(|(it, nonce)| self.has_unsent_give_up(&it.tx_id, nonce) || self.has_given_up(it))
        {
            return;
        }
        let take = |it: &TxId| Some(*self.locals.get_mut(it)?.unsent_give_up.take()?);
        let acts = Vec::from_iter(command.iter().filter_map(take));
        if !acts.is_empty() {
            self.publish_acts(now, acts);
        }
    }

    /// Keeps an act that gives a submission up, for as long as that can be done.
    pub(crate) fn take_give_up(&mut self, act: Signed<OperatorActBody>) -> Worth {
        let Ok(tx_id) = TxId::new(&act.body.subject) else {
            return Worth::Spent;
        };
        let ballot = self.state.ballot(&tx_id);
        let wanted = ballot.is_some_and(|b| b.state == BallotState::Submitted && !b.given_up);
        let Some(local) = self.locals.get_mut(&tx_id).filter(|_| wanted) else {
            return Worth::Spent;
        };
        let known = local.give_ups.get(&act.node_id);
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
        acts.filter(|(by, act)| Some(act.body.nonce) == nonce && !self.state.is_banned(by))
            .map(|(by, act)| (by, &act.signed))
            .collect()
    }

    /// Queues t acts that give a submission up, for as long as they are in hand. They can stop
    /// counting before they are written, because a signer is banned or the chain shows a result that
    /// is later undone. Fewer than t would be written again and again, so they are then taken back.
    pub(crate) fn write_give_up(&mut self, now: Now, ballot: &Ballot) {
        let local = self.locals.get(&ballot.tx_id);
        let is_open = !ballot.given_up && ballot.state == BallotState::Submitted;
        if !is_open || local.is_none_or(|it| it.give_ups.is_empty()) {
            return;
        }
        let t = ballot.rules.threshold();
        let acts = self.give_up_acts(ballot).into_iter().take(t);
        let acts: Vec<_> = acts.map(|(_, signed)| Said::Act(signed.clone())).collect();
        let backlog = &mut self.writer.backlog;
        if acts.len() == t {
            return acts.into_iter().for_each(|act| backlog.put(now, act));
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
