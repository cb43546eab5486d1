//! Builds segments of the replicated log for tests.

use quorate_protocol::segment::{Head, compose, pack};
use quorate_protocol::statement::{BatchBody, HeadBody};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{LogBatch, LogMessage, SignedStatement, ban_proof, misbehaviour};

use crate::Cluster;

impl Cluster {
    /// Builds the segment after `head`, which member `i` writes at `time_ms`.
    pub fn segment(
        &self,
        i: usize,
        head: &Head,
        said: impl IntoIterator<Item = Said>,
        time_ms: u64,
    ) -> Vec<u8> {
        let messages = said.into_iter().map(|said| LogMessage { said: Some(said) });
        let (messages, messages_digest) = pack(messages.collect());
        let taker = BatchBody {
            time_ms,
            messages_digest,
            submits: true,
        };
        let batch = LogBatch {
            messages,
            taker: Some(self.say(i, &taker)),
        };
        compose(head, &batch, time_ms)
    }

    /// Member `i` holds the log up to here at `time_ms`.
    pub fn head(&self, i: usize, head: &Head, time_ms: u64) -> SignedStatement {
        let body = HeadBody {
            time_ms,
            number: head.number,
            segment_digest: head.digest,
        };
        self.say(i, &body)
    }
}

/// What a writer puts into the log for an operation: the statements that it stands on. A
/// move has none: it follows.
pub fn messages_of(op: &Op) -> Vec<LogMessage> {
    let one = |said: Option<Said>| said.into_iter().collect();
    let all = |signed: &[SignedStatement], said: fn(SignedStatement) -> Said| {
        signed.iter().cloned().map(said).collect()
    };
    let said: Vec<Said> = match op {
        Op::RecordVote(op) => one(op.vote.clone().map(Said::Vote)),
        Op::Accuse(op) => one(op.accusation.clone().map(Said::Accusation)),
        Op::Boot(op) => one(op.boot.clone().map(Said::Boot)),
        Op::Reserve(op) => all(&op.observations, Said::Observation),
        Op::Conclude(op) => all(&op.observations, Said::Observation),
        Op::Certify(op) => all(&op.decisions, Said::Decision),
        Op::ProveAbort(op) => all(&op.aborts, Said::Abort),
        Op::Unban(op) => all(&op.acts, Said::Act),
        Op::GiveUp(op) => all(&op.acts, Said::Act),
        Op::Ban(op) => match op.proof.as_ref().and_then(|proof| proof.kind.as_ref()) {
            Some(ban_proof::Kind::Accusations(proof)) => all(&proof.accusations, Said::Accusation),
            Some(ban_proof::Kind::Misbehaviour(lie)) => match &lie.kind {
                Some(misbehaviour::Kind::DoubleVote(lie)) => {
                    let votes = lie.first.iter().chain(&lie.second);
                    votes.cloned().map(Said::Vote).collect()
                }
                Some(misbehaviour::Kind::MinorityVote(lie)) => {
                    let votes = lie.dissent.iter().chain(&lie.majority);
                    votes.cloned().map(Said::Vote).collect()
                }
                None => Vec::new(),
            },
            Some(ban_proof::Kind::Silence(_)) | None => Vec::new(),
        },
        Op::Advance(_)
        | Op::MarkSilent(_)
        | Op::Expire(_)
        | Op::Lease(_)
        | Op::Release(_)
        | Op::Enact(_)
        | Op::Supersede(_)
        | Op::AdvanceRequest(_)
        | Op::Collect(_) => Vec::new(),
        Op::Request(signed) => vec![Said::Request(signed.clone())],
        Op::Ending(signed) => vec![Said::Ending(signed.clone())],
        Op::AttachedRequest(it) => vec![Said::AttachedRequest(it.clone())],
        Op::Propose(proposal) => vec![Said::Proposal(proposal.clone())],
    };
    let message = |said| LogMessage { said: Some(said) };
    said.into_iter().map(message).collect()
}
