//! Runs real nodes with their audit record on a real PostgreSQL server. The tests stop the
//! server, kill it, and restore it from an older backup while the nodes run.

use quorate_audit::rows::{Filter, SubmissionState};
use quorate_audit::verify::FindingKind;
use quorate_audit::{AuditError, AuditStore};
use quorate_chain::Chain as _;
use quorate_chain_ledger::{Ledger, LedgerOptions};
use quorate_ethereum_rules::SafeRules as _;
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_node::offline::audit::check_record;
use quorate_node::{NodeHandle, StartError};
use quorate_protocol::TxId;
use quorate_protocol::wire::{BallotState, InfoRequest, SubmitRequest, WaitFor};
use quorate_testkit::servers::{Database, Durability, Postgres};

use crate::common::paying::{self, ETHER, payee, payment};
use crate::common::scrape::Samples;
use crate::common::{Cluster, again_while, ballot_in, connected, number, soon, submit_at, vote_at};

/// A cluster of four, three of whom decide, on a database.
fn cluster_on(database: &Database) -> Cluster {
    let mut cluster = Cluster::new(4, 3);
    cluster.postgres_url = Some(database.url());
    cluster
}

async fn confirmed(audit: &dyn AuditStore, tx_id: &str) {
    let id = TxId::new(tx_id).unwrap();
    soon(&format!("{tx_id} confirmed in the record"), async {
        loop {
            match audit.final_state(&id).await {
                Ok(Some(BallotState::Confirmed)) => return,
                Ok(_) | Err(AuditError::Unavailable(_)) => crate::common::next_poll().await,
                Err(error) => panic!("{error}"),
            }
        }
    })
    .await;
}

/// The number of transactions on the ledger.
async fn on_the_ledger(cluster: &Cluster) -> usize {
    let options = LedgerOptions::for_target(cluster.rules.chain(), None);
    let ledger = Ledger::open(cluster.shared().join("ledger.db"), options).unwrap();
    let blocks = ledger.recent_blocks(100).await.unwrap();
    blocks.iter().map(|block| block.transactions.len()).sum()
}

/// As many transactions on the ledger as rows CONFIRMED in the record, each with its
/// certificate.
async fn all_there_once(cluster: &Cluster, audit: &dyn AuditStore, count: usize) {
    assert_eq!(on_the_ledger(cluster).await, count);
    let state = Some(SubmissionState::Confirmed);
    let rows = audit.submissions(state, 100).await.unwrap();
    assert_eq!(rows.len(), count);
    for row in rows {
        let decision = audit.decision(&row.tx_id).await.unwrap().expect("a row");
        assert!(decision.certificate.is_some(), "{}", row.tx_id);
        let votes = audit.votes(&Filter::tx(&row.tx_id)).await.unwrap();
        assert!(votes.len() >= 3, "{}", row.tx_id);
    }
}

/// Waits until a node's journal keeps how far the store was seen.
async fn seen(cluster: &Cluster, i: usize, revision: u64) {
    let journal = cluster.home(i).join("data/journal.db");
    let journal = rusqlite::Connection::open(journal).unwrap();
    let kept = || -> i64 {
        let row = journal.query_row("SELECT revision FROM audit_seen", [], |row| row.get(0));
        row.unwrap_or(0)
    };
    soon("the journal keeps it", async {
        while kept().cast_unsigned() < revision {
            crate::common::next_poll().await;
        }
    })
    .await;
}

