//! Tests a give-up that a node has kept before the payment had a nonce.

use std::time::Duration;

use quorate_ethereum_rules::ChainAddress;

use crate::common::club::Club;
use crate::common::has;
use crate::common::test_chain::{ETHER, Ethereum, start_anvil};

#[test]
#[ignore = "needs anvil"]
fn a_kept_give_up_withholds_the_vote_until_it_is_overruled() {
    let chain = start_anvil(Duration::from_secs(1));
    let url = format!("http://127.0.0.1:{}", chain.port());
    let mut club = Club::found(
        Ethereum::Anvil(&chain, url),
        &["alice", "bob"],
        "-t 2 --yes --protocol latest",
    );
    let [alice, bob] = [&club.trustees[0], &club.trustees[1]];
    let [closed, acme] = [0x71, 0x72].map(|byte| ChainAddress([byte; 20]));
    for trustee in [alice, bob] {
        let book = format!("payees = {{ closed = '{closed}', acme = '{acme}' }}\n");
        trustee.write("own/data/address-book.toml", &book);
        let policy = "rule = [{ name = 'all', kind = 'any', result = 'allow' }]";
        trustee.write("own/data/policy.toml", policy);
        trustee.until("policy explain", "all");
    }
    chain.set_balance(club.account().parse().expect("an address"), 10 * ETHER);

    // The payee reverts, so the approved request waits for its simulation and has no nonce.
    chain.set_code(closed, &[0x5f, 0x5f, 0xfd]);
    club.order("invoice", "invoice --pay closed --amount 1ETH");
    alice.until("status invoice", "RELEASED");

    // Only a node that is cut off takes a give-up for such a payment.
    club.nodes[1] = None;
    let give_up = |id: &str| {
        crate::common::until("the node to keep the give-up", || {
            let run = alice.try_run(&format!("give-up {id}"));
            run.stderr.contains("has kept the give-up").then_some(run)
        })
    };
    has(
        &give_up("invoice").stderr,
        &["neither approves it nor votes for it"],
    );
    has(&give_up("unknown").stderr, &["check the spelling"]);

    // The give-up outlasts a kill, and the cause of the wait ends.
    club.nodes[0] = None;
    chain.set_code(closed, &[]);
    club.nodes = vec![Some(alice.start()), Some(bob.start())];
    alice.until_ready();
    bob.until_ready();
    club.order("later", "later --pay acme --amount 2ETH");
    club.until_state("later", "CONFIRMED");
    assert_eq!(chain.balance(closed), 0);

    for id in ["invoice", "unknown"] {
        let status = alice.try_run(&format!("status {id}"));
        let advice = format!("quorate give-up {id} --overrule");
        has(&(status.stdout + &status.stderr), &[&advice]);
    }
    give_up("invoice");
    let refused = alice.try_run("approve invoice --yes --json");
    has(&(refused.stdout + &refused.stderr), &["GIVEN_UP"]);
    assert_ne!(refused.code, 0);

    let overruled = alice.try_run("give-up invoice --overrule").expect(0);
    has(&overruled.stdout, &["the give-up of invoice has ended"]);
    alice.until("inbox", "invoice");
    alice.run("approve invoice --yes");
    club.until_state("invoice", "CONFIRMED");
    assert_eq!(chain.balance(closed), ETHER);
}
