//! Kills a node's process at each numbered step of a submission and restarts it. Each run
//! must leave exactly one entry on the ledger or one payment on Ethereum, and a CONFIRMED
//! row in the audit store.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;

use crate::common::paying::{self, ETHER, payee, payment};
use crate::common::*;
use quorate_audit::rows::SubmissionState;
use quorate_chain::Chain as _;
use quorate_chain_ledger::{Ledger, LedgerOptions};
use quorate_engine::{ChainAsk, Effect, Record};
use quorate_node::{Config, Faults, Node, Parts};
use quorate_protocol::TxId;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, LogBatch, LogMessages, Segment, SubmitRequest, WaitFor};
use quorate_testkit::servers::{Anvil, Misbehaving, Sending};
use tokio::task::JoinSet;

/// Names the configuration file for the child process.
const CONFIG: &str = "QUORATE_TEST_CONFIG";

/// Names the step that the child process dies at; empty for none.
const STEP: &str = "QUORATE_TEST_STEP";

type IsStep = fn(&Effect) -> bool;

/// The steps, each as the effect that begins it: the process dies before it.
const STEPS: [(&str, IsStep); 9] = [
    // First: later starts look at what is confirmed already.
    ("look", |e| {
        asks_chain(e, |ask| matches!(ask, ChainAsk::Look { .. }))
    }),
    ("guard", |e| {
        matches!(e, Effect::Persist(Record::Guard { .. }))
    }),
    ("vote", |e| writes(e, |said| matches!(said, Said::Vote(_)))),
    // What its writer has put into the log it reads back.
    (
        "segment",
        |e| matches!(e, Effect::Persist(Record::Segment { segment, .. }) if has_a_vote(segment)),
    ),
    ("verdict", |e| {
        matches!(e, Effect::Persist(Record::Outcome { .. }))
    }),
    ("certify", |e| {
        writes(e, |said| matches!(said, Said::Decision(_)))
    }),
    ("deliver", |e| {
        asks_chain(e, |ask| matches!(ask, ChainAsk::Deliver(_)))
    }),
    ("conclude", |e| {
        writes(e, |said| {
            matches!(said, Said::Observation(_) | Said::Report(_))
        })
    }),
    ("final", |e| {
        matches!(e, Effect::Persist(Record::Final { .. }))
    }),
];

/// What has become of the wallet's transaction when the process is killed.
#[derive(Clone, Copy, Debug)]
enum Sent {
    Signed,
    Taken,
    Included,
}

fn writes(effect: &Effect, is_it: fn(&Said) -> bool) -> bool {
    matches!(effect, Effect::Write { batch, .. } if has(batch, is_it))
}

fn has(batch: &LogBatch, is_it: fn(&Said) -> bool) -> bool {
    let said = LogMessages::decode(&*batch.messages).unwrap().messages;
    said.iter().any(|m| m.said.as_ref().is_some_and(is_it))
}

fn has_a_vote(segment: &[u8]) -> bool {
    let batches = Segment::decode(segment).unwrap().batches;
    let mut batches = batches.iter().map(|b| LogBatch::decode(&**b).unwrap());
    batches.any(|batch| has(&batch, |said| matches!(said, Said::Vote(_))))
}

fn asks_chain(effect: &Effect, is_it: fn(&ChainAsk) -> bool) -> bool {
    matches!(effect, Effect::Chain { ask, .. } if is_it(ask))
}

/// Not a test: what the child process runs. It does nothing in the parent.
#[tokio::test(flavor = "multi_thread")]
async fn the_child_process() {
    let Ok(path) = std::env::var(CONFIG) else {
        return;
    };
    let step = std::env::var(STEP).unwrap();
    let config = Config::load(Some(Path::new(&path)), &[]).unwrap();
    let mut parts = tokio::task::block_in_place(|| Parts::open(&config)).unwrap();
    if let Some((_, is_step)) = STEPS.into_iter().find(|(name, _)| *name == step) {
        parts.faults = Faults {
            on_effect: Some(Arc::new(move |effect| {
                if is_step(effect) {
                    // Nothing is flushed, unwound or answered, as with kill -9.
                    std::process::abort();
                }
                quorate_node::Fate::Go
            })),
            ..Faults::default()
        };
    }
    let node = Node::start(parts).await.unwrap();
    assert!(node.in_service().await);
    println!("\nready");
    node.stopped().await;
}

/// Starts the child and waits until it is in service.
fn spawn(config: &Path, step: &str) -> Child {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "killed::the_child_process", "--nocapture"])
        .env(CONFIG, config)
        .env(STEP, step)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    // Other clusters' clients share this runtime. If it stood still during their TLS handshakes,
    // their nodes would close the connections after 5 s.
    let ready =
        tokio::task::block_in_place(|| lines.map_while(Result::ok).any(|line| line == "ready"));
    assert!(ready, "the child did not come into service before {step}");
    child
}

/// With a deadline of its own: the usual one is short for a slow machine.
fn patient(request: SubmitRequest) -> tonic::Request<SubmitRequest> {
    let mut request = tonic::Request::new(SubmitRequest {
        wait: WaitFor::Confirmed.into(),
        ..request
    });
    request.set_timeout(PATIENCE);
    request
}

