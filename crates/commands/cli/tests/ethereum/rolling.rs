//! Upgrades clusters of earlier releases one node at a time, while they pay invoices.
//! `make upgrade-test` builds those releases from git and runs these tests.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use quorate_engine::PROTOCOL_VERSION;
use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Misbehaving, Postgres};
use serde_json::{Value, json};

use super::bridge;
use crate::common::by_hand::{Cluster, PBFT, with_etcd};
use crate::common::release::Release;
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::trustee::Trustee;
use crate::common::{
    Home, Running, paid_once, run, until, until_audited, until_named_as_old, until_status,
};
use crate::policy::until_policy;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

#[test]
#[ignore = "make upgrade-test"]
fn on_etcd_no_ballot_is_lost_or_doubled_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P3) {
        roll_on_ethereum(release, &with_etcd("etcd"));
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn on_pbft_no_ballot_is_lost_or_doubled_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P3) {
        roll_on_ethereum(release, PBFT);
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn on_etcd_the_ledger_has_each_ballot_once_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P3) {
        roll_on_the_ledger(release, &with_etcd("etcd"));
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn on_pbft_the_ledger_has_each_ballot_once_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P3) {
        roll_on_the_ledger(release, PBFT);
    }
}

#[test]
#[ignore = "make upgrade-test"]
fn a_request_a_pause_a_limit_and_a_cursor_are_the_same_after_the_upgrade() {
    for release in Release::selected_since(Release::V0_1_0_P8) {
        roll_with_open_work(release);
    }
}

fn roll_with_open_work(release: Release) {
    let (home, source) = (&Home::new(), &bridge::source(&[]));
    let anvil = start_anvil(Duration::from_secs(1));
    let cluster = Cluster::on_anvil(home, &anvil, anvil.endpoint(), PBFT);
    let endpoints = [(); 2].map(|()| Misbehaving::before(source));
    let set_down = |down| endpoints.iter().for_each(|it| it.set(|it| it.down = down));
    let policy = bridge::POLICY.replace("\"ann\"", "\"app\"");
    let mut nodes = Vec::new();
    for member in &cluster.trustees[..5] {
        let urls = endpoints.each_ref().map(Misbehaving::endpoint);
        bridge::configure(&home.path().join(member.name).join("data"), urls, &policy);
        nodes.push(member.start_with(&release.program(), &[]));
    }
    for name in NAMES {
        until_info(home, name, |it| it["protocol"] == release.protocol);
    }
    let act = |words: &str| home.vote(&words.split(' ').collect::<Vec<_>>());
    let deposit = |to| {
        bridge::deposit(source, to, ETHER);
        source.mine(3);
    };

    // The old nodes pay one deposit. A request then lacks one approval, and erin pauses.
    deposit(1);
    let cursor = source.height("finalized");
    let has_one_deposit = |it: &Value| {
        let limit = &it["limits"][0];
        limit["paid"] == "1" && limit["left"] == "49" && it["programs"][0]["block"] == cursor
    };
    for name in NAMES {
        until_policy(home, name, has_one_deposit);
    }
    let to = bridge::payee(3);
    act(&format!(
        "request rent --pay {to} --amount 2ETH --memo March --yes --node alice"
    ));
    for (name, answer) in [
        ("alice", "approve rent --yes"),
        ("bob", "approve rent --yes"),
        ("dave", "decline rent --reason unknown"),
    ] {
        until_status(home, name, "rent", |it| {
            it["requests"][0]["status"] == "OPEN"
        });
        act(&format!("{answer} --node {name}"));
    }
    let request = |status: &Value| status["requests"][0]["request"].clone();
    let open = request(&until_status(home, "dave", "rent", |it| {
        let it = request(it);
        it["approved_by"] == json!(["alice", "bob"]) && it["declines"][0]["node_id"] == "dave"
    }));
    act("pause --reason theft --node erin");

    // While the source chain is unreachable, only its stored cursor can tell a node the block.
    set_down(true);
    deposit(2);
    for (at, name) in NAMES.into_iter().enumerate() {
        let before = until_policy(home, name, has_one_deposit);
        drop(nodes.remove(at));
        nodes.insert(at, cluster.trustees[at].start());
        let after = until_policy(home, name, has_one_deposit);
        for field in ["paused", "limits", "fingerprint"] {
            assert_eq!(after[field], before[field], "{field} at {name}");
        }
        until_status(home, name, "rent", |it| request(it) == open);
        names_the_old_members(home, release, name, &NAMES[at + 1..]);
    }
    let refused = home.run(&["approve", "rent", "--yes", "--node", "erin", "--json"]);
    assert_eq!(refused.expect(1).error()["reason"], "PAUSED");

    // The watchers go on from their cursors, and the approvals of the old nodes still count.
    set_down(false);
    until_policy(home, "alice", |it| it["limits"][0]["paid"] == "2");
    act("resume --node erin");
    act("approve rent --yes --node erin");
    for name in NAMES {
        until_policy(home, name, |it| it["limits"][0]["paid"] == "4");
    }
    let paid = [1, 2, 3].map(|to| anvil.balance(bridge::payee(to)));
    assert_eq!(paid, [ETHER, ETHER, 2 * ETHER]);
}

