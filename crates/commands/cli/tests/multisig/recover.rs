//! Trustees who have only their chain keys, the rules and an endpoint with ten requests a second empty
//! the account. `setup.rs` tests a recovery from an earlier address.

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::provider::{Plan, Provider, Reply};
use serde_json::{Value, json};

use super::start;
use crate::common::test_chain::{facts, fund};
use crate::common::trustee::{Trustee, finish};
use crate::common::{Run, has, refused, text, until};

const FORBIDDEN: Reply = Reply::Status(403);

struct Scene {
    all: [Trustee; 2],
    provider: Provider,
    url: String,
    to: String,
    /// What `setup accept` has told Alice.
    accepted: Value,
}

impl Scene {
    fn new(chain: Devnet, provider: Provider, network: &str) -> Self {
        let (all, name) = (["alice", "bob"].map(Trustee::new), facts(chain).0);
        let url = format!("http://127.0.0.1:{}", provider.port);
        all[0].run(&format!(
            "setup invite --cluster club --trustees alice,bob -t 2 --chain {name} \
             --network {network} --rpc-url {url}"
        ));
        for it in &all {
            it.run(&format!("keygen --chain {name} -o chain.key"));
            it.join(&all[0], &format!("--rpc-url {url} --chain-key chain.key"));
        }
        let (accepted, to) = (finish(&all).remove(0), chain.payee(1));
        provider.reset(Plan {
            seconds: 1,
            requests: Some(10),
            ..Plan::default()
        });
        Self {
            all,
            provider,
            url,
            to,
            accepted,
        }
    }

    fn lose_the_nodes(&self) {
        for home in self.all.iter().map(|it| it.home.path()) {
            std::fs::copy(home.join("own/cluster.rules"), home.join("rules")).expect("the rules");
            std::fs::remove_dir_all(home.join("own")).expect("its files");
        }
    }

    fn run(&self, who: usize, command: &str) -> Run {
        let id = text(&self.accepted["cluster_id"]);
        self.all[who].try_run(&format!("{command} --cluster-id {id} --json"))
    }

    fn online_run(&self, command: &str) -> Run {
        self.run(
            0,
            &format!("{command} --rules rules --rpc-url {}", self.url),
        )
    }

    fn plan(&self, flags: &str) -> Run {
        self.online_run(&format!("chain recover plan --to {} {flags}", self.to))
    }

    /// Each trustee signs the file without an endpoint, and mails it to the other.
    fn both_run(&self, command: &str, file: &str) {
        for who in [0, 1] {
            self.run(
                who,
                &format!("{command} {file} --chain-key chain.key --yes"),
            )
            .expect(0);
            self.all[who].send(file, &self.all[1 - who]);
        }
    }
}

fn count(list: &Value) -> usize {
    list.as_array().expect("a list").len()
}

