//! Builds the spans from a ballot's decision certificate to its result on the chain. They
//! cover this node's writes to the replicated log and its requests to the audit store and
//! the chain.

use std::collections::BTreeSet;
use std::time::Instant;

use quorate_engine::{AuditAnswer, AuditAsk, ChainAnswer, ChainAsk, SendOutcome, Ticket, Written};
use quorate_protocol::TxId;
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{AbortBody, Body, DecisionBody, ObservationBody, parse};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{LogBatch, SignedStatement};
use quorate_telemetry::Stage;
use quorate_telemetry::span::SpanEvent;

use super::ballot::Submission;
use super::vote::outcome;
use super::{Asked, Question, Traces};
use crate::shared::prewarm::messages;

/// The transaction that a statement names; the signature is not looked at.
fn named<B: Body>(signed: &SignedStatement, tx_id: fn(B) -> TxId) -> Option<TxId> {
    let (_, body) = parse::<B>(&signed.statement).ok()?;
    Some(tx_id(body))
}

impl Traces {
    fn ask(&mut self, ticket: Ticket, what: Asked) {
        let question = Question {
            span: self.ids.next_id(),
            began: Instant::now(),
            what,
        };
        self.questions.insert(ticket, question);
    }

    /// This node appends a batch to the log.
    pub(crate) fn writes(&mut self, ticket: Ticket, batch: &LogBatch) {
        let lock = Stage::SubmissionLock.name();
        let mut moves = BTreeSet::new();
        for said in messages(batch) {
            let (tx_id, name) = match &said {
                Said::Vote(vote) => {
                    self.writes_vote(ticket, vote);
                    continue;
                }
                Said::Decision(signed) => {
                    let tx_id = named::<DecisionBody>(signed, |b| b.tx_id);
                    // With the certificate its writer gets the lease.
                    moves.extend(tx_id.clone().map(|tx_id| (tx_id, lock)));
                    (tx_id, "board.certify")
                }
                Said::Abort(signed) => {
                    (named::<AbortBody>(signed, |b| b.tx_id), "board.prove_abort")
                }
                Said::Observation(signed) => (
                    named::<ObservationBody>(signed, |b| b.tx_id),
                    "board.conclude",
                ),
                _ => continue,
            };
            moves.extend(tx_id.map(|tx_id| (tx_id, name)));
        }
        for (tx_id, name) in moves {
            self.write(ticket, Asked::Log { tx_id, name });
        }
    }

    pub(super) fn write(&mut self, ticket: Ticket, what: Asked) {
        let question = Question {
            span: self.ids.next_id(),
            began: Instant::now(),
            what,
        };
        self.writing.entry(ticket).or_default().push(question);
    }

    /// The store has answered to a batch.
    pub(crate) fn written(&mut self, ticket: Ticket, result: &Result<Written, String>) {
        for question in self.writing.remove(&ticket).unwrap_or_default() {
            match &question.what {
                Asked::Vote(key) => self.wrote_vote(&question, key, result),
                Asked::Log { tx_id, name } => {
                    let now = Instant::now();
                    if *name == Stage::SubmissionLock.name() {
                        self.measure(Stage::SubmissionLock, question.began, now);
                    }
                    if !self.is_on() {
                        continue;
                    }
                    let Some(ballot) = self.ballots.get(tx_id) else {
                        continue;
                    };
                    let (root, tx) = (ballot.root, ballot.tx.clone());
                    let times = (question.began, now);
                    let span = self.span(root, &tx, (question.span, name), times);
                    self.emit(tx_id, vec![outcome(span, result)]);
                }
                Asked::Audit { .. } | Asked::Chain { .. } => {}
            }
        }
    }

    /// The audit store is asked.
    pub(crate) fn asks_audit(&mut self, ticket: Ticket, ask: &AuditAsk) {
        let (tx_id, step) = match ask {
            AuditAsk::Pending { tx_id, .. } => (tx_id, "pending"),
            AuditAsk::Variant {
                tx_id, prepared, ..
            } => {
                let raw = prepared.raw.clone();
                if let Some(ballot) = self.ballots.get_mut(tx_id)
                    && let Some(submission) = &mut ballot.submission
                {
                    submission.raws.push(raw.clone());
                    self.raws.insert(raw, tx_id.clone());
                }
                (tx_id, "variant")
            }
            AuditAsk::Variants { tx_id, .. } => (tx_id, "variants"),
            AuditAsk::Attempted { tx_id, .. } => (tx_id, "attempted"),
        };
        let tx_id = tx_id.clone();
        self.ask(ticket, Asked::Audit { tx_id, step });
    }

