//! Measures the throughput of each audit store: how many entries of the replicated log it projects
//! per second, in batches like those of a node.
//!
//! ```text
//! cargo run --release -p quorate-audit --example throughput [seconds per line]
//! ```

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_audit::postgres::{Options, PostgresAudit};
use quorate_audit::{AuditStore, Mark, SqliteAudit};
use quorate_protocol::Rules;
use quorate_protocol::wire::{BoardEntry, BoardEvent, VoteRecorded, board_event::Event};
use quorate_testkit::servers::{Durability, Postgres};
use quorate_testkit::{Cluster, NOW, number, tx};

/// Entries in one batch.
const BATCH: u64 = 256;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let seconds = std::env::args().nth(1).map_or(Ok(2.0), |text| text.parse());
    let each = Duration::from_secs_f64(seconds?);
    let cluster = Cluster::new(5, 4);
    let rules = || -> Arc<Rules> { Arc::clone(cluster.rules()) };
    let directory = tempfile::tempdir()?;
    let sqlite = SqliteAudit::open(directory.path().join("audit.db"), rules())?;
    let server = Postgres::start(Durability::Kept);
    let database = server.database();
    let postgres = PostgresAudit::open(&database.url(), rules(), &Options::default()).await?;
    let stores: [Arc<dyn AuditStore>; 2] = [Arc::new(sqlite), Arc::new(postgres)];
    for store in stores {
        let rate = projected(store.as_ref(), &cluster, each).await?;
        println!(
            "{:<9} votes projected       {rate:>8.0} /s",
            store.backend()
        );
    }
    Ok(())
}

async fn projected(
    store: &dyn AuditStore,
    cluster: &Cluster,
    each: Duration,
) -> Result<f64, Box<dyn Error>> {
    let (mut at, mut spent) = (0, Duration::ZERO);
    while spent < each {
        let batch: Vec<_> = (at + 1..=at + BATCH)
            .map(|n| vote(cluster, n).into())
            .collect();
        let begun = Instant::now();
        at = store
            .project(Mark::at(at), &batch, quorate_audit::Keep::Digests)
            .await?;
        spent += begun.elapsed();
    }
    Ok(at as f64 / spent.as_secs_f64())
}

/// One vote of one of five, five for a transaction.
fn vote(cluster: &Cluster, revision: u64) -> BoardEntry {
    let (tx_id, value) = (tx(&format!("t{}", revision / 5)), number(revision / 5));
    let i = (revision % 5) as usize;
    let event = Event::VoteRecorded(VoteRecorded {
        node_id: cluster.node_id(i).to_string(),
        choice: Some((&value).into()),
        late: false,
        vote: Some(cluster.vote(i, &tx_id, value, NOW)),
    });
    BoardEntry {
        revision,
        time_ms: NOW + revision,
        op: None,
        events: vec![BoardEvent {
            revision,
            time_ms: NOW + revision,
            tx_id: tx_id.to_string(),
            event: Some(event),
        }],
    }
}
