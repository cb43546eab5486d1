//! This liar abuses the ways to call a payment off. It cancels its own released requests and makes
//! them again, and gives up ids that nobody else wants to end. When a ballot reaches its threshold, it
//! replays every give-up and cancellation of that id, to race the reservation. It promises at once to
//! decide no try of an id, and then signs any decision for that id of which it hears.
//!
//! Expected result: its second cancellation under one id is refused, so the payment is made. Its
//! give-ups count once, and end nothing before t members have given the id up. An id that has ended is
//! never paid, because t promises include an honest one that any decision would need too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::TxId;
use quorate_protocol::request::Request;
use quorate_protocol::statement::{DecisionBody, EndingBody, RequestBody, parse};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{
    self, BallotState, BoardEntry, EndingAct, EndingStep, RequestAct, RequestChange,
    RequestChanged, RequestState, frame,
};

use super::{Budget, Cue, Liar, Lie, Stage, batch, told};

/// How many made-up ids it gives up.
const MADE_UP: u32 = 24;

/// The time between two of its writes, because the store takes only one segment for each number.
const PACE_MS: u64 = 15;

/// The liar that calls payments off.
#[derive(Debug, Default)]
pub(super) struct Quitter {
    /// What it will write next.
    queue: VecDeque<Op>,
    /// The give-ups and cancellations that it has read, by id.
    stops: BTreeMap<TxId, Vec<Op>>,
    /// The request that it has last tried to cancel, by id.
    cancelled: BTreeMap<TxId, Request>,
    promised: BTreeSet<TxId>,
    /// The ballots for which it has broken its promise.
    decided: BTreeSet<TxId>,
    made_up: u32,
    budget: Budget<1_000>,
}

fn ending(stage: &Stage<'_>, tx_id: &TxId, act: EndingAct) -> Op {
    let tx_id = tx_id.clone();
    Op::Ending(stage.state(&EndingBody { tx_id, act }))
}

/// The id that an operation gives up or cancels.
fn stopped_id(op: &Op) -> Option<TxId> {
    match op {
        Op::Ending(signed) => Some(parse::<EndingBody>(&signed.statement).ok()?.1.tx_id),
        Op::Request(signed) => {
            let (_, said) = parse::<RequestBody>(&signed.statement).ok()?;
            (said.act == RequestAct::Cancel).then_some(said.tx_id)
        }
        _ => None,
    }
}

impl Liar for Quitter {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let mut lies = Vec::new();
        match cue {
            Cue::Asked { .. } => self.give_up_made_up_ids(stage),
            Cue::Entries(entries) => self.read(stage, entries),
            Cue::Heard {
                body: frame::Body::Batch(heard),
                ..
            } => lies = self.break_promises(stage, heard),
            Cue::Wake => lies.extend(self.queue.pop_front().map(|op| stage.ask(op))),
            _ => {}
        }
        let mut lies = self.budget.of(lies);
        if !self.queue.is_empty() && !self.budget.is_spent() {
            lies.push(Lie::Wake { in_ms: PACE_MS });
        }
        lies
    }
}

impl Quitter {
    fn give_up_made_up_ids(&mut self, stage: &Stage<'_>) {
        let first = self.made_up;
        self.made_up = MADE_UP.min(first + 4);
        let ids = (first..self.made_up).flat_map(|number| TxId::new(&format!("quit-{number}")));
        let give_ups = ids.map(|tx_id| ending(stage, &tx_id, EndingAct::GiveUp));
        self.queue.extend(give_ups);
    }

    fn read(&mut self, stage: &Stage<'_>, entries: &[BoardEntry]) {
        let ops = entries.iter().filter_map(|entry| entry.op.as_ref());
        for op in ops.filter_map(|op| op.op.as_ref()) {
            if let Some(tx_id) = stopped_id(op) {
                self.stops.entry(tx_id).or_default().push(op.clone());
            }
        }
        for (ballot, event) in told(entries).filter(|(ballot, _)| !ballot.is_rules()) {
            let tx_id = ballot.user_id();
            match event {
                Event::RequestChanged(changed) => self.follow_request(stage, &tx_id, changed),
                Event::StateChanged(changed) if changed.to() == BallotState::ThresholdReached => {
                    self.race(stage, &tx_id);
                }
                Event::EndingChanged(changed) if changed.step() != EndingStep::Ended => {
                    self.promised.insert(tx_id.clone());
                    self.queue
                        .push_back(ending(stage, &tx_id, EndingAct::Promise));
                }
                Event::AbortProven(_) if self.promised.contains(&tx_id) => {
                    self.queue
                        .push_front(ending(stage, &tx_id, EndingAct::Promise));
                }
                _ => {}
            }
        }
    }

    fn follow_request(&mut self, stage: &Stage<'_>, tx_id: &TxId, changed: &RequestChanged) {
        let state = changed.request.as_ref().map(wire::Request::state);
        match changed.change() {
            // Otherwise it waits for the threshold.
            RequestChange::Released if stage.pick(2, 1) == 0 => self.cancel(stage, tx_id),
            RequestChange::Closed if state == Some(RequestState::Cancelled) => {
                if let Some(old) = self.cancelled.remove(tx_id) {
                    let expires_ms = old.expires_ms + 1;
                    let again =
                        RequestBody::new(RequestAct::Request, tx_id.clone(), old.value, expires_ms);
                    self.queue.push_front(Op::Request(stage.state(&again)));
                }
            }
            _ => {}
        }
    }

    /// Cancels its own request for an id, whether or not it may.
    fn cancel(&mut self, stage: &Stage<'_>, tx_id: &TxId) {
        let requested = stage.state.and_then(|state| state.requested(tx_id));
        let mut open = requested.iter().flat_map(|requested| &requested.all);
        let Some(own) = open.find(|request| request.by == *stage.me) else {
            return;
        };
        let value = own.value.clone();
        let said = RequestBody::new(RequestAct::Cancel, tx_id.clone(), value, own.expires_ms);
        self.queue.push_front(Op::Request(stage.state(&said)));
        self.cancelled.insert(tx_id.clone(), own.clone());
    }

    /// Writes everything that could still keep a ballot from its nonce.
    fn race(&mut self, stage: &Stage<'_>, tx_id: &TxId) {
        for op in self.stops.get(tx_id).into_iter().flatten() {
            self.queue.push_front(op.clone());
        }
        self.queue
            .push_front(ending(stage, tx_id, EndingAct::GiveUp));
        self.cancel(stage, tx_id);
    }

    fn break_promises(&mut self, stage: &Stage<'_>, heard: &wire::Batch) -> Vec<Lie> {
        let mut decisions = Vec::new();
        for signed in &heard.decisions {
            if let Ok((header, decision)) = parse::<DecisionBody>(&signed.statement)
                && header.rules_digest == stage.rules.digest()
                && self.promised.contains(&decision.tx_id.user_id())
                && self.decided.insert(decision.tx_id.clone())
            {
                decisions.push(stage.state(&decision));
            }
        }
        if decisions.is_empty() {
            return Vec::new();
        }
        stage.to_all(&batch(wire::Batch {
            decisions,
            ..wire::Batch::default()
        }))
    }
}
