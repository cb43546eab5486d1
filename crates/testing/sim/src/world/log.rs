//! Simulates reading and writing the replicated log. The store only keeps segments in order, and
//! each node derives the state itself. The invariants see the state of the store's own log. If the
//! store is rolled back, the nodes restore the missing segments.

use prost::Message as _;
use quorate_engine::{Event, Ticket, Written};
use quorate_protocol::segment::{Head, compose};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BoardEntry, BoardOp, LogBatch};
use quorate_testkit::messages_of;

use super::effects::REPLY_MS;
use super::pbft::{Call, Input};
use super::{Due, World, mix};
use crate::plan::{Disk, Forgery};
use crate::world::happening::Happening;

/// How long a node is down that has left its log.
const LEFT_MS: u64 = 1_000;

/// What reaches the store.
#[derive(Debug)]
pub(super) enum Turn {
    /// A segment for this number; without a ticket nobody waits for an answer.
    Write {
        ticket: Option<Ticket>,
        number: u64,
        segment: Vec<u8>,
    },
    /// What a node holds, and up to where t members hold the same.
    PutBack { segments: Vec<Vec<u8>>, held: u64 },
}

impl World {
    pub(super) fn log_write(
        &mut self,
        place: usize,
        ticket: Ticket,
        head: Head,
        batch: &LogBatch,
        time_ms: u64,
    ) {
        let late = self.places[place].lag_ms;
        let wait = self.span(self.plan.noise.store_ms) + self.lag(place) + late;
        if self.has_pbft() {
            let call = Call::Append(ticket, head.number + 1, batch.encode_to_vec().into());
            return self.pbft_post(wait, place, Input::Call(call));
        }
        let turn = Turn::Write {
            ticket: Some(ticket),
            number: head.number + 1,
            segment: compose(&head, batch, time_ms),
        };
        self.log_send(place, wait, turn);
    }

    fn log_send(&mut self, place: usize, wait: u64, turn: Turn) {
        let life = self.places[place].life;
        let turn = Box::new(turn);
        self.schedule(wait, Due::Store { place, life, turn });
    }

    pub(super) fn log_put_back(&mut self, place: usize, held: u64) {
        let segments = self.places[place].journal.segments.clone();
        let wait = self.span(self.plan.noise.store_ms) + self.lag(place);
        self.log_send(place, wait, Turn::PutBack { segments, held });
    }

    /// A node's copy has diverged from the log. The node discards it and restarts.
    pub(super) fn log_leave(&mut self, place: usize, after: u64) {
        self.places[place].journal.segments.truncate(after as usize);
        self.die(place, Disk::Kept, LEFT_MS);
    }

    /// Writes an operation of a liar or of operators directly to the log, in a member's name.
    pub(super) fn log_say(&mut self, place: usize, op: &BoardOp, time_ms: u64, wait: u64) {
        let Some(op) = &op.op else { return };
        let said = messages_of(op).into_iter().filter_map(|it| it.said);
        self.log_compose(place, said.collect(), time_ms, wait);
    }

    /// Writes a segment that no engine has made.
    pub(super) fn log_compose(&mut self, place: usize, said: Vec<Said>, time_ms: u64, wait: u64) {
        let view = self.places[place].view;
        let head = self.store.views[view].state().head();
        let member = self.places[place].member;
        let segment = self.store.views[view]
            .branch
            .cluster
            .segment(member, &head, said, time_ms);
        if self.has_pbft() {
            return self.pbft_inject(place, &segment);
        }
        let turn = Turn::Write {
            ticket: None,
            number: head.number + 1,
            segment,
        };
        match wait {
            0 => self.log_turn(place, self.places[place].life, turn),
            wait => self.log_send(place, wait, turn),
        }
    }

