//! Applies a segment of the replicated log to the state. For each batch the state updates the time,
//! applies the messages in order, and then makes the moves that are due.
//!
//! Applying a segment never fails. An invalid, repeated or late message has no effect, and every
//! node ignores it in the same way.

mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::Domain;
use crate::ballot::{Ballot, is_final};
use crate::ids::{NodeId, TxId};
use crate::segment::{Head, Read, Unpacked, Void, read, unpack};
use crate::state::overdue::Share;
use crate::state::step::{Known, Origin};
use crate::state::{LogState, MAX_LEASE_MS, RETENTION_MS, WITH_ENDINGS};
use crate::statement::{
    AbortBody, Body, Decision, DecisionBody, ObservationBody, OperatorActBody, ReportBody, Signed,
    VoteBody, open, open_parsed, parse,
};
use crate::verifier::Verifier;
use crate::wire::board_event::Event;
use crate::wire::board_op::Op;
use crate::wire::log_message::Said;
use crate::wire::{
    AccuseOp, AdvanceRequestOp, BoardEntry, BoardOp, BootOp, CertifyOp, CollectOp, EnactOp,
    GiveUpOp, LeaseOp, LogMessage, ProveAbortOp, RecordVoteOp, ReleaseOp, SignedStatement, UnbanOp,
};

/// The result of applying a segment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Applied {
    /// What it has changed, entry by entry.
    pub entries: Vec<BoardEntry>,
    /// Why it, or a batch of it, has no effect, if that is so.
    pub void: Option<Void>,
    /// The messages that the segment contained.
    pub messages: Vec<LogMessage>,
    /// The batches that were applied.
    pub batches: Vec<AppliedBatch>,
}

/// One batch's part of [`Applied`].
#[derive(Clone, Debug, PartialEq)]
pub struct AppliedBatch {
    /// Who put it together.
    pub taker: NodeId,
    /// The digest that its taker has signed.
    pub messages_digest: [u8; 32],
    /// Where its messages are in [`Applied::messages`].
    pub messages: Range<usize>,
    /// How many entries it has made.
    pub entries: usize,
}

/// The subjects on which t members must sign a statement in the same batch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Matter {
    Aborted(TxId),
    Seen(ObservationBody),
    GivenUp(TxId),
    Pardoned(NodeId),
}

/// A verified statement, and the ballot that it is about.
struct BallotStatement<'a, B> {
    ballot: &'a Ballot,
    said: Signed<B>,
}

/// The working state while one batch is applied.
struct BatchContext<'a> {
    verifier: &'a dyn Verifier,
    taker: &'a NodeId,
    /// The taker's clock.
    written_ms: u64,
    submits: bool,
    share: Share,
    said: BTreeMap<Matter, BTreeMap<NodeId, SignedStatement>>,
    /// Every ballot has decisions, so they stay open until they make its certificate.
    decisions: BTreeMap<TxId, BTreeMap<NodeId, Decision>>,
    entries: Vec<BoardEntry>,
    /// Ballots to be looked at.
    touched: BTreeSet<TxId>,
    /// Somebody may have to be banned.
    members: bool,
}

impl LogState {
    /// The log's head, as far as this state has come.
    pub fn head(&self) -> Head {
        self.head
    }

    /// Continues the log after the replayed entries of an older version. `entries` is their final
    /// digest.
    pub fn goes_on_behind(&mut self, entries: &[u8; 32]) {
        self.head = Head::behind(entries);
        self.custody.base = self.head;
    }

    /// Applies the segment that follows [`LogState::head`].
    pub fn apply_segment(&mut self, bytes: &[u8], verifier: &dyn Verifier) -> Applied {
        if self.head.number == 0 {
            // Evaluate every ballot that an earlier version left open.
            for tx_id in self.ballots.resident.keys() {
                self.ballots.alarms.set(tx_id, Some(0));
            }
        }
        let mut applied = Applied::default();
        let Unpacked { head, batches } = unpack(bytes, &self.head).unwrap_or_else(|void| {
            applied.void = Some(void);
            Unpacked {
                head: self.head.next(bytes),
                batches: Vec::new(),
            }
        });
        self.head = head;
        for batch in batches {
            match read(&batch, &self.rules, self.protocol >= WITH_ENDINGS, verifier) {
                Ok(batch) => self.apply_batch(batch, verifier, &mut applied),
                Err(void) => applied.void = Some(void),
            }
            // The remaining batches were made for the previous rules or store, and will be written
            // again.
            if self.custody.base == self.head {
                break;
            }
        }
        if let Some(holders) = &mut self.holders {
            holders.add_segment(self.head);
        }
        applied
    }

