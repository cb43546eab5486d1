//! A payment that t trustees have given up is cancelled on the chain, unless it is paid first. This holds
//! during a pause that never ends, and with money only for the fee.
//!
//! The account must be intact, the fee affordable, and the earlier payments resolved. `World::owed` says
//! what that means. This also needs the assumptions of `liveness`, and `endpoints`.

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Cancelled;

impl Invariant for Cancelled {
    fn name(&self) -> &'static str {
        "cancelled"
    }

    fn watches(&self) -> &'static [Sort] {
        &[]
    }

    fn sees(&mut self, _: &World, _: &Happening<'_>) -> Result<(), String> {
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        match world.owed().filter(|it| it.given_up && world.is_calm()) {
            Some(it) => Err(format!("{} was given up, but is never cancelled", it.tx_id)),
            None => Ok(()),
        }
    }
}
