//! Signs this node's heads and compares them with those of other members. A head says how far a
//! member holds the log.
//!
//! A node signs a decision only once t members hold the segment that led to it. A node whose log
//! differs from that of t others abandons it, because nothing can have been decided on that branch.

use quorate_protocol::segment::Head;
use quorate_protocol::statement::{self, HeadBody, SignedHead};
use quorate_protocol::wire::{self, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use crate::api::{Alert, Effect, Now};
use crate::engine::log::writer::{HEAD_EVERY_MS, RETRY_MS};
use crate::engine::peers::mesh::Worth;
use crate::engine::votes::spreading::batch_of_heads;
use crate::engine::{Engine, Pending, Signing, Timer};

impl Engine {
    /// A ballot has come to where decisions or aborts are signed.
    pub(crate) fn decided_here(&mut self, tx_id: &TxId) {
        let number = self.position();
        if let Some(local) = self.locals.get_mut(tx_id) {
            local.decided_at = Some(number);
        }
        self.writer.tells = true;
    }

    /// Signs a head as soon as possible, because others wait until t members hold the log.
    pub(crate) fn tell_head_soon(&mut self) {
        self.writer.tells = true;
    }

    /// Up to which segment t members hold this node's log, by their last heads; 0 while fewer
    /// have said so.
    pub fn committed(&self) -> u64 {
        let threshold = self.state.rules().threshold();
        self.writer.held_by(threshold).unwrap_or(0)
    }

    /// Whether the head of a member that is not banned shows another log.
    pub(crate) fn knows_a_fork(&self) -> bool {
        self.writer
            .apart
            .iter()
            .any(|member| !self.state.is_banned(member))
    }

    /// Up to which segment all members hold this node's log.
    pub(crate) fn held_by_all(&self) -> u64 {
        self.writer.held_by(self.state.rules().total()).unwrap_or(0)
    }

    /// The latest head beyond this node's own that N − t + 1 other members, or all of them, have
    /// signed. Fewer members must not be able to lead this node away from an honest store, and that
    /// many could block every ballot anyway.
    pub fn head_of_others(&self) -> Option<Head> {
        let rules = self.state.rules();
        let enough = rules.starters().min(rules.total() - 1);
        let heads = self.writer.heads.values().map(|head| Head {
            number: head.body.number,
            digest: head.body.segment_digest,
        });
        let ahead = heads.filter(|head| head.number > self.position());
        let signers = |head: &Head| ahead.clone().filter(|other| other == head).count();
        ahead.clone().filter(|head| signers(head) >= enough).max()
    }

    /// Whether t members hold the log up to where a ballot was decided.
    pub(crate) fn is_held(&mut self, tx_id: &TxId, threshold: usize) -> bool {
        let position = self.position();
        let Some(local) = self.locals.get_mut(tx_id) else {
            return false;
        };
        // After a start, the deciding segment is not known. The current position is not before it,
        // so waiting for that position cannot make this node sign too early.
        let number = *local.decided_at.get_or_insert(position);
        let writer = &mut self.writer;
        let held = writer.held_by(threshold).is_some_and(|held| held >= number);
        if !held {
            writer.unheld.insert(tx_id.clone());
            let own = writer.heads.get(&self.config.node_id);
            writer.tells |= own.is_none_or(|own| own.body.number < number);
        }
        held
    }

    pub(crate) fn look_at_unheld(&mut self) {
        if std::mem::take(&mut self.approvals.awaits_heads) {
            self.timers.wake_by(Timer::Requests, 0);
        }
        if self.writer.unheld.is_empty() {
            return;
        }
        let held = self.writer.held_by(self.state.rules().threshold());
        let is_held = |tx_id: &TxId| {
            self.locals
                .get(tx_id)
                .is_none_or(|local| local.decided_at <= held)
        };
        self.touched
            .extend(self.writer.unheld.extract_if(.., is_held));
    }

    /// Takes in how far a member holds the log.
    pub(crate) fn take_head(&mut self, head: SignedHead) -> Worth {
        let asks_back = self.state.asks_back(&head.body);
        let writer = &mut self.writer;
        let order = |head: &SignedHead| (head.body.number, head.body.time_ms);
        let known = writer.heads.get(&head.node_id);
        // Compare the segment number first, because a clock can be set back.
        if known.is_some_and(|known| order(known) >= order(&head)) {
            return Worth::Spent;
        }
        let ours = writer.digests.get(&head.body.number);
        let other = ours.is_some_and(|digest| *digest != head.body.segment_digest);
        let node_id = head.node_id.clone();
        let number = head.body.number;
        writer.heads.insert(node_id.clone(), head);
        writer.heard += 1;
        writer.backlog.arrived += u64::from(asks_back);
        if !other {
            writer.apart.remove(&node_id);
        } else if writer.apart.insert(node_id.clone()) {
            let detail = format!(
                "the replicated log of {node_id} differs from this node's at segment {number}"
            );
            self.alert(Alert::StoreTampering { detail });
            // The peer may have read its version from the store.
            self.put_back();
            // Follow t others, or all others if t is N, rather than this node's own log.
            let rules = self.state.rules();
            let enough = rules.threshold().min(rules.total() - 1).max(1);
            if self.writer.apart.len() >= enough {
                self.leave_log();
            }
        }
        self.look_at_unheld();
        Worth::New
    }

    /// Abandons this node's log because t others hold a different one. Nothing was decided on this
    /// branch, because that needs t holders.
    fn leave_log(&mut self) {
        if !std::mem::replace(&mut self.writer.left, true) {
            // What t members hold may have led to a payment, so those segments stay.
            let after = self.committed();
            self.out.push(Effect::Leave { after });
        }
    }

    /// The time in this node's latest head.
    fn said_ms(&self) -> u64 {
        let own = self.writer.heads.get(&self.config.node_id);
        own.map_or(0, |head| head.body.time_ms)
    }

    /// How far this node's latest head lets the log's time advance. A later alarm needs a new head.
    pub(super) fn head_lasts_ms(&self) -> u64 {
        let skew_ms = self.state.rules().clock_skew_ms();
        self.said_ms().saturating_add(skew_ms)
    }

    /// Says how far this node holds the log, where that is news to others.
    pub(crate) fn tell_head(&mut self, now: Now) {
        // A node that lost its journal may hold less than its earlier heads claim.
        let quarantined = matches!(self.signing, Signing::Quarantined { .. });
        if quarantined || now.mono_ms < self.writer.next_head_mono {
            return;
        }
        let Head { number, digest } = self.state.head();
        let head = HeadBody {
            time_ms: now.wall_ms,
            number,
            segment_digest: digest,
        };
        let said_ms = self.said_ms();
        let alarm = self.state.next_alarm_ms(self.head_lasts_ms());
        let rested = |for_ms: u64| {
            let told = self.writer.told_mono;
            told.is_none_or(|at| now.mono_ms >= at + for_ms)
        };
        let wanted = self.writer.tells
            || rested(HEAD_EVERY_MS)
            || alarm.is_some_and(|at_ms| at_ms <= now.wall_ms)
            // Where the skew is small the regular heads are too rare to date votes by.
            || (self.state.is_ahead(now.wall_ms, said_ms)
                && self.writer.backlog.has_first_votes(&self.state, now))
            // All clocks were ahead: the log's time goes back when t say so.
            || (rested(RETRY_MS) && self.state.asks_back(&head));
        if wanted && now.mono_ms >= self.writer.looked_mono + HEAD_EVERY_MS {
            // No notification arrives when segments are deleted from the store, so poll it.
            self.writer.looked_mono = now.mono_ms;
            let ticket = self.ask(now, Pending::Unawaited);
            self.out.push(Effect::ReadHead { ticket });
        }
        if wanted {
            self.writer.next_head_mono = u64::MAX;
            self.writer.tells = false;
            self.writer.told_mono = Some(now.mono_ms);
            let rules = self.state.rules().clone();
            self.sign(now, |_| Pending::SignHead, &rules, &head);
        }
    }

    pub(crate) fn head_signed(&mut self, now: Now, result: Result<SignedStatement, String>) {
        let rules = self.state.rules().clone();
        let opened = result.ok().and_then(|signed| {
            statement::open::<HeadBody>(&signed, &rules, self.verifier.as_ref()).ok()
        });
        let Some(head) = opened else {
            // The key was unavailable. Try again later.
            self.writer.next_head_mono = now.mono_ms + RETRY_MS;
            let again = self.writer.next_head_mono.saturating_sub(HEAD_EVERY_MS);
            self.writer.told_mono = Some(again);
            return;
        };
        self.writer.next_head_mono = 0;
        let batch = || batch_of_heads([head.signed.clone()]);
        // One head in each interval reaches every member, even without a stream to it.
        if now.mono_ms >= self.writer.spread_mono {
            self.writer.spread_mono = now.mono_ms + HEAD_EVERY_MS;
            self.spread_head(now, batch());
        } else if self.writer.unheld.is_empty() && !self.is_late_with(&head) {
            self.broadcast(now, batch());
        } else {
            self.spread_awaited_head(now, head.signed.clone());
        }
        // A busy log gets heads anyway. An idle log needs this head to date its last payments.
        let last = self.writer.heads.get(&head.node_id);
        let last = last.filter(|last| last.body.number == head.body.number);
        // Peers ignore an earlier time for the same segment. After a correction of all clocks, an
        // idle log therefore needs a new segment, or its time would stay ahead and refuse all votes.
        let was_corrected = last.is_some_and(|last| last.body.time_ms > head.body.time_ms)
            && self.state.asks_back(&head.body);
        if was_corrected || last.is_some() && self.gate.dates.take_undated(head.body.number) {
            self.writer
                .backlog
                .put(now, wire::log_message::Said::Head(head.signed.clone()));
        }
        // This node's latest head always replaces its previous one, even if the clock went back.
        self.writer.heads.insert(head.node_id.clone(), head);
        self.writer.heard += 1;
        self.look_at_unheld();
    }

    /// Whether t members of a large cluster were quicker with this head. A third of its nodes
    /// always are in that position, and nobody waits for their heads. A second head for the same
    /// segment carries a fresh clock, which every node may need.
    fn is_late_with(&self, head: &SignedHead) -> bool {
        let number = head.body.number;
        self.mesh.is_some()
            && !self.writer.is_held_by(&head.node_id, number)
            && self.committed() >= number
    }

    /// A member's latest head, for a peer that may not have it.
    pub(crate) fn head_of(&self, member: &NodeId) -> Option<SignedStatement> {
        self.writer
            .heads
            .get(member)
            .map(|head| head.signed.clone())
    }
}
