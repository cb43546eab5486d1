//! Holds a node's stores, and starts the tasks that keep them up to date.

use std::sync::Arc;

use quorate_log::LogStore;
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::health::MissingSegments;
use quorate_node_common::monitoring::traces::Rows;
use quorate_tasks::{End, Task, spawn};
use tokio::sync::watch;

use crate::follower::Follower;
use crate::network::Network;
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

/// The stores of a running node.
#[derive(Clone)]
pub struct Storage {
    /// What this node has signed and promised.
    pub journal: SharedJournal,
    /// The store of the replicated log.
    pub store: Arc<dyn LogStore>,
    /// Chooses that store, and follows a move of the log.
    pub switch: Arc<Switch>,
    /// The audit store.
    pub audit: Arc<SeenAudit>,
    /// The entries that the engine has applied.
    pub feed: Arc<Feed>,
    /// The node's own copy of those entries.
    pub replica: Arc<Replica>,
    /// The ids that the trustee's accounts have claimed, if it runs several.
    pub claims: Option<Arc<Claims>>,
    /// The names and makers of payment runs.
    pub runs: Arc<Runs>,
    /// The callers and rulings that wait for the audit record.
    pub requests: Arc<VoteRequests>,
    /// Whether a payment waits until the audit store has its row.
    pub audits_first: bool,
    /// The follower's reports about segments that it cannot get.
    pub lacks: watch::Sender<Option<MissingSegments>>,
}

impl Storage {
    /// Starts the tasks that read the replicated log, and those that write what follows from it.
    pub fn start_tasks(
        &self,
        node: &NodeContext,
        network: &Network,
        rows: impl Fn() -> Rows + Send + 'static,
    ) {
        // The engine signs by the state that the follower has fed it, which must not grow old.
        spawn(
            "log follower",
            Task::vital(self.follower(node, network).run()),
        );
        let reserve = Reserve::take(node.data_dir.clone());
        spawn("disk reserve", Task::restarted(&reserve, Reserve::keep));
        let upkeep = Upkeep {
            storage: self.clone(),
            node: node.clone(),
        };
        spawn("compaction", Task::restarted(&upkeep, Upkeep::compact));
        spawn(
            "local replica",
            Task::restarted(&upkeep, Upkeep::write_replica),
        );
        spawn("status keys", Task::restarted(&upkeep, Upkeep::show_status));
        spawn(
            "copy of the rules",
            Task::restarted(&upkeep, Upkeep::copy_rules),
        );
        spawn(
            "audit of callers",
            Task::restarted(&upkeep, Upkeep::record_callers),
        );
        let project = move |upkeep: Upkeep| upkeep.project(rows());
        spawn("audit projector", Task::restarted(&upkeep, project));
        if node.chain.parts().monitor.is_some() {
            spawn(
                "audit of transactions",
                Task::restarted(&upkeep, Upkeep::record_transactions),
            );
        }
        if self.claims.is_some() {
            spawn(
                "claims of ids",
                Task::restarted(&upkeep, Upkeep::follow_claims),
            );
        }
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
}

/// What the loops need that copy from one store to another. Each reads from its target how far it
/// has come, so it can be restarted at any moment.
#[derive(Clone)]
struct Upkeep {
    storage: Storage,
    node: NodeContext,
}

impl Upkeep {
    async fn compact(self) {
        compact(self.storage.store, self.storage.journal, self.node.mailbox).await;
    }

    async fn write_replica(self) {
        keep(self.storage.feed, self.storage.replica).await;
    }

    async fn show_status(self) {
        shown::show(self.storage.store, self.node.mailbox, self.storage.feed).await;
    }

    async fn copy_rules(self) {
        self.node.rules.copy_to(self.node.data_dir).await;
    }

    async fn follow_claims(self) -> End {
        let Some(claims) = self.storage.claims else {
            return End::Done;
        };
        let sources = Sources {
            own: self.node.node_id,
            journal: self.storage.journal,
            feed: self.storage.feed,
            engine_status: self.node.engine_status,
        };
        claims.follow(sources).await;
        End::Early
    }

    async fn project(self, rows: Rows) {
        let Self { storage, node } = self;
        let collector = Collector {
            clock: node.clock,
            meter: node.meter.clone(),
            alerts: node.alerts.clone(),
        };
        let own = projector::Own {
            is_awaited: storage.audits_first,
            node_id: node.node_id.clone(),
            store: storage.store,
            engine_status: node.engine_status.clone(),
            mailbox: node.mailbox.clone(),
        };
        projector::project(
            storage.feed,
            storage.audit,
            own,
            rows,
            collector,
            node.watched(),
        )
        .await;
    }

    async fn record_callers(self) {
        let Self { storage, node } = self;
        let audit = storage.audit.store();
        storage
            .requests
            .record(node.node_id, storage.journal, audit, &node.disks)
            .await;
    }

    async fn record_transactions(self) {
        let audit = self.storage.audit.store();
        self.node.reports.record_transactions(audit).await;
    }
}
