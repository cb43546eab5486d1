//! Holds a node's stores, and starts the tasks that copy the replicated log between them.

use std::sync::Arc;

use quorate_log::LogStore;
use tokio::sync::watch;

use super::common::Common;
use crate::monitoring::health::MissingSegments;
use crate::monitoring::traces::Rows;
use crate::record::active_store::Switch;
use crate::record::collector::Collector;
use crate::record::compaction::compact;
use crate::record::feed::Feed;
use crate::record::journal::SharedJournal;
use crate::record::replica::{Replica, keep};
use crate::record::seen::SeenAudit;
use crate::record::{projector, shown};
use crate::run::follower::Follower;

/// The store of the replicated log, the local replica and the audit store.
pub(super) struct Storage {
    pub(super) store: Arc<dyn LogStore>,
    pub(super) switch: Arc<Switch>,
    pub(super) audit: Arc<SeenAudit>,
    pub(super) feed: Arc<Feed>,
    pub(super) replica: Arc<Replica>,
    pub(super) audits_first: bool,
    /// The follower's reports about segments that it cannot get.
    pub(super) lacks: watch::Sender<Option<MissingSegments>>,
}

impl Storage {
    /// Starts the tasks that follow the log: the follower, compaction, the writer of `log.db`,
    /// the writer of the store's human-readable keys, and the audit projector.
    pub(super) fn follow(&self, node: &Common, journal: SharedJournal, rows: Rows) {
        let (beats, faults) = node.watched();
        let follower = Follower {
            switch: self.switch.clone(),
            streams: node.network.streams(),
            store: self.store.clone(),
            audit: self.audit.clone(),
            prewarmer: node.prewarmer.clone(),
            verifier: node.verifier.clone(),
            mailbox: node.mailbox.clone(),
            journal: journal.clone(),
            peers: node.network.peers(),
            data_dir: node.data_dir.clone(),
            disks: node.disks.clone(),
            lacks: self.lacks.clone(),
            alerts: node.alerts.clone(),
            kept: self.replica.clone(),
            beats,
            faults,
        };
        tokio::spawn(follower.run());
        tokio::spawn(compact(self.store.clone(), journal, node.mailbox.clone()));
        tokio::spawn(keep(self.feed.clone(), self.replica.clone()));
        tokio::spawn(shown::show(
            self.store.clone(),
            node.mailbox.clone(),
            self.feed.clone(),
        ));
        let collector = Collector {
            clock: node.clock,
            meter: node.meter.clone(),
            alerts: node.alerts.clone(),
        };
        let own = projector::Own {
            is_awaited: self.audits_first,
            node_id: node.node_id.clone(),
            store: self.store.clone(),
            engine_status: node.engine_status.clone(),
            mailbox: node.mailbox.clone(),
        };
        tokio::spawn(projector::project(
            self.feed.clone(),
            self.audit.clone(),
            own,
            rows,
            collector,
            node.watched(),
        ));
    }
}
