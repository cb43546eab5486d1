//! Defines what every part of a running node may use.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_chain::Chain;
use quorate_protocol::NodeId;
use quorate_tasks::Supervisor;
use quorate_telemetry::Exporter;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::monitoring::alerts::Alerts;
use crate::monitoring::metrics::Meter;
use crate::monitoring::payments::PaymentReports;
use crate::shared::beats::Beats;
use crate::shared::clock::Clock;
use crate::shared::disk::Disks;
use crate::shared::faults::Faults;
use crate::shared::mailbox::{EngineStatus, Mailbox};
use crate::shared::rules::InForce;

/// The node's identity, its way to the engine, and its means of reporting. It has no store and no
/// key, so a part that needs one of those must ask for it by name.
#[derive(Clone)]
pub struct NodeContext {
    /// The trustee that the node acts for.
    pub node_id: NodeId,
    /// The account's name, if the trustee runs several.
    pub account_name: Option<String>,
    /// The directory of the journal.
    pub data_dir: PathBuf,
    /// The latest rules that the node knows.
    pub rules: InForce,
    /// The clock whose readings the engine gets.
    pub clock: Clock,
    /// The queue through which everything reaches the engine.
    pub mailbox: Mailbox,
    /// The engine's status after the driver's latest iteration.
    pub engine_status: watch::Receiver<EngineStatus>,
    /// The number that the next call to the engine gets.
    pub next_request: Arc<AtomicU64>,
    /// The disks of all stores.
    pub disks: Arc<Disks>,
    /// The chain that is paid on.
    pub chain: Arc<dyn Chain>,
    /// What the node reports about the chain and the payments that wait for it.
    pub reports: Arc<PaymentReports>,
    /// The metrics.
    pub meter: Arc<Meter>,
    /// The alerts.
    pub alerts: Arc<Alerts>,
    /// Takes finished spans away, if traces are on.
    pub exporter: Option<Exporter>,
    /// The heartbeats of the loops that must never stall.
    pub beats: Arc<Beats>,
    /// Knows which background tasks have failed.
    pub supervisor: Supervisor,
    /// Injected faults. A production node has none.
    pub faults: Faults,
    /// Is cancelled when the node stops accepting new work.
    pub stopping: CancellationToken,
    /// Is cancelled later in the shutdown, when the node stops waiting for its clients' answers.
    pub ending: CancellationToken,
}

impl NodeContext {
    /// The value of the label `account` in metrics. A trustee's only account has no name of its own.
    pub fn account_label(&self) -> String {
        let name = self.account_name.clone();
        name.unwrap_or_else(|| self.rules.get().cluster_name().to_owned())
    }

    /// What a loop needs to send heartbeats and to be frozen by tests.
    pub fn watched(&self) -> (Arc<Beats>, Faults) {
        (self.beats.clone(), self.faults.clone())
    }
}