    fn apply_batch(&mut self, batch: Read, verifier: &dyn Verifier, applied: &mut Applied) {
        let earlier_entries = applied.entries.len();
        let mut step = BatchContext {
            verifier,
            taker: &batch.taker.node_id,
            written_ms: batch.taker.body.time_ms,
            submits: batch.taker.body.submits,
            share: self.share(batch.messages.len()),
            said: BTreeMap::new(),
            decisions: BTreeMap::new(),
            entries: std::mem::take(&mut applied.entries),
            touched: BTreeSet::new(),
            members: false,
        };
        let heads = self.heads_in(&batch, verifier);
        self.tell_time(&heads, &mut step);
        for message in &batch.messages {
            if let Some(said) = &message.said {
                self.take(said, &mut step);
            }
        }
        self.follow(&mut step);
        self.count_holders(&heads);
        // The rules change last, so that each segment is applied under one document.
        if let Some(change) = self.due_change()
            && !self.awaits_holders()
        {
            let tx_id = change.proposal.tx_id.to_string();
            self.order(Op::Enact(EnactOp { tx_id }), &mut step);
            self.follow(&mut step);
            self.hand_over(self.custody.store);
        }
        self.upgrade();
        applied.entries = step.entries;
        let earlier_messages = applied.messages.len();
        applied.messages.extend(batch.messages);
        applied.batches.push(AppliedBatch {
            taker: batch.taker.node_id,
            messages_digest: batch.taker.body.messages_digest,
            messages: earlier_messages..applied.messages.len(),
            entries: applied.entries.len() - earlier_entries,
        });
    }

    fn take(&mut self, said: &Said, step: &mut BatchContext<'_>) {
        match said {
            Said::Vote(vote) => {
                let only_first = false;
                let Ok((header, body)) = parse::<VoteBody>(&vote.statement) else {
                    return;
                };
                // The vote can be written again once its time has come.
                if self.is_ahead(body.time_ms, step.written_ms) {
                    return;
                }
                self.catch_up(&body.tx_id, step);
                let vote = Some(vote.clone());
                let op = Op::RecordVote(RecordVoteOp { vote, only_first });
                let tx_id = body.tx_id.clone();
                let dated_ms = body.time_ms;
                if self.order_known(op, Known::Vote(header, body), step)
                    && self.is_ahead(dated_ms, self.time_ms)
                {
                    self.ahead.insert(tx_id, step.taker.clone());
                }
            }
            Said::Accusation(accusation) => {
                let accusation = Some(accusation.clone());
                self.order(Op::Accuse(AccuseOp { accusation }), step);
            }
            Said::Boot(boot) => {
                let boot = Some(boot.clone());
                self.order(Op::Boot(BootOp { boot }), step);
            }
            Said::Decision(signed) => self.take_decision(signed, step),
            Said::Abort(signed) => self.take_abort(signed, step),
            Said::Observation(signed) => {
                if let Ok((_, seen)) = parse::<ObservationBody>(&signed.statement) {
                    self.catch_up(&seen.tx_id, step);
                }
                self.take_observation(signed, step);
            }
            Said::Act(signed) => self.take_act(signed, step),
            Said::Proposal(proposal) => {
                self.order(Op::Propose(proposal.clone()), step);
            }
            Said::Equivocation(votes) => {
                if let Some(ban) = self.ban_for_equivocation(votes) {
                    self.order(Op::Ban(ban), step);
                }
            }
            Said::Move(act) => self.take_wish(act, step.verifier),
            Said::Supports(supports) => self.take_supports(step.taker, supports),
            Said::Report(signed) => {
                if let Ok(report) = open::<ReportBody>(signed, &self.rules, step.verifier) {
                    for seen in &report.body.observations {
                        self.catch_up(&seen.tx_id, step);
                    }
                    step.touched.extend(self.take_report(report));
                }
            }
            Said::Request(signed) => {
                self.order(Op::Request(signed.clone()), step);
            }
            Said::AttachedRequest(request) => {
                self.order(Op::AttachedRequest(request.clone()), step);
            }
            Said::Ending(signed) => {
                self.order(Op::Ending(signed.clone()), step);
            }
            Said::Attempt(signed) => {
                if let Ok(said) = open(signed, &self.rules, step.verifier) {
                    self.take_attempt(said);
                }
            }
            Said::AttemptSignature(signed) => {
                if let Ok(said) = open(signed, &self.rules, step.verifier) {
                    self.take_attempt_signature(said);
                }
            }
            // Heads were taken with the time.
            Said::Head(_) | Said::Note(_) => {}
        }
    }

