//! A node refuses a member only if the member is banned or the node has accused it. In particular,
//! once t operators have lifted a ban, nodes accept that member again, also after a restart.
//!
//! This is checked under the assumption `store`.

use super::honest_store;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Nobody is refused without a ban or an accusation.
#[derive(Default)]
pub(super) struct Welcome;

impl Invariant for Welcome {
    fn name(&self) -> &'static str {
        "welcome"
    }

    fn watches(&self) -> &'static [Sort] {
        &[]
    }

    fn sees(&mut self, _world: &World, _what: &Happening<'_>) -> Result<(), String> {
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        // Without assumption `pbft` in docs/design/security.md, an accusation may never reach the log.
        if !honest_store(world) || world.pbft_may_stall() {
            return Ok(());
        }
        match world.unexplained_refusal() {
            None => Ok(()),
            Some((own, refused)) => Err(format!(
                "{own} refuses {refused}, which is neither banned nor accused by it"
            )),
        }
    }
}
