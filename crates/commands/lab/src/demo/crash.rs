//! The demo scenario in which a node crashes just after it sent a transaction to the chain.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use quorate_engine::{ChainAsk, Effect};
use quorate_node::{Faults, Stopped};
use quorate_protocol::{Domain, NodeId};
use quorate_wire::v1::{BallotState, Standing};

use super::check::Report;
use super::honest::{four_votes, tx};
use super::theatre::{Records, Theatre};
use crate::failure::Outcome;
use crate::local::{Cluster, Mode};
use crate::output::state_word;
use crate::waiting::{PATIENCE, is_final, until_ballot};

/// Who crashed.
type Crashed = Arc<Mutex<Option<NodeId>>>;

/// Scenario 6.
pub(super) async fn after_sending(report: &mut Report, theatre: &Theatre) -> Outcome {
    let crashed = Crashed::default();
    let faults = |node_id: &NodeId| crash_after_sending(node_id.clone(), crashed.clone());
    let mut cluster = Cluster::start_with(&theatre.plan("crash"), Mode::Inside, faults).await?;
    let told = tell(report, &mut cluster, &crashed).await;
    cluster.stop().await;
    told
}

/// Crashes the first node that gets a transaction accepted by the chain, before that node can
/// tell anybody what became of the transaction.
fn crash_after_sending(node_id: NodeId, crashed: Crashed) -> Faults {
    let has_sent = AtomicBool::new(false);
    Faults::crash_before(move |effect| {
        if let Effect::Chain {
            ask: ChainAsk::Deliver(_),
            ..
        } = effect
        {
            has_sent.store(true, Ordering::Relaxed);
        }
        let observes = matches!(
            effect,
            Effect::Sign {
                domain: Domain::Observation | Domain::Report,
                ..
            }
        );
        if !observes || !has_sent.load(Ordering::Relaxed) {
            return false;
        }
        let mut first = crashed.lock();
        let dies = first.is_none();
        first.get_or_insert_with(|| node_id.clone());
        dies
    })
}

async fn tell(report: &mut Report, cluster: &mut Cluster, crashed: &Crashed) -> Outcome {
    let tx_id = tx("demo-6")?;
    report.restart_clock();
    // The call to the crashed node is expected to fail.
    let _ = four_votes(cluster, &tx_id, 42).await;
    let dead = quorate_console::waiting::until_some(
        "the submitting node to crash",
        PATIENCE,
        async || Ok(crashed.lock().clone()),
    )
    .await?;
    let node_ids = cluster.node_ids();
    let witness = node_ids
        .iter()
        .find(|node_id| **node_id != dead)
        .unwrap_or(&dead)
        .clone();
    let client = cluster.client(&witness)?;
    let what = "the ballot to end";
    let ended = until_ballot(&client, tx_id.as_str(), what, PATIENCE, is_final).await?;
    report.ended(&ended);
    let stopped = cluster.stopped(&dead).await;
    report.claim(
        "the submitting node crashed after sending",
        stopped == Some(Stopped::Crash),
        stopped.map_or_else(|| "still running".into(), |how| format!("{dead}: {how:?}")),
    );
    report.state(&ended, BallotState::Confirmed);
    let records = Records::open(cluster)?;
    report.equal("ledger entries", records.entries(&tx_id).await?, 1);
    // Restart the crashed node from its files, without the injected fault.
    cluster.stop_node(&dead).await;
    cluster.start_node(&dead, &Faults::default()).await?;
    cluster.until_started().await?;
    let back = cluster.client(&dead)?;
    let seen = until_ballot(&back, tx_id.as_str(), what, PATIENCE, is_final).await?;
    let text = format!("after a restart, {dead} reports the same result");
    report.equal(
        text,
        state_word(seen.state()).0,
        state_word(ended.state()).0,
    );
    // The node that writes the replicated log submits, and that node may not have voted.
    let standing = match node_ids.last() == Some(&dead) {
        true => Standing::Missing,
        false => Standing::Agreed,
    };
    report.standing(&seen, dead.as_str(), standing, false);
    report.equal(
        "ledger entries after the restart",
        records.entries(&tx_id).await?,
        1,
    );
    let row = records.audit_state(&tx_id, "CONFIRMED").await?;
    report.equal("state in the audit store", row, "CONFIRMED".to_owned());
    Ok(())
}