    /// Processes a deferred ballot before a statement that could change it, so that the statement
    /// gains nothing from the delay.
    fn catch_up(&mut self, tx_id: &TxId, step: &mut BatchContext<'_>) {
        if self.was_deferred(tx_id, &step.share) {
            self.look(tx_id, step);
            self.look_at_requests(&tx_id.user_id(), step);
        }
    }

    fn take_decision(&mut self, signed: &SignedStatement, step: &mut BatchContext<'_>) {
        let about = self.about::<DecisionBody>(signed, step, |body| &body.tx_id);
        let Some(BallotStatement { ballot, said }) = about else {
            return;
        };
        // A certificate is verified under the ballot's rules, whose t may differ from the current
        // one.
        let threshold = ballot.rules.threshold();
        // Only earlier versions write batches that ask for a lease. Nothing uses the lease, but its
        // entries have revisions, so it must still be derived.
        let takes_lease = step.submits
            && ballot.rules.settlement().is_immediate()
            && ballot.reservation.is_some();
        let tx_id = said.body.tx_id.clone();
        if !ballot.awaits_decision(&said.body) {
            return;
        }
        let collected = step.decisions.entry(tx_id.clone()).or_default();
        collected.insert(said.node_id.clone(), said);
        if collected.len() != threshold {
            return;
        }
        let certify = CertifyOp {
            tx_id: tx_id.to_string(),
            decisions: collected.values().map(|said| said.signed.clone()).collect(),
        };
        let contents = collected
            .values()
            .map(|said| (said.node_id.clone(), said.body.clone()));
        let known = Known::Decisions(contents.collect());
        if self.order_known(Op::Certify(certify), known, step) && takes_lease {
            let lease = LeaseOp {
                tx_id: tx_id.to_string(),
                node_id: step.taker.to_string(),
                ttl_ms: MAX_LEASE_MS,
            };
            self.order(Op::Lease(lease), step);
        }
    }

    fn take_abort(&mut self, signed: &SignedStatement, step: &mut BatchContext<'_>) {
        let about = self.about::<AbortBody>(signed, step, |body| &body.tx_id);
        let Some(BallotStatement { ballot, said }) = about else {
            return;
        };
        let threshold = ballot.signers().threshold();
        if !ballot.awaits_abort(&said.body) {
            return;
        }
        let tx_id = said.body.tx_id.clone();
        if let Some(aborts) = step.together(Matter::Aborted(tx_id.clone()), said, threshold) {
            let tx_id = tx_id.to_string();
            self.order(Op::ProveAbort(ProveAbortOp { tx_id, aborts }), step);
        }
    }

    fn take_observation(&mut self, signed: &SignedStatement, step: &mut BatchContext<'_>) {
        let about = self.about::<ObservationBody>(signed, step, |body| &body.tx_id);
        let Some(BallotStatement { ballot, said }) = about else {
            return;
        };
        let seen = said.body.clone();
        let threshold = self.observers(ballot).threshold();
        if !ballot.awaits_observation(&seen) {
            return;
        }
        if let Some(observations) = step.together(Matter::Seen(seen.clone()), said, threshold) {
            self.order(self.conclusion(ballot, &seen, observations), step);
        }
    }

