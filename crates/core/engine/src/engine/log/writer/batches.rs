//! Finds out whether a batch is due, and has it signed and written.

use quorate_protocol::segment::pack;
use quorate_protocol::statement::{BatchBody, SignedHead};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{Batch, LogBatch, SignedStatement, Supports};

use super::backlog::Scope;
use super::{HEAD_EVERY_MS, UnsignedBatch, message};
use crate::api::{Now, Ticket, Written};
use crate::engine::votes::evaluate::earlier;
use crate::engine::votes::spreading::BUSY;
use crate::engine::{Engine, Pending, Timer};

/// How long votes usually wait for the heads that bring the log's time up to the clocks.
const USUAL_HEADS_MS: u64 = 250;

/// How long votes wait for those heads at most.
const LONGEST_HEADS_MS: u64 = 1_000;

/// Records that there was nothing to write or sign. That stays true until one of these values
/// changes or the time has come.
pub(super) struct Rests {
    position: u64,
    arrived: u64,
    /// Heads that were heard, where they tell whether it is time.
    heard: Option<u64>,
    until_mono: u64,
}

/// What calls for the next batch.
struct Due {
    /// When this node writes its own business.
    own_mono: Option<u64>,
    /// When it writes everything, as the writer or in a takeover.
    all_mono: Option<u64>,
    /// Whether a deadline or a settle window waits for the log's time to advance.
    rings: bool,
    /// Whether votes wait for fresh heads.
    lags: bool,
}

/// How long votes wait for fresh heads while the log's time lags by `lag_ms`. They wait longer if
/// dating them back by that much would put their deadline at risk.
fn wait_for_heads(lag_ms: u64, timeout_ms: u64) -> u64 {
    match lag_ms > timeout_ms / 2 {
        true => (timeout_ms / 4).clamp(USUAL_HEADS_MS, LONGEST_HEADS_MS),
        false => USUAL_HEADS_MS,
    }
}

impl Engine {
    /// Queues this trustee's request, approval or stop for the log.
    pub(crate) fn write_request(&mut self, now: Now, said: Said) {
        // Without PBFT, this node could lose every race for the next segment against a busy writer.
        let competes =
            self.writer.primary.is_none() && !self.writes() && self.admission.in_progress() >= BUSY;
        match said {
            Said::Request(signed) if competes => {
                let batch = Batch {
                    requests: vec![signed.clone()],
                    ..Batch::default()
                };
                self.tell(self.writer.first.clone().as_slice(), batch);
                let left_ms = 2 * self.stagger_ms();
                self.writer.backlog.put_passed_on(now, signed, left_ms);
            }
            said => self.writer.backlog.put(now, said),
        }
    }

    /// Writes pending messages or advances the log's time, if that is due.
    pub(crate) fn write_log(&mut self, now: Now) {
        if self.writer.left || self.is_stopped() || !self.is_live() || self.rests(now) {
            return;
        }
        self.tell_head(now);
        self.writer.rests = None;
        self.writer.flights.expire(now);
        let paced_mono = self.paced_mono();
        if paced_mono > now.mono_ms {
            return self.wake_log(now, Some(paced_mono));
        }
        // A log that continues an older one starts only when t members agree on where that one
        // ended.
        let begins = self.position() == 0 && self.state.revision() > 0;
        if begins && self.writer.holders().count() < self.state.rules().threshold() {
            return self.wake_log(now, None);
        }
        self.writer.backlog.keep_wanted(&self.state);
        let heads = self.writer.heads.values();
        let news = heads.filter(|head| self.state.wants_head(&head.node_id, &head.body));
        let news = Vec::from_iter(news.cloned());
        let due = self.due(now, &news);
        let has_come = |at: Option<u64>| at.is_some_and(|at| at <= now.mono_ms);
        if !has_come(due.all_mono) && !has_come(due.own_mono) {
            return self.rest(now, &due);
        }
        // Without PBFT, any batch makes this node the writer.
        let scope = if has_come(due.all_mono) || self.writes() || self.writer.primary.is_none() {
            self.writer.wrote_all_mono = now.mono_ms;
            Scope::All {
                opens_mono: self.opens_mono(),
            }
        } else {
            Scope::Own
        };
        // Every node has to verify the heads, so they go in only if the earlier ones do not suffice.
        let state = &self.state;
        let is_stale = state.certain_ms().is_none_or(|at_ms| at_ms < now.wall_ms);
        let needs_heads =
            is_stale || state.awaits_holders() || due.rings && !state.would_ring(now.wall_ms, &[]);
        self.begin_batch(now, if needs_heads { news } else { Vec::new() }, scope);
    }

