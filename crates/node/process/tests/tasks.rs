//! Makes a node's background tasks fail. A loop must be reported and restarted, and only a task that
//! signing depends on may end the node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_crypto::EthereumKey;
use quorate_engine::{Effect, Engine};
use quorate_node::{Config, Fate, Faults, Node, NodeHandle, Stopped};
use quorate_protocol::wire::{BallotState, WaitFor};
use quorate_tasks::Consequence;
use quorate_testkit::tx;

use crate::common::scrape::{Samples, get};
use crate::common::*;
use crate::notify::{create, requests, takes_requests, warned};

/// Interrupts every loop until it has failed again after a restart, and returns their names.
async fn interrupt_every_loop(node: &NodeHandle) -> BTreeSet<&'static str> {
    let supervisor = node.supervisor();
    assert_eq!(supervisor.failures(), []);
    let names = supervisor.restartable();
    let mut left = names.clone();
    soon("a second failure of every loop", async {
        while !left.is_empty() {
            left.iter().for_each(|name| supervisor.interrupt(name));
            next_poll().await;
            for failure in supervisor.failures() {
                if failure.consequence == Consequence::Restart(Duration::from_secs(2)) {
                    left.remove(failure.task);
                }
            }
        }
    })
    .await;
    names
}

/// A file without a declaration would have no rule for backups.
fn assert_files_are_declared(cluster: &Cluster) {
    for dir in [cluster.home(0).join("data"), cluster.shared()] {
        for entry in std::fs::read_dir(dir).into_iter().flatten() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(quorate_files::backup_of(&name).is_some(), "{name}");
        }
    }
}

/// Waits until the metric names the task, and the node has raised the alert.
async fn alerted(node: &NodeHandle, task: &str) {
    let series = format!("task_failed{{task=\"{task}\"}}");
    soon(&series, async {
        loop {
            let samples = Samples::of(node).await;
            let alerts = samples.value("alerts_total{alert=\"task_failed\"}");
            if samples.value_or(&series, 0.0) == 1.0 && alerts >= 1.0 {
                break;
            }
            next_poll().await;
        }
    })
    .await;
}

async fn reason_of_end(node: &NodeHandle) -> String {
    match soon("the end of the node", node.stopped()).await {
        Stopped::Failed(why) => why,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_loop_is_reported_and_restarted_and_the_node_approves_again() {
    let mut cluster = Cluster::new(2, 2);
    let policy = cluster.shared().with_file_name("policy.toml");
    let approves_all = "rule = [{ name = 'all', kind = 'number', result = 'approve' }]";
    std::fs::write(&policy, approves_all).unwrap();
    cluster.settings = vec![("node.policy".into(), policy.display().to_string())];
    let mut nodes = cluster.start_all().await;
    takes_requests(&[&nodes[0], &nodes[1]]).await;

    let names = interrupt_every_loop(&nodes[0]).await;
    for name in ["screening", "audit projector", "listener", "health checks"] {
        assert!(names.contains(name), "{names:?}");
    }
    let names_all = nodes[0].until_found(|found| {
        let reports = |name: &&str| {
            let mut warnings = found.warnings();
            warnings.any(|warning| {
                warning.condition.word() == "task_failed" && warning.detail.contains(name)
            })
        };
        found.is_ready() && names.iter().all(reports)
    });
    soon("a warning for each", names_all).await.unwrap();
    let (status, body) = get(nodes[0].health_addr().unwrap(), "/ready").await;
    assert!(status == 200 && body.contains("task_failed"), "{body}");
    alerted(&nodes[0], "screening").await;

    // Both trustees are needed, and the first approves only what it has screened.
    create(requests(&cluster, 1, "client"), &["afterwards"], "")
        .await
        .unwrap();
    ballot_in(&nodes[0], "afterwards", &[BallotState::Confirmed]).await;
    assert_files_are_declared(&cluster);

    // Neither ordinary work nor a shutdown counts as a failure.
    let other = nodes.pop().unwrap();
    let supervisor = other.supervisor().clone();
    other.shutdown().await;
    assert_eq!(supervisor.failures(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_health_checks_report_their_own_failure_while_they_are_down() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let node = cluster.start(0).await;
    soon("readiness", node.until_found(|found| found.is_ready())).await;
    node.supervisor().interrupt("health checks");
    let warning = warned(&node, "task_failed", true).await.unwrap();
    assert!(warning.contains("\"health checks\""), "{warning}");
    alerted(&node, "health checks").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_signing_depends_on_ends_the_node_and_a_start_repairs_it() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    for name in ["driver", "log follower", "policy loader", "gRPC server"] {
        let node = cluster.start(0).await;
        vote_at(&cluster, [0], &name.replace(' ', "-"), 1).await;
        node.supervisor().interrupt(name);
        let why = reason_of_end(&node).await;
        assert!(why.contains(&format!("\"{name}\" ended early")), "{why}");
    }
    let faults = Faults {
        on_effect: Some(Arc::new(|effect| match effect {
            Effect::Sign { .. } => panic!("an injected bug"),
            _ => Fate::Go,
        })),
        ..Faults::default()
    };
    let mut parts = cluster.parts(0);
    parts.faults = faults;
    // The driver signs this start of the node, so it can fail before `start` has returned.
    let why = match Node::start(parts).await {
        Ok(node) => reason_of_end(&node).await,
        Err(error) => error.to_string(),
    };
    assert!(why.contains("\"driver\" panicked"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs anvil"]
async fn a_restarted_deliverer_pays_once_and_a_dead_chain_follower_ends_the_node() {
    let anvil = paying::chain();
    let mut cluster = Cluster::paying(1, 1).without_pbft();
    let _endpoint = paying::open(&mut cluster, &anvil);
    // Only a chain that is opened on the node's own threads has its tasks supervised there.
    let text = cluster.hand_over(0);
    let config = Config::from_parts(Some(("test.toml", &text)), &Default::default(), &[]).unwrap();
    let node = Node::start(Node::open(config).await.unwrap())
        .await
        .unwrap();
    takes_requests(&[&node]).await;

    // Without gas, the deliverer still holds the payment when it fails.
    let wallet = EthereumKey::read(&paying::wallet_key(&cluster.home(0)), None).unwrap();
    anvil.set_balance(wallet.address(), 0);
    let payee = paying::payee("during");
    let mut payment = paying::payment("during", payee, paying::ETHER);
    payment.wait = WaitFor::Unspecified.into();
    submit_at(&cluster, [0], payment).await;
    let has_handed_over = |engine: &Engine| {
        let ballot = engine.state().ballot(&tx("during"))?;
        ballot.certificate.as_ref().map(drop)
    };
    soon("the certificate", node.until(has_handed_over)).await;
    let names = interrupt_every_loop(&node).await;
    anvil.set_balance(wallet.address(), paying::ETHER);
    for name in ["deliverer", "check of funds", "audit of transactions"] {
        assert!(names.contains(name), "{names:?}");
    }
    ballot_in(&node, "during", &[BallotState::Confirmed]).await;
    assert_eq!(anvil.balance(payee), paying::ETHER);
    assert_files_are_declared(&cluster);

    node.supervisor().interrupt("chain follower");
    let why = reason_of_end(&node).await;
    assert!(why.contains("\"chain follower\""), "{why}");
}
