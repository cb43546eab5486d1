//! The case of the suite in which the first of three endpoints swallows, prunes, lags or runs ahead.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver};

use quorate_testkit::servers::provider::{Call, Provider, Reply};
use serde_json::{Value, json};

use super::UNLIMITED;
use super::stage::{ALICE, BOB, Stage};
use super::suite::Dialect;

/// From now on, an endpoint repeats its first answer to each question.
pub(super) fn freeze(provider: &Provider) {
    let mut old = BTreeMap::new();
    provider.rewrite(move |call, result| {
        *result = old.entry(call.question()).or_insert(result.take()).clone();
    });
}

fn closing_balance(stage: &Stage<'_>) -> Value {
    stage.statement().0["summary"]["assets"][0]["closing"].take()
}

/// A signed payment that the providers have accepted, and have not passed on.
pub(super) struct HeldPayment {
    balance_before: Value,
    sent: Vec<Call>,
    later: Receiver<Call>,
}

impl HeldPayment {
    pub(super) fn order(stage: &Stage<'_>, dialect: &Dialect, further: &[&Provider]) -> Self {
        let balance_before = closing_balance(stage);
        let (keep, later) = mpsc::channel();
        for provider in stage.club.endpoints.iter().chain(further.iter().copied()) {
            let keep = keep.clone();
            let (method, accepted) = dialect.send.clone();
            provider.script(move |call| {
                (call.method == method && keep.send(call.clone()).is_ok())
                    .then(|| Reply::Result(accepted.clone()))
            });
        }
        stage.order(1);
        let mut sent = Vec::new();
        stage.until("a transaction", || {
            sent.extend(later.try_iter());
            !sent.is_empty()
        });
        Self {
            balance_before,
            sent,
            later,
        }
    }

    /// Passes it on, and waits until Alice's endpoint shows it as final.
    pub(super) fn make_final(self, stage: &Stage<'_>) {
        for call in self.sent.into_iter().chain(self.later.try_iter()) {
            stage.provider(ALICE).forward(&call);
        }
        drop(self.later);
        stage.until("the payment to be final", || {
            stage.chain.advance();
            closing_balance(stage) != self.balance_before
        });
    }
}

pub(super) fn two_endpoints_outweigh_a_third(stage: &mut Stage<'_>, dialect: &Dialect) {
    let before = stage.whole_statement();
    let [faulty, second] = [(); 2].map(|()| stage.chain.provider(BOB));
    let (send, accepted) = dialect.send.clone();
    let Dialect {
        history, is_past, ..
    } = *dialect;
    let gone = dialect.gone.clone();
    faulty.script(move |call| match &*call.method {
        method if method == send => Some(Reply::Result(accepted.clone())),
        "eth_getLogs" | "getSignaturesForAddress" => Some(Reply::Result(json!([]))),
        "tx_search" => Some(Reply::Result(json!({"txs": [], "total_count": "0"}))),
        method => (history.contains(&method) && is_past(call)).then(|| gone.clone()),
    });
    // A node names an endpoint only once its distance has lasted for this long.
    stage.club.trustees[BOB].set("chain.standstill_ms", "5000");
    for at in [ALICE, BOB] {
        stage.connect(at, &[&faulty, &second, stage.provider(at)]);
        stage.restart(at);
    }
    stage.club.trustees[BOB].home.env.pop();
    stage.order(1);
    stage.confirm();
    assert!(faulty.counts().methods.contains_key(send));
    assert_eq!(
        stage.whole_statement().lines("deposit")[0],
        before.lines("deposit")[0]
    );
    stage.connect(ALICE, &[stage.provider(ALICE)]);
    stage.restart(ALICE);

    // To Bob's node, an endpoint runs ahead if the other two stay where they are.
    faulty.reset(UNLIMITED);
    let named = format!("endpoint 127.0.0.1:{}:", faulty.port);
    let payment = HeldPayment::order(stage, dialect, &[&faulty, &second]);
    freeze(&second);
    freeze(stage.provider(BOB));
    stage.until_reports(BOB, &["endpoint_left_out", &named]);
    stage.let_poll(&second, 12);
    payment.make_final(stage);
    stage.let_poll(&second, 8);
    assert_eq!(stage.status(BOB)["state"], "SUBMITTED");

    freeze(&faulty);
    second.reset(UNLIMITED);
    stage.reset(UNLIMITED);
    stage.order(1);
    stage.confirm();
    stage.until_reports(BOB, &["endpoint_left_out", &named, r#""ready":true"#]);
    stage.connect(BOB, &[stage.provider(BOB)]);
    stage.restart(BOB);
}