    /// Something reaches the store.
    pub(super) fn log_turn(&mut self, place: usize, life: u64, turn: Turn) {
        let member = self.places[place].member;
        let view = self.places[place].view;
        let away =
            self.faults.store_away(member, self.now) || self.chance(self.plan.noise.store_refuses);
        let (ticket, result) = match turn {
            Turn::PutBack { segments, held } => {
                if !away {
                    self.log_restore(view, &segments, held as usize);
                }
                return;
            }
            Turn::Write { ticket, .. } if away => {
                (ticket, Err("the store is unavailable".to_owned()))
            }
            Turn::Write {
                ticket,
                number,
                segment,
            } => {
                let before = self.store.views[view].log.len();
                let written = self.log_append(view, number, segment);
                self.copy_change(view, before);
                (ticket, Ok(written))
            }
        };
        let lost = !away
            && (self.faults.replies_lost(self.now) || self.chance(self.plan.noise.reply_lost));
        let Some(ticket) = ticket.filter(|_| self.places[place].life == life) else {
            return;
        };
        let (wait, result) = match lost {
            true => (REPLY_MS, Err("no reply came".to_owned())),
            false => (self.span(self.plan.noise.store_ms), result),
        };
        let wait = wait + self.lag(place);
        self.post(wait, place, Event::Written { ticket, result });
    }

    pub(super) fn log_append(&mut self, index: usize, number: u64, segment: Vec<u8>) -> Written {
        let view = &mut self.store.views[index];
        let last = view.kept as u64;
        if number <= last {
            return Written::Taken;
        }
        if number > last + 1 {
            return Written::Short { last };
        }
        let mut news = Vec::new();
        if view.kept < view.segments.len() {
            // A node that never read the lost segments overwrites them, so the log forks here.
            news = view.rebuild();
        }
        view.segments.push(segment.clone());
        view.kept += 1;
        let before_ms = view.state.time_ms();
        let entries = view.apply(&segment);
        // A segment of PBFT has several batches, so the time can go back and forth within it.
        let times = entries.iter().map(|entry| entry.time_ms);
        let times = [before_ms].into_iter().chain(times);
        view.turned_back |= !times.chain([view.state.time_ms()]).is_sorted();
        self.fingerprint = mix(self.fingerprint, self.store.views[index].state().time_ms());
        self.log_judge(index, &news);
        for entry in entries {
            self.store.views[index].log.push(entry.clone());
            self.judge(&Happening::Entry {
                view: index,
                entry: &entry,
            });
            for place in 0..self.places.len() {
                if self.places[place].view == index {
                    self.cue_entry(place, &entry);
                }
            }
        }
        let attempts = self.store.views[index].state.attempts();
        let earlier = attempts.partition_point(|it| it.segment < number);
        for attempt in &Vec::from(&attempts[earlier..]) {
            self.judge(&Happening::Accepted {
                view: index,
                attempt,
            });
        }
        self.log_news(index);
        Written::Here
    }

    fn log_restore(&mut self, index: usize, segments: &[Vec<u8>], held: usize) {
        let view = &mut self.store.views[index];
        let other = |(place, segment): (usize, &Vec<u8>)| view.segments[place] != *segment;
        let shared = segments.iter().enumerate().take(view.kept);
        let mut news = Vec::new();
        if shared.take(held).any(other) {
            for (place, segment) in segments.iter().enumerate().take(held) {
                match view.segments.get_mut(place) {
                    Some(there) => there.clone_from(segment),
                    None => view.segments.push(segment.clone()),
                }
            }
            view.kept = view.kept.max(held.min(segments.len()));
            view.segments.truncate(view.kept);
            news = view.rebuild();
        }
        for segment in segments.iter().skip(view.kept) {
            if view.segments.get(view.kept) != Some(segment) {
                break;
            }
            view.kept += 1;
        }
        self.log_judge(index, &news);
        self.log_news(index);
    }

