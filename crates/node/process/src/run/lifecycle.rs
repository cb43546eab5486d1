//! Starts a node. The `assembly` module wires its components together, and `handle`
//! controls and stops the running node.
//!
//! Each node has its own tokio runtime. Several nodes can therefore run in one process, as
//! in `quorate dev`, and a simulated crash ends all tasks of one node at once.

mod assembly;
mod handle;
mod pbft;
mod shutdown;
mod threads;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use quorate_node_common::config::Config;
use quorate_node_driver::driver::Stopped;
use quorate_node_driver::record::journal::Journal;
use quorate_node_driver::record::pause_marks;
use quorate_node_driver::record::replica::Replica;
use quorate_protocol::state::LogState;
use quorate_tasks::{Task, spawn};
use tokio::sync::{oneshot, watch};

use crate::run::keys::tolerate_outage;
use crate::run::parts::{Parts, StartError};
use assembly::assemble;
use threads::Life;

pub use handle::NodeHandle;
pub(crate) use threads::Starting;

/// Starts nodes.
pub struct Node;

impl Node {
    /// Like [`Parts::open`], but on the threads that the node will run on. Answers of its stores then
    /// wake no second thread, and the connections to them end with the node.
    ///
    /// # Errors
    /// The first [`StartError`] that applies.
    pub async fn open(config: Config) -> Result<Parts, StartError> {
        let starting = Starting::new(&config.node.node_id)?;
        let opened = starting.handle.spawn_blocking(move || Parts::open(&config));
        let mut parts = opened
            .await
            .map_err(|error| StartError::Runtime(error.to_string()))??;
        parts.starting = Some(starting);
        Ok(parts)
    }

    /// Starts a node; it listens when this returns, and is in service once it has
    /// read the log ([`NodeHandle::in_service`]).
    ///
    /// # Errors
    /// [`StartError`], for instance when another process uses the data directory.
    pub fn start(parts: Parts) -> BoxFuture<'static, Result<NodeHandle, StartError>> {
        // This future holds the whole engine, which is too large for its callers' stacks. Also, an
        // `async fn` is compiled in each crate that awaits it, with that crate's optimisation.
        Box::pin(Self::start_in_place(parts))
    }

    async fn start_in_place(mut parts: Parts) -> Result<NodeHandle, StartError> {
        parts.check()?;
        let starting = parts.starting.take();
        let starting = starting.map_or_else(|| Starting::new(&parts.node_id), Ok)?;
        for (name, checked) in parts.keys.check().await {
            tolerate_outage(name, checked)?;
        }
        let rules = parts.rules.clone();
        let (dir, node_id) = (parts.data_dir.clone(), parts.node_id.clone());
        let (own, cluster_id) = (node_id.clone(), rules.cluster_id());
        let runtime_failed = |e: &dyn std::fmt::Display| StartError::Runtime(e.to_string());
        let genesis = rules.first().clone();
        let opened = tokio::task::spawn_blocking(move || {
            let journal = Journal::open(&dir, &own, &cluster_id)?;
            pause_marks::prepare(&dir);
            let kept = Arc::new(Replica::open(&dir, genesis.settlement().payments())?);
            let holds = |head| journal.holds(head);
            let state = kept.restore(&genesis, holds)?;
            let state = state.unwrap_or_else(|| LogState::new(genesis));
            Ok::<_, StartError>((journal, kept, state))
        });
        let (journal, kept, state) = opened.await.map_err(|e| runtime_failed(&e))??;
        let (ready, started) = oneshot::channel();
        let threads = starting.threads.clone();
        let ended = watch::Sender::new(None);
        let life = Life {
            threads: threads.clone(),
            ended: ended.clone(),
        };
        let start = async move {
            // Whoever started it may have gone, and these threads with it.
            let _ = ready.send(Box::pin(assemble(parts, state, journal, kept, life)).await);
        };
        {
            let _on_runtime = starting.handle.enter();
            spawn("start of the node", Task::job(start));
        }
        let running = match started.await {
            Ok(Ok(running)) => running,
            Ok(Err(error)) => {
                threads.end().await;
                return Err(error);
            }
            Err(_) if threads.end().await => {
                return Err(runtime_failed(&"the node panicked during start-up"));
            }
            // The driver failed meanwhile, and ends them.
            Err(_) => {
                let mut stopped = ended.subscribe();
                let why = match stopped.wait_for(Option::is_some).await.as_deref() {
                    Ok(Some(Stopped::Failed(why))) => why.clone(),
                    _ => "the node stopped during start-up".to_owned(),
                };
                return Err(runtime_failed(&why));
            }
        };
        starting.done();
        // Manual: The node has started. The event gives the address on which it listens.
        tracing::info!(%node_id, addr = %running.addr, "node.started");
        Ok(NodeHandle::of(node_id, running, threads, ended.subscribe()))
    }
}
