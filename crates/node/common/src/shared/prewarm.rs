//! Verifies the signatures of incoming frames and segments in batches, ahead of the engine.
//!
//! The results go into a cache, so the engine's own checks become cheap. The engine still
//! verifies any signature that this module misses. The module therefore affects only speed,
//! never safety.

use std::sync::Arc;

use prost::Message as _;
use quorate_crypto::{CachedVerifier, VerifyItem};
use quorate_protocol::Rules;
use quorate_protocol::statement::{
    self, AbortBody, AccusationBody, AttemptBody, AttemptSignatureBody, BatchBody, Body, BootBody,
    DecisionBody, EndingBody, HeadBody, HelloBody, KeyRole, ObservationBody, OperatorActBody,
    ReportBody, RequestBody, VoteBody,
};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{
    self, BoardEntry, Frame, LogBatch, LogMessages, Misbehaviour, Segment, SignedStatement,
    ban_proof, board_op, frame, misbehaviour,
};

use crate::shared::rules::InForce;

/// Fewer bytes than these, some 32 statements, are not worth another thread.
pub const SMALL: usize = 8192;

/// Warms the cache of verified signatures.
#[derive(Clone)]
pub struct Prewarmer {
    rules: InForce,
    verifier: Arc<CachedVerifier>,
}

/// Signatures found so far.
struct Found<'a> {
    rules: &'a Arc<Rules>,
    verifier: &'a CachedVerifier,
    items: Vec<VerifyItem>,
}

impl Prewarmer {
    /// Fills the cache of `verifier`, with the keys of the latest rules.
    pub fn new(rules: InForce, verifier: Arc<CachedVerifier>) -> Self {
        Self { rules, verifier }
    }

    /// Verifies what is in frames, on a thread where blocking is allowed.
    pub async fn frames(&self, frames: Vec<Frame>) -> Vec<Frame> {
        self.run(frames, |found, frame| found.frame(frame)).await
    }

    /// Verifies small frames of all streams together on the current thread. Verifying
    /// signatures one by one costs three times as much.
    pub fn small_frames<'a>(&self, frames: impl Iterator<Item = &'a Frame>) {
        self.here(frames, |found, frame| found.frame(frame));
    }

    fn here<'a, T: 'a>(
        &self,
        things: impl Iterator<Item = &'a T>,
        collect: fn(&mut Found<'_>, &T),
    ) {
        let mut found = Found {
            rules: &self.rules.get(),
            verifier: &self.verifier,
            items: Vec::new(),
        };
        things.for_each(|thing| collect(&mut found, thing));
        if !found.items.is_empty() {
            self.verifier.prewarm(found.items);
        }
    }

    /// The same for segments of the log.
    pub async fn segments(&self, segments: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        if segments.iter().map(Vec::len).sum::<usize>() < SMALL {
            self.here(segments.iter(), |found, segment| found.segment(segment));
            return segments;
        }
        self.run(segments, |found, segment| found.segment(segment))
            .await
    }

    /// The same for entries of the log that an earlier version has kept.
    pub async fn entries(&self, entries: Vec<BoardEntry>) -> Vec<BoardEntry> {
        self.run(entries, |found, entry| found.entry(entry)).await
    }

    async fn run<T: Clone + Send + Sync + 'static>(
        &self,
        things: Vec<T>,
        collect: fn(&mut Found<'_>, &T),
    ) -> Vec<T> {
        let this = self.clone();
        let things = Arc::new(things);
        let shared = things.clone();
        let work = move || this.here(shared.iter(), collect);
        // Even if that thread failed, the engine verifies for itself.
        if let Err(error) = tokio::task::spawn_blocking(work).await {
            // Manual: Batch verification of signatures failed to run. The node verifies those
            // signatures one by one, which is slower.
            tracing::warn!(%error, "prewarm.failed");
        }
        Arc::unwrap_or_clone(things)
    }
}

/// The batches of a segment, as far as it can be read.
fn batches(segment: &[u8]) -> impl Iterator<Item = LogBatch> {
    let segment = Segment::decode(segment).unwrap_or_default();
    let batches = segment.batches.into_iter();
    batches.filter_map(|batch| LogBatch::decode(&*batch).ok())
}

/// What is in a batch, as far as it can be read.
pub(crate) fn messages(batch: &LogBatch) -> impl Iterator<Item = Said> + use<> {
    let messages = LogMessages::decode(&*batch.messages).unwrap_or_default();
    messages
        .messages
        .into_iter()
        .filter_map(|message| message.said)
}

