//! The engine's timers, which tell the driver when to send the next tick.

use quorate_protocol::TxId;

use super::Engine;
use crate::api::{Now, StreamId};

/// What wakes the engine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Start,
    Members,
    Log,
    Quarantine,
    Greeting(StreamId),
    Resync(StreamId),
    Mesh,
    Report,
    Requests,
    Transaction(TxId),
}

impl Engine {
    /// When to come back with [`crate::Event::Tick`], on the monotonic clock.
    pub fn next_wake(&self) -> Option<u64> {
        self.timers.first().map(|(at, _)| *at)
    }

    pub(super) fn tick(&mut self, now: Now) {
        let rings = |(at, _): &(u64, Timer)| *at <= now.mono_ms;
        while self.timers.first().is_some_and(rings)
            && let Some((_, timer)) = self.timers.pop_first()
        {
            if !matches!(timer, Timer::Transaction(_)) {
                self.timer_of.remove(&timer);
            }
            match timer {
                Timer::Start => self.start(now),
                Timer::Members => self.evaluate_members(now),
                // The log writer runs after every event anyway.
                Timer::Log => {}
                Timer::Quarantine => self.end_quarantine(now),
                Timer::Greeting(stream) => self.end_greeting(stream),
                Timer::Resync(stream) => self.resync(now, stream),
                Timer::Report => self.sign_reports(now),
                Timer::Requests => self.pursue_requests(now),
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

    /// Sets the one alarm of a timer, to this monotonic time.
    pub(super) fn wake_at(&mut self, timer: Timer, at: u64) {
        match self.timer_of.get_mut(&timer) {
            Some(old) if *old == at => {}
            Some(old) => {
                let alarm = (std::mem::replace(old, at), timer);
                self.timers.remove(&alarm);
                self.timers.insert((at, alarm.1));
            }
            None => {
                self.timer_of.insert(timer.clone(), at);
                self.timers.insert((at, timer));
            }
        }
    }

    /// Sets a timer unless it already rings earlier.
    pub(super) fn wake_by(&mut self, timer: Timer, at: u64) {
        if self.timer_of.get(&timer).is_none_or(|old| *old > at) {
            self.wake_at(timer, at);
        }
    }

    pub(super) fn unset(&mut self, timer: Timer) {
        if let Some(old) = self.timer_of.remove(&timer) {
            self.timers.remove(&(old, timer));
        }
    }

    /// Sets when a transaction is evaluated again.
    pub(super) fn nap(&mut self, now: Now, tx_id: &TxId, at: Option<u64>) {
        let longest = now.mono_ms + super::LONGEST_NAP_MS;
        let at = at.map(|at| at.clamp(now.mono_ms + 1, longest));
        let Some(local) = self.locals.get_mut(tx_id) else {
            return;
        };
        let old = std::mem::replace(&mut local.alarm, at);
        if old == at {
            return;
        }
        let mut alarm = (0, Timer::Transaction(tx_id.clone()));
        if let Some(old) = old {
            alarm.0 = old;
            self.timers.remove(&alarm);
        }
        if let Some(at) = at {
            alarm.0 = at;
            self.timers.insert(alarm);
        }
    }
}
