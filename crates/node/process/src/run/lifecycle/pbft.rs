//! Sets up the node's PBFT replica and the switch between log stores. Every node has a
//! replica, because any cluster may move its log to PBFT.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use quorate_log::pbft::{Options, Pbft, Signer};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::disk::Disks;
use quorate_node_driver::record::active_store::Switch;
use quorate_node_driver::record::first_start;
use quorate_node_driver::record::journal::SegmentReader;
use quorate_pbft::Past;
use quorate_tasks::{Task, spawn};
use tokio::runtime::Handle;

use crate::run::parts::Parts;
use crate::run::stores::open_for_move;

pub(super) fn switch(
    parts: &Parts,
    meter: &Arc<Meter>,
    disks: &Arc<Disks>,
    generation: u64,
) -> (Arc<Switch>, Arc<Pbft>) {
    let (meter, dir) = (meter.clone(), first_start::dir(&parts.data_dir));
    let past = Past {
        complete_from: first_start::read(&dir),
        was_recorded: parts.storage.pbft.recorded_dir.as_ref() == Some(&parts.data_dir),
        generation,
    };
    let disks = disks.clone();
    let pbft = Arc::new(Pbft::new(Options {
        dir,
        own: parts.node_id.clone(),
        signer: blocking_signer(parts),
        verifier: parts.verifier.clone(),
        view_timeout_ms: parts.storage.pbft.view_timeout_ms,
        observer: Arc::new(move |notices, status| meter.pbft(notices, status)),
        has_room: Arc::new(move || disks.has_room()),
    }));
    let own = SegmentReader::in_dir(&parts.data_dir);
    (
        Switch::new(
            parts.storage.clone(),
            parts.store.clone(),
            pbft.clone(),
            own,
            past,
            |storage, kind, genesis| {
                open_for_move(storage, kind, genesis).map_err(|error| error.to_string())
            },
        )
        .into(),
        pbft,
    )
}

/// Lets the replica's own thread wait for the node key.
fn blocking_signer(parts: &Parts) -> Signer {
    let (key, verifier, runtime) = (
        parts.keys.node.clone(),
        parts.verifier.clone(),
        Handle::current(),
    );
    Arc::new(move |domain, statement| {
        if let Some(private) = key.in_memory() {
            return verifier.sign(private, domain, statement);
        }
        let (key, verifier, statement) = (key.clone(), verifier.clone(), statement.to_vec());
        let (answer, answered) = mpsc::channel();
        let sign = async move { answer.send(key.sign(&*verifier, domain, &statement).await) };
        let _on_runtime = runtime.enter();
        spawn("signature for PBFT", Task::job(sign));
        // The key limits its own wait. This limit applies only while the runtime shuts down.
        answered.recv_timeout(Duration::from_secs(15)).ok()?.ok()
    })
}
