//! Holds a node's stores, and starts the tasks that keep them up to date.

use std::sync::Arc;

use quorate_log::LogStore;
use tokio::sync::watch;

use crate::context::NodeContext;
use crate::monitoring::health::MissingSegments;
use crate::monitoring::traces::Rows;
use crate::record::active_store::Switch;
use crate::record::claims::{Claims, Sources};
use crate::record::collector::Collector;
use crate::record::compaction::compact;
use crate::record::feed::Feed;
use crate::record::journal::SharedJournal;
use crate::record::replica::{Replica, keep};
use crate::record::requests::VoteRequests;
use crate::record::reserve::Reserve;
use crate::record::runs::Runs;
use crate::record::seen::SeenAudit;
use crate::record::{projector, shown};
use crate::run::follower::Follower;
use crate::run::network::Network;

/// The stores of a running node.
#[derive(Clone)]
pub(crate) struct Storage {
    /// What this node has signed and promised.
    pub(crate) journal: SharedJournal,
    /// The store of the replicated log.
    pub(crate) store: Arc<dyn LogStore>,
    /// Chooses that store, and follows a move of the log.
    pub(crate) switch: Arc<Switch>,
    /// The audit store.
    pub(crate) audit: Arc<SeenAudit>,
    /// The entries that the engine has applied.
    pub(crate) feed: Arc<Feed>,
    /// The node's own copy of those entries.
    pub(crate) replica: Arc<Replica>,
    /// The ids that the trustee's accounts have claimed, if it runs several.
    pub(crate) claims: Option<Arc<Claims>>,
    /// The names and makers of payment runs.
    pub(crate) runs: Arc<Runs>,
    /// The callers and rulings that wait for the audit record.
    pub(crate) requests: Arc<VoteRequests>,
    /// Whether a payment waits until the audit store has its row.
    pub(crate) audits_first: bool,
    /// The follower's reports about segments that it cannot get.
    pub(crate) lacks: watch::Sender<Option<MissingSegments>>,
}

impl Storage {
    /// Starts the tasks that read the replicated log, and those that write what follows from it.
    pub(crate) fn start_tasks(&self, node: &NodeContext, network: &Network, rows: Rows) {
        tokio::spawn(Reserve::take(node.data_dir.clone()).keep());
        tokio::spawn(self.follower(node, network).run());
        tokio::spawn(compact(
            self.store.clone(),
            self.journal.clone(),
            node.mailbox.clone(),
        ));
        tokio::spawn(keep(self.feed.clone(), self.replica.clone()));
        tokio::spawn(shown::show(
            self.store.clone(),
            node.mailbox.clone(),
            self.feed.clone(),
        ));
        tokio::spawn(node.rules.clone().copy_to(node.data_dir.clone()));
        if let Some(claims) = self.claims.clone() {
            tokio::spawn(claims.follow(Sources {
                own: node.node_id.clone(),
                journal: self.journal.clone(),
                feed: self.feed.clone(),
                engine_status: node.engine_status.clone(),
            }));
        }
        tokio::spawn(self.clone().project(node.clone(), rows));
        tokio::spawn(self.clone().record_callers(node.clone()));
        tokio::spawn(self.clone().record_transactions(node.clone()));
    }

    fn follower(&self, node: &NodeContext, network: &Network) -> Follower {
        Follower {
            switch: self.switch.clone(),
            streams: network.streams.clone(),
            store: self.store.clone(),
            audit: self.audit.clone(),
            prewarmer: network.prewarmer.clone(),
            verifier: network.verifier.clone(),
            mailbox: node.mailbox.clone(),
            journal: self.journal.clone(),
            peers: network.peers.clone(),
            data_dir: node.data_dir.clone(),
            disks: node.disks.clone(),
            lacks: self.lacks.clone(),
            alerts: node.alerts.clone(),
            kept: self.replica.clone(),
            beats: node.beats.clone(),
            faults: node.faults.clone(),
        }
    }

    async fn project(self, node: NodeContext, rows: Rows) {
        let collector = Collector {
            clock: node.clock,
            meter: node.meter.clone(),
            alerts: node.alerts.clone(),
        };
        let own = projector::Own {
            is_awaited: self.audits_first,
            node_id: node.node_id.clone(),
            store: self.store,
            engine_status: node.engine_status.clone(),
            mailbox: node.mailbox.clone(),
        };
        projector::project(self.feed, self.audit, own, rows, collector, node.watched()).await;
    }

    async fn record_callers(self, node: NodeContext) {
        let audit = self.audit.store();
        self.requests
            .record(node.node_id, self.journal, audit, &node.disks)
            .await;
    }

    async fn record_transactions(self, node: NodeContext) {
        node.reports.record_transactions(self.audit.store()).await;
    }
}
