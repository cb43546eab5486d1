//! Tests what a trustee that watches only its own node hears about the account.

use std::time::{Duration, Instant};

use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_node::{Condition, NodeHandle, Parts, Readiness};
use quorate_protocol::wire::{self, Ability, BallotState, SigningState, StandingKind, frame};
use serde_json::Value;

use crate::common::scrape::{Samples, get};
use crate::common::{Cluster, ballot_in, soon, vote_at};
use crate::notify::Receiver;

/// Three minutes become 3.6 s.
fn hasty(parts: &mut Parts) {
    parts.health_limits.hold_percent = 2;
    parts.health_limits.every = Duration::from_millis(100);
}

async fn until(node: &NodeHandle, what: &str, wanted: impl Fn(&Readiness) -> bool) -> Readiness {
    soon(what, node.until_found(wanted)).await.unwrap()
}

async fn until_standing(node: &NodeHandle, kind: StandingKind) -> Readiness {
    until(node, kind.as_str_name(), |found| {
        found.standing.kind() == kind
    })
    .await
}

fn alerts(found: &Readiness) -> Vec<Condition> {
    let alerting = found.ages.iter().filter(|(_, age)| age.is_alerting);
    Vec::from_iter(alerting.map(|(condition, _)| *condition))
}

async fn set_pause(cluster: &Cluster, i: usize, reason: Option<&str>) {
    let mut policy = PolicyServiceClient::new(cluster.channel(i, &cluster.person(i, "operator")));
    match reason {
        Some(reason) => {
            let reason = reason.to_owned();
            policy.pause(wire::PauseRequest { reason }).await.unwrap();
        }
        None => drop(policy.resume(wire::ResumeRequest {}).await.unwrap()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_is_down_beside_one_that_is_paused_raises_the_alert() {
    let mut cluster = Cluster::new(3, 2);
    let node = cluster.start_with(0, hasty).await;
    let _second = cluster.start(1).await;
    let third = cluster.start(2).await;
    until(&node, "all to sign", |found| {
        found.standing.summary.ends_with("all can sign.")
    })
    .await;

    set_pause(&cluster, 1, Some("Ann's laptop was stolen")).await;
    let found = until(&node, "the pause", |found| found.has(Condition::PeerPause)).await;
    assert_eq!(found.standing.kind(), StandingKind::CanPay);

    third.kill().await;
    let began = Instant::now();
    let found = until(&node, "the alert", |found| {
        alerts(found).contains(&Condition::CannotPay)
    })
    .await;
    assert!(began.elapsed() >= Duration::from_millis(3_600));
    assert_eq!(found.standing.call, ["node2", "node3"]);
    let (status, body) = get(node.health_addr().unwrap(), "/ready").await;
    assert_eq!(status, 200, "{body}");
    assert!(
        !body.contains("laptop") && !body.contains("paused"),
        "{body}"
    );
    let account = found
        .account
        .clone()
        .unwrap_or(cluster.rules.cluster_name().to_owned());
    let series = format!(
        "alert_firing{{account=\"{account}\",alert=\"cannot_pay\",condition=\"cannot_pay\"}}"
    );
    let samples = Samples::of(&node).await;
    assert_eq!(samples.value(&series), 1.0);
    assert_eq!(
        samples.value(&format!("can_pay{{account=\"{account}\"}}")),
        0.0
    );
    assert_eq!(samples.value("alerts_total{alert=\"cannot_pay\"}"), 1.0);

    set_pause(&cluster, 1, None).await;
    let found = until_standing(&node, StandingKind::CanPay).await;
    assert!(!found.has(Condition::CannotPay) && !found.has(Condition::PeerPause));
    vote_at(&cluster, 0..2, "trial", 1).await;
    ballot_in(&node, "trial", &[BallotState::Confirmed]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_raises_no_alert_although_every_node_is_needed() {
    let mut cluster = Cluster::new(3, 3);
    let mut nodes = cluster.start_all().await;
    for i in [1, 2, 0] {
        until_standing(&nodes[0], StandingKind::CanPay).await;
        nodes.remove(i).shutdown().await;
        let found = until_standing(&nodes[0], StandingKind::CannotPay).await;
        assert!(found.standing.call.contains(&cluster.ids[i].to_string()));
        nodes.insert(i, cluster.start(i).await);
        for node in &nodes {
            until_standing(node, StandingKind::CanPay).await;
        }
        for node in &nodes {
            let samples = Samples::of(node).await;
            assert!(
                !samples.has("quorate_alert_age_seconds"),
                "{:?}",
                node.readiness()
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peers_word_changes_neither_signing_nor_the_http_status() {
    let mut cluster = Cluster::new(3, 2).without_pbft();
    let node = cluster.start_with(0, hasty).await;
    let _second = cluster.start(1).await;
    let liar = cluster.raw(2, 0).await;
    let word = Ability {
        state: SigningState::Pause.into(),
        lasted_ms: u64::MAX,
        sends: true,
    };
    liar.send(frame::Body::Ability(word)).await.unwrap();
    let found = until(&node, "the word", |found| {
        found.has(Condition::PeerPause) && found.is_ready()
    })
    .await;
    assert!(found.takes_votes());
    vote_at(&cluster, 0..2, "trial", 1).await;
    ballot_in(&node, "trial", &[BallotState::Confirmed]).await;
}

/// Accepts messages until one has these words.
async fn hear(receiver: &Receiver, words: &str) -> Vec<Value> {
    let mut heard = Vec::new();
    loop {
        let mut post = receiver.next().await;
        post.answer("200 OK").await;
        heard.push(post.body.clone());
        if post.body.to_string().contains(words) {
            return heard;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slack_hears_of_a_beginning_and_an_end_once_although_the_node_restarts() {
    let mut cluster = Cluster::new(2, 2).without_pbft();
    let receiver = Receiver::start().await;
    let mut node = receiver.node(&mut cluster, "slack", hasty).await;
    let heard = hear(&receiver, "cannot_pay (critical)").await;
    let text = heard.last().unwrap()["text"].to_string();
    assert!(
        text.contains("cannot pay now") && text.contains("Call node2."),
        "{text}"
    );
    let told = cluster.home(0).join("data/told-conditions.json");
    soon("the record", async {
        while !std::fs::read_to_string(&told).is_ok_and(|text| text.contains("cannot_pay")) {
            crate::common::next_poll().await;
        }
    })
    .await;

    node.kill().await;
    node = receiver.node(&mut cluster, "slack", hasty).await;
    until(&node, "the alert", |found| {
        alerts(found).contains(&Condition::CannotPay)
    })
    .await;
    let _peer = cluster.start(1).await;
    let heard = hear(&receiver, "cannot_pay has ended").await;
    assert!(
        !Value::from(heard.clone())
            .to_string()
            .contains("cannot_pay (critical)")
    );
    assert!(
        heard.last().unwrap()["text"]
            .to_string()
            .contains("can pay now")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_that_has_opted_in_hears_of_an_overdue_backup() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    cluster.settings = vec![
        ("notify.json_conditions".into(), "true".into()),
        ("node.backup_interval_hours".into(), "24".into()),
    ];
    let receiver = Receiver::start().await;
    let _node = receiver.node(&mut cluster, "json", hasty).await;
    let record = cluster.home(0).join("data/last-backup");
    std::fs::write(&record, "2020-01-01T00:00:00Z\n").unwrap();
    let began = hear(&receiver, "last backup is dated 2020")
        .await
        .pop()
        .unwrap();
    assert_eq!(began["type"], "conditions.changed");
    let change = &began["data"]["changes"][0];
    assert_eq!(change["type"], "condition.began");
    assert_eq!(change["alert"], "QuorateBackupOverdue");

    let now = quorate_date::Style::Iso
        .format(crate::common::now_ms())
        .unwrap();
    std::fs::write(&record, now).unwrap();
    let ended = hear(&receiver, "condition.ended").await.pop().unwrap();
    assert_eq!(ended["data"]["changes"][0]["name"], "backup_overdue");
}
