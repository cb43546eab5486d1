//! Decides how far the engine relies on its wall clock, and measures delays without it.
//!
//! A [`Stopwatch`] follows the monotonic clock while the node runs, and the journal keeps its
//! reading. The wall clock is needed only for the downtime. That is added once after a start, and is
//! measured between two moments at which the peers have confirmed the wall clock.

use super::Engine;
use crate::api::{ClockReadings, ClockVerdict, Now, Record, Stopwatch};

/// How often the stopwatch is stored while a delay runs. A crash loses at most this much progress,
/// and only until the peers confirm the clock.
pub(crate) const STORE_EVERY_MS: u64 = 5_000;

/// The two clocks are not read at the same instant, so a smaller change between them is not a jump.
const LEAST_JUMP_MS: u64 = 100;

/// What the engine knows about time.
pub(crate) struct Clock {
    /// The time of the latest event.
    pub(crate) now: Now,
    readings: ClockReadings,
    pub(crate) verdict: ClockVerdict,
    /// [`Now::base_ms`] at the time of the verdict. It is `None` before the first event.
    judged_base_ms: Option<i64>,
    /// The epoch of the rules for that verdict.
    judged_epoch: u64,
    stopwatch: Stopwatch,
    /// Whether the stopwatch still lacks the time for which the node was down.
    pub(crate) lacks_downtime: bool,
    /// The log's time, and the monotonic time at which this node read it.
    log_time: Now,
}

impl Default for Clock {
    fn default() -> Self {
        Self {
            now: Now::default(),
            readings: ClockReadings::default(),
            verdict: ClockVerdict::Unconfirmed,
            judged_base_ms: None,
            judged_epoch: 0,
            stopwatch: Stopwatch::default(),
            lacks_downtime: true,
            log_time: Now::default(),
        }
    }
}

