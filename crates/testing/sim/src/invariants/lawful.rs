//! The rules of every later epoch must be decided by the trustees of the epoch before. No operator
//! and no CA can lower t, raise N or replace a key.

use prost::Message;
use quorate_protocol::proof;
use quorate_protocol::wire::{RulesDocument, RulesLink};
use quorate_testkit::CHAINS;
use quorate_testkit::FakeVerifier;

use crate::liars::LiarKind;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Rules that a liar made for itself never verify.
#[derive(Default)]
pub(super) struct Lawful;

impl Invariant for Lawful {
    fn name(&self) -> &'static str {
        "lawful"
    }

    fn watches(&self) -> &'static [Sort] {
        &[]
    }

    fn sees(&mut self, _world: &World, _what: &Happening<'_>) -> Result<(), String> {
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        let mut liars = world.plan().liars.values();
        if !liars.any(|kind| *kind == LiarKind::SelfMade) {
            return Ok(());
        }
        // Its certificates use the current rules with t = 1, which the trustees never decided.
        let rules = world.rules();
        let mut document = RulesDocument::decode(rules.document()).unwrap_or_default();
        document.epoch += 1;
        document.predecessor = rules.digest().0.to_vec();
        document.threshold = 1;
        let mut chain = rules.proof();
        chain.links.push(RulesLink {
            observations: Vec::new(),
            document: document.encode_to_vec(),
            justification: None,
        });
        match proof::verify_rules(&chain, &rules.cluster_id(), CHAINS, &FakeVerifier) {
            Err(_) => Ok(()),
            Ok(_) => Err(
                "rules with t = 1 pass verification although the trustees never decided them"
                    .into(),
            ),
        }
    }
}