fn invoice(number: u64) -> String {
    format!("invoice-{number}")
}

fn payee(number: u64) -> ChainAddress {
    let mut address = ChainAddress([0xee; 20]);
    address.0[12..].copy_from_slice(&number.to_be_bytes());
    address
}

/// Votes at every node that answers. At most one is down, so each invoice gets its three votes.
fn vote(home: &Home, number: u64) {
    let (tx_id, to) = (invoice(number), payee(number).to_string());
    let call = [
        "vote",
        &tx_id,
        "--call",
        &to,
        "--amount",
        "1gwei",
        "--yes",
        "--timeout",
        "10",
    ];
    until("three votes", || {
        let votes = NAMES.map(|node| home.run(&[&call[..], &["--node", node]].concat()));
        (votes.iter().filter(|vote| vote.code == 0).count() >= 3).then_some(())
    });
}

/// Votes for a number at these nodes at once, until three of them say that it is CONFIRMED.
fn confirm(home: &Home, number: u64, nodes: &[&str]) {
    let (tx_id, nodes) = (invoice(number), nodes.join(","));
    let call = ["vote", &tx_id, "--value", "42", "--node", &nodes];
    let wait = ["--wait", "confirmed", "--timeout", "10", "--json"];
    until(&format!("{tx_id} to be CONFIRMED"), || {
        let said = home.run(&[&call[..], &wait].concat()).json();
        let votes = said["votes"].as_array().expect("votes").iter();
        let confirmed = votes.filter(|vote| vote["ballot"]["state"] == "CONFIRMED");
        (confirmed.count() >= 3).then_some(())
    });
}

fn roll_on_ethereum(release: Release, store: &str) {
    let anvil = start_anvil(Duration::from_secs(1));
    let (home, database) = (Home::new(), Postgres::shared().database());
    let cluster = Cluster::on_anvil(
        &home,
        &anvil,
        anvil.endpoint(),
        &format!("{store}\npostgres_url = {:?}", database.url()),
    );
    let (_nodes, voted) = roll(&home, release, &cluster, 1, |number| vote(&home, number));
    for number in 1..=voted {
        assert_eq!(anvil.balance(payee(number)), 1_000_000_000, "{number}");
    }
    println!("{voted} invoices were each paid once on Ethereum during the upgrade");
}

