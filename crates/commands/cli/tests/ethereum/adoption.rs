//! Tests `quorate safe adopt` and `quorate safe leave` on every version of Safe.

use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{ChainAddress, Mark};
use quorate_testkit::servers::{Anvil, AnvilOptions, Fork, Geth};
use serde_json::{Value, json};

use super::team::{PAYEE, Team, commands};
use crate::common::test_chain::ETHER;
use crate::common::trustee::{CONFIG, Trustee, change_rules};
use crate::common::{has, until};

#[test]
#[ignore = "make test-all"]
fn the_page_moves_a_safe_of_version_1_3_0_on_geth_and_back() {
    let geth = Geth::start(Fork::Osaka, 0);
    let mut team = Team::with_safe(geth.endpoint(), Geth::CHAIN_ID, &["1.3.0"]);
    // An earlier cluster has paid an invoice from this Safe, and has changed its rules.
    let marker = |name: &str| {
        let mark = Mark::named(name.as_bytes(), [7; 32]);
        json!({ "to": COURIER.address.to_string(), "value": "0", "data": format!("0x{}", hex::encode([mark.key, mark.payment].concat())) })
    };
    team.execute(&json!({ "transactions": [marker("old-1"), marker("rules:2")] }))
        .expect("two markers");
    let invited = team.set_up(|it| geth.send(it, ETHER, &[]));
    let allowance = format!("may take 500 units of the token {}", team.token);
    has(
        &invited.stdout,
        &[
            "is a Safe 1.3.0",
            &allowance,
            "has signed the message",
            "with its nonce 3",
        ],
    );
    assert_eq!(
        invited.stdout.matches("may take").count(),
        1,
        "a revoked allowance is left out"
    );

    let nodes = team.trustees.each_ref().map(Trustee::start);
    let [alice, bob, carol] = &team.trustees;
    let (_, file) = team.accept("");
    geth.mine(64);
    alice.until_ready_says("have not handed it to this cluster yet");
    team.execute(&file).expect("the handover");
    has(
        &team.until_checked(|| geth.mine(32)),
        &["an adopted Safe 1.3.0", "the 3 members"],
    );
    assert_eq!(
        team.types(bob, "safe adopt", "--json").expect(0).json()["status"],
        "adopted"
    );
    assert!(
        team.execute(&json!({ "transactions": [marker("late")] }))
            .is_err(),
        "the owners are gone"
    );

    let ends = |id: &str, status: &str| {
        until(&format!("{id} to be {status}"), || {
            geth.mine(8);
            let found = carol.try_run(&format!("status {id} --json"));
            (found.code == 0)
                .then(|| found.json())
                .filter(|it| it["requests"][0]["status"] == status)
        })
    };
    until("the request", || {
        (team.types(alice, "request first-1", "--yes").code == 0).then_some(())
    });
    let reverts = geth.deploy(&super::FAILS_UNFORESEEN);
    alice.run(&format!(
        "request fails --call {reverts} --function f() --yes"
    ));
    for it in [alice, bob] {
        it.until("inbox", "fails");
        team.types(it, "approve first-1", "--yes").expect(0);
        it.run("approve fails --yes");
    }
    ends("first-1", "CONFIRMED");
    assert_eq!(geth.balance(PAYEE.parse().unwrap()), ETHER / 1_000);
    // This version reports a failure in another form. A node that missed it would sign again.
    let failed = ends("fails", "FAILED");
    assert!(
        !failed.to_string().contains("took the nonce") && failed["submission"]["tx_hash"] != "",
        "{failed}"
    );
    let old = alice.try_run(&format!("request old-1 --pay {PAYEE} --amount 1ETH"));
    has(
        &(old.stdout + &old.stderr),
        &["has already paid the id old-1"],
    );
    change_rules(&team.trustees, "--vote-timeout-ms 600000", || geth.mine(8));

    for it in &team.trustees {
        team.types(it, "pause", "").expect(0);
    }
    let log = alice.read("log");
    assert!(!log.contains("orphan_submission"), "{log}");
    drop(nodes);
    team.leave();
    assert_eq!(*team.typed.borrow(), commands());
}