    /// `news` has the heads that the log lacks.
    fn due(&self, now: Now, news: &[SignedHead]) -> Due {
        let Self { state, writer, .. } = self;
        // A node that is not first in turn gives the writer time to act.
        let patience_ms = self.patience(now);
        let rings = state.would_ring(now.wall_ms.saturating_sub(patience_ms), news);
        // Votes that are written while the log's time lags can be dated back by the next writer.
        let log_ms = state.time_by(now.wall_ms, news);
        let lags =
            state.is_ahead(now.wall_ms, log_ms) && writer.backlog.has_first_votes(state, now);
        let mut wait_ms = patience_ms;
        if lags {
            wait_ms += wait_for_heads(
                now.wall_ms.saturating_sub(log_ms),
                state.rules().vote_timeout_ms(),
            );
        }
        let oldest = writer
            .backlog
            .oldest(state, now, &writer.flights, self.opens_mono());
        let for_messages = oldest.shared_mono.map(|since| since + wait_ms);
        let for_time = if !writer.flights.is_empty() {
            // The votes on their way may reach a threshold, and their ballot then needs a later
            // segment. For everything else, the batches on their way may be enough.
            writer.settles_mono
        } else if rings {
            Some(now.mono_ms)
        } else {
            // Even an empty batch compares the last writer's dates with a second clock, processes
            // some overdue ballots, and carries the heads for which new rules wait.
            let is_needed = state.awaits_another_clock(&self.config.node_id)
                || state.has_overdue()
                || state.would_enact(news);
            if is_needed {
                Some(self.stalled_mono())
            } else {
                None
            }
        };
        let all_mono = earlier(for_messages, for_time);
        Due {
            own_mono: oldest.own_mono,
            all_mono: all_mono.map(|at| at.max(self.next_takeover_mono(now))),
            rings,
            lags,
        }
    }

    /// From when on this node takes the log for stalled.
    fn stalled_mono(&self) -> u64 {
        self.writer.reads_mono[0] + self.turn_ms()
    }

    /// Notes until when there is nothing to write.
    fn rest(&mut self, now: Now, due: &Due) {
        let state = &self.state;
        let patience_ms = self.patience(now);
        let passed_ms = state.time_ms().min(now.wall_ms.saturating_sub(patience_ms));
        // When the alarm is due, each node signs a head with its clock if that is needed, and then
        // writes in its turn.
        let alarm = state
            .next_alarm_ms(passed_ms)
            .map(|at_ms| match at_ms > now.wall_ms {
                true => (at_ms - now.wall_ms).saturating_add(patience_ms),
                false => (at_ms + patience_ms).saturating_sub(now.wall_ms).max(50),
            });
        let head_alarm = state.next_alarm_ms(self.head_lasts_ms());
        let head_alarm = head_alarm.filter(|at_ms| *at_ms > now.wall_ms);
        let alarm = earlier(alarm, head_alarm.map(|at_ms| at_ms - now.wall_ms));
        let alarm_mono = alarm.map(|in_ms| now.mono_ms.saturating_add(in_ms));
        let mut next = earlier(earlier(due.own_mono, due.all_mono), alarm_mono);
        // The patience is shorter once the log has stalled.
        let stalled_mono = self.stalled_mono();
        if stalled_mono > now.mono_ms {
            next = next.map(|at| at.min(stalled_mono));
        }
        let certain_ms = state.certain_ms().unwrap_or(0).min(state.time_ms());
        let has_rung = state
            .next_alarm_ms(certain_ms)
            .is_some_and(|at_ms| at_ms <= now.wall_ms);
        self.writer.rests = Some(Rests {
            position: self.position(),
            arrived: self.writer.backlog.arrived,
            heard: (due.lags || state.awaits_holders() || has_rung).then_some(self.writer.heard),
            until_mono: earlier(next, self.upkeep_mono()).unwrap_or(0),
        });
        self.wake_log(now, next);
    }

