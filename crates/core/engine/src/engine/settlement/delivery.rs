//! Delivers what t members have approved, in the same way on every chain.
//!
//! A delivery needs no lock and stores nothing. The reservation fixes the nonce and the payload, so
//! the chain executes it once, however many nodes deliver it and however often.

use quorate_protocol::TxId;
use quorate_protocol::ballot::Ballot;

use super::observer::ANSWER_MS;
use crate::api::{Alert, ChainAnswer, Effect, Now, Ticket};
use crate::engine::tickets::AwaitedAnswer;
use crate::engine::{Engine, Pending};

/// The first pause after a delivery has failed. It doubles with each further failure.
const FIRST_RETRY_MS: u64 = 100;

/// The longest pause after a delivery has failed.
const LONGEST_RETRY_MS: u64 = 2_000;

/// The least time that each node in turn gets to deliver. It includes the wait for the audit row.
const TURN_MS: u64 = 1_000;

/// An alert is raised when so many deliveries in a row have failed.
const TRIES: u32 = 5;

/// How long the chain may show nothing of an accepted delivery before it is repeated.
const INVISIBLE_MS: u64 = 2_000;

/// Identifies one delivery: a transaction of the account in one round of its ballot. If a final
/// block is undone, the round changes and the transaction is delivered again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handed {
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

/// A delivery that the chain has accepted.
#[derive(Clone, Copy, Debug)]
struct AcceptedDelivery {
    handed: Handed,
    /// When the chain accepted it or last showed it, on the monotonic clock.
    at_mono: u64,
}

/// How far this process has come with the delivery of one ballot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handover {
    /// The revision of the entry that made the reservation, if this process has seen that entry.
    pub(crate) reserved_at: Option<u64>,
    /// When this node first had something to deliver, on the monotonic clock.
    ready_mono: Option<u64>,
    done: Option<AcceptedDelivery>,
    asked: Option<AwaitedAnswer>,
    failures: u32,
    /// How often the chain has accepted a delivery from this process.
    pub(crate) attempts: u32,
}

impl Handover {
    /// The chain shows a transaction at the ballot's nonce, so there is nothing to deliver.
    pub(crate) fn seen(&mut self, now: Now, ballot: &Ballot) {
        self.done = Handed::of(ballot).map(|handed| AcceptedDelivery {
            handed,
            at_mono: now.mono_ms,
        });
    }

    /// The chain does not show the transaction. If it was accepted some time ago, it has been
    /// dropped since, and is delivered again.
    pub(crate) fn not_seen(&mut self, now: Now) {
        self.done
            .take_if(|done| now.mono_ms >= done.at_mono + INVISIBLE_MS);
    }
}

impl Engine {
    /// Delivers what is approved for a ballot. Returns when to look at the ballot again.
    pub(crate) fn deliver(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        let tx_id = &ballot.tx_id;
        let settlement = ballot.rules.settlement();
        if !self.may_deliver(ballot) {
            return None;
        }
        let handed = Handed::of(ballot)?;
        let turn = u64::from(settlement.is_immediate()) * self.turn();
        let patience = turn * self.stagger_ms().max(TURN_MS) + turn.min(1) * self.slack_ms();
        let handover = &mut self.locals.get_mut(tx_id)?.handover;
        // An accepted delivery counts only for its own nonce, round and kind. Otherwise a new
        // nonce, an undone payment or a cancellation would never be sent.
        if handover.done.is_some_and(|done| done.handed == handed) {
            return None;
        }
        let in_turn = *handover.ready_mono.get_or_insert(now.mono_ms) + patience;
        let at = handover.asked.map_or(in_turn, |asked| asked.repeat_mono);
        if at > now.mono_ms {
            return Some(at);
        }
        // A retry keeps the reserved nonce. The chain may have taken a delivery whose answer was
        // lost, so another nonce could pay twice.
        let permit = self.permit_delivery(ballot)?;
        let ticket = self.send_to_chain(now, Pending::Handover(tx_id.clone(), handed), permit);
        let again = now.mono_ms + ANSWER_MS;
        self.locals.get_mut(tx_id)?.handover.asked = Some(AwaitedAnswer {
            ticket,
            repeat_mono: again,
        });
        Some(again)
    }

    /// Takes back all that the chain's client still has to send. Each delivery then has to pass the
    /// gate again.
    pub(crate) fn recall_sends(&mut self) {
        self.out.push(Effect::RecallSends);
        self.tickets.cancel_deliveries();
        self.attempts.forget_sends();
        self.hold_back_attempt_signatures();
        self.locals.change_each(|local| {
            local.handover = Handover {
                reserved_at: local.handover.reserved_at,
                attempts: local.handover.attempts,
                ..Handover::default()
            };
        });
        self.touched.extend(self.locals.keys().cloned());
    }

    /// The revision up to which the audit store must have come to hold the row of a nonce.
    pub fn reserved_at(&self, nonce: u64) -> u64 {
        let local = self.state.reserved_for(nonce);
        let local = local.and_then(|tx_id| self.locals.get(tx_id));
        let known = local.and_then(|local| local.handover.reserved_at);
        known.unwrap_or(self.state.revision())
    }

    pub(crate) fn chain_answered(&mut self, now: Now, ticket: Ticket, answer: ChainAnswer) {
        match self.tickets.redeem(ticket).map(|asked| asked.what) {
            Some(Pending::Handover(tx_id, handed)) => {
                self.handed_over(now, ticket, &tx_id, handed, answer);
                self.touched.insert(tx_id);
            }
            Some(Pending::Attempt(step)) => self.attempt_answered(now, step, answer),
            Some(Pending::ObserverLook(tx_id)) => {
                self.looked(now, ticket, &tx_id, answer);
                self.touched.insert(tx_id);
            }
            _ => {}
        }
    }

    fn handed_over(
        &mut self,
        now: Now,
        ticket: Ticket,
        tx_id: &TxId,
        handed: Handed,
        answer: ChainAnswer,
    ) {
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        let handover = &mut local.handover;
        // A late answer may be about an earlier nonce, and says nothing about the current delivery.
        if handover.asked.is_none_or(|asked| asked.ticket != ticket) {
            return;
        }
        let ChainAnswer::Unavailable(why) = answer else {
            handover.asked = None;
            handover.done = Some(AcceptedDelivery {
                handed,
                at_mono: now.mono_ms,
            });
            handover.failures = 0;
            handover.attempts += 1;
            if self.state.rules().settlement().is_immediate() {
                local.look_mono = None;
                local.look_after_ms = 0;
            }
            return;
        };
        let pause = FIRST_RETRY_MS << handover.failures.min(TRIES);
        handover.asked = Some(AwaitedAnswer {
            ticket,
            repeat_mono: now.mono_ms + pause.min(LONGEST_RETRY_MS),
        });
        handover.failures += 1;
        if handover.failures == TRIES {
            let tx_id = tx_id.clone();
            let detail = format!(
                "sending failed {TRIES} times in a row, and the node keeps trying; the last error \
                 was: {why}"
            );
            self.alert(Alert::Submission { tx_id, detail });
        }
    }

    /// Discards everything about the old nonce after another transaction took it and a new nonce
    /// was reserved.
    pub(crate) fn reserved_anew(&mut self, tx_id: &TxId) {
        self.reports.forget(tx_id);
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.decisions.clear();
            local.observations.clear();
            local.own_observation = None;
            local.handover = Handover::default();
            local.look_mono = None;
            // A pending answer is about the old nonce. Applied to the new nonce, it would report
            // that one as taken too, and leave a gap that nothing fills.
            local.looking = None;
        }
    }
}
