//! Tests a cluster without a chain, whose product is the decision certificate. Its trustees share
//! no file and no server: they order the log with PBFT, and each has its own audit store.

use std::path::Path;

use serde_json::{Value, json};

use super::independent::{lower_the_threshold, start, until_state};
use crate::common::by_hand::{Cluster, PBFT};
use crate::common::test_chain::Serverless;
use crate::common::trustee::Trustee;
use crate::common::until_audited;

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
#[ignore = "make test-all"]
fn independent_trustees_issue_certificates_without_a_chain() {
    let cluster = Cluster::apart(&Serverless("none"), PBFT);
    let hosts = cluster.members();
    let nodes = start(hosts);
    let [alice, bob, .., erin] = hosts;
    // These ballots are open together, so they may take their nonces in any order.
    let early = ["one", "two", "three", "four", "five"];
    vote(&hosts[..4], &early);
    let issued = early.map(|tx_id| certificate(hosts, tx_id));
    let mut nonces = issued.each_ref().map(|it| it.nonce);
    nonces.sort_unstable();
    assert_eq!(nonces, [0, 1, 2, 3, 4]);

    // Two of the four votes that this ballot needs are cast before all nodes are killed.
    vote(&hosts[..2], &["open"]);
    drop(nodes);
    let _nodes = start(hosts);
    vote(&hosts[2..4], &["open"]);
    assert_eq!(certificate(hosts, "open").nonce, 5);
    assert_eq!(early.map(|tx_id| certificate(hosts, tx_id)), issued);

    // A change of rules takes no nonce.
    lower_the_threshold(hosts);
    vote(&hosts[2..], &["later"]);
    let later = certificate(hosts, "later");
    assert_eq!((later.nonce, later.epoch), (6, 2));

    refuses_what_needs_a_chain(alice);
    hosts.iter().for_each(is_well);
    bob.run("doctor --config node.toml");
    let shown = erin.home.run(&["rules", "show"]).expect(0).stdout;
    assert!(shown.contains("when it has its certificate"), "{shown}");
    for host in hosts {
        assert!(has_file(host.home.path(), "audit.db"), "{}", host.name);
        assert!(!has_file(host.home.path(), "ledger.db"), "{}", host.name);
        assert!(!has_file(host.home.path(), "board.db"), "{}", host.name);
    }
}

fn vote(hosts: &[Trustee], tx_ids: &[&str]) {
    for host in hosts {
        for tx_id in tx_ids {
            host.run(&format!("vote {tx_id} --value 42"));
        }
    }
}

/// A decision certificate, and what `quorate verify` has read from it.
#[derive(Debug, PartialEq)]
struct Certificate {
    bytes: Vec<u8>,
    nonce: u64,
    epoch: u64,
}

/// Waits until a ballot is CONFIRMED at every node, and verifies its certificate.
fn certificate(hosts: &[Trustee; 5], tx_id: &str) -> Certificate {
    until_state(hosts, tx_id, "CONFIRMED");
    let [alice, .., erin] = hosts;
    let rules = alice.run("rules show genesis.rules");
    let cluster_id = rules["cluster_id"].as_str().expect("an id");
    erin.run(&format!("certificate {tx_id} -o issued.proof"));
    let verified = erin.run(&format!("verify issued.proof --cluster-id {cluster_id}"));
    let fact = &verified["fact"];
    assert_eq!(verified["kind"], "certificate");
    assert_eq!([&fact["tx_id"], &fact["value"]["number"]], [tx_id, "42"]);
    Certificate {
        bytes: std::fs::read(erin.home.path().join("issued.proof")).expect("a file"),
        nonce: fact["reservation"]["nonce"].as_u64().expect("a nonce"),
        epoch: verified["epoch"].as_u64().expect("an epoch"),
    }
}

fn refuses_what_needs_a_chain(host: &Trustee) {
    let pay = format!("vote rent --call {PAYEE} --amount 1gwei --yes");
    let with_key = "run --config node.toml --set chain.key_path=chain.key";
    host.run("keygen --kind chain -o chain.key");
    for (command, code, subject) in [
        ("give-up later", 1, "nothing to give up"),
        (pay.as_str(), 2, "Ethereum payments"),
        (with_key, 2, "chain.key_path"),
    ] {
        let words: Vec<_> = command.split(' ').collect();
        let said = host.home.run(&words).expect(code).stderr;
        let names_the_cause = said.contains(subject) && said.contains("on no chain");
        assert!(names_the_cause, "{command}: {said}");
    }
}

fn is_well(host: &Trustee) {
    until_audited(&host.home, "node.toml");
    let mut info = host.until_json("info", |it| {
        let info = &it["nodes"][0]["answer"];
        info["ready"] == true && info["warnings"] == json!([]) && info["alerts"] == json!([])
    });
    let info = info["nodes"][0]["answer"].take();
    assert_eq!([&info["chain"], &info["coordinator"]], ["none", "pbft"]);
    assert_eq!(info["holding_back"], json!([]));
    // These trustees have made no revocation list and no policy, which are the only warnings.
    let is_fine = |it: &Value| {
        it["level"] == "good" || matches!(it["check"].as_str(), Some("revocation" | "policy"))
    };
    host.until_json("doctor", |report| {
        let findings = report["findings"].as_array().expect("findings");
        findings.iter().all(is_fine)
    });
}

fn has_file(dir: &Path, name: &str) -> bool {
    dir.read_dir().expect("a directory").any(|entry| {
        let path = entry.expect("an entry").path();
        path.ends_with(name) || path.is_dir() && has_file(&path, name)
    })
}
