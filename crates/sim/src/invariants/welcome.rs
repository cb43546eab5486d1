//! "Lifting a ban takes t such acts" (section 5), and then it is lifted: whoever is
//! neither banned nor accused by a node is welcome there, after a restart too.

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
        if !honest_store(world) {
            return Ok(());
        }
        match world.unexplained_refusal() {
            None => Ok(()),
            Some((own, refused)) => Err(format!(
                "{own} refuses {refused}, which it has not accused and nobody has banned"
            )),
        }
    }
}
