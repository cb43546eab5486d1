//! Starts the engine. It replays the stored log, catches up with the store, compares boot
//! generations, and writes the next generation to the log.
//!
//! | finding | meaning | action |
//! |---|---|---|
//! | The store ends before this node's copy of the log. | The store was rolled back. | Raise STORE_ROLLBACK and restore the missing segments. |
//! | The log has a higher generation than the journal. | The journal was lost or restored. | Quarantine: sign no votes or outcomes for the longest vote timeout + 4 × skew, adopt the votes in the log, and withdraw all approvals. |
//! | The journal's acknowledged generation is higher than the one in use. | The node stopped during a quarantine, or the journal is a backup. | Quarantine, whatever the log shows. |
//! | The log has a vote of these keys, but the journal has never been in service. | The journal was lost. | Quarantine. |
//! | The journal is new, and the trustee had other keys before. | The journal was lost with those keys. | Start without waiting. |
//! | None of these. | This is a normal restart. | Start without waiting. |
//!
//! A lost or restored journal may also lack stops, which `requests/losses.rs` protects.

use std::sync::Arc;

use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::recency::Recency;
use quorate_protocol::statement::{BootBody, parse};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::{Domain, Rules, TxId, wire};

use crate::api::{Alert, ChainAsk, Effect, JournalEntry, Now, Record, Ticket};
use crate::engine::local::Journal;
use crate::engine::votes::clients::Call;
use crate::engine::{Engine, Pending, Signing, Timer, WATCHED_AFTERWARDS};

/// A quarantine is not extended for a vote that is dated further ahead than this.
const MOST_AHEAD_MS: u64 = 24 * 3_600_000;

/// How long an unanswered start-up question is waited for, in milliseconds.
const RETRY_MS: u64 = 1_000;

/// How far the start has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// What this node has kept is read.
    Kept,
    /// The head of the log was asked for.
    AskedHead,
    /// Segments up to this number are awaited.
    CatchingUp(u64),
    /// The boot generation is on its way into the log.
    Booting,
    /// The node is in service.
    InService,
}

impl Engine {
    /// Goes on with the start; called again until the node is in service.
    pub(crate) fn start(&mut self, now: Now) {
        if self.phase == Phase::Kept {
            // A backup is recognised at once, so that an operator who resumes early does so only once.
            let is_old = self.durable.acknowledged > self.durable.generation;
            if is_old && self.gate.kept.quarantine.is_none() {
                self.note_loss(now);
            }
            self.drop_discarded_mark();
        }
        match self.phase {
            Phase::Kept | Phase::AskedHead => {
                self.begin_log();
                self.phase = Phase::AskedHead;
                let ticket = self.ask(now, Pending::FirstHead);
                self.out.push(Effect::ReadHead { ticket });
                self.timers.wake_at(Timer::Start, now.mono_ms + RETRY_MS);
            }
            Phase::Booting => self.put_boot(now),
            Phase::CatchingUp(_) | Phase::InService => {}
        }
    }

    /// Asks for the head again, because the end of the previous store says nothing about the log.
    pub(crate) fn ask_for_the_head_again(&mut self, now: Now) {
        if matches!(self.phase, Phase::AskedHead | Phase::CatchingUp(_)) {
            self.tickets.cancel_first_head();
            self.phase = Phase::AskedHead;
            self.start(now);
        }
    }

    /// Whether all that this node has kept was read: only then does it know where the log is.
    pub fn has_replayed(&self) -> bool {
        self.phase != Phase::Kept
    }

    pub(crate) fn head(&mut self, now: Now, ticket: Ticket, result: Result<u64, String>) {
        let Some(asked) = self.tickets.redeem(ticket) else {
            return;
        };
        if let Ok(head) = result {
            self.is_short(head, asked.position);
        }
        if matches!(asked.what, Pending::FirstHead)
            && let Ok(head) = result
            && self.phase == Phase::AskedHead
        {
            self.phase = Phase::CatchingUp(head.max(self.position()));
            self.timers.unset(Timer::Start);
            // Those that were asked before may never be answered.
            self.tickets.cancel_first_head();
            self.caught_up(now);
        }
    }

