//! If the price rises and stays within the ceilings, a payment is still made. No operator has to raise a
//! ceiling for that, however many deposits and payments wait.
//!
//! `World::owed` says which payments are affordable. This also needs the assumptions of `liveness`, and
//! `endpoints`.

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Afforded;

impl Invariant for Afforded {
    fn name(&self) -> &'static str {
        "afforded"
    }

    fn watches(&self) -> &'static [Sort] {
        &[]
    }

    fn sees(&mut self, _: &World, _: &Happening<'_>) -> Result<(), String> {
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        match world.owed().filter(|it| !it.given_up && world.is_calm()) {
            Some(it) => Err(format!(
                "{} is never paid, although the ceilings allow its fee",
                it.tx_id
            )),
            None => Ok(()),
        }
    }
}
