//! Tests the pool with two scripted endpoints, where the order of their faults matters.

use std::time::Duration;

use quorate_chain::Finding;
use quorate_chain::rpc::{Class, Dialect, Meaning, Pool};
use quorate_testkit::servers::free_port;
use quorate_testkit::servers::provider::{Provider, Reply};
use serde_json::Value;

const DIALECT: Dialect = Dialect {
    identify: || ("network", Value::Null),
    network_in: |_| None,
    classify: |_, message| (message == "pruned").then_some(Class::Refusal(Meaning::Gone)),
    null_is_gone: &[],
    refused_like_limits: &[],
    advice: &[],
    time: |_| Duration::from_secs(60),
    bytes: 1_000,
};

/// A pool that repeats nothing, and its endpoints, which answer everything with these numbers.
fn start(numbers: [u64; 2]) -> (Pool, [Provider; 2]) {
    let all = numbers.map(|number| {
        let provider = Provider::before(free_port());
        provider.answer("read", Reply::Result(number.into()));
        provider
    });
    let urls = all.each_ref().map(|it| {
        format!("http://127.0.0.1:{}", it.port)
            .parse()
            .expect("a URL")
    });
    let pool = Pool::new(DIALECT, &urls, None).expect("a pool");
    (pool.with_patience(Duration::ZERO), all)
}

/// The height of the preferred endpoint.
async fn height(pool: &Pool) -> u64 {
    let chosen = pool.choose(1, |it| {
        it.call("read", Value::Null, |it| Some((it.as_u64()?, ())))
    });
    chosen.await.expect("an endpoint")[0].0
}

#[tokio::test]
async fn a_rate_limit_does_not_end_a_disagreement() {
    let (pool, [_first, second]) = start([1, 2]);
    let compare = || pool.compare(7, |it| it.call("read", Value::Null, Some));
    let dispute = compare().await.expect_err("a disagreement");
    second.answer("read", Reply::Status(429));
    assert_eq!(
        compare().await.expect_err("a disagreement").detail,
        dispute.detail
    );
}

#[tokio::test]
async fn nothing_is_gone_while_an_archive_has_a_rate_limit() {
    for is_left_out in [false, true] {
        let (pool, [pruned, archive]) = start([9, 9]);
        archive.answer("read", Reply::Status(429));
        if is_left_out {
            height(&pool).await;
        }
        pruned.answer("read", Reply::Error(200, -1, "pruned"));
        let found = pool.shown(|it| it.call("read", Value::Null, Some)).await;
        assert_eq!(found.expect_err("no conclusion").meaning(), None);
    }
}

#[tokio::test]
async fn one_failure_does_not_leave_a_node_with_a_lagging_endpoint() {
    for fails_the_probe in [false, true] {
        let (pool, [good, _lagging]) = start([100, 50]);
        assert_eq!(height(&pool).await, 100);
        good.answer("read", Reply::Status(503));
        match fails_the_probe {
            true => _ = height(&pool).await,
            false => _ = pool.first(|it| it.call("read", Value::Null, Some)).await,
        }
        good.answer("read", Reply::Result(101.into()));
        assert_eq!(height(&pool).await, 101, "{fails_the_probe}");
    }
}

#[tokio::test]
async fn a_different_height_is_a_trouble_only_once_it_has_lasted() {
    for (standstill, troubles) in [
        (Duration::from_secs(3_600), 0),
        (Duration::from_millis(1), 1),
    ] {
        let (pool, _endpoints) = start([100, 50]);
        let pool = pool.with_standstill(standstill);
        assert_eq!(height(&pool).await, 50);
        assert!(pool.troubles().is_empty());
        tokio::time::sleep(Duration::from_millis(2)).await;
        assert_eq!(height(&pool).await, 50);
        assert_eq!(pool.troubles().len(), troubles);
    }
}

#[tokio::test]
async fn a_command_warns_of_a_different_height_and_fails_for_an_endpoint_that_is_down() {
    let (pool, [_first, second]) = start([100, 50]);
    let are_warnings = async || {
        height(&pool).await;
        let findings = Finding::of_endpoints(&pool, Ok(()));
        Vec::from_iter(findings.iter().map(|finding| finding.is_warning))
    };
    assert_eq!(are_warnings().await, [true]);
    second.answer("read", Reply::Status(503));
    assert_eq!(are_warnings().await, [false]);
}