    /// Called after segments were read: starts to boot once the head is reached.
    pub(crate) fn caught_up(&mut self, now: Now) {
        let Phase::CatchingUp(head) = self.phase else {
            return;
        };
        // Only the whole log shows the latest generation. Without that generation, this node could
        // miss that its journal is old, and contradict votes that it has forgotten.
        if self.position() < head || !self.check_handover_segment() || self.is_early() {
            return;
        }
        self.stop_if_removed();
        if let Some(lost_ms) = self.outdated_ms() {
            // No new wait begins here, because the keys may be new or the timeout may have grown.
            let reached_ms = now.wall_ms.max(self.state.time_ms());
            // The clock may have been far ahead since the loss.
            let lost_ms = lost_ms.min(self.state.time_ms());
            self.votes_from_ms = reached_ms.min(lost_ms.saturating_add(self.quarantine_ms()));
        }
        let quarantined_as = self.gate.kept.quarantine;
        if self.durable.generation == 0 && quarantined_as.is_none() && self.has_rejoined() {
            self.note_loss(now);
        }
        let in_log = self
            .state
            .member(&self.config.node_id)
            .map_or(0, |member| member.generation);
        let known = in_log.max(self.durable.acknowledged);
        // This journal may lack the votes of a later generation, so this node could sign a second
        // choice and be banned.
        if known > self.durable.generation && self.signing == Signing::Open {
            let is_restart = quarantined_as.is_some_and(|generation| generation >= in_log);
            match is_restart {
                true => self.wait_in_quarantine(now),
                false => self.quarantine(now),
            }
        }
        self.generation = known.max(self.durable.generation).saturating_add(1);
        // The journal keeps its old generation while in quarantine: a node that
        // stops meanwhile starts the whole wait again. A removed node keeps it too, because only an
        // unused journal shows a lost disk when the trustee joins again.
        if !matches!(self.signing, Signing::Quarantined { .. }) && !self.has_left_rules() {
            self.persist(Record::Generation {
                generation: self.generation,
                acknowledged: self.durable.acknowledged,
            });
        }
        self.phase = Phase::Booting;
        self.judge_clock();
        self.put_boot(now);
        self.welcome_members();
        self.learn_habits();
        self.timers.wake_by(Timer::Members, now.mono_ms);
        self.follow_ballots(now);
    }

    /// Whether the log has a vote of these keys, although this journal has never been in service. The
    /// generations can hide that loss: a first start on a log that lagged takes the lost journal's
    /// generation, and after a crash the node mistakes that journal's boot for its own.
    fn has_voted_with_another_journal(&self) -> bool {
        let own = self.state.member(&self.config.node_id);
        self.durable.generation > 0
            && self.durable.acknowledged == 0
            && own.is_some_and(|own| own.latest_vote_ms > 0)
            && !self.has_rejoined()
    }

    /// Whether this trustee was a member before its present keys joined the rules.
    fn has_rejoined(&self) -> bool {
        let own = &self.config.node_id;
        let current = self.state.rules();
        let history = current.history();
        let mut earlier = history.skip_while(|rules| rules.keeps(current, own));
        current.is_member(own) && earlier.any(|rules| rules.is_member(own))
    }

    /// Begins to follow every ballot that has not ended or that the chain may still undo.
    pub(crate) fn follow_ballots(&mut self, now: Now) {
        let (finished, unfinished): (Vec<&Ballot>, Vec<&Ballot>) = self
            .state
            .ballots()
            .partition(|ballot| is_final(ballot.state) && ballot.is_proven() && ballot.roll_called);
        // The latest of those that were concluded are watched for a reorganisation.
        let mut watched: Vec<_> = finished
            .into_iter()
            .filter(|ballot| ballot.reservation.is_some())
            .collect();
        watched.sort_by_key(|ballot| Recency::of(ballot));
        let from = watched.len().saturating_sub(WATCHED_AFTERWARDS);
        let news = watched[from..].iter().chain(&unfinished);
        let news: Vec<_> = news.map(|ballot| ballot.tx_id.clone()).collect();
        for tx_id in news {
            self.local(now, &tx_id);
            self.touch(&tx_id);
            let ballot = self.state.ballot(&tx_id);
            if ballot.is_some_and(|ballot| ballot.round > 1) {
                self.watch_neighbours(now, &tx_id);
            }
        }
        self.watch_collected(now);
    }

