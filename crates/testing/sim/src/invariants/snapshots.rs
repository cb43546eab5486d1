//! Restoring a snapshot and applying the later segments gives the same state as applying all
//! segments from the start.
//!
//! This is checked under the assumption `store`.

use quorate_testkit::archive::{MemoryArchive, snapshots_change_nothing};

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Only one log in this many is checked, because the check costs as much as running the schedule.
const ONE_IN: usize = 8;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Snapshots;

impl Invariant for Snapshots {
    fn name(&self) -> &'static str {
        "snapshots"
    }

    fn watches(&self) -> &'static [Sort] {
        &[]
    }

    fn sees(&mut self, _: &World, _: &Happening<'_>) -> Result<(), String> {
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        for view in world.store().views() {
            let (rules, segments) = (view.state().rules().first(), view.segments());
            if segments.len() % ONE_IN == 0 || view.was_turned_back() {
                let mut archive = MemoryArchive::default();
                let every = 1 + segments.len() / 16;
                snapshots_change_nothing(rules, segments, every, |taken| archive.store(taken))?;
            }
        }
        Ok(())
    }
}