    fn take_act(&mut self, signed: &SignedStatement, step: &mut BatchContext<'_>) {
        let Ok((header, body)) = parse::<OperatorActBody>(&signed.statement) else {
            return;
        };
        let ballot = body.ballot().and_then(|tx_id| self.ballots.get(&tx_id));
        let Some(rules) = self.rules_for(&header, &body) else {
            return;
        };
        let threshold = rules.threshold();
        let opened = open_parsed(signed, header, body, rules, step.verifier);
        let Ok(said) = opened else { return };
        if let Some(ballot) = ballot {
            let tx_id = ballot.tx_id.clone();
            if !ballot.is_given_up_by(&said.body) || self.is_banned(&said.node_id) {
                return;
            }
            if let Some(acts) = step.together(Matter::GivenUp(tx_id.clone()), said, threshold) {
                let tx_id = tx_id.to_string();
                self.order(Op::GiveUp(GiveUpOp { tx_id, acts }), step);
            }
        } else if self.lifts(&said.body)
            && let Ok(node_id) = NodeId::new(&said.body.subject)
            && let Some(acts) = step.together(Matter::Pardoned(node_id.clone()), said, threshold)
        {
            let node_id = node_id.to_string();
            self.order(Op::Unban(UnbanOp { node_id, acts }), step);
        }
    }

