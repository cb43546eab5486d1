//! The cases in which a statement needs more requests than the history budget allows.

use quorate_testkit::servers::provider::Reply;
use serde_json::Value;

use super::UNLIMITED;
use super::chain::Chain;
use super::stage::{ALICE, Stage, lacks};
use super::suite::Dialect;
use crate::common::statement::Statement;
use crate::common::{has, text};

pub(super) const KEY: &str = "chain.history_requests_per_day";

/// Restarts Alice's node with this budget, or with the default.
pub(super) fn restart_with(stage: &mut Stage<'_>, budget: Option<u64>) {
    let alice = &mut stage.club.trustees[ALICE];
    let variable = "QUORATE_CHAIN_HISTORY_REQUESTS_PER_DAY";
    alice.home.env.retain(|(name, _)| name != variable);
    if let Some(budget) = budget {
        alice.set(KEY, &budget.to_string());
    }
    stage.restart(ALICE);
}

/// Makes a statement, and returns it with the number of requests that the node has counted.
fn counted(stage: &Stage<'_>, make: impl Fn() -> Statement) -> (Statement, u64) {
    let alice = stage.trustee(ALICE);
    let before = alice.logged(&["statement.made"]);
    let statement = make();
    stage.until("the log event", || {
        alice.logged(&["statement.made"]) > before
    });
    let log = alice.read("log");
    let line = log.lines().rfind(|it| it.contains("statement.made"));
    let (_, rest) = line.and_then(|it| it.split_once("requests")).expect(&log);
    let mut numbers = rest.split(|it: char| !it.is_ascii_digit());
    let requests = numbers.find_map(|it| it.parse().ok());
    (statement, requests.expect("a number"))
}

/// Asserts that a statement is incomplete, blames nobody, and names the way round. Returns its reasons.
#[track_caller]
fn reasons(statement: &Statement) -> String {
    let asset = &statement.0["summary"]["assets"][0];
    assert!(
        asset["incomplete"] == true
            && asset["reconciled"] != true
            && statement.lines("outflow").is_empty(),
        "{:#}",
        statement.0
    );
    let missing = statement.lines("missing").into_iter();
    let reasons = Vec::from_iter(missing.map(|it| text(&it["description"]))).join("\n");
    has(&reasons, &[&format!("operator can raise {KEY}")]);
    reasons
}

pub(super) fn statements_leave_the_quota_to_payments(stage: &mut Stage<'_>, _: &Dialect) {
    restart_with(stage, None);
    let (whole, needed) = counted(stage, || stage.whole_statement());
    let payments = whole.lines("payment").len();

    // The budget ends near the end of the first statement, and the others get what is left.
    let budget = needed - 2;
    restart_with(stage, Some(budget));
    let mut sent = 0;
    for _ in 0..4 {
        let (statement, requests) = counted(stage, || stage.statement());
        sent += requests;
        println!("{requests} of {needed} requests: {}", reasons(&statement));
        assert_eq!(statement.lines("payment").len(), payments);
    }
    assert!((1..=budget).contains(&sent), "{sent} of {budget}");

    stage.order(1);
    stage.confirm();
    lacks(&stage.trustee(ALICE).get("/ready"), &["rate_limited"]);
    restart_with(stage, None);
    stage.whole_statement();
}

fn block_in(number: &Value) -> Option<u64> {
    u64::from_str_radix(number.as_str()?.strip_prefix("0x")?, 16).ok()
}

/// Lets Alice's provider refuse log queries of more than ten blocks that begin before this block.
fn limit_log_queries(stage: &Stage<'_>, before: u64) {
    let words = "you can make eth_getLogs requests with up to a 10 block range";
    stage.provider(ALICE).reset(UNLIMITED);
    stage.provider(ALICE).script(move |call| {
        let from = block_in(&call.params[0]["fromBlock"])?;
        let to = block_in(&call.params[0]["toBlock"])?;
        (to >= from + 10 && from < before).then_some(Reply::Error(400, -32_600, words))
    });
}

pub(super) fn a_statement_that_needs_too_many_log_queries_ends_at_once(
    stage: &mut Stage<'_>,
    _: &Dialect,
) {
    let Chain::Ethereum(anvil) = stage.chain else {
        panic!("only Ethereum has log queries")
    };
    anvil.mine(2_000);
    let queries = |stage: &Stage<'_>| stage.provider(ALICE).counts().methods["eth_getLogs"];

    restart_with(stage, Some(190));
    limit_log_queries(stage, u64::MAX);
    let (statement, requests) = counted(stage, || stage.statement());
    let said = reasons(&statement);
    println!(
        "{requests} requests, {} log queries: {said}",
        queries(stage)
    );
    has(
        &said,
        &["needs about 2", "only 10 blocks", "10 block range"],
    );
    assert!(requests < 80 && queries(stage) < 40, "{requests}");
    assert_eq!(statement.lines("closing").len(), 1);
    stage.order(1);
    stage.confirm();

    // A few busy blocks are no limit of the endpoint.
    restart_with(stage, Some(190));
    limit_log_queries(stage, 20);
    stage.whole_statement();

    restart_with(stage, Some(1_000));
    limit_log_queries(stage, u64::MAX);
    stage.whole_statement();
    assert!(queries(stage) > 200);
    restart_with(stage, None);
}