    /// When the next regular head is due, or a batch is given up.
    fn upkeep_mono(&self) -> Option<u64> {
        let head_mono = self.writer.told_mono.map(|at| at + HEAD_EVERY_MS);
        earlier(head_mono, self.writer.flights.expiry_mono())
    }

    fn rests(&self, now: Now) -> bool {
        let writer = &self.writer;
        let rests = writer.rests.as_ref().is_some_and(|rests| {
            now.mono_ms < rests.until_mono
                && rests.position == self.position()
                && rests.arrived == writer.backlog.arrived
                && rests.heard.is_none_or(|heard| heard == writer.heard)
        });
        rests && !writer.tells
    }

    fn wake_log(&mut self, now: Now, at: Option<u64>) {
        if let Some(at) = earlier(at, self.upkeep_mono()) {
            self.timers.wake_at(Timer::Log, at.max(now.mono_ms + 1));
        }
    }

    fn begin_batch(&mut self, now: Now, heads: Vec<SignedHead>, scope: Scope) {
        let settles_mono = now.mono_ms + self.window_ms();
        let writer = &mut self.writer;
        let mut messages = Vec::from_iter(
            heads
                .into_iter()
                .map(|head| message(Said::Head(head.signed))),
        );
        messages.extend(
            writer
                .backlog
                .batch(&self.state, now, &writer.flights, scope),
        );
        let mut said = messages.iter().filter_map(|message| message.said.as_ref());
        writer.settles_mono.take_if(|at| *at <= now.mono_ms);
        if said.clone().any(|said| matches!(said, Said::Vote(_))) {
            writer.settles_mono = Some(settles_mono);
        }
        if said.any(|said| matches!(said, Said::Boot(_))) {
            messages.push(message(Said::Supports(Supports {
                generation: self.generation,
                protocol: *self.config.speaks.end(),
            })));
        }
        let (messages, messages_digest) = pack(messages);
        let id = writer.flights.next_id();
        let batch = UnsignedBatch {
            id,
            time_ms: now.wall_ms,
            messages,
            own_votes: writer.backlog.votes_in(id, &self.config.node_id),
        };
        writer.wrote_mono = now.mono_ms;
        writer
            .flights
            .begin(now, messages_digest, writer.primary.is_some());
        let body = BatchBody {
            time_ms: now.wall_ms,
            messages_digest,
            submits: false,
        };
        let rules = self.state.rules().clone();
        self.sign(now, |_| Pending::SignBatch(batch), &rules, &body);
        self.wake_log(now, None);
    }

    pub(crate) fn batch_signed(
        &mut self,
        now: Now,
        batch: UnsignedBatch,
        result: Result<SignedStatement, String>,
    ) {
        self.writer.rests = None;
        let Ok(taker) = result else {
            return self.writer.flights.failed(now, batch.id);
        };
        if !self.writer.flights.has(batch.id) {
            return;
        }
        let signed = LogBatch {
            messages: batch.messages,
            taker: Some(taker),
        };
        let Some(permit) = self.permit_for_store(signed, &batch.own_votes) else {
            // The next batch has the same messages, without the withheld votes.
            return self.writer.flights.discard_unsigned();
        };
        self.writer.flights.signed(now, batch.id);
        self.send_to_store(now, Pending::Write(batch.id), permit, batch.time_ms);
    }

    /// The store's answer to a batch.
    pub(crate) fn written(&mut self, now: Now, ticket: Ticket, result: Result<Written, String>) {
        let Some(asked) = self.tickets.redeem(ticket) else {
            return;
        };
        let Pending::Write(batch) = asked.what else {
            return;
        };
        match result {
            // The store is not trusted, so the messages stay queued until this node reads them
            // back. A vote could otherwise be lost.
            Ok(Written::Here) => {
                let took_ms = now.mono_ms.saturating_sub(asked.mono_ms);
                return self.writer.latency.note(now, took_ms);
            }
            // The segment that has taken the place ends the batch.
            Ok(Written::Taken) => return,
            Ok(Written::Short { last }) => self.is_short(last, asked.position),
            Err(why) => self.store_is_away(&why),
        }
        self.writer.flights.failed(now, batch);
        self.writer.rests = None;
    }
}