/// Each voter waits for its payment, so the roll goes on only while the mixed cluster pays.
fn roll_on_the_ledger(release: Release, store: &str) {
    let (home, database) = (Home::new(), Postgres::shared().database());
    let storage = format!("{store}\npostgres_url = {:?}", database.url());
    // With these times, a node that has lost its journal is in quarantine for 50 s.
    let times = "--vote-timeout-ms 30000 --clock-skew-ms 5000";
    let cluster = Cluster::on_ledger(&home, &storage, times);
    let (mut nodes, voted) = roll(&home, release, &cluster, 8, |number| {
        confirm(&home, number, &NAMES)
    });
    let is_paid_up_to = |last: u64| {
        let invoices: BTreeSet<_> = (1..=last).map(invoice).collect();
        assert_eq!(paid_once(&home.path().join("shared/ledger.db")), invoices);
    };
    is_paid_up_to(voted);
    println!("{voted} invoices were each paid once on the ledger during the upgrade");

    // The audit schema keeps out only the releases before protocol 4.
    if release == Release::V0_1_0_P3 {
        drop(nodes.pop());
        let last = downgrade(&home, &cluster.trustees[4], voted);
        is_paid_up_to(last);
        is_audited_without_bans(&home);
    }
}

/// Ends the load, also when the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

/// Starts old nodes, and kills and upgrades them in turn while `voters` threads vote on invoices.
/// Returns the new nodes and the number of invoices, once all of these are CONFIRMED.
fn roll(
    home: &Home,
    release: Release,
    cluster: &Cluster,
    voters: u64,
    vote: impl Fn(u64) + Sync,
) -> (Vec<Option<Running>>, u64) {
    let (members, old) = (&cluster.trustees[..5], release.program());
    let mut nodes: Vec<_> = members
        .iter()
        .map(|it| Some(it.start_with(&old, &[])))
        .collect();
    let (begun, is_done) = (AtomicU64::new(0), AtomicBool::new(false));
    let five_more_each = || {
        let goal = begun.load(SeqCst) + 6 * voters;
        until("five more invoices for each voter", || {
            (begun.load(SeqCst) >= goal).then_some(())
        });
    };
    std::thread::scope(|scope| {
        let _ends = Ends(&is_done);
        for _ in 0..voters {
            scope.spawn(|| {
                while !is_done.load(SeqCst) {
                    vote(begun.fetch_add(1, SeqCst) + 1);
                }
            });
        }
        for (at, (node, member)) in nodes.iter_mut().zip(members).enumerate() {
            five_more_each();
            *node = None;
            five_more_each();
            *node = Some(member.start());
            member.until_ready();
            let (upgraded, older) = NAMES.split_at(at + 1);
            for name in upgraded {
                names_the_old_members(home, release, name, older);
            }
        }
        five_more_each();
    });
    let voted = begun.into_inner();
    for number in 1..=voted {
        let node = NAMES[number as usize % 5];
        until_status(home, node, &invoice(number), |it| {
            it["state"] == "CONFIRMED"
        });
    }
    is_audited_without_bans(home);
    (nodes, voted)
}

fn is_audited_without_bans(home: &Home) {
    until_audited(home, "alice/node.toml");
    let reputations = run(home, "reputation --node alice").to_string();
    assert!(!reputations.contains("\"banned\":true"), "{reputations}");
}

/// Waits until a node's `info` is as wanted, and returns it.
#[track_caller]
fn until_info(home: &Home, node: &str, is_so: impl Fn(&Value) -> bool) -> Value {
    until(&format!("the info of {node} to be as wanted"), || {
        let run = home.run(&["info", "--node", node, "--json"]);
        let info = (run.code == 0).then(|| run.json()["nodes"][0]["answer"].clone());
        info.filter(&is_so)
    })
}

