//! Offers a steady load to real engines and PBFT replicas on machines that are infinitely fast. Only
//! the distance between the nodes and their own pacing then limit them, and every run has the same result.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_engine::{Reject, Wait};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, LogBatch, LogMessages, Segment};
use quorate_testkit::{Cluster, Options, number, tx};

use crate::plan::Pbft;
use crate::world::hand::ByHand;

/// Clients submit and collect their answers in steps of this length.
const STEP_MS: u64 = 10;

/// How long after the end of the load its ballots are waited for.
const PATIENCE_MS: u64 = 120_000;

/// Starts a cluster with the default rules and PBFT, in which every message takes `delay_ms`.
pub fn distant_cluster(nodes: usize, delay_ms: u64) -> ByHand {
    let options = Options::default().times(300_000, 100, 30_000);
    let cluster = Cluster::with(nodes, 2 * nodes / 3 + 1, options);
    let pbft = Pbft {
        view_timeout_ms: 2_000,
        is_bounded: true,
        is_manual: false,
    };
    let mut world = ByHand::with_store(cluster, Vec::new(), Some(pbft));
    world.noise().frame_ms = (delay_ms, delay_ms);
    (0..nodes).for_each(|node| world.start(node));
    world.until(|world| (0..nodes).all(|node| world.engine(node).is_in_service()));
    world.connect_all();
    world.run(3_000);
    world
}

/// Ballots on which every trustee's client votes.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// How many begin in a second.
    pub rate: u64,
    /// How many there are.
    pub ballots: u64,
}

/// What became of a load.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// The median time from the moment at which a ballot was due until all nodes had confirmed it.
    pub p50_ms: u64,
    /// The 99th percentile of that time.
    pub p99_ms: u64,
    /// The time until the last ballot was confirmed.
    pub took_ms: u64,
    /// How often a client was told to retry.
    pub retries: u64,
    /// The batches in the log.
    pub batches: u64,
    /// The votes in the log, including repeated ones.
    pub votes: u64,
    /// The decisions in the log, including repeated ones.
    pub decisions: u64,
}

/// One client's vote.
#[derive(Clone, Copy)]
struct Call {
    node: usize,
    ballot: u64,
}

impl Load {
    /// Runs the load to its end. `each_step` gets the milliseconds since its start.
    ///
    /// # Panics
    /// If a ballot fails, or is not confirmed within two minutes after the load.
    pub fn run(self, world: &mut ByHand, mut each_step: impl FnMut(&mut ByHand, u64)) -> Counts {
        let first_segment = world.segments().len();
        let due_ms = |ballot: u64| ballot * 1_000 / self.rate;
        let mut planned = BTreeMap::<u64, Vec<Call>>::new();
        for ballot in 0..self.ballots {
            let calls = (0..world.cluster.n()).map(|node| Call { node, ballot });
            planned.entry(due_ms(ballot)).or_default().extend(calls);
        }
        let mut open = BTreeMap::new();
        let mut latencies_ms = vec![0; self.ballots as usize];
        let mut counts = Counts::default();
        let mut now_ms = 0;
        while !planned.is_empty() || !open.is_empty() {
            assert!(
                now_ms < due_ms(self.ballots) + PATIENCE_MS,
                "{} calls are still open",
                open.len()
            );
            each_step(world, now_ms);
            let due = planned.extract_if(..=now_ms, |_, _| true);
            for call in due.flat_map(|(_, calls)| calls) {
                let tx_id = tx(&format!("load-{first_segment}-{:06}", call.ballot));
                open.insert(
                    world.submit(call.node, &tx_id, number(1), Wait::Confirmed),
                    call,
                );
            }
            world.run(STEP_MS);
            now_ms += STEP_MS;
            for (request, answer) in world.take_answers() {
                let Some(call) = open.remove(&request) else {
                    continue;
                };
                if let Err(Reject::Unavailable { retry_ms, .. }) = answer {
                    counts.retries += 1;
                    planned.entry(now_ms + retry_ms).or_default().push(call);
                    continue;
                }
                assert_eq!(
                    answer.map(|answer| answer.ballot.state()),
                    Ok(BallotState::Confirmed)
                );
                latencies_ms[call.ballot as usize] = now_ms - due_ms(call.ballot);
            }
        }
        latencies_ms.sort_unstable();
        counts.p50_ms = latencies_ms[latencies_ms.len() / 2];
        counts.p99_ms = latencies_ms[latencies_ms.len() * 99 / 100];
        counts.took_ms = now_ms;
        world.segments()[first_segment..]
            .iter()
            .for_each(|segment| counts.add(segment));
        counts
    }
}

impl Counts {
    fn add(&mut self, segment: &[u8]) {
        for batch in Segment::decode(segment).unwrap_or_default().batches {
            self.batches += 1;
            let batch = LogBatch::decode(&*batch).unwrap_or_default();
            for message in LogMessages::decode(&*batch.messages)
                .unwrap_or_default()
                .messages
            {
                self.votes += u64::from(matches!(message.said, Some(Said::Vote(_))));
                self.decisions += u64::from(matches!(message.said, Some(Said::Decision(_))));
            }
        }
    }
}