impl Engine {
    /// The stopwatch's reading at the latest event.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        self.clock.stopwatch.elapsed_ms
    }

    /// A time that has certainly come. An unconfirmed clock that is ahead would otherwise empty the
    /// windows of the rolling limits.
    pub(crate) fn reached_ms(&self) -> u64 {
        let Clock { now, log_time, .. } = self.clock;
        if matches!(self.clock.verdict, ClockVerdict::Confirmed { .. }) {
            return now.wall_ms;
        }
        let since_ms = now.mono_ms.saturating_sub(log_time.mono_ms);
        now.wall_ms.min(log_time.wall_ms.saturating_add(since_ms))
    }

    /// Runs before every event, so that nothing is signed between a jump and its verdict.
    pub(crate) fn advance_clock(&mut self, now: Now) {
        let before = std::mem::replace(&mut self.clock.now, now);
        if self.clock.log_time.wall_ms != self.state.time_ms() {
            let wall_ms = self.state.time_ms();
            self.clock.log_time = Now { wall_ms, ..now };
        }
        let Some(base_ms) = self.clock.judged_base_ms else {
            self.start_stopwatch();
            return self.judge_clock();
        };
        // A delay gives people time to stop a payment. It follows the monotonic clock, because a
        // jump of the wall clock would end it early.
        self.clock.stopwatch.elapsed_ms += now.mono_ms.saturating_sub(before.mono_ms);
        let has_jumped = base_ms.abs_diff(now.base_ms()) >= LEAST_JUMP_MS;
        if has_jumped || self.clock.judged_epoch != self.state.rules().epoch() {
            self.judge_clock();
        }
    }

    pub(crate) fn set_clock_readings(&mut self, readings: ClockReadings) {
        self.clock.readings = readings;
        self.judge_clock();
    }

    /// Continues the stored stopwatch. Releases before 0.3.0 dated approvals only by the wall clock,
    /// so the first stopwatch begins at the latest of those dates.
    fn start_stopwatch(&mut self) {
        self.clock.stopwatch = self.gate.kept.stopwatch.unwrap_or_else(|| {
            let consents = self.gate.kept.consents.values().flat_map(|all| &all.each);
            let approvers = consents.flat_map(|consent| &consent.approvers);
            let latest_ms = approvers.map(|approver| approver.began_ms()).max();
            Stopwatch {
                elapsed_ms: latest_ms.unwrap_or(0),
                confirmed_elapsed_ms: latest_ms.unwrap_or(0),
                confirmed_wall_ms: latest_ms.unwrap_or(0),
            }
        });
        // An approval in this run must be later than every confirmation in an earlier run.
        self.clock.stopwatch.elapsed_ms += 1;
    }

    /// The verdict under the current members. In the event that begins an epoch, the stored verdict is
    /// still that of the earlier members.
    pub(crate) fn current_verdict(&self) -> ClockVerdict {
        let rules = self.state.rules();
        if self.clock.judged_epoch == rules.epoch() {
            self.clock.verdict.clone()
        } else {
            self.clock.readings.judge(self.clock.now, rules)
        }
    }

    pub(crate) fn judge_clock(&mut self) {
        let now = self.clock.now;
        let rules = self.state.rules();
        self.clock.judged_base_ms = Some(now.base_ms());
        self.clock.judged_epoch = rules.epoch();
        let verdict = self.clock.readings.judge(now, rules);
        let before = std::mem::replace(&mut self.clock.verdict, verdict);
        // During the replay, a cluster that has grown since could pass for a cluster of one.
        if !self.is_live() {
            return;
        }
        self.follow_verdict();
        if matches!(self.clock.verdict, ClockVerdict::Confirmed { .. }) {
            self.correct_dates(now);
        }
        if std::mem::discriminant(&before) != std::mem::discriminant(&self.clock.verdict) {
            self.reconsider(now);
        }
    }

    /// Adds the downtime if the clock is confirmed, and stores that confirmation. A jump that
    /// happened while the node ran could otherwise count as downtime after the next start.
    fn follow_verdict(&mut self) {
        let ClockVerdict::Confirmed { ahead_ms } = self.clock.verdict else {
            return;
        };
        self.correct_quarantine(self.clock.now);
        if std::mem::take(&mut self.clock.lacks_downtime) {
            let earliest_ms = self
                .clock
                .now
                .wall_ms
                .saturating_add_signed(-ahead_ms.max(0));
            self.add_downtime(earliest_ms);
        }
        if !self.gate.kept.consents.is_empty() {
            self.store_stopwatch();
        }
    }

    fn add_downtime(&mut self, wall_ms: u64) {
        let watch = self.clock.stopwatch;
        let counted_ms = watch.elapsed_ms.saturating_sub(watch.confirmed_elapsed_ms);
        let passed_ms = wall_ms.saturating_sub(watch.confirmed_wall_ms);
        let downtime_ms = passed_ms.saturating_sub(counted_ms);
        self.clock.stopwatch.elapsed_ms += downtime_ms;
        // An approval since the last confirmation may have come after the downtime, so it gains nothing.
        for (tx_id, mut consents) in self.gate.kept.consents.clone() {
            let each = consents.each.iter_mut();
            for approver in each.flat_map(|consent| &mut consent.approvers) {
                if approver.began_ms() > watch.confirmed_elapsed_ms {
                    // After a crash in here, an approval may have moved without the stopwatch. Moving
                    // it twice would add the whole downtime to its delay.
                    let began_ms = approver.began_ms().min(watch.elapsed_ms);
                    approver.stopwatch_ms = Some(began_ms + downtime_ms);
                }
            }
            self.keep_consents(&tx_id, Some(consents));
        }
    }

    /// Makes the stopwatch's reading durable.
    pub(crate) fn store_stopwatch(&mut self) {
        let clock = &mut self.clock;
        if let ClockVerdict::Confirmed { ahead_ms } = clock.verdict
            && !clock.lacks_downtime
        {
            // The downtime begins by the later clock and ends by the earlier one, so that not even
            // an error within the clock skew shortens a delay.
            let latest_ms = clock.now.wall_ms.saturating_add_signed(-ahead_ms.min(0));
            clock.stopwatch.confirmed_wall_ms = latest_ms;
            clock.stopwatch.confirmed_elapsed_ms = clock.stopwatch.elapsed_ms;
        }
        let stopwatch = clock.stopwatch;
        if self.gate.kept.stopwatch.replace(stopwatch) != Some(stopwatch) {
            self.persist(Record::Stopwatch(stopwatch));
        }
    }

    /// Marks the requests whose delays have ended as changed, and stores the progress of the others.
    pub(crate) fn end_delays(&mut self) {
        let elapsed_ms = self.elapsed_ms();
        let Some((first_ms, _)) = self.gate.delays.first() else {
            return;
        };
        let stored_ms = self.gate.kept.stopwatch.unwrap_or_default().elapsed_ms;
        if elapsed_ms >= (*first_ms).min(stored_ms + STORE_EVERY_MS) {
            self.store_stopwatch();
        }
        let delays = &mut self.gate.delays;
        let ended = delays.extract_if(.., |(end_ms, _)| *end_ms <= elapsed_ms);
        self.approvals.changed.extend(ended.map(|(_, tx_id)| tx_id));
    }
}
