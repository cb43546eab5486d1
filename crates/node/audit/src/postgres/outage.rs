//! Stops and kills the server while one task projects the log and another records requests for
//! votes. The test checks that every row exists exactly once in the end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_protocol::Value;
use quorate_protocol::wire::ChainOutcome;
use quorate_testkit::servers::{Durability, Postgres};
use quorate_testkit::tx;
use tokio::sync::watch;

use super::{BreakerState, Options, PostgresAudit};
use crate::error::AuditError;
use crate::mark::Mark;
use crate::rows::{Filter, SubmissionState, VoteRequest};
use crate::store::AuditStore;
use crate::suite::ProjectNext as _;
use crate::suite::script::Script;

/// The number of ballots in the log.
const BALLOTS: u64 = 60;

/// The number of requests for a vote that are recorded for each ballot.
const REQUESTS: u64 = 3;

/// What a call may take: the limit of one, and some room for a slow machine.
const BOUND: Duration = Duration::from_secs(20);

/// The longest that any call took.
#[derive(Default)]
struct Longest(Duration);

impl Longest {
    async fn of<T>(&mut self, call: impl Future<Output = T>) -> T {
        let begun = Instant::now();
        let done = call.await;
        self.0 = self.0.max(begun.elapsed());
        done
    }
}

/// Between two tries of somebody who found the store away.
async fn a_moment() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// Projects the whole log as a node does, a few entries at a time.
async fn project_all(store: PostgresAudit, script: Arc<Script>, at: watch::Sender<u64>) -> Longest {
    let mut longest = Longest::default();
    let mut cursor = None;
    while cursor != Some(script.head()) {
        let step = async {
            let from = match cursor {
                Some(from) => from,
                None => store.cursor().await?,
            };
            let rest = script.after(from);
            store
                .project_next(Mark::at(from), &rest[..rest.len().min(3)])
                .await
        };
        match longest.of(step).await {
            Ok(reached) => {
                cursor = Some(reached);
                at.send_replace(reached);
            }
            Err(AuditError::CursorMoved { found }) => cursor = Some(found),
            Err(AuditError::Unavailable(_)) => {
                cursor = None;
                a_moment().await;
            }
            Err(error) => panic!("{error}"),
        }
    }
    longest
}

/// Records requests for votes as a node does, and repeats each write until it succeeds.
async fn record_all(store: PostgresAudit, script: Arc<Script>, at: watch::Sender<u64>) -> Longest {
    let mut longest = Longest::default();
    for number in 0..BALLOTS {
        for member in 0..REQUESTS {
            let rows = [VoteRequest {
                tx_id: tx(&format!("t{number:02}")),
                node_id: script.cluster.node_id(member as usize),
                client: "app".into(),
                serial: "4f".into(),
                choice: number.to_string(),
                requested_ms: number,
            }];
            loop {
                match longest.of(store.record_vote_requests(&rows)).await {
                    Ok(()) => break,
                    Err(AuditError::Unavailable(_)) => a_moment().await,
                    Err(error) => panic!("{rows:?}: {error}"),
                }
            }
        }
        at.send_replace(number + 1);
    }
    longest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn after_stops_and_kills_everything_is_there_once() {
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    let mut script = Script::new();
    for number in 0..BALLOTS {
        let (tx_id, value) = (tx(&format!("t{number:02}")), Value::Number(number));
        let reservation = script.reservation(&tx_id, &value, number);
        script
            .decided(&tx_id, &value)
            .reserved(&tx_id, &value, &reservation, false);
        script.concluded(&tx_id, ChainOutcome::Confirmed, number);
        let lie = script.double_vote(4, &tx_id);
        let kind = quorate_protocol::wire::ViolationType::DoubleVoting;
        script.violation(4, &tx_id, kind, Some(lie));
    }
    let script = Arc::new(script);
    let rules = Arc::clone(script.cluster.rules());
    let url = database.url();
    let open = || PostgresAudit::new(&url, Arc::clone(&rules), &Options::default()).unwrap();
    let (store, other) = (open(), open());
    let (projected, mut reached) = watch::channel(0);
    let (recorded, mut written) = watch::channel(0);
    let projecting = tokio::spawn(project_all(store.clone(), Arc::clone(&script), projected));
    let recording = tokio::spawn(record_all(other, Arc::clone(&script), recorded));

    for (number, stopped) in [true, false, true, false, false].into_iter().enumerate() {
        // Somewhere in the middle of what both do.
        let goal = 10 * (number as u64 + 1);
        let far = written.wait_for(|count| *count >= goal).await;
        drop(far.expect("it is recorded"));
        let far = reached.wait_for(|revision| *revision >= 5 * goal).await;
        drop(far.expect("it is projected"));
        match stopped {
            true => server.stop(),
            false => server.kill(),
        }
        while store.breaker() == BreakerState::Closed {
            let away = store.cursor().await;
            assert!(matches!(away, Err(AuditError::Unavailable(_))), "{away:?}");
        }
        server.start_again();
    }
    for longest in [projecting.await.unwrap(), recording.await.unwrap()] {
        assert!(longest.0 < BOUND, "a call took {:?}", longest.0);
    }
    // A task that had already finished when the server stopped has not contacted the server since.
    while store.cursor().await.is_err() {
        a_moment().await;
    }
    assert_eq!(store.breaker(), BreakerState::Closed);

    assert_eq!(store.cursor().await.unwrap(), script.head());
    let votes = store.votes(&Filter::default()).await.unwrap();
    assert_eq!(votes.len() as u64, 4 * BALLOTS);
    let confirmed = Some(SubmissionState::Confirmed);
    let rows = store.submissions(confirmed, 1000).await.unwrap();
    assert_eq!(rows.len() as u64, BALLOTS);
    assert!(rows.iter().all(|row| row.attempts == 1));
    let violations = store.violations(&Filter::default()).await.unwrap();
    let ids: Vec<_> = violations.iter().map(|row| row.id).collect();
    assert_eq!(ids, (1..=BALLOTS).collect::<Vec<_>>());
    let members = store.reputations().await.unwrap();
    assert_eq!(members[0].total_votes, BALLOTS);
    assert_eq!(members[4].violations_count, BALLOTS);
    for (table, expected) in [
        ("submission_variants", BALLOTS),
        ("vote_requests", REQUESTS * BALLOTS),
    ] {
        let count = database.sql(&format!("SELECT count(*) FROM {table}"));
        assert_eq!(count.unwrap().trim(), expected.to_string(), "{table}");
    }
}