/// Asks for something of a process that dies at a step, and again of the next one.
async fn killed_at(cluster: &Cluster, config: &Path, step: &str, request: &SubmitRequest) {
    let mut child = spawn(config, step);
    // It dies in the middle of this; only the last steps come after an answer.
    let submitted = soon(step, cluster.client(0).submit(patient(request.clone()))).await;
    if let Ok(answer) = submitted {
        let state = answer.into_inner().ballot.unwrap().state();
        assert_eq!(state, BallotState::Confirmed, "{step}");
    }
    let ended = tokio::task::spawn_blocking(move || child.wait().unwrap());
    let status = soon(step, ended).await.unwrap();
    assert!(!status.success(), "{step} was never reached");
    confirmed_after(cluster, config, step, request).await;
}

/// Starts the process again: what was asked for is CONFIRMED.
async fn confirmed_after(cluster: &Cluster, config: &Path, step: &str, request: &SubmitRequest) {
    let mut child = spawn(config, "");
    let answer = soon(step, cluster.client(0).submit(patient(request.clone()))).await;
    let ballot = answer.unwrap_or_else(|status| panic!("{step}: {status:?}"));
    let state = ballot.into_inner().ballot.unwrap().state();
    assert_eq!(state, BallotState::Confirmed, "{step}");
    confirmed_in_audit(cluster, &request.tx_id).await;
    child.kill().unwrap();
    child.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_process_killed_at_any_step_submits_exactly_once() {
    let mut cluster = Cluster::new(1, 1);
    let config = cluster.shared().with_file_name("killed.toml");
    std::fs::write(&config, cluster.hand_over(0)).unwrap();
    let steps = STEPS.iter().map(|(step, _)| *step);
    let steps: Vec<_> = steps.filter(|step| *step != "deliver").collect();
    for step in &steps {
        killed_at(&cluster, &config, step, &number(step, 1)).await;
    }
    let options = LedgerOptions::for_target(cluster.rules.chain(), None);
    let ledger = Ledger::open(cluster.shared().join("ledger.db"), options).unwrap();
    let blocks = ledger.recent_blocks(1000).await.unwrap();
    let entries: Vec<_> = blocks
        .iter()
        .flat_map(|block| &block.transactions)
        .collect();
    assert_eq!(entries.len(), steps.len(), "one entry for each transaction");
    let mut payloads: Vec<_> = entries.iter().map(|entry| &entry.payload).collect();
    payloads.sort();
    payloads.dedup();
    assert_eq!(payloads.len(), steps.len(), "and none twice");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs anvil"]
async fn a_process_killed_at_any_step_pays_exactly_once() {
    let anvil = Arc::new(paying::chain());
    // Side by side: each waits for blocks most of the time.
    let mut clusters = JoinSet::new();
    for steps in STEPS.chunks(2) {
        let anvil = anvil.clone();
        let (cluster, config, _endpoint) = alone(&anvil);
        clusters.spawn(async move {
            for (step, _) in steps {
                let request = payment(step, payee(step), ETHER);
                killed_at(&cluster, &config, step, &request).await;
                assert_eq!(anvil.balance(payee(step)), ETHER, "{step}");
            }
            drop(_endpoint);
        });
    }
    for sent in [Sent::Signed, Sent::Taken, Sent::Included] {
        let anvil = anvil.clone();
        let (cluster, config, endpoint) = alone(&anvil);
        clusters.spawn(async move {
            let step = format!("{sent:?}");
            match sent {
                Sent::Signed => endpoint.next_sending(Sending::SwallowSilently),
                Sent::Taken => endpoint.next_sending(Sending::TakeSilently),
                Sent::Included => {}
            }
            let mut child = spawn(&config, "");
            let request = payment(&step, payee(&step), ETHER);
            let asked = patient(request.clone());
            let asking = tokio::spawn({
                let mut client = cluster.client(0);
                async move { client.submit(asked).await }
            });
            let is_so = || match sent {
                Sent::Included => anvil.balance(payee(&step)) > 0,
                _ => !endpoint.sent().is_empty(),
            };
            soon(&step, async {
                while !is_so() && !asking.is_finished() {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            })
            .await;
            let was_reached = is_so();
            child.kill().unwrap();
            child.wait().unwrap();
            let answer = asking.await.unwrap();
            assert!(was_reached && answer.is_err(), "{step}: {answer:?}");
            confirmed_after(&cluster, &config, &step, &request).await;
            assert_eq!(anvil.balance(payee(&step)), ETHER, "{step}");
        });
    }
    while let Some(ended) = clusters.join_next().await {
        ended.unwrap();
    }
}

/// One trustee that pays by itself, its configuration, and what it asks the chain by.
fn alone(anvil: &Anvil) -> (Cluster, PathBuf, Misbehaving) {
    let mut cluster = Cluster::paying(1, 1);
    let endpoint = paying::open(&mut cluster, anvil);
    let config = cluster.home(0).join("killed.toml");
    std::fs::write(&config, cluster.hand_over(0)).unwrap();
    (cluster, config, endpoint)
}

/// Waits until the projection shows the submission as CONFIRMED.
async fn confirmed_in_audit(cluster: &Cluster, tx_id: &str) {
    let audit = cluster.audit();
    let tx_id = TxId::new(tx_id).unwrap();
    let confirmed = async {
        loop {
            let row = audit.submission(&tx_id).await.unwrap();
            if row.is_some_and(|row| row.state == SubmissionState::Confirmed) {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    soon("a CONFIRMED audit row", confirmed).await;
}
