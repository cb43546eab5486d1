//! The engine's timers, which tell the driver when to send the next tick.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::TxId;

use super::Engine;
use crate::api::{Now, StreamId};

/// What wakes the engine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    Start,
    Members,
    Log,
    Quarantine,
    Greeting(StreamId),
    Resync(StreamId),
    Mesh,
    Report,
    Requests,
    Attempts,
    Admission,
    Spread,
    GiveUps,
    Addresses,
    Transaction(TxId),
}

/// The timers that are set. Each has one time, on the monotonic clock.
#[derive(Default)]
pub(crate) struct Timers {
    queue: BTreeSet<(u64, Timer)>,
    /// When each timer rings. A transaction keeps that time itself, in [`super::Local::alarm`].
    times: BTreeMap<Timer, u64>,
}

impl Timers {
    /// Sets a timer, and replaces its previous time.
    pub(crate) fn wake_at(&mut self, timer: Timer, at: u64) {
        let old = self.times.insert(timer.clone(), at);
        if old != Some(at) {
            self.reschedule(timer, old, Some(at));
        }
    }

    /// Sets a timer unless it already rings earlier.
    pub(crate) fn wake_by(&mut self, timer: Timer, at: u64) {
        if self.times.get(&timer).is_none_or(|old| *old > at) {
            self.wake_at(timer, at);
        }
    }

    pub(crate) fn unset(&mut self, timer: Timer) {
        let old = self.times.remove(&timer);
        self.reschedule(timer, old, None);
    }

    /// Moves a timer whose time the caller keeps. `None` means that the timer is not set.
    pub(crate) fn reschedule(&mut self, timer: Timer, old: Option<u64>, new: Option<u64>) {
        let entry = (old.unwrap_or_default(), timer);
        if old.is_some() {
            self.queue.remove(&entry);
        }
        let (_, timer) = entry;
        self.queue.extend(new.map(|at| (at, timer)));
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    fn earliest(&self) -> Option<u64> {
        self.queue.first().map(|(at, _)| *at)
    }

    fn pop_due(&mut self, mono_ms: u64) -> Option<Timer> {
        if self.earliest()? > mono_ms {
            return None;
        }
        let (_, timer) = self.queue.pop_first()?;
        self.times.remove(&timer);
        Some(timer)
    }
}

impl Engine {
    /// When to come back with [`crate::Event::Tick`], on the monotonic clock.
    pub fn next_wake(&self) -> Option<u64> {
        self.timers.earliest()
    }

    pub(crate) fn tick(&mut self, now: Now) {
        while let Some(timer) = self.timers.pop_due(now.mono_ms) {
            match timer {
                Timer::Start => self.start(now),
                Timer::Members => self.evaluate_members(now),
                // The log writer and admission control run after every event anyway.
                Timer::Log | Timer::Admission => {}
                Timer::Quarantine => self.end_quarantine(now),
                Timer::Greeting(stream) => self.end_greeting(stream),
                Timer::Resync(stream) => self.resync(now, stream),
                Timer::Report => self.sign_reports(now),
                Timer::Requests => self.pursue_requests(now),
                Timer::Attempts => self.ask_for_plan(now),
                Timer::Spread => self.spread_the_rest(now),
                Timer::GiveUps => self.pursue_give_ups(now),
                Timer::Addresses => self.forward_addresses(now),
                Timer::Mesh => self.tick_mesh(now),
                Timer::Transaction(tx_id) => {
                    if let Some(local) = self.locals.get_mut(&tx_id) {
                        local.alarm = None;
                    }
                    self.touched.insert(tx_id);
                }
            }
        }
    }

    /// Sets when a transaction is evaluated again.
    pub(crate) fn nap(&mut self, now: Now, tx_id: &TxId, at: Option<u64>) {
        let longest = now.mono_ms + super::LONGEST_NAP_MS;
        let at = at.map(|at| at.clamp(now.mono_ms + 1, longest));
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        let old = std::mem::replace(&mut local.alarm, at);
        if old != at {
            self.timers
                .reschedule(Timer::Transaction(tx_id.clone()), old, at);
        }
    }
}
