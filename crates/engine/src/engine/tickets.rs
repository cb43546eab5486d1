//! Remembers what the engine has asked its keys, its stores and the chain, until the answer arrives.

use std::collections::BTreeMap;

use quorate_protocol::segment::Head;
use quorate_protocol::{NodeId, TxId};

use super::settlement::attempts::Step;
use super::settlement::delivery::Handed;
use crate::api::{StreamId, Ticket};

/// The purpose of a pending request.
#[derive(Clone, Debug)]
pub(crate) enum Pending {
    // The request keeps the bytes that are being signed. The transaction's statement may change
    // before the answer arrives, and a signature attached to other bytes would get this node
    // accused.
    SignVote(TxId, Vec<u8>),
    SignOutcome(TxId, Vec<u8>),
    SignObservation(TxId, Vec<u8>),
    SignAccusation(NodeId, Vec<u8>),
    SignReport,
    SignRequest(
        TxId,
        Option<std::sync::Arc<quorate_protocol::wire::Attachment>>,
    ),
    SignAct,
    /// The payment, and all payments that the same command gives up.
    SignGiveUp(TxId, std::sync::Arc<[TxId]>),
    SignProposal(Vec<u8>),
    SignMove,
    SignBoot,
    SignHello(StreamId),
    SignAddress,
    SignHead,
    /// The head that the batch must follow, its time, and its messages.
    SignBatch(Head, u64, Vec<u8>),
    Write,
    /// Nobody waits for its answer.
    Unawaited,
    Lookup(TxId),
    FirstHead,
    Handover(TxId, Handed),
    ObserverLook(TxId),
    Attempt(Step),
}

/// A question under way.
#[derive(Clone, Debug)]
pub(crate) struct Asked {
    pub(crate) what: Pending,
    /// When, on the monotonic clock.
    pub(crate) mono_ms: u64,
    /// How far the log had been read at that time. A store that reports an earlier head has lost
    /// segments.
    pub(crate) position: u64,
}

/// The questions that have not been answered.
#[derive(Default)]
pub(crate) struct Tickets {
    issued: u64,
    open: BTreeMap<Ticket, Asked>,
}

impl Tickets {
    pub(crate) fn issue(&mut self, generation: u64, asked: Asked) -> Ticket {
        self.issued += 1;
        let number = self.issued;
        let ticket = Ticket { generation, number };
        self.open.insert(ticket, asked);
        ticket
    }

    /// Returns the question that an answer belongs to. A second answer gets `None`.
    pub(crate) fn redeem(&mut self, ticket: Ticket) -> Option<Asked> {
        self.open.remove(&ticket)
    }

    /// Ignores further answers to the start's questions about the head of the log.
    pub(crate) fn cancel_first_head(&mut self) {
        self.open
            .retain(|_, asked| !matches!(asked.what, Pending::FirstHead));
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }
}
