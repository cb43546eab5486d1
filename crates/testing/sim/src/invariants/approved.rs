//! A node votes for a request only while its own trustee approves it. A withdrawal counts from the
//! moment at which the node accepts it. If the node then loses that part of its disk, only the
//! replicated log remembers the withdrawal, so it counts only if it has reached an honest store.
//!
//! The log, too, counts an approval only if it is the member's latest signed answer, and it never
//! opens a cancelled request again.
//!
//! The limits on withdrawals and on replayed answers are the assumptions `store` and `clocks`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Effect, Event, OperatorAct};
use quorate_protocol::statement::{RequestBody, VoteBody};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::wire::board_event::Event as Happened;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::{Domain, NodeId, TxId, Value};

use super::honest_store;
use super::parsed::parse;
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// A machine, a transaction and a value.
type Approval = (usize, TxId, Value);

/// No node votes for a request that its trustee does not approve.
#[derive(Default)]
pub(super) struct Approved {
    in_force: BTreeSet<Approval>,
    withdrawn: BTreeSet<Approval>,
    /// The withdrawals that a node has yet to accept, by the number of the call.
    asked: BTreeMap<u64, Approval>,
    /// A vote is judged when it is first signed, because a node may sign it again.
    signed: BTreeSet<(usize, TxId)>,
    /// The highest counter in the log, by view, member and request.
    counters: BTreeMap<(usize, NodeId, TxId, u64), u64>,
    /// The cancelled requests, by view, transaction, value and expiry.
    cancelled: BTreeSet<(usize, TxId, Value, u64)>,
    /// The cancelled requests that still wait for an abort proof, by transaction, value and expiry.
    closing: BTreeSet<(String, Value, u64)>,
    /// The time of the last entry.
    time_ms: u64,
}

impl Invariant for Approved {
    fn name(&self) -> &'static str {
        "approved"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::Died,
            Sort::Entry,
        ]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event {
                place,
                event:
                    Event::Operate {
                        request,
                        act: OperatorAct::Request(said, _),
                    },
            } => {
                let approval = (*place, said.tx_id.clone(), said.value.clone());
                match said.act {
                    RequestAct::Request | RequestAct::Cancel => {}
                    RequestAct::Approve => drop(self.in_force.insert(approval)),
                    _ => drop(self.asked.insert(request.0, approval)),
                }
            }
            Happening::Effect { place, effect } => match effect {
                Effect::Operated { request, result } => {
                    let accepted = self.asked.remove(&request.0).filter(|_| result.is_ok());
                    self.withdrawn
                        .extend(accepted.and_then(|it| self.in_force.take(&it)));
                }
                Effect::Sign {
                    domain: Domain::Vote,
                    statement,
                    ..
                } if !world.is_liar(*place) => return self.votes(world, *place, statement),
                _ => {}
            },
            Happening::Died {
                place,
                disk: Disk::Lost | Disk::Restored,
            } => {
                let state = world.store().views()[0].state();
                let is_unknown = |(by, tx_id, _): &&Approval| {
                    let requested = state.requested(tx_id);
                    let in_log = requested.and_then(|it| it.approved_by(world.node_id(*place)));
                    by == place && (in_log.is_some() || world.plan().has_lying_store())
                };
                self.in_force
                    .extend(self.withdrawn.iter().filter(is_unknown).cloned());
            }
            Happening::Entry { view, entry }
                if honest_store(world) && !world.plan().has_lying_store() =>
            {
                // An expired request can be made again if the log's time goes back.
                let before_ms = std::mem::replace(&mut self.time_ms, entry.time_ms);
                if entry.time_ms < before_ms {
                    self.counters
                        .retain(|(.., expires_ms), _| *expires_ms > before_ms);
                    self.cancelled.retain(|it| it.3 > before_ms);
                }
                if let Some(Op::Request(signed)) = entry.op.as_ref().and_then(|it| it.op.as_ref()) {
                    self.recorded(*view, &signed.statement)?;
                }
                for event in &entry.events {
                    if let Some(Happened::RequestChanged(changed)) = &event.event
                        && let Some(ended) = changed.request.as_ref().filter(|ended| ended.closed)
                        && let Some(Ok(value)) = ended.value.as_ref().map(Value::try_from)
                    {
                        self.closing
                            .remove(&(ended.tx_id.clone(), value, ended.expires_ms));
                    }
                    // New keys count afresh, and the log accepts no answer of the old keys again.
                    if let Some(Happened::RulesChanged(changed)) = &event.event {
                        let has_left = |by: &NodeId| changed.left.contains(&by.to_string());
                        self.counters.retain(|(_, by, ..), _| !has_left(by));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Approved {
    fn votes(&mut self, world: &World, place: usize, statement: &[u8]) -> Result<(), String> {
        let (_, vote) = parse::<VoteBody>(statement).map_err(|error| error.to_string())?;
        let (member, tx_id) = (world.places()[place].member(), vote.tx_id.user_id());
        let engine = world.places()[place].engine();
        let release = engine.and_then(|engine| engine.state().requested(&tx_id));
        // A policy may abstain, which is not a vote for the request.
        let Some(requested) = release.filter(|_| vote.choice.value().is_some()) else {
            return Ok(());
        };
        // `obeyed` checks the payments that a policy can approve.
        if world.staff_payments().contains(&tx_id) {
            return Ok(());
        }
        let mut clients = world.clients().iter();
        let is_direct = clients.any(|it| it.node == member && it.tx.id() == vote.tx_id);
        if is_direct || !self.signed.insert((place, vote.tx_id.clone())) {
            return Ok(());
        }
        let mut tried = requested
            .all
            .iter()
            .filter(|it| it.tries.contains(&vote.tx_id));
        match tried.any(|it| {
            self.in_force
                .contains(&(place, tx_id.clone(), it.value.clone()))
        }) {
            true => Ok(()),
            false => Err(format!(
                "{} votes in {}, although its trustee does not approve that request",
                world.node_id(place),
                vote.tx_id
            )),
        }
    }

    fn recorded(&mut self, view: usize, statement: &[u8]) -> Result<(), String> {
        let (header, said) = parse::<RequestBody>(statement).map_err(|error| error.to_string())?;
        let (by, tx_id) = (header.node_id, said.tx_id.clone());
        let request = (view, tx_id.clone(), said.value.clone(), said.expires_ms);
        let closing = (tx_id.to_string(), said.value.clone(), said.expires_ms);
        let is_late_answer = said.is_answer() && self.closing.contains(&closing);
        if self.cancelled.contains(&request) && !is_late_answer {
            return Err(format!(
                "the log records a statement about {tx_id}, whose request is cancelled"
            ));
        }
        if said.act == RequestAct::Cancel {
            self.cancelled.insert(request);
            self.closing.insert(closing);
        }
        if !said.is_answer() {
            return Ok(());
        }
        let key = (view, by.clone(), tx_id.clone(), said.expires_ms);
        match self.counters.insert(key, said.counter) {
            Some(highest) if highest >= said.counter => Err(format!(
                "the log records an answer of {by} about {tx_id} that a later one has replaced"
            )),
            _ => Ok(()),
        }
    }
}
