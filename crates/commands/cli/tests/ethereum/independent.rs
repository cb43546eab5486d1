//! Every command that needs several trustees works although nobody holds another trustee's files.
//! One cluster goes through all of them, because setting it up takes longer than each step.

use std::time::Duration;

use quorate_testkit::servers::Anvil;
use serde_json::{Value, json};

use crate::common::by_hand::{Cluster, with_etcd};
use crate::common::test_chain::{ETHER, Ethereum, start_anvil};
use crate::common::trustee::Trustee;
use crate::common::{Running, signal, until};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
#[ignore = "make test-all"]
fn trustees_with_only_their_own_files_can_run_every_joint_command() {
    let anvil = start_anvil(Duration::from_secs(1));
    let chain = Ethereum::Anvil(&anvil, anvil.endpoint());
    let cluster = Cluster::apart(&chain, &with_etcd("pbft"));
    let hosts = cluster.members();
    let nodes = start(hosts);
    pay_and_find_the_missing_vote(hosts);
    lock_out_and_lift_the_bans(hosts);
    ban_by_hand_and_lift_that(hosts, &nodes);
    give_up_a_payment_that_no_node_can_send(&cluster, &anvil, nodes);
    let _nodes = start(hosts);
    change_the_rules_and_move_the_log(hosts);
    // The restart has not logged the payment a second time.
    let paid = ["ballot.state_changed", r#""first""#, r#""to":"CONFIRMED""#];
    assert_eq!(hosts[0].logged(&paid), 1);
    revoke_a_client_of_a_node_without_a_list(&hosts[0]);
}

fn vote<'a>(hosts: impl IntoIterator<Item = &'a Trustee>, tx_id: &str, amount: &str) {
    for host in hosts {
        host.run(&format!(
            "vote {tx_id} --call {PAYEE} --amount {amount} --yes"
        ));
    }
}

