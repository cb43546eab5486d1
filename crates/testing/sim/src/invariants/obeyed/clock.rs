//! What one machine can know about its wall clock.

use quorate_engine::{ClockReadings, Now};
use quorate_protocol::Rules;
use quorate_testkit::NOW;

use crate::plan::Act;
use crate::world::World;

/// A node cannot tell a smaller jump from the time between the readings of its own two clocks.
const UNNOTICED_JUMP_MS: u64 = 100;

#[derive(Default)]
pub(super) struct ClockRecord {
    readings: ClockReadings,
    has_read_wrong_clock: bool,
    /// The true time of each start.
    starts_ms: Vec<u64>,
}

impl ClockRecord {
    pub(super) fn start(&mut self, world: &World) {
        self.readings.0.clear();
        self.starts_ms.push(world.now_ms());
    }

    pub(super) fn read(&mut self, world: &World, readings: &ClockReadings) {
        let is_wrong = |peer: &Now| {
            2 * peer.wall_ms.abs_diff(NOW + peer.mono_ms) > world.plan().shape.clock_skew_ms
        };
        self.has_read_wrong_clock |= readings.0.values().any(is_wrong);
        self.readings = readings.clone();
    }

    /// Whether most of the members' clocks that were read contradict this one. A single reading counts
    /// only in a cluster of two.
    pub(super) fn is_contradicted(&self, own: Now, rules: &Rules) -> bool {
        let read = Vec::from_iter(
            rules
                .members()
                .filter_map(|member| self.readings.0.get(&member.node_id)),
        );
        let differing = read.iter().filter(|peer| {
            let shown_ms = peer.wall_ms + (own.mono_ms - peer.mono_ms);
            shown_ms.abs_diff(own.wall_ms) >= rules.clock_skew_ms() + UNNOTICED_JUMP_MS
        });
        (read.len() > 1 || rules.total() == 2) && 2 * differing.count() > read.len()
    }

    pub(super) fn restarts_since(&self, at_ms: u64) -> u64 {
        self.starts_ms
            .iter()
            .filter(|start_ms| **start_ms > at_ms)
            .count() as u64
    }

    /// By how much a delay that began at this time may end early. Only downtime depends on wall clocks.
    /// If this machine's clock jumps, its downtime is as exact as its peers' clocks (assumption `clocks`).
    pub(super) fn tolerance_ms(&self, world: &World, place: usize, began_ms: u64) -> u64 {
        let restarts = self.restarts_since(began_ms);
        let mut steps = world.plan().steps.iter();
        let jumps = steps.any(|step| matches!(step.act, Act::Clock { node, .. } if node == place));
        let was_alone = world
            .cluster()
            .rules()
            .history()
            .any(|rules| rules.total() == 1);
        if restarts == 0 || !jumps {
            0
        } else if was_alone || self.has_read_wrong_clock {
            u64::MAX
        } else {
            restarts * (world.plan().shape.clock_skew_ms + UNNOTICED_JUMP_MS)
        }
    }
}