    /// An engine asks where the log ends.
    pub(super) fn ask_head(&mut self, place: usize, ticket: Ticket, lag: u64) {
        let wait = 2 * self.span(self.plan.noise.store_ms) + lag;
        if self.has_pbft() {
            return self.pbft_post(wait, place, Input::Call(Call::Last(ticket)));
        }
        let result = match self.faults.store_away(self.places[place].member, self.now) {
            true => Err("the store is unavailable".into()),
            false => Ok(self.store.views[self.places[place].view].kept as u64),
        };
        self.post(wait, place, Event::Head { ticket, result });
        self.news(place);
    }

    /// A machine will read the log on.
    pub(super) fn news(&mut self, place: usize) {
        if self.places[place].feed_due || self.places[place].engine.is_none() {
            return;
        }
        self.places[place].feed_due = true;
        let late = self.faults.watch_late(self.places[place].member, self.now);
        let wait = self.span(self.plan.noise.watch_ms) + self.lag(place) + late;
        let life = self.places[place].life;
        self.schedule(wait, Due::Feed(place, life));
    }

    fn log_news(&mut self, view: usize) {
        for place in 0..self.places.len() {
            if self.places[place].view == view {
                self.news(place);
            }
        }
    }

    pub(super) fn log_feed(&mut self, index: usize, life: u64) {
        let place = &mut self.places[index];
        if place.life != life {
            return;
        }
        place.feed_due = false;
        let Some(engine) = &place.engine else { return };
        if self.faults.store_away(place.member, self.now) {
            // It reads again when the store is back.
            place.feed_due = true;
            self.schedule(500, Due::Feed(index, life));
            return;
        }
        if self.plan.pbft.is_some() {
            let from = engine.position() + 1;
            return self.pbft_feed(index, from);
        }
        let view = &self.store.views[place.view];
        let read = match self.faults.re_reads.remove(&index) {
            // What it has read already it gets once more.
            true => 0,
            false => engine.position() as usize,
        };
        let segments = view.segments[..view.kept]
            .get(read..)
            .unwrap_or_default()
            .to_vec();
        if !segments.is_empty() {
            let from = read as u64 + 1;
            let custody = engine.state().custody();
            self.feed(index, Event::Segments { from, segments });
            // An engine reads no further than to the end of an epoch at once.
            if self.places[index]
                .engine()
                .is_some_and(|it| it.state().custody() != custody)
            {
                self.log_feed(index, life);
            }
        }
    }

    /// Rolls the store back to an earlier snapshot.
    pub(super) fn log_roll_back(&mut self, segments: usize) {
        let view = &mut self.store.views[0];
        view.kept = view.kept.saturating_sub(segments);
    }

    /// From now on the store keeps two logs.
    pub(super) fn log_fork(&mut self, side: &[usize]) {
        if self.store.views.len() > 1 {
            return;
        }
        let view = self.store.views[0].clone();
        self.store.views.push(view);
        for place in &mut self.places {
            place.view = usize::from(side.contains(&place.member));
        }
    }

    /// The store shows what no member has written, or hides what one has.
    pub(super) fn log_forge(&mut self, what: Forgery) {
        let view = &mut self.store.views[0];
        let bytes = b"made up".to_vec();
        match what {
            Forgery::Deletion => self.log_roll_back(1),
            Forgery::Segment if view.kept == view.segments.len() => {
                let next = view.kept as u64 + 1;
                // A forged segment uses up a segment number, whatever it contains.
                let _ = self.log_append(0, next, bytes);
            }
            Forgery::Bytes if view.kept > 0 && view.kept == view.segments.len() => {
                view.segments[view.kept - 1] = bytes;
                let news = view.rebuild();
                self.log_judge(0, &news);
            }
            Forgery::Segment | Forgery::Bytes => {}
        }
    }

    fn log_judge(&mut self, view: usize, news: &[BoardEntry]) {
        for entry in news {
            self.judge(&Happening::Entry { view, entry });
        }
    }
}
