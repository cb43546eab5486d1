//! Tests handovers that are given up, because a dishonest trustee has proposed a wrong account or
//! because their transactions reach no block.

use quorate_console::client::Client;
use quorate_console::contexts::Contexts;
use quorate_console::operator::as_operator;
use quorate_console::remote::Target;
use quorate_crypto::Ed25519Verifier;
use quorate_node::{Config, Node, NodeHandle};
use quorate_protocol::Rules;
use quorate_solana_rules::{Account, steps};
use quorate_testkit::devnet::Devnet;
use quorate_wire::v1::ProposeRulesRequest;
use serde_json::json;
use tokio::runtime::Runtime;

use super::solana::{RENT, Stranger};
use super::{Club, facts, has, start, text};
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::ui::Ui;
use crate::common::{PATIENCE, until};

/// Starts a node that votes for any account. Without an endpoint it can sign no handover yet.
fn careless(runtime: &Runtime, trustee: &Trustee, has_endpoint: bool) -> NodeHandle {
    let flags = [
        ("node.health_addr", "127.0.0.1:0"),
        ("chain.poll_ms", "250"),
    ]
    .map(|(key, value)| (key.into(), value.into()));
    let config = Config::load(Some(trustee.config().as_ref()), &flags).expect("a configuration");
    runtime.block_on(async {
        let mut parts = Node::open(config).await.expect("the parts");
        parts.faults.skips_destinations = true;
        if !has_endpoint {
            parts.chain = std::sync::Arc::new(quorate_chain::NoChain);
        }
        let node = Node::start(parts).await.expect("a node");
        assert!(node.in_service().await);
        node
    })
}

fn operator(trustee: &Trustee) -> Client {
    let contexts = Contexts::load(&trustee.home.contexts()).expect("contexts");
    let (name, context) = contexts.contexts.into_iter().next().expect("a context");
    let target = as_operator(Target {
        name,
        trustee_name: None,
        context,
        timeout: PATIENCE,
    });
    Client::connect(&target.expect("an operator")).expect("a client")
}

/// Proposes 3 of 3 with this starting point, as no command would.
fn propose(runtime: &Runtime, club: &Club<Devnet>, start: &str) -> (String, Rules) {
    let mallory = &club.trustees[0];
    let now = quorate_chains::genesis::read_rules(&mallory.home.path().join("own/cluster.rules"))
        .expect("rules");
    let native = now.chain().cosmos.as_ref().map_or("SOL", |it| &it.denom);
    let document = now.amended_from(now.records(), 3, now.settings(), (start, &[native.into()]));
    let next = now.proposed(&document, &Ed25519Verifier).expect("rules");
    let answer = runtime.block_on(async {
        operator(mallory)
            .propose_rules(ProposeRulesRequest { document })
            .await
    });
    let tx_id = answer
        .expect("an answer")
        .proposal
        .expect("a proposal")
        .tx_id;
    for it in &club.trustees {
        it.until("rules diff", &tx_id);
    }
    (tx_id, next)
}