#[test]
#[ignore = "needs Cosmos"]
fn cosmos_is_emptied_despite_a_new_id_dear_gas_dust_and_a_frozen_fee_asset() {
    const NEW: &str = "--new-chain-id quorate-test-1";
    let node = start(Devnet::Cosmos);
    let (chain, provider) = (node.chain, Provider::before(node.chain.port()));
    fund(chain, &chain.payee(9), 1);
    provider.rewrite(|call, result| {
        if call.method == "status" {
            result["node_info"]["network"] = "quorate-test-0".into();
        }
    });
    let it = Scene::new(chain, provider, "quorate-test-0 --fee-asset ATOM:18:uatom");
    let (account, to) = (text(&it.accepted["account"]), &it.to);
    let refusal = it.all[0].try_run("run --config own/config.toml").stderr;
    it.lose_the_nodes();
    has(
        &refused(it.plan(""), 2, "WRONG_CHAIN").stderr,
        &["--new-chain-id ID"],
    );
    refused(it.plan("--new-chain-id other-1"), 2, "WRONG_CHAIN");
    refused(it.plan(NEW), 1, "NOTHING_TO_RECOVER");
    it.provider
        .answer("/cosmos.bank.v1beta1.Query/AllBalances", FORBIDDEN);
    refused(it.plan(NEW), 1, "only 0 denominations");
    it.provider.script(|_| None);

    // The fee with padding would need more than 64 bits.
    let dust = String::from_iter((100..330).map(|number| format!(",1dust{number}")));
    let coins = format!("{}uatom,700zusd,5zzz{dust}", 10_u128.pow(20));
    chain
        .order(json!({"Fund": account, "Coins": coins}))
        .expect("coins");
    until("the coins", || {
        chain.balance(account).ok().filter(|it| *it > 0)
    });
    let plan = it.online_run(&format!(
        "chain recover plan --new-chain-id quorate-test-1 --to {to} --token zusd -o dear \
         --set chain.gas_price=10000000000000"
    ));
    let plan = refused(plan, 0, "211 more tokens").json();
    has(
        text(&plan["warnings"][0]),
        &["no gas for padding", "chain.max_fee is 5 ATOM"],
    );
    let last = &plan["left_out"][230];
    assert_eq!([&last["token"], &last["units"]], ["zzz", "5"]);
    for flag in ["", "--new-chain-id other-1"] {
        let sign = format!("chain recover sign dear --chain-key chain.key --yes {flag}");
        let said = refused(it.run(0, &sign), 2, "WRONG_CHAIN").stderr;
        assert!(!said.contains("quorate-test-1"), "{said}");
    }
    it.both_run("chain recover sign --new-chain-id quorate-test-1", "dear");
    refused(it.online_run("chain recover send dear"), 2, "WRONG_CHAIN");
    for sends in [1, 0] {
        let sent = it
            .online_run("chain recover send dear --new-chain-id quorate-test-1")
            .expect(0)
            .json();
        assert_eq!(
            ["sent", "left_out", "not_searched"].map(|it| count(&sent[it])),
            [sends, 231, 0]
        );
    }
    assert!(chain.balance(to).expect("a balance") > 95 * 10_u128.pow(18));
    assert_eq!(chain.coins(to, "zusd").ok(), Some(700));

    has(
        &refused(it.plan(&format!("{NEW} --token zzz")), 1, "ASSETS_REMAIN").stderr,
        &["some ATOM for the fee"],
    );
    chain.order(json!({"Freeze": "uatom"})).expect("an order");
    fund(chain, account, 1);
    let plan = it.plan(&format!("{NEW} --token zzz -o frozen"));
    let plan = refused(plan, 0, "refuses transfers of the fee asset").json();
    assert_eq!(["amounts", "warnings"].map(|it| count(&plan[it])), [32, 0]);
    it.both_run(&format!("chain recover sign {NEW}"), "frozen");
    let sent = it.online_run(&format!("chain recover send frozen {NEW}"));
    let sent = refused(sent, 1, "ASSETS_REMAIN").json();
    assert_eq!(sent["remaining"][0]["units"], plan["left_out"][0]["units"]);
    assert_eq!(chain.coins(to, "zzz").ok(), Some(5));
    has(&refusal, &["--new-chain-id ID"]);
}

#[test]
#[ignore = "needs Solana"]
fn solana_reports_the_tokens_that_nobody_has_named() {
    let node = start(Devnet::Solana);
    let chain = node.chain;
    let it = Scene::new(chain, Provider::before(chain.port()), "local");
    let (alice, account) = (&it.all[0], text(&it.accepted["account"]));
    let spare = alice.run("keygen --kind solana -o gas.json");
    for wallet in [&spare["address"], &it.accepted["gas_wallet"]] {
        fund(chain, text(wallet), 1);
    }
    alice.run("chain create --config own/config.toml");
    it.lose_the_nodes();
    let plan = |flags: &str| {
        it.plan(&format!(
            "--signers alice,bob --wallet-key gas.json {flags}"
        ))
    };
    refused(plan("--new-chain-id other"), 2, "only on Cosmos");
    refused(plan(""), 1, "NOTHING_TO_RECOVER");
    let mints = [json!({}), json!({"token2022": true})].map(|options| {
        let mint = chain
            .ask("test_createMint", json!([options]))
            .expect("a mint");
        chain
            .ask("test_mintTo", json!([mint, account, 700]))
            .expect("tokens");
        mint
    });
    it.provider.answer("getTokenAccountsByOwner", FORBIDDEN);
    refused(plan(""), 1, "were not listed");
    it.provider.script(|_| None);
    let flags = mints.each_ref().map(|it| format!("--token {}", text(it)));
    has(
        &refused(plan(""), 1, "NOTHING_TO_RECOVER").stderr,
        &[&flags[0], &flags[1]],
    );

    // Blocks demand far more than the endpoint's estimate.
    chain
        .ask("test_setLeastPrice", json!([500_000]))
        .expect("a price");
    let flags = format!("{} --set chain.priority_fee=600000", flags[0]);
    let planned = plan(&flags).expect(0).json();
    it.both_run("chain recover sign", "recovery.plan");
    let sent = it
        .online_run("chain recover send recovery.plan --wallet-key gas.json")
        .expect(0)
        .json();
    assert_eq!(sent["left_out"], planned["left_out"]);
    let left = &sent["left_out"];
    assert_eq!(
        (count(left), &left[0]["token"], text(&left[0]["units"])),
        (1, &mints[1], "700")
    );
}
