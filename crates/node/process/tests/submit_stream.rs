//! Tests that votes on a `SubmitStream` are treated as single calls are, and that the stream
//! keeps its limits.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_protocol::wire::submit_stream_response::Result as Outcome;
use quorate_protocol::wire::{SubmitRequest, SubmitStreamRequest, SubmitStreamResponse, WaitFor};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::common::*;

struct Votes {
    sender: mpsc::UnboundedSender<SubmitStreamRequest>,
    results: Streaming<SubmitStreamResponse>,
}

impl Votes {
    async fn open(cluster: &Cluster) -> Result<Self, Status> {
        let mut client = VoteServiceClient::new(cluster.channel(0, &cluster.person(0, "client")));
        Self::on(&mut client).await
    }

    async fn on(client: &mut VoteServiceClient<tonic::transport::Channel>) -> Result<Self, Status> {
        let (sender, votes) = mpsc::unbounded_channel();
        let results = client.submit_stream(UnboundedReceiverStream::new(votes));
        let results = results.await?.into_inner();
        Ok(Self { sender, results })
    }

    fn send(&self, id: u64, submit: SubmitRequest, timeout_ms: u32) {
        let submit = Some(submit);
        self.sender
            .send(SubmitStreamRequest {
                id,
                submit,
                timeout_ms,
            })
            .unwrap();
    }

    /// The next result: its id, and the ballot's state or the error's reason.
    async fn next(&mut self) -> (u64, String) {
        let result = soon("a result", self.results.message())
            .await
            .unwrap()
            .unwrap();
        match result.result.unwrap() {
            Outcome::Submitted(it) => (result.id, format!("{:?}", it.ballot.unwrap().state())),
            Outcome::Error(error) => (result.id, error.reason),
        }
    }
}

fn confirmed(tx_id: &str) -> SubmitRequest {
    SubmitRequest {
        wait: WaitFor::Confirmed.into(),
        ..number(tx_id, 1)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_that_waits_or_is_refused_holds_no_other_vote_up() {
    let mut cluster = Cluster::new(2, 2);
    let _nodes = cluster.start_all().await;
    let mut votes = Votes::open(&cluster).await.unwrap();
    votes.send(1, confirmed("slow"), 120_000);
    votes.send(2, number("quick", 1), 0);
    assert_eq!(votes.next().await, (2, "Collecting".into()));
    for (vote, timeout_ms, reason) in [
        (number("quick", 2), 0, "SECOND_CHOICE"),
        (number("a b", 1), 0, "FIELD_INVALID"),
        (confirmed("quick"), 1, "DEADLINE_EXCEEDED"),
    ] {
        votes.send(3, vote, timeout_ms);
        assert_eq!(votes.next().await, (3, reason.into()));
    }
    // A request that cannot be read ends the stream, but only after the vote under way.
    votes.send(4, number(&"x".repeat(300 * 1024), 1), 0);
    vote_at(&cluster, [1], "slow", 1).await;
    assert_eq!(votes.next().await, (1, "Confirmed".into()));
    refused(
        votes.results.message().await,
        Code::InvalidArgument,
        "REQUEST_TOO_LARGE",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_is_no_way_round_the_limits() {
    let mut cluster = Cluster::new(1, 1);
    let _node = cluster
        .start_with(0, |parts| {
            parts.limits.calls_per_sec = NonZeroU32::MIN;
            parts.limits.burst = NonZeroU32::new(20).unwrap();
        })
        .await;
    let mut client = VoteServiceClient::new(cluster.channel(0, &cluster.person(0, "client")));
    let mut streams = Vec::new();
    for _ in 0..8 {
        streams.push(Votes::on(&mut client).await.unwrap());
    }
    let ninth = Votes::on(&mut client).await.map(drop);
    refused(ninth, Code::Unavailable, "TOO_MANY_STREAMS");
    let (mut votes, mut results) = (streams.remove(0), BTreeMap::<_, u32>::new());
    (0..300).for_each(|id| votes.send(id, number(&format!("tx-{id}"), 1), 0));
    for _ in 0..300 {
        *results.entry(votes.next().await.1).or_default() += 1;
    }
    assert!((200..300).contains(&results["RATE_LIMITED"]), "{results:?}");
    // Streams that were closed do not count any more.
    drop(streams);
    soon("room for a stream", async {
        while Votes::on(&mut client).await.is_err() {}
    })
    .await;
}