    fn put_boot(&mut self, now: Now) {
        if matches!(self.signing, Signing::Stopped(_)) {
            return;
        }
        self.store_quarantine();
        let body = BootBody {
            generation: self.generation,
            time_ms: now.wall_ms,
        };
        let rules = self.state.rules().clone();
        self.sign(now, |_| Pending::SignBoot, &rules, &body);
        self.timers.wake_at(
            Timer::Start,
            now.mono_ms + RETRY_MS.max(2 * self.stagger_ms()),
        );
    }

    pub(crate) fn boot_signed(&mut self, now: Now, boot: wire::SignedStatement) {
        if self.phase == Phase::Booting && !matches!(self.signing, Signing::Stopped(_)) {
            self.boots.push(boot.statement.clone());
            self.writer.backlog.put(now, Said::Boot(boot));
        }
    }

    /// The longest vote lifetime, plus twice the skew for votes that were signed elsewhere, plus
    /// one millisecond.
    fn quarantine_ms(&self) -> u64 {
        let rules = self.state.rules();
        self.longest_lifetime_ms(rules) + 2 * rules.clock_skew_ms() + 1
    }

    /// Handles a journal that has turned out to be lost or out of date.
    fn quarantine(&mut self, now: Now) {
        self.note_loss(now);
        self.wait_in_quarantine(now);
        // A node that is in service writes no further boot.
        if self.is_in_service() {
            self.store_quarantine();
            self.mark_loss(now);
        }
    }

    /// Keeps [`Record::Quarantine`] up to date.
    fn store_quarantine(&mut self) {
        let is_quarantined = matches!(self.signing, Signing::Quarantined { .. });
        let generation = is_quarantined.then_some(self.generation);
        if self.gate.kept.quarantine != generation {
            self.gate.kept.quarantine = generation;
            self.persist(Record::Quarantine(generation));
        }
    }

    /// Stops signing votes and outcomes until a second choice could no longer count as double
    /// voting.
    fn wait_in_quarantine(&mut self, now: Now) {
        let wait = self.quarantine_ms_from(now);
        let wall_ms = now.wall_ms + wait;
        let mono_ms = now.mono_ms + wait;
        self.signing = Signing::Quarantined { wall_ms, mono_ms };
        self.mark_journal_as_old();
        self.alert(Alert::Quarantine { until_ms: wall_ms });
        self.timers.wake_at(Timer::Quarantine, mono_ms);
    }

    /// The length of a quarantine that begins now.
    fn quarantine_ms_from(&self, now: Now) -> u64 {
        // With a clock that was ahead, this node may have dated a vote ahead.
        let own = self.state.member(&self.config.node_id);
        let ahead_ms = own.map_or(0, |own| own.latest_vote_ms.saturating_sub(now.wall_ms));
        self.quarantine_ms()
            + if ahead_ms > MOST_AHEAD_MS {
                0
            } else {
                ahead_ms
            }
    }

    /// Begins a quarantine again if a wrong clock has made its rest longer than a whole new one. This
    /// is what a restart would do. The peers must have confirmed the clock.
    pub(crate) fn correct_quarantine(&mut self, now: Now) {
        let longest_ms = self.quarantine_ms_from(now) + 2 * self.state.rules().clock_skew_ms();
        if let Signing::Quarantined { wall_ms, mono_ms } = self.signing
            && (wall_ms > now.wall_ms + longest_ms || mono_ms > now.mono_ms + longest_ms)
        {
            self.wait_in_quarantine(now);
        }
    }

