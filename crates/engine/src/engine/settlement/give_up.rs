//! Signs and collects the acts with which operators give a payment up.

use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::{OperatorActBody, Signed, parse};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, OperatorActKind, Reservation, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use crate::api::{Now, Reject};
use crate::engine::peers::mesh::Worth;
use crate::engine::{Engine, Pending};

impl Engine {
    /// Signs this operator's act to give up a submission.
    pub(crate) fn operator_give_up(&mut self, now: Now, tx_id: &TxId) -> Result<(), Reject> {
        self.check_live()?;
        let invalid = |detail: String| {
            let field = "tx_id";
            Err(Reject::Invalid { field, detail })
        };
        let Some(ballot) = self.state.ballot(tx_id) else {
            return invalid(format!("there is no ballot {tx_id}"));
        };
        let rules = ballot.rules.clone();
        if !rules.settlement().has_cancellations() {
            return invalid(
                "a transaction cannot get stuck on this chain, so there is nothing to give up"
                    .into(),
            );
        }
        if ballot.given_up {
            return Ok(());
        }
        let reservation = ballot.reservation.as_ref();
        let Some(Reservation { nonce, .. }) =
            reservation.filter(|_| ballot.state == BallotState::Submitted)
        else {
            return invalid(format!(
                "{tx_id} is {}, but only a SUBMITTED ballot can be given up",
                quorate_protocol::ballot::state_name(ballot.state)
            ));
        };
        self.attempts.let_pay.remove(nonce);
        let body = OperatorActBody {
            kind: OperatorActKind::GiveUp,
            subject: tx_id.to_string(),
            pardoned: Vec::new(),
            time_ms: now.wall_ms,
            nonce: *nonce,
        };
        self.sign(now, |_| Pending::SignAct, &rules, &body);
        Ok(())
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
