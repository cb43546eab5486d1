//! Tests that a policy follows changes to TLS certificates and to the address book.

use crate::common::chain::Chain;
use crate::common::{Home, run, until};
use crate::policy::{alone, data_dir, install, request, until_policy, until_request};

#[test]
fn the_approval_of_a_revoked_certificate_stops_counting() {
    let home = &Home::new();
    let mut dev = alone(home, &[]);
    install(
        home,
        &dev,
        r#"rule = [{ name = "two", kind = "number", result = "hold", approvers = ["ann", "ben", "cleo"], needed = 2 }]"#,
    );
    for name in ["ann", "ben", "cleo"] {
        run(
            home,
            &format!(
                "certs issue --name {name} --role approver --node-id node1 --dir cluster/node1"
            ),
        );
    }
    let approve = |id, name| {
        run(
            home,
            &format!(
                "approve {id} --yes --cert cluster/node1/{name}.crt --key cluster/node1/{name}.key"
            ),
        )
    };
    let config = std::fs::read_to_string(dev.node(1)["config"].as_str().expect("a path"));
    let config: toml::Table = config.expect("a file").parse().expect("TOML");
    let list = config["mtls"]["crl_path"].as_str().expect("a path");
    let revoke = |name| {
        run(
            home,
            &format!("certs revoke cluster/node1/{name}.crt --dir cluster/node1"),
        );

        std::fs::copy(home.path().join("cluster/node1/node1-clients-ca.crl"), list)
            .expect("a list");
    };
    for (id, name) in [("a", "ben"), ("b", "ann")] {
        home.vote(&["request", id, "--value", "1"]);
        assert_eq!(approve(id, name)["answered"], 0);
    }
    revoke("ben");
    assert_eq!(approve("a", "cleo")["answered"], 0);
    assert_eq!(
        until_request(home, "a", "OPEN")["warnings"][0]["reason"],
        "APPROVAL_REVOKED"
    );
    assert_eq!(approve("a", "ann")["answered"], 1);
    until_request(home, "a", "CONFIRMED");

    dev.terminate();
    revoke("ann");
    dev = alone(home, &[]);
    assert_eq!(approve("b", "cleo")["answered"], 0);
    drop(dev);
}

const POLICY: &str = r#"
limit = [{ name = "monthly", amount = "10.000 ETH", window = "30d", payees = ["globex"] }]
rule = [
  { name = "usual", payees = ["globex", "hooli"], result = "approve" },
  { name = "others", result = "allow" },
]"#;

#[test]
#[ignore = "needs anvil"]
fn limits_exports_and_automatic_approvals_follow_the_address_book() {
    let home = &Home::new();
    let mut dev = alone(home, &["--chain", "anvil"]);
    let [old, new, hooli] = ["11", "22", "33"].map(|it| format!("0x{}", it.repeat(20)));
    let book = data_dir(&dev).join("address-book.toml");
    let write =
        |payees: &str| std::fs::write(&book, format!("[payees]\n{payees}")).expect("a book");
    let until_warned = |words: &str| {
        until_policy(home, "node1", |it| {
            it["warnings"].to_string().contains(words)
        })
    };
    write(&format!("globex = '{old}'\nhooli = '{hooli}'"));
    let policy = install(home, &dev, POLICY);
    until_warned("is read as 10,");
    request(home, "first", "globex", "9 ETH");
    until_request(home, "first", "CONFIRMED");

    write(&format!("globex = '{new}'"));
    for restarts in [false, true] {
        if restarts {
            dev.terminate();
            dev = alone(home, &["--chain", "anvil"]);
        }
        until_warned("deleted from the address book: hooli");
        assert_eq!(
            until_policy(home, "node1", |it| it["limits"][0].is_object())["limits"][0]["paid"],
            "9"
        );
        let said = home.run(&["addresses"]).expect(0).stdout;
        assert!(
            said.contains("address book: hooli")
                && said.contains(&format!("globex had the address {old}")),
            "{said}"
        );
        assert_eq!(
            home.vote(&["export", "--payee", "globex", "--json"]).json()["payments"][0]["payee_name"],
            "globex"
        );
    }
    for (id, payee) in [("deleted", &hooli), ("moved", &old)] {
        assert!(
            request(home, id, payee, "0.5 ETH").contains("has been removed from your address book")
        );
        assert_eq!(until_request(home, id, "OPEN")["policy"]["rule"], "others");
    }
    assert!(request(home, "second", "globex", "2 ETH").contains("with 9 ETH paid"));
    let waits = until("the wait", || {
        Some(until_request(home, "second", "RELEASED")["policy"].take())
            .filter(|it| it["result"] == "wait")
    });
    assert!(
        waits["message"].to_string().contains("expires before then"),
        "{waits}"
    );

    // The previous policy stays in force after a mistake, but not with the previous book.
    std::fs::write(policy, "mistake").expect("a file");
    write("");
    until_warned("address book: globex, hooli");
    until_request(home, "second", "OPEN");
    write(&format!("globex = '{new}'"));
    until_request(home, "second", "RELEASED");
    write("mistake");
    until_warned("have stopped");
    assert_eq!([&new, &hooli].map(|it| Chain::of(&dev).balance(it)), [0, 0]);
}