fn refuse_a_wrong_account(kind: fn(u16) -> Devnet, why: &str) {
    let (node, runtime) = (start(kind), &Runtime::new().expect("a runtime"));
    let chain = node.chain;
    let mut club = Club::found(
        chain,
        &["mallory", "bob", "carol"],
        "-t 2 --yes --vote-timeout-ms 30000",
    );
    let (old, (_, symbol, decimals)) = (club.account(), facts(chain));
    club.nodes[0] = None;
    let dishonest = careless(runtime, &club.trustees[0], true);
    let (id, next) = propose(runtime, &club, "2/7");
    let [mallory, bob, carol] = &club.trustees[..] else {
        unreachable!()
    };
    let digest = hex::encode(next.digest().0);
    let vote = format!("vote {id} --data {digest}");
    if let Some(account) = Account::of(&next) {
        has(&bob.try_run(&vote).expect(1).stderr, &["does not exist"]);
        let thief = Stranger::new(chain);
        let forged = Account {
            keys: vec![(account.keys[0].0.clone(), thief.2)],
            threshold: 1,
            ..account.clone()
        };
        thief.execute(&steps::create_multisig(thief.2, RENT, &forged));
    }
    mallory.run(&vote);

    // No entrance of an honest node gives the second vote.
    let (ui, page) = (
        Ui::start(&bob.home),
        format!("/act?do=vote&tx_id={id}&kind=hex&value={digest}"),
    );
    let data = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, next.digest().0);
    for said in [
        ui.post(&page, "application/x-www-form-urlencoded", ""),
        ui.post(
            &format!("/v1/ballots/{id}/votes"),
            "application/json",
            json!({ "data": data }).to_string(),
        ),
        bob.try_run(&vote).expect(1).stderr,
        bob.try_run(&format!("rules vote {id} --rpc-url none"))
            .expect(1)
            .stderr,
    ] {
        has(&said, &[why, "Nothing was signed"]);
    }
    let change = bob.try_run("rules change --threshold 3 --yes").expect(1);
    has(&change.stderr, &[why, "quorate rules propose"]);
    has(&ui.page(&page), &["Not verified", why]);
    // Her first check may have come before the account was created.
    has(&carol.until_ready_says(why), &["destination_unverified"]);
    assert_eq!(
        bob.run("rules diff")["proposals"][0]["voters"],
        json!(["mallory"])
    );

    // Bob votes with a node that lacks the check, as before an upgrade, and then starts the real one.
    club.nodes[1] = None;
    let earlier = careless(runtime, bob, false);
    mallory.run(&vote);
    bob.run(&vote);
    carol.until(&format!("status {id}"), "does not sign the handover");
    runtime.block_on(earlier.kill());
    club.nodes[1] = Some(bob.start());
    bob.until(&format!("status {id}"), "does not sign the handover");
    // The dishonest node asks for signatures, and gets none.
    until("the dishonest node's signature", || {
        let look = dishonest.look(|it| {
            it.state()
                .attempts()
                .iter()
                .any(|it| it.is_handover && it.signatures.len() == 1)
        });
        runtime.block_on(look).filter(|it| *it)
    });
    carol.until_json(&format!("status {id}"), |it| {
        it.to_string().contains("abstention")
    });
    for it in [bob, carol] {
        it.run(&format!("give-up {id}"));
    }
    club.until_state(&id, "FAILED");
    assert!(chain.balance(&old).expect("a balance") > 999 * 10_u128.pow(decimals));

    // An honest change needs no endpoint in the command, and the new account pays.
    let id = bob.run(&format!("rules propose --threshold 3 --config {CONFIG}"))["tx_id"].take();
    for it in [bob, carol] {
        it.until("rules diff", text(&id));
        it.run(&format!("rules vote {}", text(&id)));
    }
    until("the new account", || {
        club.trustees
            .iter()
            .all(|it| it.account() != old)
            .then_some(())
    });
    club.order(
        "rent",
        &format!("rent --pay {} --amount 900{symbol}", chain.payee(1)),
    );
    club.until_state("rent", "CONFIRMED");
    let back = club.trustees[0].try_run(&format!("request back --pay {old} --amount 1{symbol}"));
    has(&back.stdout, &["an earlier address of this account"]);
}

#[test]
#[ignore = "make test-all"]
fn no_honest_node_hands_over_to_a_multisig_with_other_keys() {
    refuse_a_wrong_account(Devnet::Solana, "does not have the keys");
}

#[test]
#[ignore = "make test-all"]
fn no_honest_node_hands_over_to_a_wrong_sequence() {
    refuse_a_wrong_account(Devnet::Cosmos, "the rules start at sequence 7");
}

#[test]
#[ignore = "make test-all"]
fn a_handover_with_tokens_is_cancelled_without_a_restart() {
    let node = start(Devnet::Solana);
    let chain = node.chain;
    let club = Club::found(chain, &["alice", "bob"], "-t 2");
    let alice = &club.trustees[0];
    let old = club.account();
    let ask = |method, params| chain.ask(method, params).expect("an answer");
    let mint = ask("test_createMint", json!([{}]));
    ask("test_mintTo", json!([mint, old, 700]));
    let units_of = |owner: &str| {
        let account = ask("test_mintTo", json!([mint, owner, 0]));
        ask("getTokenAccountBalance", json!([account]))["value"]["amount"].take()
    };
    let book = format!("tokens.USD = {{ address = {mint}, decimals = 6 }}");
    for trustee in &club.trustees {
        trustee.write("own/data/address-book.toml", &book);
    }
    let propose = || {
        let proposed = alice.run(&format!(
            "rules propose --threshold 1 --yes --config {CONFIG}"
        ));
        text(&proposed["tx_id"]).to_owned()
    };
    let decide = |id: &str| {
        for trustee in &club.trustees {
            trustee.until("rules diff", id);
            trustee.run(&format!("rules vote {id} --yes --config {CONFIG}"));
        }
    };

    // The handover is signed, but the endpoints lose it. Then the issuer freezes the tokens.
    let id = propose();
    for endpoint in &club.endpoints {
        endpoint.set_swallowing(true);
        endpoint.take_sent();
    }
    decide(&id);
    until("the signed handover", || {
        club.endpoints
            .iter()
            .find_map(|endpoint| endpoint.take_sent().pop())
    });
    ask("test_freeze", json!([mint, old]));
    for endpoint in &club.endpoints {
        endpoint.set_swallowing(false);
    }
    for trustee in &club.trustees {
        trustee.run(&format!("give-up {id}"));
    }
    club.until_state(&id, "FAILED");

    // The old account pays again, and a second handover moves what is left.
    ask("test_thaw", json!([mint, old]));
    let payee = chain.payee(1);
    club.order("rent", &format!("rent --pay {payee} --amount 0.0002USD"));
    club.until_state("rent", "CONFIRMED");
    decide(&propose());
    until("the new account", || (club.account() != old).then_some(()));
    assert_eq!(
        [payee, old, club.account()].map(|owner| units_of(&owner)),
        ["200", "0", "500"]
    );
}
