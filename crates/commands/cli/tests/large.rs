//! Tests a cluster of 25 nodes on one machine, which is large enough to send statements over the
//! gossip mesh.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::common::{Dev, Home, metrics, run, until};

const N: usize = 25;

/// Two thirds of N, rounded up.
const T: usize = 17;

const PUSHED: &str = "quorate_gossip_statements_total{what=\"pushed\"}";

fn connected(samples: &BTreeMap<String, f64>) -> f64 {
    let peers = samples.iter();
    let peers = peers.filter(|(series, _)| series.starts_with("quorate_peer_connected"));
    peers.map(|(_, value)| value).sum()
}

fn all_metrics(dev: &Dev) -> Vec<BTreeMap<String, f64>> {
    let ready = dev.ready();
    let nodes = ready["nodes"].as_array().expect("nodes");
    nodes.iter().map(metrics).collect()
}

fn sum(of: &[BTreeMap<String, f64>], series: &str) -> f64 {
    let values = of.iter().map(|samples| {
        let value = samples.get(series);
        *value.unwrap_or_else(|| panic!("no {series}"))
    });
    values.sum()
}

#[test]
#[ignore = "make test-all"]
fn twenty_five_nodes_decide_over_a_mesh() {
    let begun = Instant::now();
    let home = Home::new();
    let dev = Dev::start(&home, &["--nodes", "25"]);
    let ready_after = begun.elapsed();

    // Each has a stream to every other one, and some of them in its mesh.
    let before = until("every stream and every mesh", || {
        let all = all_metrics(&dev);
        let whole = all.iter().all(|samples| {
            let degree = samples["quorate_gossip_mesh_peers"];
            connected(samples) == (N - 1) as f64 && (4.0..=12.0).contains(&degree)
        });
        whole.then_some(all)
    });
    assert_eq!(before.len(), N);

    let begun = Instant::now();
    let mut vote: Vec<String> = ["vote", "tx_001", "--value", "42"].map(String::from).into();
    for number in 1..=T {
        vote.extend(["--node".into(), format!("node{number:02}")]);
    }
    let vote: Vec<&str> = vote.iter().map(String::as_str).collect();
    home.vote(&vote);
    let recorded_after = begun.elapsed();
    for node in ["node01", "node25"] {
        until(&format!("{node} to see it CONFIRMED"), || {
            let run = home.run(&["status", "tx_001", "--node", node, "--json"]);
            let ballot = (run.code == 0).then(|| run.json())?;
            (ballot["state"] == "CONFIRMED").then_some(())
        });
    }
    let confirmed_after = begun.elapsed();

    // Nodes that reach each other send directly, unless the writer is late. At most, the mesh
    // carries the votes of t, and two heads and a decision of each node.
    let after = all_metrics(&dev);
    let more = |series: &str| sum(&after, series) - sum(&before, series);
    let frames = more("quorate_gossip_messages_total{direction=\"sent\"}");
    let pushed = more(PUSHED);
    let statements = (T + 3 * N) as f64;
    println!(
        "ready after {ready_after:.1?}, {T} votes recorded after {recorded_after:.1?}, \
         confirmed after {confirmed_after:.1?}; {frames} frames, {pushed} copies of at most \
         {statements} statements, {:.0} of each",
        pushed / statements
    );
    // Along the mesh, and not to everybody from everybody: that would be N (N - 1).
    let most = statements * (N * 12) as f64;
    assert!(pushed <= most, "{pushed} copies");

    // A node that misses more peers than the cluster tolerates must use the mesh.
    let cut = Vec::from_iter((T..=N).map(|it| format!("node{it}"))).join(",");
    run(&home, &format!("dev partition {cut} --data-dir cluster"));
    let own = || metrics(&dev.node(1));
    let earlier = until("the streams to end", || {
        Some(own()).filter(|it| connected(it) < (T - 1) as f64)
    });
    home.vote(&["vote", "tx_002", "--value", "42", "--node", "node01"]);
    until("the vote to take the mesh", || {
        (own()[PUSHED] > earlier[PUSHED]).then_some(())
    });
    assert_eq!(dev.terminate(), 0);
}
