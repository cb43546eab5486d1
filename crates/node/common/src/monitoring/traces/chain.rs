//! Builds the spans from a ballot's decision certificate to its result on the chain. They
//! cover this node's writes to the replicated log and its deliveries to the chain.

use std::collections::BTreeSet;
use std::time::Instant;

use quorate_engine::{ChainAnswer, ChainAsk, Ticket, Written};
use quorate_protocol::TxId;
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{
    AbortBody, Body, DecisionBody, ObservationBody, ReportBody, parse,
};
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
    /// This node appends a batch to the log.
    pub fn writes(&mut self, ticket: Ticket, batch: &LogBatch) {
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
                    // The writer of the certificate is the first to deliver.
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
                Said::Report(signed) => {
                    let report = parse::<ReportBody>(&signed.statement).into_iter();
                    let seen = report.flat_map(|(_, report)| report.observations);
                    moves.extend(seen.map(|seen| (seen.tx_id, "board.conclude")));
                    continue;
                }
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
    pub fn written(&mut self, ticket: Ticket, result: &Result<Written, String>) {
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
            }
        }
    }

    /// The chain is asked. Only deliveries are traced, because every node polls the chain all the
    /// time.
    pub fn asks_chain(&mut self, ticket: Ticket, ask: &ChainAsk, state: &LogState) {
        let ChainAsk::Deliver(delivery) = ask else {
            return;
        };
        // A delivery names only the last nonce of a transaction that several ballots share.
        let end = delivery.nonce + 1;
        let shared = state.attempts().iter().rfind(|it| {
            it.is_complete() && it.draft.nonces.end == end && !it.draft.nonces.is_empty()
        });
        let nonces = shared.map_or(delivery.nonce, |it| it.draft.nonces.start)..end;
        let ids: Vec<_> = nonces
            .filter_map(|it| state.reserved_for(it).cloned())
            .collect();
        for tx_id in &ids {
            self.ballot(tx_id)
                .submission
                .get_or_insert_with(|| Submission {
                    began: Instant::now(),
                    events: Vec::new(),
                });
        }
        self.deliveries.insert(ticket, ids);
    }

    /// The chain has answered.
    pub fn chain_answered(&mut self, ticket: Ticket, answer: &ChainAnswer) {
        let Some(ids) = self.deliveries.remove(&ticket) else {
            return;
        };
        let at_ns = self.ns(Instant::now());
        let outcome = match answer {
            ChainAnswer::Seen(_)
            | ChainAnswer::Delivered
            | ChainAnswer::Planned(_)
            | ChainAnswer::Signed(_) => "accepted",
            ChainAnswer::Unavailable(_) => "unavailable",
        };
        for tx_id in ids {
            let ballot = self.ballots.get_mut(&tx_id);
            let Some(submission) = ballot.and_then(|it| it.submission.as_mut()) else {
                continue;
            };
            let attempt = submission.events.len() + 1;
            submission.events.push(SpanEvent {
                at_ns,
                name: "chain.sent",
                attributes: vec![
                    ("quorate.outcome", outcome.into()),
                    ("quorate.attempt", attempt.into()),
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
        let recovered = ballot.is_old || ballot.voters.is_empty();
        self.measure(Stage::SubmissionSubmit, submission.began, until);
        let name = Stage::SubmissionSubmit.name();
        let Some(span) = self.under_root(tx_id, name, (submission.began, until)) else {
            return;
        };
        let mut span = span
            .with("quorate.attempt", submission.events.len())
            .with("quorate.state", state)
            .with("quorate.recovered", recovered);
        span.events = submission.events;
        self.emit(tx_id, vec![span]);
    }
}