    /// Makes a quarantine durable. After a restart the log may no longer show its reason, for
    /// example because the store was rolled back.
    fn mark_journal_as_old(&mut self) {
        let generation = match self.phase {
            Phase::InService => self.generation,
            _ => self.durable.generation,
        };
        self.persist(Record::Generation {
            generation,
            acknowledged: self.durable.acknowledged.max(generation.saturating_add(1)),
        });
    }

    /// The rules that the node started with count too, because the log may have been rolled back.
    fn longest_lifetime_ms(&self, in_log: &Arc<Rules>) -> u64 {
        let longest = |rules: &Arc<Rules>| rules.longest_vote_lifetime_ms(&self.config.node_id);
        longest(in_log).max(longest(&self.config.rules))
    }

    /// Extends a quarantine if the epoch after `before` has a longer vote lifetime. The store may
    /// have withheld that epoch at the start, so the lost journal may have held votes from it.
    pub(crate) fn extend_quarantine(&mut self, before: &Arc<Rules>) {
        let longest_ms = self.longest_lifetime_ms(self.state.rules());
        let more_ms = longest_ms.saturating_sub(self.longest_lifetime_ms(before));
        if let Signing::Quarantined { wall_ms, mono_ms } = &mut self.signing {
            *wall_ms += more_ms;
            *mono_ms += more_ms;
        }
    }

    /// Handles a boot of this trustee in the log. Two machines with the same keys may ask for the
    /// same generation, so the statement's bytes tell whose boot it is.
    pub(crate) fn booted(&mut self, now: Now, generation: u64, statement: &[u8]) {
        let ours = self.boots.iter().any(|boot| boot == statement);
        // PBFT can order the boot of a dead process after ours. That process is not a newer one.
        let dated = |boot: &[u8]| parse::<BootBody>(boot).ok().map(|(_, body)| body.time_ms);
        let is_older = dated(statement) < self.boots.first().and_then(|boot| dated(boot));
        if is_older && !ours && generation >= self.generation && !self.is_stopped() {
            self.phase = Phase::Booting;
        }
        if self.phase == Phase::Booting && ours {
            self.phase = Phase::InService;
            self.timers.unset(Timer::Start);
            match self.signing == Signing::Open && self.has_voted_with_another_journal() {
                true => self.quarantine(now),
                false => self.mark_loss(now),
            }
            self.honour_old_loss();
            // What could not be done before it was in service is done now.
            self.touched.extend(self.locals.keys().cloned());
            self.review_requests(now);
            self.durable.acknowledged = generation;
            if self.signing == Signing::Open {
                self.persist(Record::Generation {
                    generation,
                    acknowledged: generation,
                });
            }
        } else if self.phase == Phase::Booting && !ours && generation >= self.generation {
            // The boot is from another machine, or from this one before a crash, whose guard may
            // have votes that ours lacks. Take the next generation, which stops the other process.
            self.generation = generation.saturating_add(1);
            if self.signing == Signing::Open {
                self.quarantine(now);
            }
            self.put_boot(now);
        } else if self.phase == Phase::InService && !ours && generation >= self.generation {
            // Two processes have separate sign guards, so together they could sign two choices or
            // two outcomes for one transaction.
            self.signing = Signing::Stopped(format!(
                "another process has started with this trustee's keys (boot generation \
                 {generation}): stop one of the two processes"
            ));
            self.alert(Alert::NewerSelf { generation });
        }
    }

    pub(crate) fn end_quarantine(&mut self, now: Now) {
        let Signing::Quarantined { wall_ms, mono_ms } = self.signing else {
            return;
        };
        // Both clocks must have reached the end, because a jump of the wall clock alone would end
        // the wait while a forgotten vote can still be recorded.
        let wall = wall_ms.saturating_sub(now.wall_ms);
        let left_ms = wall.max(mono_ms.saturating_sub(now.mono_ms));
        if left_ms > 0 {
            // The wall clock may be put right before that.
            let nap = left_ms.min(crate::engine::LONGEST_NAP_MS);
            self.timers.wake_at(Timer::Quarantine, now.mono_ms + nap);
            return;
        }
        self.signing = Signing::Open;
        // The log's time limits the wait of a node whose clock is far ahead and is corrected later.
        self.votes_from_ms = wall_ms.min(self.state.time_ms().saturating_add(self.quarantine_ms()));
        self.persist(Record::Generation {
            generation: self.generation,
            acknowledged: self.durable.acknowledged,
        });
        self.store_quarantine();
        self.reconsider(now);
    }

