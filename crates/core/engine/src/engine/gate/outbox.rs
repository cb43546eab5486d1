//! The only way out of the engine for signatures, deliveries and votes.

use std::sync::Arc;

use quorate_protocol::attempt::Attempt;
use quorate_protocol::statement::{
    self, AbortBody, AccusationBody, AddressBody, BatchBody, Body, BootBody, EndingBody, HeadBody,
    HelloBody, KeyRole, ObservationBody, OperatorActBody, ReportBody, StatementError,
};
use quorate_protocol::wire::{Batch, Frame, LogBatch, frame};
use quorate_protocol::{Domain, Rules};

use super::Permit;
use crate::api::{ChainAsk, Delivery, Effect, Now, StreamId, Ticket};
use crate::engine::{Engine, Pending};

/// The effects that the driver has yet to take.
#[derive(Default)]
pub(crate) struct Outbox(Vec<Effect>);

/// Whether an effect can carry something for which the gate is responsible.
fn needs_permit(effect: &Effect) -> bool {
    match effect {
        Effect::Sign { .. } | Effect::Write { .. } => true,
        Effect::Chain { ask, .. } => match ask {
            ChainAsk::Sign(_) | ChainAsk::Deliver(_) => true,
            ChainAsk::Look { .. } | ChainAsk::Plan(_) => false,
        },
        Effect::Send { frame, .. } => matches!(frame.body, Some(frame::Body::Batch(_))),
        _ => false,
    }
}

impl Outbox {
    /// Adds an effect that needs no permit. Any other effect is a bug, and is dropped.
    pub(crate) fn push(&mut self, effect: Effect) {
        debug_assert!(!needs_permit(&effect), "{effect:?} has bypassed the gate");
        if !needs_permit(&effect) {
            self.0.push(effect);
        }
    }

    pub(crate) fn retain(&mut self, keeps: impl FnMut(&Effect) -> bool) {
        self.0.retain(keeps);
    }

    pub(crate) fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.0)
    }
}

/// A kind of statement that cannot bring a payment closer, so that the gate does not check it.
pub(crate) trait MovesNoMoney: Body {}

impl MovesNoMoney for AbortBody {}
impl MovesNoMoney for AccusationBody {}
impl MovesNoMoney for AddressBody {}
impl MovesNoMoney for BootBody {}
impl MovesNoMoney for EndingBody {}
impl MovesNoMoney for HeadBody {}
impl MovesNoMoney for HelloBody {}
impl MovesNoMoney for ObservationBody {}
impl MovesNoMoney for ReportBody {}
// This statement has only the digest of a batch. The batch itself needs a permit.
impl MovesNoMoney for BatchBody {}
// A give-up also has the chain key sign a cancellation, which pays nobody.
impl MovesNoMoney for OperatorActBody {}

// One check covers all peers to which a node sends the same statements at once.
impl Clone for Permit<Batch> {
    fn clone(&self) -> Self {
        Permit(self.0.clone())
    }
}

/// A statement that is ready to be signed.
pub(crate) struct Statement {
    pub(crate) domain: Domain,
    pub(crate) bytes: Vec<u8>,
    key: KeyRole,
    /// What the chain key signs beside the statement, if the chain needs that.
    approves: Option<Vec<u8>>,
}

impl Engine {
    /// Builds a statement of this node. If the rules do not allow it, it fails verification later.
    pub(super) fn statement<B: Body>(&self, rules: &Rules, body: &B) -> Statement {
        self.statement_with(rules, body, body.approves(rules).unwrap_or_default())
    }

    /// Like [`Self::statement`], but fails if the chain cannot use the statement's value.
    pub(super) fn checked_statement<B: Body>(
        &self,
        rules: &Rules,
        body: &B,
    ) -> Result<Statement, StatementError> {
        Ok(self.statement_with(rules, body, body.approves(rules)?))
    }

    fn statement_with<B: Body>(
        &self,
        rules: &Rules,
        body: &B,
        approves: Option<Vec<u8>>,
    ) -> Statement {
        Statement {
            domain: B::DOMAIN,
            bytes: statement::bytes_to_sign(rules, &self.config.node_id, body),
            key: B::KEY,
            approves,
        }
    }

    /// Lets a statement pass that moves no money.
    pub(crate) fn permit_harmless(
        &self,
        rules: &Rules,
        body: &impl MovesNoMoney,
    ) -> Permit<Statement> {
        Permit(self.statement(rules, body))
    }

    /// Has a statement signed that moves no money. `pending` gets the statement's bytes.
    pub(crate) fn sign(
        &mut self,
        now: Now,
        pending: impl FnOnce(Vec<u8>) -> Pending,
        rules: &Rules,
        body: &impl MovesNoMoney,
    ) {
        let permit = self.permit_harmless(rules, body);
        self.sign_permitted(now, pending(permit.bytes.clone()), permit);
    }

    /// Has a statement signed with the vote key or the node key.
    pub(crate) fn sign_permitted(&mut self, now: Now, pending: Pending, permit: Permit<Statement>) {
        let ticket = self.ask(now, pending);
        let Permit(statement) = permit;
        self.out.0.push(Effect::Sign {
            ticket,
            key: statement.key,
            domain: statement.domain,
            statement: statement.bytes,
            approves: statement.approves,
        });
    }

    /// Has an attempt signed with the chain key.
    pub(crate) fn sign_with_chain_key(
        &mut self,
        now: Now,
        pending: Pending,
        permit: Permit<Arc<Attempt>>,
    ) {
        let ticket = self.ask(now, pending);
        let ask = ChainAsk::Sign(permit.0);
        self.out.0.push(Effect::Chain { ticket, ask });
    }

    /// Has a transaction sent to the chain.
    pub(crate) fn send_to_chain(
        &mut self,
        now: Now,
        pending: Pending,
        permit: Permit<Delivery>,
    ) -> Ticket {
        let ticket = self.ask(now, pending);
        let ask = ChainAsk::Deliver(permit.0);
        self.out.0.push(Effect::Chain { ticket, ask });
        ticket
    }

    /// Sends statements to a peer.
    pub(crate) fn send_to_peer(&mut self, stream: StreamId, permit: Permit<Batch>) {
        let body = Some(frame::Body::Batch(permit.0));
        let frame = Frame { body };
        self.out.0.push(Effect::Send { stream, frame });
    }

    /// Has a batch appended to the replicated log.
    pub(crate) fn send_to_store(
        &mut self,
        now: Now,
        pending: Pending,
        permit: Permit<LogBatch>,
        time_ms: u64,
    ) {
        let ticket = self.ask(now, pending);
        self.out.0.push(Effect::Write {
            ticket,
            head: self.state.head(),
            batch: permit.0,
            time_ms,
        });
    }
}