    /// Opens a statement about a ballot under the ballot's rules.
    fn about<B: Body>(
        &self,
        signed: &SignedStatement,
        step: &BatchContext<'_>,
        tx_id: impl Fn(&B) -> &TxId,
    ) -> Option<BallotStatement<'_, B>> {
        let (header, body) = parse::<B>(&signed.statement).ok()?;
        let ballot = match B::DOMAIN {
            Domain::Observation => self.observable(tx_id(&body))?,
            _ => self.ballot(tx_id(&body))?,
        };
        let rules = self.rules_for(&header, &body)?;
        let opened = open_parsed(signed, header, body, rules, step.verifier);
        Some(BallotStatement {
            ballot,
            said: opened.ok()?,
        })
    }

    /// Applies an operation and notes what must be evaluated again. Returns whether it changed
    /// anything.
    fn order(&mut self, op: Op, step: &mut BatchContext<'_>) -> bool {
        self.order_known(op, Known::Nothing, step)
    }

    fn order_known(&mut self, op: Op, known: Known, step: &mut BatchContext<'_>) -> bool {
        let op = BoardOp { op: Some(op) };
        let origin = Origin {
            in_log: true,
            known,
        };
        let Ok(Some(events)) = self.change(&op, self.time_ms, step.verifier, origin) else {
            return false;
        };
        for event in &events {
            match &event.event {
                // A ban changes who may still vote and who counts as a dissenter.
                Some(Event::Banned(_)) => {
                    let open = self
                        .ballots
                        .resident
                        .values()
                        .filter(|ballot| ballot.is_open());
                    step.touched.extend(open.map(|ballot| ballot.tx_id.clone()));
                    step.touched.extend(self.requests.by_id.keys().cloned());
                    step.members = true;
                }
                // Evidence that was not pardoned bans again, in whichever ballot it is. New rules
                // may supersede any ballot.
                Some(Event::Unbanned(_) | Event::RulesChanged(_)) => {
                    self.touch_everything(step);
                    step.members = true;
                }
                // A proposal replaces another, and a change that fails lets the others go on.
                Some(Event::RulesProposed(_) | Event::Concluded(_))
                    if event.tx_id.starts_with("rules:") =>
                {
                    self.touch_everything(step);
                }
                Some(Event::Accused(_) | Event::ReputationChanged(_)) => step.members = true,
                _ => {}
            }
            if let Ok(tx_id) = TxId::new(&event.tx_id) {
                step.touched.insert(tx_id);
            }
        }
        step.entries.push(self.entry(Some(op), events));
        true
    }

    fn touch_everything(&self, step: &mut BatchContext<'_>) {
        let all = self
            .ballots
            .resident
            .keys()
            .filter(|tx_id| !self.awaits_its_step(tx_id))
            .chain(self.requests.by_id.keys())
            .chain(self.endings.give_ups.keys());
        step.touched.extend(all.cloned());
        // A try's id decides when its request moves, and that must not depend on whether a snapshot
        // has archived the try.
        let requested = self.requests.by_id.keys();
        let requested = requested.chain(self.endings.give_ups.keys());
        step.touched
            .extend(requested.flat_map(|tx_id| self.ballots_of(tx_id)));
    }

    /// Makes the moves that follow: first of the ballots whose time is up, by that time,
    /// then of those that were touched.
    fn follow(&mut self, step: &mut BatchContext<'_>) {
        for tx_id in self.load_share(&step.share) {
            self.look(&tx_id, step);
            self.look_at_requests(&tx_id.user_id(), step);
        }
        step.touched.extend(self.requests.alarms.rung(self.time_ms));
        loop {
            while let Some(tx_id) = step.touched.pop_first() {
                self.look(&tx_id, step);
                self.look_at_requests(&tx_id.user_id(), step);
            }
            if !std::mem::take(&mut step.members) {
                return;
            }
            let members: Vec<_> = self.members.keys().cloned().collect();
            for node_id in members {
                if let Some(ban) = self.due_ban(&node_id) {
                    self.order(Op::Ban(ban), step);
                }
            }
        }
    }

    /// Applies all operations that are due for a ballot.
    fn look(&mut self, tx_id: &TxId, step: &mut BatchContext<'_>) {
        self.ballots.recall(tx_id);
        while let Some(ballot) = self.ballots.get(tx_id) {
            let mut due = self.due(ballot, self.time_ms);
            if let Some(old_ms) = self.leaves(ballot, &mut due.ops) {
                due.later_ms = Some(due.later_ms.map_or(old_ms, |other| other.min(old_ms)));
            }
            self.ballots.alarms.set(tx_id, due.later_ms);
            let mut ops = due.ops.into_iter();
            if !ops.any(|op| self.order(op, step)) {
                step.touched.remove(tx_id);
                return;
            }
        }
        self.ballots.alarms.set(tx_id, None);
    }

    /// Takes all steps that are due with the requests and the give-ups for a transaction id.
    fn look_at_requests(&mut self, tx_id: &TxId, step: &mut BatchContext<'_>) {
        if self.requested(tx_id).is_none() && !self.endings.give_ups.contains_key(tx_id) {
            return;
        }
        let advance = || {
            let tx_id = tx_id.to_string();
            Op::AdvanceRequest(AdvanceRequestOp { tx_id })
        };
        while self.order(advance(), step) {}
        self.set_request_alarm(tx_id);
    }

    /// Adds the cleanup operations for a finished ballot. Returns when the ballot will be
    /// collected.
    fn leaves(&self, ballot: &Ballot, ops: &mut Vec<Op>) -> Option<u64> {
        if !is_final(ballot.state) {
            return None;
        }
        let tx_id = || ballot.tx_id.to_string();
        if let Some(lease) = &ballot.lease {
            let tx_id = tx_id();
            let node_id = lease.holder.to_string();
            ops.push(Op::Release(ReleaseOp { tx_id, node_id }));
        }
        if !ballot.is_proven()
            || ballot.awaits_promises()
            || self.changing.as_ref() == Some(&ballot.tx_id)
            || !ballot.roll_called && ballot.deadline_ms().is_some()
        {
            return None;
        }
        let old_ms = ballot.since_ms.saturating_add(RETENTION_MS);
        if old_ms > self.time_ms {
            return Some(old_ms);
        }
        ops.push(Op::Collect(CollectOp { tx_id: tx_id() }));
        None
    }
}

impl BatchContext<'_> {
    /// Collects one statement. Returns all of them, in ascending order of node_id, when there are
    /// t.
    fn together<B>(
        &mut self,
        matter: Matter,
        said: Signed<B>,
        threshold: usize,
    ) -> Option<Vec<SignedStatement>> {
        let all = self.said.entry(matter).or_default();
        all.insert(said.node_id, said.signed);
        if all.len() != threshold {
            return None;
        }
        Some(all.values().cloned().collect())
    }
}
