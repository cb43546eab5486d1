//! No two proofs contradict each other. A transaction never has two different decision
//! certificates, or both a certificate and an abort proof. This holds because an honest node never
//! signs both a decision and an abort for one transaction.
//!
//! The check covers every proof that a third party *could* assemble from all decisions and aborts
//! that anyone ever signed. It applies while the store is honest and fewer than t members lie, or
//! while the store lies and fewer than 2t − N members do. Beyond those bounds the guarantee is
//! impossible. With a lying store, a trustee that lost its disk counts as a liar, because nothing
//! remembers what it signed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::statement::{AbortBody, DecisionBody, Header, StatementError};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BoardEntry, SignedStatement, frame};
use quorate_protocol::{Domain, NodeId, TxId};

use super::parsed::parse;
use super::{honest_store, is_binding, verified};
use crate::liars::Lie;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// No two proofs that contradict each other.
#[derive(Default)]
pub(super) struct Agreement {
    decided: BTreeMap<TxId, Vec<(DecisionBody, BTreeSet<NodeId>)>>,
    dead: BTreeMap<TxId, BTreeSet<NodeId>>,
    /// Reserved once more because an unexpected transaction took the nonce.
    anew: BTreeSet<TxId>,
}

impl Invariant for Agreement {
    fn name(&self) -> &'static str {
        "agreement"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Believed, Sort::Sign, Sort::Lied]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Effect {
                effect: Effect::Sign {
                    domain, statement, ..
                },
                ..
            } => match domain {
                Domain::Decision => self.decision(world, parse(statement)),
                Domain::Abort => self.abort(world, parse(statement)),
                _ => Ok(()),
            },
            Happening::Lied { lie, .. } => self.lied(world, lie),
            Happening::Entry { entry, .. } => {
                self.entry(entry);
                Ok(())
            }
            // A lying store may show t nodes a different log from the one that it keeps.
            Happening::Effect {
                effect: Effect::Believed { entries, .. },
                ..
            } if !honest_store(world) => {
                entries.iter().for_each(|entry| self.entry(entry));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

impl Agreement {
    fn entry(&mut self, entry: &BoardEntry) {
        for event in &entry.events {
            if let Some(Event::Reserved(reserved)) = &event.event
                && reserved.anew
                && let Ok(tx_id) = TxId::new(&event.tx_id)
            {
                self.anew.insert(tx_id);
            }
        }
    }

    fn lied(&mut self, world: &World, lie: &Lie) -> Result<(), String> {
        let (decisions, aborts): (&[SignedStatement], &[SignedStatement]) = match lie {
            Lie::Say {
                body: frame::Body::Batch(batch),
                ..
            } => (&batch.decisions, &batch.aborts),
            Lie::Propose { op, .. } => match &op.op {
                Some(Op::Certify(op)) => (&op.decisions, &[]),
                Some(Op::ProveAbort(op)) => (&[], &op.aborts),
                _ => return Ok(()),
            },
            _ => return Ok(()),
        };
        // A third party cannot use a statement that does not verify.
        for signed in decisions {
            if verified::<DecisionBody>(world, signed).is_ok() {
                self.decision(world, parse(&signed.statement))?;
            }
        }
        for signed in aborts {
            if verified::<AbortBody>(world, signed).is_ok() {
                self.abort(world, parse(&signed.statement))?;
            }
        }
        Ok(())
    }

    fn decision(
        &mut self,
        world: &World,
        parsed: Result<(Header, DecisionBody), StatementError>,
    ) -> Result<(), String> {
        let (header, body) = parsed.map_err(|error| format!("a decision: {error}"))?;
        let tx_id = body.tx_id.clone();
        let decided = self.decided.entry(tx_id.clone()).or_default();
        match decided.iter_mut().find(|(known, _)| *known == body) {
            Some((_, by)) => {
                if !by.insert(header.node_id) {
                    return Ok(());
                }
            }
            None => decided.push((body, BTreeSet::from([header.node_id]))),
        }
        self.judge(world, &tx_id)
    }

    fn abort(
        &mut self,
        world: &World,
        parsed: Result<(Header, AbortBody), StatementError>,
    ) -> Result<(), String> {
        let (header, body) = parsed.map_err(|error| format!("an abort: {error}"))?;
        let by = self.dead.entry(body.tx_id.clone()).or_default();
        match by.insert(header.node_id) {
            true => self.judge(world, &body.tx_id),
            false => Ok(()),
        }
    }

    fn judge(&self, world: &World, tx_id: &TxId) -> Result<(), String> {
        let t = world.rules_of(tx_id.as_str()).threshold();
        if !is_binding(world) {
            return Ok(());
        }
        let enough = self.decided.get(tx_id).into_iter().flatten();
        let mut enough = enough.filter(|(_, by)| by.len() >= t);
        let Some((first, by)) = enough.next() else {
            return Ok(());
        };
        if let Some(dead) = self.dead.get(tx_id).filter(|dead| dead.len() >= t) {
            return Err(format!(
                "{tx_id} is both decided (signed by {by:?}) and aborted (signed by {dead:?})"
            ));
        }
        let contradicts = |(other, _): &&(DecisionBody, BTreeSet<NodeId>)| {
            other.value != first.value || !self.anew.contains(tx_id)
        };
        match enough.find(contradicts) {
            None => Ok(()),
            Some((other, others)) => Err(format!(
                "{tx_id} has two certificates: {} with {:?} by {by:?}, {} with {:?} by {others:?}",
                first.value, first.reservation, other.value, other.reservation
            )),
        }
    }
}
