//! No two proofs contradict each other. A transaction never has two different decision
//! certificates, or both a certificate and an abort proof. This holds because an honest node never
//! signs both a decision and an abort for one transaction.
//!
//! The check covers every proof that a third party *could* assemble from all decisions and aborts
//! that anyone ever signed. It needs the assumptions `trustees` and `upgraded`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::statement::{AbortBody, DecisionBody, Header, StatementError};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BoardEntry, SignedStatement, frame};
use quorate_protocol::{Domain, NodeId, RulesDigest, TxId};

use super::parsed::parse;
use super::{honest_store, is_binding, verified};
use crate::liars::Lie;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Who has signed one statement, under each rules document.
#[derive(Debug, Default)]
struct Signers(BTreeMap<RulesDigest, BTreeSet<NodeId>>);

impl Signers {
    fn add(&mut self, header: Header) -> bool {
        self.0
            .entry(header.rules_digest)
            .or_default()
            .insert(header.node_id)
    }

    fn are_enough(&self, world: &World) -> bool {
        let mut epochs = world.cluster().rules().history();
        epochs.any(|it| {
            self.0
                .get(&it.digest())
                .is_some_and(|by| by.len() >= it.threshold())
        })
    }
}

/// No two proofs that contradict each other.
#[derive(Default)]
pub(super) struct Agreement {
    decided: BTreeMap<TxId, Vec<(DecisionBody, Signers)>>,
    dead: BTreeMap<TxId, Signers>,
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
        let at = decided
            .iter()
            .position(|(known, _)| *known == body)
            .unwrap_or_else(|| {
                decided.push((body, Signers::default()));
                decided.len() - 1
            });
        match decided[at].1.add(header) {
            true => self.judge(world, &tx_id),
            false => Ok(()),
        }
    }

    fn abort(
        &mut self,
        world: &World,
        parsed: Result<(Header, AbortBody), StatementError>,
    ) -> Result<(), String> {
        let (header, body) = parsed.map_err(|error| format!("an abort: {error}"))?;
        let by = self.dead.entry(body.tx_id.clone()).or_default();
        match by.add(header) {
            true => self.judge(world, &body.tx_id),
            false => Ok(()),
        }
    }

    fn judge(&self, world: &World, tx_id: &TxId) -> Result<(), String> {
        if !is_binding(world) {
            return Ok(());
        }
        let enough = self.decided.get(tx_id).into_iter().flatten();
        let mut enough = enough.filter(|(_, by)| by.are_enough(world));
        let Some((first, by)) = enough.next() else {
            return Ok(());
        };
        if let Some(dead) = self.dead.get(tx_id).filter(|dead| dead.are_enough(world)) {
            return Err(format!(
                "{tx_id} is both decided (signed by {by:?}) and aborted (signed by {dead:?})"
            ));
        }
        let contradicts = |(other, _): &&(DecisionBody, Signers)| {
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