fn adopt_and_leave(chain: &Anvil, version: &str) {
    let mut team = Team::with_safe(chain.endpoint(), 31337, &[version, "encumbered"]);
    let invited = team.set_up(|it| chain.set_balance(it, ETHER));
    has(
        &invited.stderr,
        &["can pay without any approval", "can block transactions"],
    );
    let alice = &team.trustees[0];
    assert_eq!(
        team.types(alice, "safe adopt", "--yes --json")
            .expect(2)
            .error()["reason"],
        "MODULE_OR_GUARD"
    );
    assert!(!alice.home.path().join("adoption.json").exists());

    chain.set_code(COURIER.address, &[]);
    chain.ask("anvil_setNonce", json!([COURIER.address.to_lower(), "0x0"]));
    let (answer, file) = team.accept("--remove-modules-and-guards");
    let kinds = Vec::from_iter(
        answer["survivors"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["kind"].as_str().unwrap()),
    );
    assert!(
        kinds.len() == 2 && kinds.contains(&"allowance") && kinds.contains(&"signed_message"),
        "{answer}"
    );

    // The file names one key that no trustee has signed with, so everything must revert.
    let calls = file["transactions"].as_array().unwrap();
    let added = calls
        .iter()
        .filter_map(|it| it["data"].as_str()?.strip_prefix("0x0d582f13"))
        .next()
        .unwrap();
    let wrong: Value =
        serde_json::from_str(&file.to_string().replace(&added[24..64], &"77".repeat(20))).unwrap();
    let refusal = team.execute(&wrong).unwrap_err();
    has(&refusal, &["\"execTransaction\" reverted"]);
    team.execute(&file).expect("the handover");
    let name = if version.ends_with("l2") {
        "SafeL2"
    } else {
        "Safe"
    };
    has(
        &team.until_checked(|| chain.mine(2)),
        &[&format!("an adopted {name} {}", &version[..5])],
    );
    team.leave();
    let again = team.types(alice, "safe adopt", "--json").expect(2).error();
    assert_eq!(again["reason"], "OTHER_OWNERS");
    chain.mine(2);
    let after = team.types(alice, "chain check", "");
    assert!(
        after.code != 0 && after.stdout.contains("do not include alice"),
        "{}",
        after.stdout
    );
}

fn on_demand() -> Anvil {
    Anvil::start(&AnvilOptions {
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    })
}

#[test]
#[ignore = "needs anvil"]
fn modules_and_guards_are_removed_only_on_request_and_a_wrong_key_reverts_everything() {
    adopt_and_leave(&on_demand(), "1.5.0-l2");
}

#[test]
#[ignore = "make test-full"]
fn every_version_is_adopted_and_left_at_full_size() {
    for version in [
        "1.3.0", "1.3.0-l2", "1.4.1", "1.4.1-l2", "1.5.0", "1.5.0-l2",
    ] {
        adopt_and_leave(&on_demand(), version);
    }
}

#[test]
#[ignore = "needs anvil"]
fn other_code_and_a_nonce_that_has_moved_are_refused() {
    let chain = on_demand();
    let mut team = Team::with_safe(chain.endpoint(), 31337, &["1.4.1-l2"]);
    let (founder, url) = (Trustee::new("a"), chain.endpoint());
    let invite = |safe: ChainAddress| {
        founder.try_run(&format!("setup invite --cluster c --trustees a -t 1 --chain-id 31337 --rpc-url {url} --safe {safe} --safe-nonce 1")).stderr
    };
    has(&invite(team.safe), &["next nonce is already 2"]);
    // A proxy of its own that names the published singleton could do anything.
    chain.set_storage(team.token, &[0; 32], &chain.storage(team.safe, &[0; 32]));
    has(
        &invite(team.token),
        &["is not a Safe with the published code"],
    );
    has(&invite(ChainAddress([9; 20])), &["there is no contract"]);

    team.set_up(|it| chain.set_balance(it, ETHER));
    let (_, file) = team.accept("");
    team.execute(&json!({ "transactions": [{ "to": PAYEE, "value": "1", "data": "0x" }] }))
        .expect("a payment");
    assert!(team.execute(&file).unwrap_err().contains("GS013"));
    let refused = team.trustees[0]
        .try_run(&format!(
            "safe adopt --config {CONFIG} --file adoption.json --yes"
        ))
        .expect(2);
    has(
        &refused.stderr,
        &[
            "with its nonce 2, but its next nonce is 3",
            "still belongs to its owners",
        ],
    );
    let checked = team.types(&team.trustees[0], "chain check", "").stdout;
    has(&checked, &["can no longer adopt it"]);
}