    /// The audit store has answered.
    pub(crate) fn audit_answered(&mut self, ticket: Ticket, answer: &AuditAnswer) {
        let Some(question) = self.questions.remove(&ticket) else {
            return;
        };
        let Asked::Audit { tx_id, step } = &question.what else {
            return;
        };
        let now = Instant::now();
        if let AuditAnswer::Variants(variants) = answer {
            if !variants.is_empty() {
                let raws = variants.iter().map(|(_, prepared)| prepared.raw.clone());
                self.begin_submission(tx_id, now, raws.collect());
            }
            return;
        }
        self.measure(Stage::SubmissionPersist, question.began, now);
        if !self.is_on() {
            return;
        }
        let Some(ballot) = self.ballots.get(tx_id) else {
            return;
        };
        let (root, tx) = (ballot.root, ballot.tx.clone());
        let name = (question.span, Stage::SubmissionPersist.name());
        let span = self
            .span(root, &tx, name, (question.began, now))
            .with("quorate.step", *step);
        let span = match answer {
            AuditAnswer::Conflict(why) | AuditAnswer::Unavailable(why) => span.failed(&**why),
            AuditAnswer::Done | AuditAnswer::Variants(_) => span,
        };
        self.emit(tx_id, vec![span]);
    }

    fn begin_submission(&mut self, tx_id: &TxId, began: Instant, raws: Vec<Vec<u8>>) {
        let ballot = self.ballot(tx_id);
        if ballot.submission.is_none() {
            for raw in &raws {
                self.raws.insert(raw.clone(), tx_id.clone());
            }
            let ballot = self.ballot(tx_id);
            ballot.submission = Some(Submission {
                began,
                events: Vec::new(),
                sent: 0,
                found: raws.len(),
                raws,
            });
        }
    }

    /// The chain is asked.
    pub(crate) fn asks_chain(&mut self, ticket: Ticket, ask: &ChainAsk, state: &LogState) {
        let (tx_id, step) = match ask {
            // Not traced, because every node polls the chain all the time.
            ChainAsk::Look { .. } => return,
            ChainAsk::Prepare { reservation, .. } => {
                let Some(tx_id) = state.reserved_for(reservation.nonce).cloned() else {
                    return;
                };
                self.begin_submission(&tx_id, Instant::now(), Vec::new());
                (tx_id, "chain.signed")
            }
            ChainAsk::Send { raw } => {
                let Some(tx_id) = self.raws.get(raw).cloned() else {
                    return;
                };
                (tx_id, "chain.sent")
            }
            ChainAsk::Deliver(delivery) => {
                let Some(tx_id) = state.reserved_for(delivery.nonce).cloned() else {
                    return;
                };
                self.begin_submission(&tx_id, Instant::now(), Vec::new());
                (tx_id, "chain.sent")
            }
        };
        self.ask(ticket, Asked::Chain { tx_id, step });
    }

    /// The chain has answered.
    pub(crate) fn chain_answered(&mut self, ticket: Ticket, answer: &ChainAnswer) {
        let Some(question) = self.questions.remove(&ticket) else {
            return;
        };
        let Asked::Chain { tx_id, step } = &question.what else {
            return;
        };
        let at_ns = self.ns(Instant::now());
        let outcome = match answer {
            ChainAnswer::Seen(_) | ChainAnswer::Prepared(_) => "done",
            ChainAnswer::Sent(SendOutcome::Accepted) => "accepted",
            ChainAnswer::Sent(SendOutcome::NonceTooLow) => "nonce too low",
            ChainAnswer::Sent(SendOutcome::Underpriced) => "underpriced",
            ChainAnswer::Sent(SendOutcome::Unknown(_)) => "unknown",
            ChainAnswer::Unavailable(_) => "unavailable",
        };
        if let Some(ballot) = self.ballots.get_mut(tx_id)
            && let Some(submission) = &mut ballot.submission
        {
            submission.sent += usize::from(*step == "chain.sent");
            submission.events.push(SpanEvent {
                at_ns,
                name: step,
                attributes: vec![
                    ("quorate.outcome", outcome.into()),
                    ("quorate.attempt", submission.sent.into()),
                ],
            });
        }
    }

    /// The result on the chain is recorded in the log.
    pub(super) fn end_submission(&mut self, tx_id: &TxId, state: &'static str) {
        let until = self.handled.ended;
        let Some(ballot) = self.ballots.get_mut(tx_id) else {
            return;
        };
        let Some(submission) = ballot.submission.take() else {
            return;
        };
        let (root, tx) = (ballot.root, ballot.tx.clone());
        for raw in &submission.raws {
            self.raws.remove(raw);
        }
        self.measure(Stage::SubmissionSubmit, submission.began, until);
        if !self.is_on() {
            return;
        }
        let name = (self.ids.next_id(), Stage::SubmissionSubmit.name());
        let mut span = self
            .span(root, &tx, name, (submission.began, until))
            .with("quorate.attempt", submission.sent)
            .with("quorate.state", state)
            .with("quorate.recovered", submission.found > 0);
        span.events = submission.events;
        self.emit(tx_id, vec![span]);
    }
}