impl Found<'_> {
    fn signed<B: Body>(&mut self, signed: &SignedStatement) {
        if self.verifier.has_seen(&signed.signature) {
            return;
        }
        let Ok((header, _)) = statement::parse::<B>(&signed.statement) else {
            return;
        };
        let member = self
            .rules
            .find(&header.rules_digest)
            .and_then(|rules| rules.member(&header.node_id));
        if let Some(member) = member {
            let key = match B::KEY {
                KeyRole::Vote => &member.vote_key,
                KeyRole::Node => &member.node_key,
            };
            self.items.push(VerifyItem {
                key: key.clone(),
                domain: B::DOMAIN,
                statement: signed.statement.clone(),
                signature: signed.signature.clone(),
            });
        }
    }

    fn all<'a, B: Body>(&mut self, signed: impl IntoIterator<Item = &'a SignedStatement>) {
        signed.into_iter().for_each(|s| self.signed::<B>(s));
    }

    fn misbehaviour(&mut self, misbehaviour: &Misbehaviour) {
        match &misbehaviour.kind {
            Some(misbehaviour::Kind::DoubleVote(double)) => {
                self.all::<VoteBody>(double.first.iter().chain(&double.second));
            }
            Some(misbehaviour::Kind::MinorityVote(minority)) => {
                self.all::<VoteBody>(minority.dissent.iter().chain(&minority.majority));
            }
            None => {}
        }
    }

    fn frame(&mut self, frame: &Frame) {
        match &frame.body {
            Some(frame::Body::Hello(hello)) => self.all::<HelloBody>(&hello.hello),
            Some(frame::Body::Batch(batch)) => self.batch(batch),
            _ => {}
        }
    }

    fn batch(&mut self, batch: &wire::Batch) {
        self.all::<VoteBody>(batch.votes.iter().filter_map(|v| v.vote.as_ref()));
        self.all::<DecisionBody>(&batch.decisions);
        self.all::<AbortBody>(&batch.aborts);
        self.all::<ObservationBody>(&batch.observations);
        self.all::<AccusationBody>(&batch.accusations);
        self.all::<OperatorActBody>(&batch.operator_acts);
        self.all::<HeadBody>(&batch.heads);
        self.all::<ReportBody>(&batch.reports);
        self.all::<RequestBody>(&batch.requests);
        batch.evidence.iter().for_each(|m| self.misbehaviour(m));
    }

    fn segment(&mut self, segment: &[u8]) {
        for batch in batches(segment) {
            self.all::<BatchBody>(&batch.taker);
            messages(&batch).for_each(|said| self.said(&said));
        }
    }

    fn said(&mut self, said: &Said) {
        match said {
            Said::Vote(signed) => self.signed::<VoteBody>(signed),
            Said::Decision(signed) => self.signed::<DecisionBody>(signed),
            Said::Abort(signed) => self.signed::<AbortBody>(signed),
            Said::Observation(signed) => self.signed::<ObservationBody>(signed),
            Said::Accusation(signed) => self.signed::<AccusationBody>(signed),
            Said::Act(signed) => self.signed::<OperatorActBody>(signed),
            Said::Boot(signed) => self.signed::<BootBody>(signed),
            Said::Head(signed) => self.signed::<HeadBody>(signed),
            Said::Report(signed) => self.signed::<ReportBody>(signed),
            Said::Attempt(signed) => self.signed::<AttemptBody>(signed),
            Said::AttemptSignature(signed) => self.signed::<AttemptSignatureBody>(signed),
            Said::Request(signed) => self.signed::<RequestBody>(signed),
            Said::Ending(signed) => self.signed::<EndingBody>(signed),
            Said::AttachedRequest(it) => self.all::<RequestBody>(&it.request),
            Said::Proposal(_)
            | Said::Supports(_)
            | Said::Note(_)
            | Said::Move(_)
            | Said::Equivocation(_) => {}
        }
    }

    fn entry(&mut self, entry: &BoardEntry) {
        use board_op::Op;
        let Some(op) = entry.op.as_ref().and_then(|op| op.op.as_ref()) else {
            return;
        };
        match op {
            Op::RecordVote(op) => self.all::<VoteBody>(&op.vote),
            Op::Reserve(op) => self.all::<ObservationBody>(&op.observations),
            Op::Certify(op) => self.all::<DecisionBody>(&op.decisions),
            Op::Conclude(op) => self.all::<ObservationBody>(&op.observations),
            Op::ProveAbort(op) => self.all::<AbortBody>(&op.aborts),
            Op::Ban(op) => match op.proof.as_ref().and_then(|p| p.kind.as_ref()) {
                Some(ban_proof::Kind::Misbehaviour(m)) => self.misbehaviour(m),
                Some(ban_proof::Kind::Accusations(a)) => {
                    self.all::<AccusationBody>(&a.accusations);
                }
                Some(ban_proof::Kind::Silence(_)) | None => {}
            },
            Op::Unban(op) => self.all::<OperatorActBody>(&op.acts),
            Op::GiveUp(op) => self.all::<OperatorActBody>(&op.acts),
            Op::Accuse(op) => self.all::<AccusationBody>(&op.accusation),
            Op::Boot(op) => self.all::<BootBody>(&op.boot),
            Op::Advance(_)
            | Op::MarkSilent(_)
            | Op::Expire(_)
            | Op::Lease(_)
            | Op::Release(_)
            | Op::Propose(_)
            | Op::Enact(_)
            | Op::Supersede(_)
            | Op::Request(_)
            | Op::AttachedRequest(_)
            | Op::Ending(_)
            | Op::AdvanceRequest(_)
            | Op::Collect(_) => {}
        }
    }
}
