//! Decides when this node may begin its next batch.
//!
//! Acknowledgements pace the writer: a full batch leaves as soon as there is room among the batches
//! on their way. A batch that is not full waits a little, because a segment costs every node more
//! than a ballot does. That pause grows with the load on the machines, and not with their distance.

use crate::api::Now;
use crate::engine::Engine;
use crate::engine::distance::Distance;

/// So many of the writer's batches may be on their way in PBFT.
const MOST_FLIGHTS: usize = 4;

/// A batch that is not full follows one that is on its way after this time at the earliest.
const OVERLAP_MS: u64 = 50;

/// The pause between two batches is as long as the work of this many writes. Slow or busy machines
/// therefore share more, and fast ones add less latency.
const WRITES_IN_A_PAUSE: u64 = 4;

/// So much of the shortest write time counts as the work of the disks. The rest is distance.
const DISK_MS: u64 = 20;

/// From so many milliseconds for two writes on, ballots are opened in groups. A few ballots then
/// share their segments anyway, so their pause is shorter. See [`Engine::opens_mono`].
const TWO_SLOW_WRITES_MS: u64 = 13;
const WRITES_IN_A_SHORT_PAUSE: u64 = 3;

/// How much of the pause each further ballot in progress allows, and up to which length.
struct Allowance {
    each_ms: u64,
    most_ms: u64,
}

/// Two ballots allow a third of the default settle window, and three allow half of it.
const FEW_ALLOW: Allowance = Allowance {
    each_ms: 33,
    most_ms: 50,
};

/// More than a dozen ballots allow all of that window.
const MANY_ALLOW: Allowance = Allowance {
    each_ms: 4,
    most_ms: 101,
};

/// Hundreds of ballots allow a longer pause, but only as long as so many writes wait in queues. It
/// stays below the time after which another node takes over.
const QUEUES_IN_A_PAUSE: u64 = 2;
const LONGEST_PACE_MS: u64 = 200;

/// With a longer settle window, a new ballot would wait too long for its group.
const LONGEST_GROUP_MS: u64 = 150;

/// The time that the store takes to append a batch.
#[derive(Default)]
pub(crate) struct Latency {
    /// A moving average, in eighths of a millisecond.
    eighths: u64,
    distance: Distance,
}

impl Latency {
    pub(super) fn note(&mut self, now: Now, took_ms: u64) {
        // One answer that came after an outage must not slow every turn down for minutes.
        const SLOWEST_MS: u64 = 2_500;
        self.eighths = self.eighths - (self.eighths + 4) / 8 + took_ms.min(SLOWEST_MS);
        self.distance.note(now, took_ms);
    }

    /// How many milliseconds so many writes take.
    pub(crate) fn times(&self, writes: u64) -> u64 {
        writes * self.eighths / 8
    }

    /// How much of that time they wait in queues.
    fn queueing_ms(&self, writes: u64) -> u64 {
        self.times(writes)
            .saturating_sub(writes * self.distance.ms())
    }

    /// How much of that time they keep machines busy.
    fn work_ms(&self, writes: u64) -> u64 {
        self.times(writes)
            .min(self.queueing_ms(writes) + writes * DISK_MS)
    }
}

impl Engine {
    /// The earliest time for this node's next batch.
    pub(super) fn paced_mono(&self) -> u64 {
        let writer = &self.writer;
        // Only PBFT takes a batch without the segment before it.
        let overlaps = writer.primary.is_some() && self.writes();
        let room_mono = writer
            .flights
            .room_mono(if overlaps { MOST_FLIGHTS } else { 1 });
        if writer.backlog.fills_a_batch() {
            return room_mono;
        }
        let mut pause_ms = self.pause_ms();
        if !writer.flights.is_empty() {
            // Small batches in quick succession would leave no room until the first one is back.
            let even_ms = writer.latency.times(1) / MOST_FLIGHTS as u64;
            pause_ms = pause_ms.max(OVERLAP_MS).max(even_ms);
        }
        room_mono.max(writer.wrote_mono + pause_ms)
    }

    /// The earliest time for the next batch that opens ballots. On a slow or busy cluster, that is the
    /// batch that ends the settle window of the ballots before. All ballots in progress then take
    /// their steps in the same segments, and share the heads, commits and reports of each step.
    pub(super) fn opens_mono(&self) -> u64 {
        let backlog = &self.writer.backlog;
        match self.opens_in_groups() && !backlog.fills_a_batch() {
            true => backlog.opened_mono + self.window_ms() + 1,
            false => 0,
        }
    }

    fn opens_in_groups(&self) -> bool {
        self.admission.in_progress() > 1
            && self.writer.latency.times(2) >= TWO_SLOW_WRITES_MS
            && self.window_ms() <= LONGEST_GROUP_MS
    }

    /// How long after its threshold a ballot can first be decided.
    pub(super) fn window_ms(&self) -> u64 {
        self.state.rules().settle_window_ms() + 1
    }

    /// The least time before a batch that is not full. A ballot that is alone never waits.
    fn pause_ms(&self) -> u64 {
        let others = self.admission.in_progress().saturating_sub(1) as u64;
        let allowed = |allowance: Allowance| allowance.most_ms.min(others * allowance.each_ms);
        let latency = &self.writer.latency;
        let mut few_ms = allowed(FEW_ALLOW);
        if self.opens_in_groups() {
            few_ms = few_ms.min(latency.work_ms(WRITES_IN_A_SHORT_PAUSE));
        }
        let extra_ms = self.slack_ms() / 4;
        let loaded_ms = (others + extra_ms).min(latency.queueing_ms(QUEUES_IN_A_PAUSE));
        let allowed_ms = few_ms.max(allowed(MANY_ALLOW)).max(loaded_ms);
        let least_ms = allowed_ms.min(latency.work_ms(WRITES_IN_A_PAUSE));
        // Round up to a whole fraction of the settle window, which would otherwise end late.
        let window_ms = self.window_ms();
        let pause_ms = match window_ms.checked_div(least_ms) {
            None | Some(0) => least_ms,
            Some(pauses) => window_ms.div_ceil(pauses),
        };
        pause_ms.min(LONGEST_PACE_MS + extra_ms)
    }
}