async fn shut_down(nodes: Vec<NodeHandle>) {
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn votes_are_taken_while_the_server_is_away_and_submitted_once_when_it_is_back() {
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    let mut cluster = cluster_on(&database);
    let nodes = cluster.start_all().await;
    let audit = cluster.audit();
    vote_at(&cluster, 0..4, "before", 1).await;
    confirmed(&*audit, "before").await;

    for (tx_id, stop) in [("stopped", true), ("killed", false)] {
        match stop {
            true => server.stop(),
            false => server.kill(),
        }
        vote_at(&cluster, 0..4, tx_id, 2).await;
        // The log goes on, but the payment waits for its audit row.
        ballot_in(&nodes[0], tx_id, &[BallotState::Submitted]).await;
        server.start_again();
        confirmed(&*audit, tx_id).await;
        ballot_in(&nodes[0], tx_id, &[BallotState::Confirmed]).await;
    }
    all_there_once(&cluster, &*audit, 3).await;
    shut_down(nodes).await;
}

/// Waits until node `i` alerts that it cannot send a payment because of `chain.audit_first`.
async fn alerts_of_the_wait(cluster: &Cluster, i: usize) {
    let channel = cluster.channel(i, &cluster.person(i, "operator"));
    let mut operator = OperatorServiceClient::new(channel);
    let look = async || {
        let alerts = operator
            .info(InfoRequest {})
            .await
            .unwrap()
            .into_inner()
            .alerts;
        let is_told = alerts.iter().any(|alert| {
            alert.name == "QuorateSubmissionFailed"
                && alert.detail.contains("audit store (chain.audit_first)")
        });
        if is_told { Ok(()) } else { Err(alerts) }
    };
    again_while(|_| true, look).await.unwrap();
}

/// What becomes of a payment while the audit store is unavailable.
#[derive(Clone, Copy, PartialEq)]
enum Meanwhile {
    Waits,
    IsPaid,
}

/// Decides one payment while PostgreSQL is stopped, and then starts PostgreSQL again.
async fn pay_during_an_outage(
    mut cluster: Cluster,
    audit_first: Option<bool>,
    meanwhile: Meanwhile,
) {
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    cluster.postgres_url = Some(database.url());
    let setting = audit_first.map(|is_on| ("chain.audit_first".to_owned(), is_on.to_string()));
    cluster.settings.extend(setting);
    let anvil = cluster.rules.safe().map(|_| paying::chain());
    let _endpoint = anvil.as_ref().map(|it| paying::open(&mut cluster, it));
    let nodes = cluster.start_all().await;
    let audit = cluster.audit();
    let payments = async || match &anvil {
        Some(anvil) => usize::try_from(anvil.balance(payee("rent")) / ETHER).unwrap(),
        None => on_the_ledger(&cluster).await,
    };
    let request = match &anvil {
        Some(_) => SubmitRequest {
            wait: WaitFor::Recorded.into(),
            ..payment("rent", payee("rent"), ETHER)
        },
        None => number("rent", 1),
    };

    server.stop();
    submit_at(&cluster, 0..nodes.len(), request).await;
    if meanwhile == Meanwhile::Waits {
        // A node raises the alert after five attempts, so every node has had its turn to send.
        for i in 0..nodes.len() {
            alerts_of_the_wait(&cluster, i).await;
        }
    } else {
        ballot_in(&nodes[0], "rent", &[BallotState::Confirmed]).await;
    }
    assert_eq!(
        payments().await,
        usize::from(meanwhile == Meanwhile::IsPaid)
    );

    server.start_again();
    confirmed(&*audit, "rent").await;
    for node in &nodes {
        ballot_in(node, "rent", &[BallotState::Confirmed]).await;
    }
    shut_down(nodes).await;
    assert_eq!(payments().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn on_the_ledger_a_payment_waits_for_its_audit_row_by_default() {
    pay_during_an_outage(Cluster::new(3, 2), None, Meanwhile::Waits).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn on_the_ledger_a_payment_does_not_wait_without_audit_first() {
    pay_during_an_outage(Cluster::new(3, 2), Some(false), Meanwhile::IsPaid).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn on_ethereum_a_payment_does_not_wait_by_default() {
    pay_during_an_outage(Cluster::paying(3, 2), None, Meanwhile::IsPaid).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn on_ethereum_a_payment_waits_for_its_audit_row_with_audit_first() {
    pay_during_an_outage(Cluster::paying(3, 2), Some(true), Meanwhile::Waits).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_node_starts_without_its_audit_store_but_not_on_anothers() {
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    let mut cluster = cluster_on(&database);
    server.stop();
    let nodes = cluster.start_all().await;
    vote_at(&cluster, 0..3, "early", 1).await;
    ballot_in(&nodes[0], "early", &[BallotState::Submitted]).await;
    server.start_again();
    let audit = cluster.audit();
    confirmed(&*audit, "early").await;

    let mut other = cluster_on(&database);
    let parts = other.parts(0);
    let refused = quorate_node::Node::start(parts).await.err().unwrap();
    let StartError::Audit(AuditError::OtherCluster { .. }) = refused else {
        panic!("{refused}");
    };
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn another_node_projects_when_the_one_that_did_is_gone() {
    let database = Postgres::shared().database();
    let mut cluster = cluster_on(&database);
    let mut nodes = cluster.start_all().await;
    let audit = cluster.audit();
    vote_at(&cluster, 0..4, "first", 1).await;
    confirmed(&*audit, "first").await;
    let holder = database.sql("SELECT holder FROM projector_lease").unwrap();
    let holder = holder.trim();
    let leader = nodes
        .iter()
        .position(|node| node.node_id().as_str() == holder);
    let leader = leader.expect("one of them");
    nodes.remove(leader).kill().await;
    let rest: Vec<_> = (0..4).filter(|i| *i != leader).collect();
    vote_at(&cluster, rest, "second", 2).await;
    confirmed(&*audit, "second").await;
    let next = database.sql("SELECT holder FROM projector_lease").unwrap();
    assert_ne!(next.trim(), holder);
    all_there_once(&cluster, &*audit, 2).await;
    shut_down(nodes).await;
}

/// Anybody with one trustee's database role can write this row, and it would block the
/// audit record and everything that waits for it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_row_that_contradicts_the_log_stops_nothing() {
    let database = Postgres::shared().database();
    let mut cluster = cluster_on(&database);
    let nodes = cluster.start_all().await;
    let forged = "INSERT INTO blockchain_submissions (tx_id, state, submitted_at)
                  VALUES ('tx_9', 'ABORTED_SPLIT', now())";
    database.sql(forged).unwrap();
    vote_at(&cluster, 0..4, "tx_9", 1).await;
    let audit = cluster.audit();
    confirmed(&*audit, "tx_9").await;
    all_there_once(&cluster, &*audit, 1).await;
    let mut raised = 0.0;
    for node in &nodes {
        let samples = Samples::of(node).await;
        raised += samples.value("alerts_total{alert=\"store_tampering\"}");
    }
    assert_eq!(raised, 1.0, "by the node that projects");
    let losses = audit.losses().await.unwrap();
    let row = losses.submissions().next().expect("it is not thrown away");
    assert_eq!(row.row.as_ref().unwrap()["state"], "ABORTED_SPLIT");

    // The chain is looked at, too, as far as there is one from here.
    let checked = check_record(cluster.config(0)).await.unwrap();
    let chain = checked.chain.expect("a ledger");
    assert!(chain.fits(), "{chain:?}");
    assert_eq!(chain.reserved.len(), 1);
    shut_down(nodes).await;
    let ledger = cluster.shared().join("ledger.db");
    std::fs::rename(&ledger, cluster.shared().join("elsewhere.db")).unwrap();
    let checked = check_record(cluster.config(0)).await.unwrap();
    assert_eq!(checked.chain, None);
    assert!(!ledger.exists(), "none is made");
    // One on which nothing was paid.
    let options = LedgerOptions::for_target(cluster.rules.chain(), None);
    drop(Ledger::open(&ledger, options).unwrap());
    let checked = check_record(cluster.config(0)).await.unwrap();
    assert!(!checked.chain.expect("a ledger").fits());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_row_that_was_edited_behind_the_nodes_is_found() {
    let database = Postgres::shared().database();
    let mut cluster = cluster_on(&database);
    let nodes = cluster.start_all().await;
    vote_at(&cluster, 0..4, "tx_001", 1).await;
    let audit = cluster.audit();
    confirmed(&*audit, "tx_001").await;
    // What still comes of the ballot would be written over what is edited below.
    let head = nodes[0].look(|engine| engine.state().revision()).await;
    soon("the whole log in the record", async {
        while audit.cursor().await.unwrap() < head.unwrap() {
            crate::common::next_poll().await;
        }
    })
    .await;
    let report = check_record(cluster.config(0)).await.unwrap().report;
    assert_eq!(report.findings, []);
    assert_eq!(report.transactions, 1);

    database
        .sql("UPDATE blockchain_submissions SET value = 2; UPDATE decisions SET certificate = ''")
        .unwrap();
    let report = check_record(cluster.config(0)).await.unwrap().report;
    let found: Vec<_> = report
        .findings
        .iter()
        .map(|finding| (finding.kind, finding.table, finding.row.as_str()))
        .collect();
    let edited = FindingKind::Edited;
    assert_eq!(
        found,
        [
            (edited, "blockchain_submissions", "tx_001"),
            (edited, "decisions", "tx_001"),
        ]
    );
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn a_running_node_archives_what_is_old() {
    let database = Postgres::shared().database();
    let mut cluster = cluster_on(&database);
    let nodes = cluster.start_all().await;
    let audit = cluster.audit();
    for tx_id in ["old", "young"] {
        vote_at(&cluster, 0..4, tx_id, 1).await;
        confirmed(&*audit, tx_id).await;
    }
    shut_down(nodes).await;
    database
        .sql(
            "UPDATE blockchain_submissions
             SET confirmed_at = confirmed_at - interval '31 days' WHERE tx_id = 'old'",
        )
        .unwrap();
    let node = cluster.start(0).await;
    soon("the archive", async {
        let sql = "SELECT tx_id FROM blockchain_submissions_archive";
        while database.sql(sql).as_deref() != Ok("old\n") {
            crate::common::next_poll().await;
        }
    })
    .await;
    let live = audit.submissions(None, 10).await.unwrap();
    assert_eq!(live.len(), 1);
    let old = TxId::new("old").unwrap();
    assert!(audit.submission(&old).await.unwrap().is_some());
    confirmed(&*audit, "old").await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn an_older_backup_is_found_out_and_projected_anew() {
    let server = Postgres::shared();
    let (database, backup) = (server.database(), server.database());
    let mut cluster = cluster_on(&database);
    let nodes = cluster.start_all().await;
    let audit = cluster.audit();
    vote_at(&cluster, 0..4, "kept", 1).await;
    confirmed(&*audit, "kept").await;
    shut_down(nodes).await;
    drop(audit);
    // A copy as of now; then life goes on.
    server.copy(&database, &backup);
    let mut nodes = Vec::new();
    for i in 0..4 {
        nodes.push(cluster.start(i).await);
    }
    for node in &nodes {
        connected(node, 3).await;
    }
    let audit = cluster.audit();
    vote_at(&cluster, 0..4, "lost", 2).await;
    confirmed(&*audit, "lost").await;
    let reached = audit.cursor().await.unwrap();
    for i in 0..4 {
        seen(&cluster, i, reached).await;
    }
    shut_down(nodes).await;

    cluster.postgres_url = Some(backup.url());
    let audit = cluster.audit();
    assert!(audit.cursor().await.unwrap() < reached, "it is older");
    let mut nodes = Vec::new();
    for i in 0..4 {
        nodes.push(cluster.start(i).await);
    }
    // Whoever starts before the first has projected it anew sees it.
    soon("somebody notices", async {
        while nodes.iter().all(|node| node.counts().alerts == 0) {
            crate::common::next_poll().await;
        }
    })
    .await;
    confirmed(&*audit, "lost").await;
    vote_at(&cluster, 0..4, "after", 3).await;
    confirmed(&*audit, "after").await;
    all_there_once(&cluster, &*audit, 3).await;
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_caller_of_an_acknowledged_vote_is_recorded_after_an_outage_and_a_kill() {
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    let mut cluster = Cluster::new(1, 1);
    cluster.postgres_url = Some(database.url());
    let node = cluster.start(0).await;
    connected(&node, 0).await;
    server.stop();
    vote_at(&cluster, [0], "first", 1).await;
    vote_at(&cluster, [0], "last", 2).await;
    node.kill().await;
    server.start_again();
    let node = cluster.start(0).await;
    let sql = "SELECT tx_id, choice FROM vote_requests ORDER BY tx_id";
    soon("both rows", async {
        while database.sql(sql).as_deref() != Ok("first|1\nlast|2\n") {
            crate::common::next_poll().await;
        }
    })
    .await;
    let journal = rusqlite::Connection::open(cluster.home(0).join("data/journal.db")).unwrap();
    soon("the journal to forget them", async {
        while journal
            .prepare("SELECT 1 FROM audit_outbox")
            .unwrap()
            .exists([])
            .unwrap()
        {
            crate::common::next_poll().await;
        }
    })
    .await;
    node.shutdown().await;
}