    /// Stops signing, because this node's history conflicts with the log that it reads now.
    pub(crate) fn stop_for_rollback(&mut self, detail: String) {
        self.signing = Signing::Stopped(format!("STORE_ROLLBACK: {detail}"));
        self.alert(Alert::StoreRollback { detail });
        // Also drop the signatures and sends that this event has already queued.
        self.out.retain(|effect| {
            let acts = matches!(
                effect,
                Effect::Sign {
                    domain: Domain::Vote
                        | Domain::Decision
                        | Domain::Abort
                        | Domain::Observation
                        | Domain::Report,
                    ..
                } | Effect::Chain {
                    ask: ChainAsk::Deliver(_),
                    ..
                }
            );
            !acts
        });
    }

    /// Tells the driver whom not to speak with, as the log has it.
    fn welcome_members(&mut self) {
        let own = &self.config.node_id;
        let unwelcome: Vec<_> = self
            .state
            .rules()
            .members()
            .map(|member| member.node_id.clone())
            .filter(|node_id| {
                let accused_by_us = self
                    .state
                    .member(node_id)
                    .is_some_and(|state| state.accusations.contains_key(own));
                accused_by_us || self.state.is_banned(node_id)
            })
            .collect();
        for node_id in unwelcome {
            self.refuse(&node_id, wire::GoodbyeReason::Banned, "banned");
        }
    }

    /// The journal's answer about one transaction.
    pub(crate) fn found(&mut self, now: Now, ticket: Ticket, entry: JournalEntry) {
        let Some(Pending::Lookup(tx_id)) = self.tickets.redeem(ticket).map(|asked| asked.what)
        else {
            return;
        };
        let Some(local) = self.locals.get_mut(&tx_id) else {
            return;
        };
        // An earlier lookup may be older than the guard, and its answer would erase a choice that
        // this node has signed since.
        if local.journal != Journal::Asked(ticket) {
            return;
        }
        local.journal = Journal::Known;
        let guarded = entry.guard.is_some();
        local.guard = entry.guard;
        local.outcome = entry.outcome;
        local.last_nonce = entry.last_nonce;
        local.has_promised |= entry.has_promised;
        local.end_persisted = entry.ended.is_some();
        let parked = std::mem::take(&mut local.parked);
        for request in parked.keys() {
            self.calls.remove(request);
        }
        if let Some(state) = entry.ended
            && self.state.ballot(&tx_id).is_none()
        {
            let is_watched = self.last_collected.contains(&tx_id)
                || parked.is_empty() && self.state.observable(&tx_id).is_some();
            // Finished and forgotten by the log: it never starts again.
            for (request, _) in parked {
                self.reject_closed(request, &tx_id, state);
            }
            match is_watched {
                true => self.touch(&tx_id),
                false => self.drop_local(&tx_id),
            }
            return;
        }
        self.doubt_the_guard(now, &tx_id, guarded);
        for (request, submit) in parked {
            self.submit(now, Call::New(request), submit);
        }
        self.touch(&tx_id);
    }

    /// Starts a quarantine if the log has a recent vote of this trustee that the guard lacks.
    /// Another process signed that vote, or the journal was restored from a backup, so the guard
    /// may lack other votes too.
    fn doubt_the_guard(&mut self, now: Now, tx_id: &TxId, guarded: bool) {
        let Some(vote) = self.own_recorded(tx_id) else {
            return;
        };
        let age_ms = now.wall_ms.saturating_sub(vote.body.time_ms);
        let young = age_ms <= self.longest_lifetime_ms(self.state.rules());
        if !guarded && young && self.signing == Signing::Open {
            self.quarantine(now);
        }
    }
}
