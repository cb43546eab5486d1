//! Delivers payments from an account that the trustees own. The t approvals are all that the chain
//! needs, so this path has no lease, no secret and nothing to store. The deliverer keeps trying
//! until the approvals are on the chain, and repeating a delivery is harmless.

use std::collections::BTreeMap;

use quorate_protocol::ballot::Ballot;
use quorate_protocol::evm::{Safe, SafeTx};
use quorate_protocol::statement::{self, Body, DecisionBody, OperatorActBody, Signed};
use quorate_protocol::wire::{BallotState, OperatorActKind, Reservation, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use super::mesh::Worth;
use super::{Engine, Pending};
use crate::api::{ChainAnswer, ChainAsk, Delivery, Effect, Now, Reject, Ticket};

/// How long an answer is waited for before it is handed over again.
const ANSWER_MS: u64 = 10_000;

/// When to try again what was not taken.
const RETRY_MS: u64 = 1_000;

/// Identifies one delivery: a transaction of the account in one round of its ballot. If a final
/// block is undone, the round changes and the transaction is delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handed {
    nonce: u64,
    round: u32,
    cancels: bool,
}

impl Handed {
    fn of(ballot: &Ballot) -> Option<Self> {
        Some(Self {
            nonce: ballot.reservation.as_ref()?.nonce,
            round: ballot.round,
            cancels: ballot.given_up,
        })
    }
}

/// What this process has handed over for one ballot.
#[derive(Clone, Debug, Default)]
pub(super) struct Handover {
    done: Option<Handed>,
    asked: Option<(Ticket, u64)>,
    /// The acts that give up the payment, by signer.
    acts: BTreeMap<NodeId, Signed<OperatorActBody>>,
}

/// What t owners have approved for a ballot: its payment, or the cancellation if it was
/// given up.
fn approved(ballot: &Ballot, safe: &Safe) -> Option<Delivery> {
    let reservation = ballot.reservation.as_ref()?;
    let certificate = ballot.certificate.as_ref();
    if ballot.given_up {
        let tx = safe.cancellation(reservation.nonce);
        return Some(delivery::<OperatorActBody>(
            ballot,
            safe,
            &tx,
            &ballot.cancellation,
        ));
    }
    let tx = safe.payment(reservation);
    Some(delivery::<DecisionBody>(
        ballot,
        safe,
        &tx,
        &certificate?.decisions,
    ))
}

fn delivery<B: Body>(
    ballot: &Ballot,
    safe: &Safe,
    tx: &SafeTx,
    signed: &[SignedStatement],
) -> Delivery {
    Delivery::of(safe, tx, &statement::approvals::<B>(signed, &ballot.rules))
}

impl Engine {
    /// Hands over what is approved, once for each nonce.
    pub(super) fn deliver(&mut self, now: Now, ballot: &Ballot, safe: &Safe) -> Option<u64> {
        let tx_id = &ballot.tx_id;
        let handed = Handed::of(ballot)?;
        let goes_on =
            self.config.submits && self.is_in_service() && ballot.state == BallotState::Submitted;
        let handover = &self.locals.get(tx_id)?.handover;
        if !goes_on || handover.done == Some(handed) {
            return None;
        }
        if let Some((_, again)) = handover.asked
            && again > now.mono_ms
        {
            return Some(again);
        }
        let delivery = approved(ballot, safe)?;
        let ticket = self.ask(now, Pending::Handover(tx_id.clone(), handed));
        let ask = ChainAsk::Deliver(delivery);
        self.out.push(Effect::Chain { ticket, ask });
        let again = now.mono_ms + ANSWER_MS;
        self.locals.get_mut(tx_id)?.handover.asked = Some((ticket, again));
        Some(again)
    }

    pub(super) fn handed_over(
        &mut self,
        now: Now,
        ticket: Ticket,
        (tx_id, handed): (TxId, Handed),
        answer: &ChainAnswer,
    ) {
        if let Some(local) = self.locals.get_mut(&tx_id)
            && local
                .handover
                .asked
                .is_some_and(|(asked, _)| asked == ticket)
        {
            match answer {
                ChainAnswer::Sent(crate::api::SendOutcome::Accepted) => {
                    local.handover.asked = None;
                    local.handover.done = Some(handed);
                }
                _ => local.handover.asked = Some((ticket, now.mono_ms + RETRY_MS)),
            }
            self.touch(&tx_id);
        }
    }

    /// Signs this operator's act to give up a submission.
    pub(super) fn operator_give_up(&mut self, now: Now, tx_id: &TxId) -> Result<(), Reject> {
        self.check_live()?;
        let invalid = |detail: String| {
            let field = "tx_id";
            Err(Reject::Invalid { field, detail })
        };
        let Some(ballot) = self.state.ballot(tx_id) else {
            return invalid(format!("there is no ballot {tx_id}"));
        };
        let rules = ballot.rules.clone();
        if rules.safe().is_none() {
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
    pub(super) fn take_give_up(&mut self, act: Signed<OperatorActBody>) -> Worth {
        let Ok(tx_id) = TxId::new(&act.body.subject) else {
            return Worth::Spent;
        };
        let ballot = self.state.ballot(&tx_id);
        let wanted = ballot.is_some_and(|b| b.state == BallotState::Submitted && !b.given_up);
        let Some(local) = self.locals.get_mut(&tx_id).filter(|_| wanted) else {
            return Worth::Spent;
        };
        let known = local.handover.acts.get(&act.node_id);
        if known.is_some_and(|known| known.body.time_ms >= act.body.time_ms) {
            return Worth::Spent;
        }
        local.handover.acts.insert(act.node_id.clone(), act);
        self.touch(&tx_id);
        Worth::New
    }

    /// Who has given this submission up so far, and by which acts.
    pub fn give_up_acts(&self, ballot: &Ballot) -> Vec<(&NodeId, &SignedStatement)> {
        let nonce = ballot
            .reservation
            .as_ref()
            .map(|reservation| reservation.nonce);
        let acts = self
            .locals
            .get(&ballot.tx_id)
            .map(|local| &local.handover.acts);
        let acts = acts.into_iter().flatten();
        acts.filter(|(by, act)| Some(act.body.nonce) == nonce && !self.state.is_banned(by))
            .map(|(by, act)| (by, &act.signed))
            .collect()
    }

    /// t acts that give a submission up, if they are in hand.
    pub(super) fn give_up_in_hand(&self, ballot: &Ballot) -> Option<Vec<SignedStatement>> {
        if ballot.given_up || ballot.state != BallotState::Submitted {
            return None;
        }
        let t = ballot.rules.threshold();
        let acts = self.give_up_acts(ballot).into_iter().take(t);
        let acts: Vec<_> = acts.map(|(_, signed)| signed.clone()).collect();
        (acts.len() == t).then_some(acts)
    }

    /// The acts in hand that give something up, for a peer that may not have heard them.
    pub(super) fn give_ups_to_resend(&self) -> impl Iterator<Item = SignedStatement> {
        let acts = self
            .locals
            .values()
            .flat_map(|local| local.handover.acts.values());
        acts.map(|act| act.signed.clone())
    }
}
