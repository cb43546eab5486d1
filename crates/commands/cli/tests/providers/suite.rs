//! The suite of misbehaving endpoints, which every public chain must pass. Its cluster has two
//! trustees, so no payment is signed or confirmed unless both nodes cope.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use quorate_testkit::servers::provider::{Call, Plan, Reply};
use serde_json::Value;

use super::budget::statements_leave_the_quota_to_payments;
use super::majority::{HeldPayment, freeze, two_endpoints_outweigh_a_third};
use super::outage::an_outage_is_named_and_raises_no_fee;
use super::stage::{ALICE, BOB, Stage, finding, lacks};
use super::{TEN_A_SECOND, UNKNOWN, UNLIMITED};
use crate::common::has;
use crate::common::statement::ALL;

/// What `chain check` may say only if the chain itself has answered.
const VERDICTS: &[&str] = &[
    "not supported",
    "would fail",
    "would not",
    "could never",
    "refuses transfers",
    "nothing can be paid",
    "send it",
];

/// What it may also say if an endpoint refuses, but not after "not now".
const SHORTCOMINGS: &[&str] = &[
    "no endpoint ",
    "no state can",
    "pruned",
    "discard",
    "Use another",
    "needs state overrides",
];

/// How the endpoints of a chain speak.
pub(super) struct Dialect {
    pub(super) not_now: Reply,
    pub(super) gone: Reply,
    /// The method that sends a transaction, and its result for one that is accepted.
    pub(super) send: (&'static str, Value),
    /// The methods with which a statement reads the past. A node remembers the transactions that it
    /// has found, so their methods come first. The last method tells a block's time.
    pub(super) history: &'static [&'static str],
    /// Whether a call of one of those methods is about the past.
    pub(super) is_past: fn(&Call) -> bool,
    /// Changes a result so that it names another network.
    pub(super) rename: fn(&Call, &mut Value),
    /// Changes the hash of a final block in a result.
    pub(super) fork: fn(&Call, &mut Value),
}

