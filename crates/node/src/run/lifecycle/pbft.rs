//! Sets up the node's PBFT replica and the switch between log stores. Every node has a
//! replica, because any cluster may move its log to PBFT.

use std::sync::Arc;

use quorate_log::pbft::{Options, Pbft};

use crate::config::PeerAddress;
use crate::peers::clocks::Whereabouts;
use crate::record::custody::Switch;
use crate::record::journal::SegmentReader;
use crate::run::parts::Parts;
use crate::run::stores::open_for_move;
use crate::watch::metrics::Meter;

pub(super) fn switch(parts: &Parts, meter: &Arc<Meter>) -> (Arc<Switch>, Arc<Pbft>) {
    let (key, meter) = (parts.node_key.clone(), meter.clone());
    let pbft = Arc::new(Pbft::new(Options {
        dir: parts.data_dir.join("pbft"),
        own: parts.node_id.clone(),
        signer: Arc::new(move |domain, statement| key.sign(domain, statement)),
        verifier: parts.verifier.clone(),
        view_timeout_ms: parts.storage.pbft.view_timeout_ms,
        observer: Arc::new(move |notices, status| meter.pbft(notices, status)),
    }));
    let own = SegmentReader::in_dir(&parts.data_dir);
    (
        Switch::new(
            parts.storage.clone(),
            parts.store.clone(),
            pbft.clone(),
            own,
            |storage, kind, genesis| {
                open_for_move(storage, kind, genesis).map_err(|error| error.to_string())
            },
        )
        .into(),
        pbft,
    )
}

pub(super) fn addresses(
    switch: Arc<Switch>,
    peers: Whereabouts,
) -> Box<dyn Fn() -> Option<Vec<PeerAddress>> + Send + Sync> {
    Box::new(move || switch.needs_peers().then(|| peers.all()))
}
