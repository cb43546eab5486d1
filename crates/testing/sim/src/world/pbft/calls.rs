//! Answers an engine's appends and reads from its machine's replica, as the PBFT log backend and
//! the follower of a node do.

use prost::bytes::Bytes;
use quorate_engine::{Event, Ticket, Written};
use quorate_pbft::{Notice, vouched_handover};

use crate::world::{Due, World};

/// How long a call waits for the replica to reach a quorum.
const PATIENCE_MS: u64 = 1_000;

/// How long a node gets no segments before it asks its peers about a handover.
const PAUSE_MS: u64 = 500;

/// What an engine asks of its store.
#[derive(Debug)]
pub(in crate::world) enum Call {
    /// Append this batch, which was made for the segment with this number.
    Append(Ticket, u64, Bytes),
    /// Where does the log end?
    Last(Ticket),
}

impl World {
    pub(super) fn take_call(&mut self, place: usize, call: Call) {
        match (&mut self.places[place].pbft.instance, &call) {
            (Some(it), Call::Append(_, number, _)) if *number <= it.base.number => {
                self.refuse_call(place, &call);
            }
            (Some(it), _) => {
                it.early.push((self.now + PATIENCE_MS, call));
                self.answer_calls(place, &[]);
            }
            (None, _) => self.refuse_call(place, &call),
        }
    }

    /// Answers the appends that were ordered, and starts the calls that waited for a quorum.
    pub(super) fn answer_calls(&mut self, place: usize, notices: &[Notice]) -> Option<()> {
        for notice in notices {
            let instance = self.places[place].pbft.instance.as_mut()?;
            if let Notice::Ordered { batch, .. } = notice
                && let Some(Call::Append(ticket, ..)) = instance.submitted.remove(batch)
            {
                let result = Ok(Written::Here);
                self.reply(place, Event::Written { ticket, result });
            }
        }
        let instance = self.places[place].pbft.instance.as_mut()?;
        let (is_current, now) = (instance.replica.is_current(), self.now);
        let due = instance
            .early
            .extract_if(.., |(until, _)| is_current || *until <= now);
        for (_, call) in due.collect::<Vec<_>>() {
            self.start_call(place, call, is_current);
        }
        Some(())
    }

    fn start_call(&mut self, place: usize, call: Call, is_current: bool) {
        let Some(it) = self.places[place]
            .pbft
            .instance
            .as_mut()
            .filter(|_| is_current)
        else {
            return self.refuse_call(place, &call);
        };
        match &call {
            Call::Append(.., batch) => {
                if let Some(digest) = it.replica.submit(self.now - it.started_ms, batch.clone()) {
                    it.submitted.insert(digest, call);
                    return self.step_soon(place);
                }
            }
            Call::Last(ticket) => {
                let status = it.replica.status();
                let last = status.number + status.lag;
                if last >= it.held {
                    let (ticket, result) = (*ticket, Ok(last));
                    return self.reply(place, Event::Head { ticket, result });
                }
            }
        }
        self.refuse_call(place, &call);
    }

    pub(super) fn refuse_call(&mut self, place: usize, call: &Call) {
        let why = "PBFT is unavailable".to_owned();
        let event = match *call {
            Call::Append(ticket, number, _) => {
                // A handover is not an outage.
                let base = self.places[place].pbft.base;
                let is_over = base.is_some_and(|base| number <= base.number);
                let result = is_over.then_some(Written::Taken).ok_or(why);
                Event::Written { ticket, result }
            }
            Call::Last(ticket) => Event::Head {
                ticket,
                result: Err(why),
            },
        };
        self.reply(place, event);
    }

    fn reply(&mut self, place: usize, event: Event) {
        let wait = self.span(self.plan.noise.answer_ms);
        self.post(wait, place, event);
    }

    /// Feeds an engine the segments from this number on.
    pub(in crate::world) fn pbft_feed(&mut self, place: usize, mut from: u64) {
        let host = &self.places[place].pbft;
        let mut segments = host.read(from);
        if segments.is_empty() && self.now >= host.fed_ms + PAUSE_MS {
            segments = self.download(place, from).unwrap_or_default();
        }
        if self.store.views[0].is_forged() && !segments.is_empty() {
            segments.truncate(1);
            self.follow_branch(place, from, &segments[0]);
            self.news(place);
        }
        // An engine pauses at each handover. It gets the rest from the next read.
        if !segments.is_empty() {
            self.places[place].pbft.fed_ms = self.now;
            self.feed(place, Event::Segments { from, segments });
            self.pbft_follow(place);
            let instance = self.places[place].pbft.instance.as_ref();
            let primary = instance.map(|it| it.replica.primary_id().clone());
            self.feed(place, Event::Primary(primary));
            from = self.places[place]
                .engine()
                .map_or(u64::MAX, |it| it.position() + 1);
        }
        // A real node polls all the time, which has an effect only while it lacks a handover.
        if from <= self.latest_base().number
            && !std::mem::replace(&mut self.places[place].feed_due, true)
        {
            self.schedule(PAUSE_MS / 5, Due::Feed(place, self.places[place].life));
        }
    }

    /// Fetches the segments up to a handover that enough peers vouch for from a peer's journal.
    fn download(&self, place: usize, from: u64) -> Option<Vec<Vec<u8>>> {
        let peers = (0..self.places.len())
            .filter(|it| self.is_linked(place, *it) && self.is_linked(*it, place))
            .map(|it| &self.places[it])
            .filter(|it| it.paused.is_none() && it.pbft.base.is_some());
        // Twins have one voice.
        let peers: std::collections::BTreeMap<_, _> = peers.map(|it| (it.member, it)).collect();
        let bases: Vec<_> = peers.values().filter_map(|it| it.pbft.base).collect();
        let base = vouched_handover(&bases, self.rules(), None)?;
        let peer = peers.values().find(|it| it.pbft.base == Some(base))?;
        let missing = from as usize - 1..base.number as usize;
        Some(peer.journal.segments.get(missing)?.to_vec())
    }
}
