//! Tests that trustees can lift bans when no trustee has another trustee's TLS certificates.

use std::time::Duration;

use quorate_testkit::servers::{Anvil, AnvilOptions, Blocks};

use super::cluster::{Cluster, Common, run};
use crate::common::{Home, until, until_status};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

#[test]
fn a_cluster_with_too_few_trustees_says_so_and_its_operators_can_lift_the_bans() {
    let anvil = Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(Duration::from_secs(1)),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let shared = Home::new();
    let common = Common {
        endpoint: anvil.endpoint(),
        chain_id: 31337,
        storage: "coordinator = \"pbft\"".into(),
        fund: &|to, wei| anvil.set_balance(to, wei),
    };
    let cluster = Cluster::set_up(&shared, &common);
    let _nodes = cluster.start();
    let [alice, bob, carol, dave, erin] = [0, 1, 2, 3, 4].map(|i| cluster.trustees[i].own_home());
    let vote = |home: &Home, tx_id: &str, amount: &str| {
        home.vote(&["vote", tx_id, "--call", PAYEE, "--amount", amount, "--yes"]);
    };
    let is_banned = |name: &str| {
        let said = alice.run(&["reputation", name, "--json"]);
        said.stdout.contains("\"banned\": true")
    };

    // Three decide. Carol, Dave and Erin each vote against a decided value, which leaves two.
    for home in [&alice, &bob, &carol] {
        vote(home, "first", "1gwei");
    }
    for home in [&alice, &bob, &dave] {
        vote(home, "second", "2gwei");
    }
    for tx_id in ["first", "second"] {
        until_status(&shared, "alice", tx_id, |it| it["state"] == "CONFIRMED");
    }
    let warned = erin
        .run(&["vote", "first", "--call", PAYEE, "--amount", "9gwei"])
        .expect(2)
        .stderr;
    assert!(
        warned.contains("alice, bob, carol") && warned.contains("banned"),
        "{warned}"
    );
    vote(&dave, "first", "9gwei");
    vote(&erin, "first", "9gwei");
    until("two bans", || {
        (is_banned("dave") && is_banned("erin")).then_some(())
    });
    until("a warning", || {
        cluster.trustees[0]
            .get("/ready")
            .contains("no_trustee_to_spare")
            .then_some(())
    });
    assert!(
        alice
            .run(&["doctor"])
            .stdout
            .contains("needs all of their votes")
    );
    vote(&carol, "second", "9gwei");
    until("/ready to say so", || {
        cluster.trustees[0]
            .get("/ready")
            .contains("too_few_trustees")
            .then_some(())
    });
    assert!(
        alice
            .run(&["doctor"])
            .expect(1)
            .stdout
            .contains("too_few_trustees")
    );
    until("an alert", || {
        run(&alice, "info")
            .to_string()
            .contains("QuorateTooFewTrustees")
            .then_some(())
    });
    let third = [
        "vote", "third", "--call", PAYEE, "--amount", "3gwei", "--json",
    ];
    assert_eq!(
        alice.run(&third).expect(3).error()["reason"],
        "TOO_FEW_TRUSTEES"
    );

    // No stream carries a banned trustee's act, so its operator sends a command to a colleague.
    alice.run(&["unban", "dave"]).expect(0);
    let said = dave.run(&["unban", "dave"]).expect(0).stdout;
    assert!(said.contains("--act"), "{said}");
    bob.run(&["unban", "dave", "--act", "zz"]).expect(2);
    let command = said
        .lines()
        .find_map(|line| line.trim().strip_prefix("quorate unban "));
    assert_eq!(
        run(&bob, &format!("unban {}", command.expect("a command")))["lifted"],
        true
    );

    // The tx_id that was refused is still free.
    for home in [&alice, &bob] {
        vote(home, "third", "3gwei");
    }
    until("Dave's vote", || (dave.run(&third).code == 0).then_some(()));
    until_status(&shared, "alice", "third", |it| it["state"] == "CONFIRMED");
}