fn until_banned(hosts: &[Trustee], name: &str, banned: bool) {
    let is_so = |it: &Value| it.to_string().contains(r#""banned":true"#) == banned;
    for host in hosts {
        host.until_json(&format!("reputation {name}"), is_so);
    }
}

fn pay_and_find_the_missing_vote(hosts: &[Trustee; 5]) {
    let [alice, bob, carol, dave, erin] = hosts;
    vote([alice], "first", "1gwei");
    bob.until_json("list --unvoted", |it| it["ballots"][0]["tx_id"] == "first");
    let listed = bob.home.run(&["list"]).expect(0).stdout;
    assert!(
        listed.contains("0x5aAeb6") && listed.contains("missing"),
        "{listed}"
    );
    let voted = alice.home.run(&["list", "--unvoted"]).expect(0).stdout;
    assert!(!voted.contains("first"), "{voted}");
    vote([bob, carol, erin], "first", "1gwei");
    vote([alice, bob, carol, dave], "second", "2gwei");
    until_state(hosts, "first", "CONFIRMED");
    until_state(hosts, "second", "CONFIRMED");

    // The log output and the audit record name the client certificate that asked for the vote.
    let shown = alice.home.certificate("certs/app.crt");
    let serial = shown["serial"].as_str().expect("a serial number");
    assert!(alice.logged(&["vote.requested", r#""first""#, "app", serial]) > 0);
    let audit = rusqlite::Connection::open(alice.home.path().join("data/audit.db"));
    let audit = audit.expect("the audit record");
    let sql = "SELECT serial FROM vote_requests JOIN vote_history USING (tx_id, node_id)
               WHERE tx_id = 'first'";
    let recorded: String = until("the row", || {
        audit.query_row(sql, [], |row| row.get(0)).ok()
    });
    assert_eq!(recorded, serial);
}

/// Two wrong late votes leave three trustees, and a ballot needs four.
fn lock_out_and_lift_the_bans(hosts: &[Trustee; 5]) {
    let [alice, bob, carol, dave, erin] = hosts;
    let wrong = ["vote", "first", "--call", PAYEE, "--amount", "9gwei"];
    let warned = dave.home.run(&wrong).expect(2).stderr;
    assert!(
        warned.contains("alice, bob, carol") && warned.contains("banned"),
        "{warned}"
    );
    vote([dave], "first", "9gwei");
    alice.until_ready_says("no_trustee_to_spare");
    assert!(
        alice
            .home
            .run(&["doctor"])
            .stdout
            .contains("needs all of their votes")
    );
    dave.until_ready_says("trustee_banned");
    let own = dave.home.run(&["doctor"]).expect(1).stdout;
    assert!(
        own.contains("quorate unban dave") && !own.contains("reach each other"),
        "{own}"
    );
    assert!(dave.home.run(&["info"]).stdout.contains("trustee_banned"));
    vote([erin], "second", "9gwei");
    until_banned(hosts, "dave", true);
    until_banned(hosts, "erin", true);
    alice.until_ready_says("too_few_trustees");
    assert!(
        alice
            .home
            .run(&["doctor"])
            .expect(1)
            .stdout
            .contains("too_few_trustees")
    );
    alice.until_json("info", |it| {
        it.to_string().contains("QuorateTooFewTrustees")
    });
    let third = [
        "vote", "third", "--call", PAYEE, "--amount", "3gwei", "--json",
    ];
    assert_eq!(
        alice.home.run(&third).expect(3).error()["reason"],
        "TOO_FEW_TRUSTEES"
    );

    // A banned trustee's act counts, whether it comes first or last.
    let first = erin.run("unban dave");
    assert_eq!(
        (&first["lifted"], &first["hand_on"]),
        (&json!(false), &json!([]))
    );
    for host in [alice, bob, carol] {
        host.run("unban dave");
    }
    until_banned(hosts, "dave", false);
    for host in [alice, bob, carol, erin] {
        host.run("unban erin");
    }
    until_banned(hosts, "erin", false);

    // The tx_id that was refused is still free.
    vote([alice, bob, dave, erin], "third", "3gwei");
    until_state(hosts, "third", "CONFIRMED");
}

fn ban_by_hand_and_lift_that(hosts: &[Trustee; 5], nodes: &[Running; 5]) {
    let [alice, bob, carol, _, erin] = hosts;
    for host in &hosts[..4] {
        host.run("ban erin");
    }
    until_banned(hosts, "erin", true);

    // A banned node that reaches nobody prints a command with which a colleague passes its act on.
    let others = |name| {
        nodes[..4]
            .iter()
            .for_each(|it| signal(it.0.id().into(), name))
    };
    others("STOP");
    let alone = erin.run("unban erin");
    others("CONT");
    let command = alone["hand_on"][0].as_str().expect("a command");
    bob.home.run(&["unban", "erin", "--act", "zz"]).expect(2);
    bob.run(&command["quorate ".len()..]);
    for host in [alice, carol] {
        host.run("unban erin");
    }
    until_banned(hosts, "erin", false);
}

fn give_up_a_payment_that_no_node_can_send(cluster: &Cluster, anvil: &Anvil, nodes: [Running; 5]) {
    let (hosts, wallets) = (cluster.members(), &cluster.wallets);
    let fund = |wei| wallets.iter().for_each(|it| anvil.set_balance(*it, wei));
    fund(0);
    vote(&hosts[..4], "stuck", "4gwei");
    for host in hosts {
        host.until_json("status stuck", |it| it["submission"]["certified"] == true);
    }
    let command = "certificate stuck --transaction";
    let online = hosts[4].run(command);
    for host in &hosts[1..] {
        host.run("give-up stuck");
    }
    hosts[0].until_json("status stuck", |it| it["submission"]["given_up"] == true);

    // With all nodes killed, a trustee still gets the transaction from its own journal.
    drop(nodes);
    let refused = hosts[4]
        .home
        .run(&["certificate", "stuck"])
        .expect(3)
        .stderr;
    assert!(refused.contains("--config"), "{refused}");
    let offline = hosts[4].run(&format!("{command} --config node.toml"));
    assert_eq!(offline["proof"], online["proof"]);
    assert_eq!(
        offline["transaction"]["data"],
        online["transaction"]["data"]
    );
    let unknown = ["certificate", "none", "--config", "node.toml"];
    hosts[4].home.run(&unknown).expect(4);
    fund(ETHER);
}

fn change_the_rules_and_move_the_log(hosts: &[Trustee; 5]) {
    let is_over = |it: &Value| it["state"] == "FAILED" || it["state"] == "CONFIRMED";
    hosts[0].until_json("status stuck", is_over);
    lower_the_threshold(hosts);
    for host in &hosts[2..] {
        host.run("cluster move --to etcd");
    }
    for host in hosts {
        host.until_json("info", |it| {
            it.to_string().contains(r#""coordinator":"etcd""#)
        });
    }
    vote(&hosts[..3], "last", "5gwei");
    until_state(hosts, "last", "CONFIRMED");
}

fn revoke_a_client_of_a_node_without_a_list(host: &Trustee) {
    assert!(
        host.home
            .run(&["doctor"])
            .stdout
            .contains("mtls.crl_path is not set")
    );
    host.run(&format!("certs issue --node-id {} --name lost", host.name));
    host.run("certs revoke certs/lost.crt");
    host.until_ready_says("revocations_ignored");
    for doctor in [&["doctor"][..], &["doctor", "--config", "node.toml"]] {
        let said = host.home.run(doctor).expect(1).stdout;
        assert!(said.contains("alice-clients-ca.crl"), "{said}");
    }
}

/// Starts all nodes, and waits until they are connected to each other.
pub(super) fn start(hosts: &[Trustee; 5]) -> [Running; 5] {
    let nodes = hosts.each_ref().map(Trustee::start);
    for host in hosts {
        host.until_json("peers", |it| {
            let peers = it["peers"].as_array().expect("peers");
            peers.iter().all(|peer| peer["connected"] == true)
        });
    }
    nodes
}

/// Waits until each of these nodes shows a ballot in a state.
pub(super) fn until_state(hosts: &[Trustee], tx_id: &str, state: &str) {
    for host in hosts {
        host.until_json(&format!("status {tx_id}"), |it| it["state"] == state);
    }
}

/// Changes the rules to t = 3, and waits until every node has the new rules.
pub(super) fn lower_the_threshold(hosts: &[Trustee; 5]) {
    let proposed = hosts[0].run("rules propose --threshold 3");
    let tx_id = proposed["tx_id"].as_str().expect("a ballot");
    for host in &hosts[1..] {
        host.until_json("rules diff", |it| it.to_string().contains(tx_id));
        host.run(&format!("rules vote {tx_id}"));
    }
    for host in hosts {
        host.until_json("rules show", |it| it["threshold"] == 3);
    }
}
