//! Remembers what the engine has asked its keys, its stores and the chain, until the answer arrives.

use std::collections::BTreeMap;

use quorate_protocol::wire::{self, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use super::Engine;
use super::log::writer::{BatchId, UnsignedBatch};
use super::settlement::attempts::Step;
use super::settlement::delivery::Handed;
use crate::api::{Now, StreamId, Ticket};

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
    SignGiveUp(TxId),
    SignEnding(TxId),
    SignProposal(Vec<u8>),
    /// The proposal of an attempt, by its number.
    SignAttemptProposal(u64),
    SignMove,
    SignBoot,
    SignHello(StreamId),
    SignAddress,
    SignHead,
    SignBatch(UnsignedBatch),
    Write(BatchId),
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

/// The one question to the chain whose answer still counts for a ballot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AwaitedAnswer {
    pub(crate) ticket: Ticket,
    /// When the question is repeated, on the monotonic clock.
    pub(crate) repeat_mono: u64,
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

    /// Ignores the answers to all deliveries that are under way.
    pub(crate) fn cancel_deliveries(&mut self) {
        self.open.retain(|_, asked| {
            !matches!(
                asked.what,
                Pending::Handover(..) | Pending::Attempt(Step::Send(..))
            )
        });
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }
}

impl Engine {
    /// A signature came, or did not.
    pub(crate) fn signed(
        &mut self,
        now: Now,
        ticket: Ticket,
        result: Result<SignedStatement, String>,
    ) {
        let Some(asked) = self.tickets.redeem(ticket) else {
            return;
        };
        match asked.what {
            Pending::SignVote(tx_id, statement) => {
                self.vote_signed(now, &tx_id, statement, result);
            }
            Pending::SignOutcome(tx_id, statement) => {
                self.outcome_signed(now, &tx_id, statement, result);
            }
            Pending::SignObservation(tx_id, statement) => {
                self.observation_signed(now, &tx_id, statement, result);
            }
            Pending::SignAccusation(accused, statement) => {
                self.accusation_signed(now, &accused, statement, result);
            }
            Pending::SignReport => {
                if let Ok(report) = result {
                    self.report_signed(now, report);
                }
            }
            Pending::SignRequest(tx_id, attachment) => {
                self.request_signed(now, tx_id, attachment.as_deref(), result);
            }
            Pending::SignEnding(tx_id) => self.ending_signed(now, tx_id, result),
            Pending::SignAttemptProposal(number) => {
                self.attempt_proposal_signed(now, number, result);
            }
            Pending::Attempt(Step::Sign(id)) => {
                if let Ok(signed) = result {
                    self.attempt_signed(now, id, signed);
                }
            }
            Pending::SignAct => {
                if let Some(act) = self.own_act(result) {
                    self.publish_acts(now, vec![act]);
                }
            }
            Pending::SignGiveUp(tx_id) => self.give_up_signed(now, &tx_id, result),
            Pending::SignMove => {
                if let Ok(act) = result {
                    self.writer
                        .backlog
                        .put(now, wire::log_message::Said::Move(act));
                }
            }
            Pending::SignProposal(document) => {
                if let Ok(act) = result {
                    self.proposal_signed(now, document, act);
                }
            }
            Pending::SignBoot => {
                if let Ok(boot) = result {
                    self.boot_signed(now, boot);
                }
            }
            Pending::SignHello(stream) => {
                if let Ok(hello) = result {
                    self.hello_signed(now, stream, hello);
                }
            }
            Pending::SignAddress => self.address_signed(now, result),
            Pending::SignHead => self.head_signed(now, result),
            Pending::SignBatch(batch) => self.batch_signed(now, batch, result),
            _ => {}
        }
    }
}