/// A case begins and ends with one endpoint for each node, and with all invoices paid.
pub(super) type Case = fn(&mut Stage<'_>, &Dialect);

/// Runs the suite, and then a chain's own cases.
pub(super) fn run(mut stage: Stage<'_>, dialect: &Dialect, own: &[Case]) {
    let shared: [Case; 8] = [
        a_rate_limit_only_slows_work_down,
        errors_are_no_differences_in_a_statement,
        statements_leave_the_quota_to_payments,
        passing_failures_leave_nodes_ready,
        nodes_fail_over,
        two_endpoints_outweigh_a_third,
        an_outage_is_named_and_raises_no_fee,
        nothing_is_observed_while_endpoints_disagree,
    ];
    for (number, case) in (1..).zip(shared.iter().chain(own)) {
        let began = Instant::now();
        stage.reset(UNLIMITED);
        case(&mut stage, dialect);
        println!("case {number} has passed in {:.0?}", began.elapsed());
    }
}

fn a_rate_limit_only_slows_work_down(stage: &mut Stage<'_>, _: &Dialect) {
    stage.reset(TEN_A_SECOND);
    stage.order(12);
    stage.confirm();
    let first = stage.whole_statement();
    // On a busy machine, a node may have stayed below the limit so far.
    if !stage.reports(ALICE, &["rate_limited"]) {
        stage.provider(ALICE).reset(Plan {
            requests: Some(1),
            ..UNLIMITED
        });
    }
    stage.until_reports(
        ALICE,
        &["rate_limited", "Too many requests", r#""ready":true"#],
    );
    stage.reset(TEN_A_SECOND);
    stage.restart(ALICE);
    assert_eq!(
        stage.whole_statement().lines("payment"),
        first.lines("payment")
    );
}

fn errors_are_no_differences_in_a_statement(stage: &mut Stage<'_>, dialect: &Dialect) {
    let fail = |stage: &Stage<'_>, methods: &[&'static str], times: usize, reply: &Reply| {
        let mut left = BTreeMap::from_iter(methods.iter().map(|it| (*it, times)));
        let (is_past, reply) = (dialect.is_past, reply.clone());
        stage.reset(UNLIMITED);
        stage.provider(ALICE).script(move |it| {
            let left = left.get_mut(&*it.method).filter(|_| is_past(it))?;
            *left = left.checked_sub(1)?;
            Some(reply.clone())
        });
    };
    stage.restart(ALICE);
    // The pool itself tries three times, so this error reaches the statement.
    fail(stage, dialect.history, 3, &dialect.not_now);
    stage.whole_statement();

    stage.restart(ALICE);
    for method in dialect.history {
        // A statement may wait for a block's time, because its period depends on that.
        let times = if Some(method) == dialect.history.last() {
            1
        } else {
            usize::MAX
        };
        for reply in [&dialect.gone, &UNKNOWN] {
            fail(stage, &[method], times, reply);
            let said = stage
                .trustee(ALICE)
                .try_run(&format!("export --statement {ALL}"))
                .expect(0);
            let said = format!("{method} with {reply:?}: {}{}", said.stdout, said.stderr);
            lacks(&said, &["differs"]);
            assert!(stage.provider(ALICE).counts().scripted > 0, "{said}");
        }
    }
}

fn passing_failures_leave_nodes_ready(stage: &mut Stage<'_>, _: &Dialect) {
    let both = [ALICE, BOB];
    let outages = || {
        both.map(|at| {
            ["chain_unavailable", "endpoint_refuses"]
                .map(|it| stage.trustee(at).logged(&["node.not_ready", it]))
        })
    };
    both.into_iter()
        .for_each(|at| stage.until_reports(at, &[r#""ready":true"#]));
    let (before, mut asked) = (outages(), BTreeSet::new());
    stage.provider(BOB).reset(Plan {
        closes_reused: true,
        ..UNLIMITED
    });
    stage.provider(ALICE).script(move |it| {
        let status = [500, 502, 503, 504][asked.len() % 4];
        asked.insert(it.question()).then_some(Reply::Status(status))
    });
    stage.order(1);
    stage.confirm();
    assert_eq!(outages(), before);
    assert!(
        stage.provider(ALICE).counts().scripted >= 4 && stage.provider(BOB).counts().refused > 0
    );
}

fn nodes_fail_over(stage: &mut Stage<'_>, dialect: &Dialect) {
    stage.club.trustees[BOB].set("chain.standstill_ms", "5000");
    let [dead, lagging] = [ALICE, BOB].map(|at| {
        let first = stage.chain.provider(at);
        stage.connect(at, &[&first, stage.provider(at)]);
        stage.restart(at);
        first
    });
    dead.script(|_| Some(Reply::Closed));
    stage.club.trustees[BOB].home.env.pop();
    freeze(&lagging);
    stage.order(1);
    stage.confirm();
    for (at, first) in [(ALICE, &dead), (BOB, &lagging)] {
        let host = format!("127.0.0.1:{}", first.port);
        stage.until_reports(at, &["endpoint_left_out", &host, r#""ready":true"#]);
    }

    // The dead endpoint comes back on another network. The node asks it again after half a minute,
    // which leaves time for a case that needs no node.
    dead.rewrite(dialect.rename);
    dead.script(|_| None);
    errors_are_no_verdicts_in_a_check(stage, dialect);
    stage.until_reports(ALICE, &["endpoint_left_out", "serves chain"]);
    let before = dead.counts().methods;
    stage.order(1);
    stage.confirm();
    let mut asked = dead.counts().methods;
    asked.retain(|method, count| before.get(method) != Some(count));
    assert!(
        asked.len() <= 1,
        "it was asked for more than its network: {asked:?}"
    );
    for at in [ALICE, BOB] {
        stage.connect(at, &[stage.provider(at)]);
        stage.restart(at);
    }
}

/// Fails each method that `chain check` calls with each kind of error.
fn errors_are_no_verdicts_in_a_check(stage: &Stage<'_>, dialect: &Dialect) {
    let provider = stage.chain.provider(ALICE);
    stage.connect(ALICE, &[&provider]);
    let (sound, mut wrong) = (stage.check(ALICE), String::new());
    has(&sound, &["\n0 bad", "good  chain: money"]);
    for method in provider.counts().methods.keys() {
        for (reply, more) in [
            (&dialect.not_now, SHORTCOMINGS),
            (&dialect.gone, &[]),
            (&UNKNOWN, &["pruned"]),
        ] {
            let Reply::Error(.., words) = reply else {
                panic!("{reply:?} has no message")
            };
            provider.answer(method, reply.clone());
            let said = stage.check(ALICE);
            has(&said, &[" with a warning"]);
            for line in said
                .lines()
                .filter(|it| it.contains(" chain: ") && !sound.contains(it))
            {
                let is_unfounded = match line.starts_with("good") {
                    true => line == finding(&said, "money"),
                    false => !line.contains(words),
                };
                if is_unfounded || VERDICTS.iter().chain(more).any(|it| line.contains(it)) {
                    wrong += &format!("\n{method} with {reply:?}: {line}");
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

fn nothing_is_observed_while_endpoints_disagree(stage: &mut Stage<'_>, dialect: &Dialect) {
    let second = stage.chain.provider(BOB);
    stage.connect(BOB, &[stage.provider(BOB), &second]);
    stage.restart(BOB);
    // The providers hold the signed transaction back until Bob's node has seen the fork.
    let payment = HeldPayment::order(stage, dialect, &[&second]);
    second.rewrite(dialect.fork);
    stage.until_reports(
        BOB,
        &[
            "endpoints_disagree",
            "show different blocks",
            r#""ready":false"#,
        ],
    );
    payment.make_final(stage);
    has(&stage.check(BOB), &["show different blocks"]);
    stage.let_poll(&second, 8);
    assert_eq!(stage.status(BOB)["state"], "SUBMITTED");

    second.reset(UNLIMITED);
    stage.confirm();
    stage.connect(BOB, &[stage.provider(BOB)]);
    stage.restart(BOB);
}
