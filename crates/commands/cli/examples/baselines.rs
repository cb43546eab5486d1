//! Measures the two baselines that `make bench` compares a cluster with, on the same etcd and
//! PostgreSQL:
//!
//! - plain puts of 200 bytes;
//! - the textbook way: for each of five votes a get, a compare-and-swap of the count, and an
//!   insert. The votes of a ballot come one after the other, so no swap is lost; nothing is
//!   signed, checked or paid.
//!
//! `POSTGRES_URL=… baselines ENDPOINT,… IN_FLIGHT SECONDS` prints both, per second, as JSON.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use futures_util::future::try_join_all;

/// As many as five nodes have.
const CONNECTIONS: usize = 20;

/// How often a second `in_flight` workers get something done; each time it has another name.
async fn per_second(
    in_flight: usize,
    time: Duration,
    once: impl AsyncFn(usize, String) -> Result<()>,
) -> Result<f64> {
    let (began, once) = (Instant::now(), &once);
    let workers = (0..in_flight).map(|worker| async move {
        let mut done = 0;
        while began.elapsed() < time {
            once(worker, format!("{in_flight}-{worker}-{done}")).await?;
            done += 1;
        }
        anyhow::Ok(done)
    });
    let done: u32 = try_join_all(workers).await?.into_iter().sum();
    Ok(f64::from(done) / began.elapsed().as_secs_f64())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [endpoints, in_flight, seconds] = &args[..] else {
        bail!("usage: POSTGRES_URL=… baselines ENDPOINT,… IN_FLIGHT SECONDS");
    };
    let (in_flight, time) = (in_flight.parse()?, Duration::from_secs(seconds.parse()?));
    let etcd = Client::connect(endpoints.split(',').collect::<Vec<_>>(), None).await?;
    let url = std::env::var("POSTGRES_URL")?;
    let mut pool = Vec::new();
    for _ in 0..CONNECTIONS {
        let (sql, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        let table = "CREATE TABLE IF NOT EXISTS textbook_votes
                     (tx_id text, node int, vote bytea, PRIMARY KEY (tx_id, node))";
        sql.batch_execute(table).await?;
        let insert = sql
            .prepare("INSERT INTO textbook_votes VALUES ($1, $2, $3)")
            .await?;
        pool.push((sql, insert));
    }
    let vote = vec![7_u8; 200];
    let put = async |_, name| {
        etcd.kv_client()
            .put(format!("/puts/{name}"), vote.clone(), None)
            .await?;
        Ok(())
    };
    let ballot = async |worker: usize, name: String| {
        let (mut etcd, key) = (etcd.kv_client(), format!("/counts/{name}"));
        let (sql, insert) = &pool[worker % CONNECTIONS];
        for node in 1..=5_i32 {
            let found = etcd.get(&*key, None).await?;
            let count = found.kvs().first().map_or(0, |kv| kv.version());
            let swap = Txn::new()
                .when([Compare::version(&*key, CompareOp::Equal, count)])
                .and_then([TxnOp::put(&*key, (count + 1).to_string(), None)]);
            ensure!(
                etcd.txn(swap).await?.succeeded(),
                "somebody else wrote {key}"
            );
            sql.execute(insert, &[&name, &node, &vote]).await?;
        }
        Ok(())
    };
    let puts = per_second(in_flight, time, put).await?;
    let textbook = per_second(in_flight, time, ballot).await?;
    println!(
        "{}",
        serde_json::json!({ "puts": puts, "textbook": textbook })
    );
    Ok(())
}
