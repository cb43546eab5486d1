//! Packs statements into frames. Waiting batches are merged, and a batch that is too large
//! for one frame is split across several.

use prost::Message as _;
use quorate_protocol::batch::Said;
use quorate_protocol::statement::{self, VoteBody};
use quorate_protocol::wire::{self, Batch, Frame, frame};
use quorate_telemetry::TraceContext;

/// The most bytes that a frame may have, its wrapping included.
pub const MAX_FRAME: usize = 1024 * 1024;

/// Room for the tags and lengths around statements.
const MARGIN: usize = 64;

/// Bytes in a batch, with room for tag and length.
fn len_of(said: &Said) -> usize {
    8 + match said {
        Said::Vote(vote) => vote.encoded_len(),
        Said::Evidence(misbehaviour) => misbehaviour.encoded_len(),
        Said::Decision(signed)
        | Said::Abort(signed)
        | Said::Observation(signed)
        | Said::Accusation(signed)
        | Said::OperatorAct(signed)
        | Said::Report(signed)
        | Said::Request(signed)
        | Said::Head(signed) => signed.encoded_len(),
    }
}

/// Gives outgoing votes the context of their transaction's trace. A vote goes to all peers in a
/// row, so the last context is remembered.
#[derive(Default)]
pub(crate) struct Tracer {
    statement: Vec<u8>,
    context: String,
}

impl Tracer {
    pub(crate) fn trace(&mut self, frame: &mut Frame) {
        let Some(frame::Body::Batch(batch)) = &mut frame.body else {
            return;
        };
        for vote in batch
            .votes
            .iter_mut()
            .filter(|it| it.traceparent.is_empty())
        {
            let Some(signed) = &vote.vote else { continue };
            if signed.statement != self.statement {
                let Ok((header, body)) = statement::parse::<VoteBody>(&signed.statement) else {
                    continue;
                };
                self.context = TraceContext::decision(&header.cluster_id, &body.tx_id).to_string();
                self.statement.clone_from(&signed.statement);
            }
            vote.traceparent.clone_from(&self.context);
        }
    }
}

/// Packs frames that wait, in order: batches that follow each other become one, as
/// long as that stays under `limit` bytes.
pub(crate) fn pack(frames: impl IntoIterator<Item = Frame>, limit: usize) -> Vec<Frame> {
    let mut packed = Vec::new();
    let mut batch = Batch::default();
    let mut len = 0;
    let flush = |batch: &mut Batch, len: &mut usize, packed: &mut Vec<Frame>| {
        if *len > 0 {
            *len = 0;
            let body = frame::Body::Batch(std::mem::take(batch));
            packed.push(Frame { body: Some(body) });
        }
    };
    for frame in frames {
        match frame.body {
            Some(frame::Body::Batch(statements)) => {
                let direct = statements.direct;
                if direct != batch.direct {
                    flush(&mut batch, &mut len, &mut packed);
                }
                for said in Said::all_of(statements) {
                    let more = len_of(&said);
                    if len + more + MARGIN > limit {
                        flush(&mut batch, &mut len, &mut packed);
                    }
                    (len, batch.direct) = (len + more, direct);
                    said.put_into(&mut batch);
                }
            }
            body => {
                flush(&mut batch, &mut len, &mut packed);
                packed.push(Frame { body });
            }
        }
    }
    flush(&mut batch, &mut len, &mut packed);
    packed
}

/// The bytes of a frame as the stream carries it, in either direction.
pub(crate) fn encode(frame: Frame) -> bytes::Bytes {
    let frame = Some(frame);
    wire::ExchangeRequest { frame }.encode_to_vec().into()
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::{Ping, Resync, SignedStatement, TracedVote};
    use quorate_testkit::{Cluster, NOW, number, tx};

    use super::*;

    fn votes(cluster: &Cluster, from: usize, count: usize) -> Frame {
        let vote = |i: usize| TracedVote {
            vote: Some(cluster.vote(0, &tx(&format!("tx{i}")), number(1), NOW)),
            traceparent: String::new(),
        };
        let votes = (from..from + count).map(vote).collect();
        let batch = Batch {
            votes,
            ..Batch::default()
        };
        Frame {
            body: Some(frame::Body::Batch(batch)),
        }
    }

    fn batches(frames: &[Frame]) -> Vec<&Batch> {
        frames
            .iter()
            .filter_map(|f| match &f.body {
                Some(frame::Body::Batch(batch)) => Some(batch),
                _ => None,
            })
            .collect()
    }

    #[test]
    fn batches_that_wait_become_one_and_keep_their_order() {
        let cluster = Cluster::new(4, 3);
        let ping = Frame {
            body: Some(frame::Body::Ping(Ping { token: 1 })),
        };
        let frames = [
            votes(&cluster, 0, 2),
            votes(&cluster, 2, 3),
            ping.clone(),
            votes(&cluster, 5, 1),
        ];
        let packed = pack(frames.clone(), MAX_FRAME);
        assert_eq!(packed.len(), 3);
        assert_eq!(packed[1], ping);
        let statements = |frames: &[Frame]| -> Vec<SignedStatement> {
            let votes = batches(frames).into_iter().flat_map(|b| b.votes.clone());
            votes.filter_map(|v| v.vote).collect()
        };
        assert_eq!(statements(&packed), statements(&frames));
    }

    #[test]
    fn direct_statements_stay_apart_from_those_to_be_relayed() {
        let cluster = Cluster::new(4, 3);
        let frames = [false, true, true, false].map(|direct| {
            let mut frame = votes(&cluster, 0, 1);
            if let Some(frame::Body::Batch(batch)) = &mut frame.body {
                batch.direct = direct;
            }
            frame
        });
        let packed = pack(frames, MAX_FRAME);
        let found: Vec<_> = batches(&packed)
            .iter()
            .map(|it| (it.direct, it.votes.len()))
            .collect();
        assert_eq!(found, [(false, 1), (true, 2), (false, 1)]);
    }

    #[test]
    fn no_packed_frame_is_larger_than_the_limit() {
        let cluster = Cluster::new(4, 3);
        let limit = 4096;
        let packed = pack([votes(&cluster, 0, 100)], limit);
        assert!(packed.len() > 1);
        let count: usize = batches(&packed).iter().map(|b| b.votes.len()).sum();
        assert_eq!(count, 100);
        for frame in packed {
            assert!(encode(frame).len() <= limit);
        }
    }

    #[test]
    fn every_vote_carries_the_trace_of_its_transaction() {
        let cluster = Cluster::new(4, 3);
        let mut tracer = Tracer::default();
        for count in [1, 1, 2] {
            let mut frames = [votes(&cluster, 0, count)];
            tracer.trace(&mut frames[0]);
            for (i, vote) in batches(&frames)[0].votes.iter().enumerate() {
                let tx_id = tx(&format!("tx{i}"));
                let expected = TraceContext::decision(&cluster.rules().cluster_id(), &tx_id);
                assert_eq!(vote.traceparent.parse(), Ok(expected));
            }
        }
    }

    #[test]
    fn nothing_is_lost_and_nothing_made_up() {
        assert!(pack([], MAX_FRAME).is_empty());
        let resync = Frame {
            body: Some(frame::Body::Resync(Resync {})),
        };
        assert_eq!(pack([resync.clone()], MAX_FRAME), [resync]);
    }
}