/// Checks what `info` and `doctor` say at an upgraded node while `older` have not been upgraded.
fn names_the_old_members(home: &Home, release: Release, node: &str, older: &[&str]) {
    // A node reads its peers' versions at its start and then once a minute, so only the node that
    // was upgraded last has current ones.
    if node == NAMES[NAMES.len() - older.len() - 1] {
        until_named_as_old(home, &["--node", node], older);
    }
    // A release that speaks the newest protocol version holds nothing back.
    let older = if release.protocol < PROTOCOL_VERSION {
        older
    } else {
        &[]
    };
    let info = until_info(home, node, |it| it["holding_back"] == json!(older));
    let in_force = if older.is_empty() {
        PROTOCOL_VERSION
    } else {
        release.protocol
    };
    assert_eq!(
        [&info["protocol"], &info["protocol_max"]],
        [in_force, PROTOCOL_VERSION]
    );
    let report = home.run(&["doctor", "--node", node, "--json"]).json();
    let mut findings = report["findings"].as_array().expect("findings").iter();
    let warning = findings.find(|it| it["check"] == "upgrade");
    assert_eq!(warning.is_none(), older.is_empty(), "{report:#}");
    if let Some(warning) = warning {
        let found = warning["found"].as_str().expect("a text");
        assert_eq!(warning["level"], "warn");
        assert!(
            found.ends_with(&format!(": {}", older.join(", "))),
            "{found}"
        );
    }
}

/// Starts the old program for the last member on a new data directory, while the others pay more
/// invoices after number `voted`. Returns the number of the last invoice.
fn downgrade(home: &Home, member: &Trustee, voted: u64) -> u64 {
    let (name, peers, data) = (member.name, &NAMES[..4], home.path().join("downgraded"));
    let setting = format!("node.data_dir={}", data.display());
    // It would derive other entries, so the shared audit database refuses it.
    member.write("log", "");
    let mut refused = member.start_with(&Release::V0_1_0_P3.program(), &["--set", &setting]);
    let ended = until("the old node to exit", || refused.0.try_wait().ok()?);
    let said = member.read("log");
    assert!(
        !ended.success() && said.contains("schema version 4"),
        "{said}"
    );

    let database = Postgres::shared().database();
    let own = |line: &str| match line.starts_with("postgres_url") {
        true => format!("postgres_url = {:?}\n", database.url()),
        false => format!("{line}\n"),
    };
    let config = home.path().join(name).join("node.toml");
    let text = std::fs::read_to_string(&config).expect("a configuration");
    std::fs::write(&config, text.lines().map(own).collect::<String>()).expect("a file");
    let _old = member.start_with(&Release::V0_1_0_P3.program(), &["--set", &setting]);
    let is_refusal = |alert: &Value| {
        alert["name"] == "QuorateNoCommonVersion" && alert["detail"].to_string().contains(name)
    };
    for peer in peers {
        until_info(home, peer, |it| {
            let alerts = it["alerts"].as_array().expect("alerts");
            alerts.iter().any(is_refusal)
        });
    }
    // No node signs in quarantine, so wait for its end. In etcd the old node reads and writes the
    // log by itself. With PBFT it may never come into service.
    let info = until_info(home, name, |it| {
        it["signing_stopped"] == "" && (it["in_service"] == true || it["coordinator"] == "pbft")
    });
    let last = voted + 20;
    for number in voted + 1..=last {
        confirm(home, number, peers);
    }
    if info["in_service"] == true {
        until_status(home, name, &invoice(last), |it| {
            it["submission"]["certified"] == true
        });
    }
    let streams = run(home, &format!("peers --node {name}")).to_string();
    assert!(!streams.contains("\"connected\":true"), "{streams}");
    until_info(home, peers[0], |it| it["protocol"] == PROTOCOL_VERSION);
    // A node writes a decision into its journal before it signs the decision.
    let journal = rusqlite::Connection::open(data.join("journal.db")).expect("a journal");
    let sql = "SELECT count(*) FROM verdict WHERE domain = 'decision'";
    let signed = journal.query_row(sql, [], |row| row.get::<_, i64>(0));
    assert_eq!(signed.expect("a count"), 0);
    last
}
