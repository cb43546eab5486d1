//! A trustee with two accounts approves an id, or votes for a value under it, only on the account that
//! has claimed that id. A vote after the abort proof needs no claim, because it can pay nothing.

use std::collections::BTreeSet;

use super::gate::{approval, first_vote};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Claimed {
    reached: BTreeSet<&'static str>,
}

impl Invariant for Claimed {
    fn name(&self) -> &'static str {
        "claimed"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::OtherEffect, Sort::Sign]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Effect { place, .. } = *what else {
            return Ok(());
        };
        let machine = &world.places()[place];
        let (Some(claims), Some(engine)) = (machine.claims(), machine.engine()) else {
            return Ok(());
        };
        let table = claims.table();
        let mut elsewhere = table.elsewhere.iter();
        if elsewhere.any(|tx_id| engine.state().requested(tx_id).is_some()) {
            self.reached.insert("another account has a requested id");
        }
        let vote = || {
            first_vote(world, what).filter(|vote| {
                let ballot = vote.state.ballot(&vote.tx_id);
                !vote.tx_id.is_rules() && ballot.is_none_or(|ballot| ballot.aborts.is_empty())
            })
        };
        match approval(world, what).or_else(vote) {
            Some(support) if !table.here.contains(&support.tx_id.user_id()) => Err(format!(
                "{} supports {}, although this account has not claimed that id",
                world.node_id(place),
                support.tx_id
            )),
            _ => Ok(()),
        }
    }
}
