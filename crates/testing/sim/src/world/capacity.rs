//! Gives each member's link a capacity in each direction, and counts the bytes that cross it.
//!
//! The connections on a link share it equally. A message keeps the share that it had when it was
//! sent, so a link carries somewhat too much while further connections are becoming busy.

use std::collections::BTreeMap;

use super::World;

/// The capacity of a link that no fault limits.
pub(super) const USUAL_KBIT_S: u64 = 10_000_000;

/// Two nodes have a connection for each of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    Exchange,
    Pbft,
}

/// One direction of a connection between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flow {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) service: Service,
}

/// When the first and the last byte of a message leave, in milliseconds from now.
pub(super) struct Passage {
    pub(super) begins_ms: u64,
    pub(super) ends_ms: u64,
}

#[derive(Default)]
pub(super) struct Links {
    /// Until which microsecond each flow is sending.
    busy_until_us: BTreeMap<Flow, u64>,
    /// The bytes that were sent to each member.
    pub(super) received: BTreeMap<usize, u64>,
}

impl World {
    /// Queues a message behind the earlier ones of its flow. It can leave after `held_ms`.
    pub(super) fn occupy(&mut self, flow: Flow, bytes: usize, held_ms: u64) -> Passage {
        let bytes = bytes as u64;
        *self.links.received.entry(flow.to).or_default() += bytes;
        let busy = &mut self.links.busy_until_us;
        let free_us = busy.get(&flow).copied().unwrap_or(0);
        let begins_us = free_us.max((self.now + held_ms) * 1_000);
        let takes_us = |end: fn(&Flow) -> usize| {
            let kbit_s = self.faults.kbit_s(end(&flow), begins_us / 1_000);
            // Counting would slow large clusters down, and makes no difference at this speed.
            let rivals = match kbit_s {
                USUAL_KBIT_S => 0,
                _ => busy
                    .iter()
                    .filter(|(other, until_us)| end(other) == end(&flow) && **until_us > begins_us)
                    .count(),
            };
            bytes * 8_000 * (1 + rivals as u64) / kbit_s
        };
        let ends_us = begins_us + takes_us(|flow| flow.from).max(takes_us(|flow| flow.to));
        busy.insert(flow, ends_us);
        Passage {
            begins_ms: begins_us / 1_000 - self.now,
            ends_ms: ends_us / 1_000 - self.now,
        }
    }
}
