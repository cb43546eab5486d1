//! Trustees who have lost everything but their chain keys empty the account. No node ever runs.
//! `trustees.rs` tests a recovery after a change of the rules.

use quorate_crypto::{EthereumKey, file};
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_protocol::chain_key::keccak;
use quorate_testkit::servers::provider::{Plan, Provider, Reply};
use quorate_testkit::servers::{Anvil, AnvilOptions, Moto, SoftHsm};
use serde_json::{Value, json};

use crate::common::test_chain::ETHER;
use crate::common::trustee::{Trustee, finish};
use crate::common::{Run, refused};

const TO: ChainAddress = ChainAddress([0xab; 20]);
const TOKENS: [ChainAddress; 3] = [
    ChainAddress([0x11; 20]),
    ChainAddress([0x12; 20]),
    ChainAddress([0x13; 20]),
];

/// A token's `balanceOf`, which reads the slot of an address. Other calls run the code after it.
const BALANCE_OF: &str = "3660241415601257600435545f5260205ff35b";
/// A `transfer` that returns nothing, as that of USDT does.
const MOVES: &str = "602435335403335560243560043554016004355500";
const RETURNS_FALSE: &str = "60205ff3";
const REVERTS: &str = "5f5ffd";

struct Scene {
    anvil: Anvil,
    all: [Trustee; 4],
    /// The flags that name each trustee's chain key.
    keys: [String; 4],
    cluster_id: String,
    account: ChainAddress,
}

impl Scene {
    fn new(moto: &Moto) -> Self {
        let anvil = Anvil::start(&AnvilOptions::default());
        let mut all = ["alice", "bob", "carol", "dave"].map(Trustee::new);
        let hsm = SoftHsm::create(&all[1].home.path().join("hsm"));
        all[1].home.env.extend(hsm.env());
        all[2].home.env.extend(moto.env());
        let (alice, url) = (&all[0], anvil.endpoint());
        alice.run(&format!("setup invite --cluster club --trustees alice,bob,carol,dave -t 3 --chain-id 31337 --rpc-url {url}"));
        for trustee in [alice, &all[3]] {
            trustee.run("keygen --kind ethereum -o chain.key");
        }
        let keys = [
            "--chain-key chain.key".into(),
            format!("--chain-key-uri {}", hsm.uri("chain")),
            format!("--chain-key-uri {}", moto.uri("chain")),
            "--chain-key chain.key".into(),
        ];
        for (trustee, key) in all.iter().zip(&keys) {
            trustee.join(alice, &format!("--rpc-url {url} {key}"));
        }
        let accepted = finish(&all).remove(0);
        let keep = |of: &Trustee, name| {
            let home = of.home.path();
            std::fs::copy(home.join("own").join(name), home.join(name)).expect(name);
        };
        keep(alice, "cluster.rules");
        keep(alice, "config.toml");
        keep(&all[3], "config.toml");
        for trustee in &all {
            std::fs::remove_dir_all(trustee.home.path().join("own")).expect("its files");
        }
        let mut keys = keys.map(|it: String| it.replace("--chain-key-uri", "--chain-key"));
        // Dave's configuration names many files that are gone.
        keys[3] = "--config config.toml".into();
        let address = |it: &Value| it.as_str().expect("text").parse().expect("an address");
        let wallet = alice.run("keygen --kind ethereum -o gas.key");
        anvil.set_balance(address(&wallet["address"]), ETHER);
        Self {
            cluster_id: accepted["cluster_id"].as_str().expect("an id").into(),
            account: address(&accepted["account"]),
            anvil,
            all,
            keys,
        }
    }

    fn run(&self, who: usize, words: &str) -> Run {
        self.all[who].try_run(&format!(
            "chain recover {words} --cluster-id {}",
            self.cluster_id
        ))
    }

    fn online(&self, words: &str) -> Run {
        self.run(
            0,
            &format!("{words} --rpc-url {} --json", self.anvil.endpoint()),
        )
    }

    fn plan(&self, to: ChainAddress, file: &str) -> Run {
        let [a, b, c] = TOKENS;
        self.online(&format!(
            "plan --rules cluster.rules --to {to} --token {a} --token {b},{c} --output {file}"
        ))
    }

    /// Mails Alice's file to a trustee, who signs it and mails it back as `signed`.
    fn sign(&self, who: usize, file: &str, signed: &str) {
        self.all[0].send(file, &self.all[who]);
        self.run(
            who,
            &format!("sign {file} {} --output {signed} --yes", self.keys[who]),
        )
        .expect(0);
        self.all[who].send(signed, &self.all[0]);
    }

    fn plan_and_sign_in_turn(&self, file: &str) {
        self.plan(TO, file).expect(0);
        (0..4).for_each(|who| self.sign(who, file, file));
    }

    fn send(&self, files: &str) -> Run {
        self.online(&format!("send {files} --wallet-key gas.key"))
    }

    fn set_tokens(&self, transfers: [&str; 3]) {
        for (token, transfer) in TOKENS.into_iter().zip(transfers) {
            self.anvil.set_code(
                token,
                &hex::decode([BALANCE_OF, transfer].concat()).expect("code"),
            );
        }
    }

    fn received(&self) -> (u128, [u8; 3]) {
        let tokens = TOKENS.map(|it| self.anvil.storage(it, &abi::address(&TO))[31]);
        (self.anvil.balance(TO), tokens)
    }
}

#[test]
#[ignore = "needs anvil"]
fn keys_in_a_file_a_token_and_kms_empty_a_safe_that_was_never_created() {
    let moto = Moto::start();
    let it = Scene::new(&moto);
    refused(it.plan(TO, "first"), 1, "NOTHING_TO_RECOVER");
    let unchecked = format!("plan --rules cluster.rules --to {}", TO.to_lower());
    refused(it.online(&unchecked), 2, "ADDRESS_CHECKSUM");
    it.anvil.set_balance(it.account, 4 * ETHER);
    it.set_tokens([MOVES, RETURNS_FALSE, REVERTS]);
    for token in TOKENS {
        it.anvil
            .set_storage(token, &abi::address(&it.account), &abi::number(25_u64));
    }
    find_tokens_that_nobody_has_named(&it);
    let left_out = it.plan(TO, "first").expect(0).json()["left_out"].take();
    assert_eq!(left_out[0]["why"], "its transfer returns false");
    assert_eq!(left_out[1]["token"], TOKENS[2].to_string());
    for (who, copy) in ["a", "b", "c"].into_iter().enumerate() {
        it.sign(who, "first", copy);
    }
    make_mistakes(&it);

    // This plan has the same nonce as the first, as a pending payment would.
    it.anvil.set_balance(it.account, 5 * ETHER);
    it.plan_and_sign_in_turn("rival");
    let sent = refused(it.send("a b c"), 1, "ASSETS_REMAIN").json();
    assert!(sent["sent"][0].is_string(), "{sent}");
    let remaining = [0, 1, 2, 3].map(|at| sent["remaining"][at]["units"].clone());
    assert_eq!(remaining, [&*ETHER.to_string(), "0", "25", "25"]);
    refused(it.send("rival"), 1, "OUTDATED_PLAN");
    assert_eq!(
        refused(it.send("c b a"), 1, "ASSETS_REMAIN").json()["sent"],
        json!([])
    );
    assert_eq!(it.received(), (4 * ETHER, [25, 0, 0]));

    // A token stops working after the trustees have signed.
    it.set_tokens([MOVES; 3]);
    it.plan_and_sign_in_turn("second");
    it.set_tokens([MOVES, MOVES, REVERTS]);
    refused(
        it.send("second"),
        1,
        &format!("the transfer of {} fails", TOKENS[2]),
    );
    it.set_tokens([MOVES, MOVES, RETURNS_FALSE]);
    refused(it.send("second"), 1, "ASSETS_REMAIN");
    assert_eq!(it.received(), (5 * ETHER, [25, 25, 0]));

    it.set_tokens([MOVES; 3]);
    override_a_configuration_with_flags_and_a_keystore(&it);
    it.online("send third").expect(0);
    assert_eq!(it.received(), (5 * ETHER, [25; 3]));
}

/// One token is in an address book, and another has logged a transfer. The provider allows ten
/// requests a second, and ten blocks in a query.
fn find_tokens_that_nobody_has_named(it: &Scene) {
    let event = keccak(&[b"Transfer(address,address,uint256)"]);
    let logs = format!(
        "73{}5f7f{}5f5fa300",
        hex::encode(it.account.0),
        hex::encode(event)
    );
    it.set_tokens([&logs, RETURNS_FALSE, REVERTS]);
    it.anvil
        .send(&Anvil::wallet(0), TOKENS[0], 0, &[])
        .expect("an event");
    it.anvil.mine(120);
    it.set_tokens([MOVES, RETURNS_FALSE, REVERTS]);
    it.all[0].write(
        "book",
        &format!("tokens.USD = {{ address = '{}', decimals = 6 }}", TOKENS[1]),
    );
    let provider = Provider::before(it.anvil.port());
    provider.reset(Plan {
        seconds: 1,
        requests: Some(10),
        ..Plan::default()
    });
    provider.script(|call| {
        let block = |key: &str| u64::from_str_radix(&call.params[0][key].as_str()?[2..], 16).ok();
        let is_wide = block("toBlock")? - block("fromBlock")? >= 10;
        is_wide.then_some(Reply::Error(400, -32_600, "the range is too wide"))
    });
    let url = format!("http://127.0.0.1:{}", provider.port);
    let plan = |flags: &str| {
        it.run(
            0,
            &format!("plan --rules cluster.rules --to {TO} --rpc-url {url} --json {flags}"),
        )
    };
    let found = plan("-o unnamed --set node.address_book=book");
    let found = refused(found, 0, &format!("--token {}", TOKENS[0])).json();
    for (at, token) in [(0, TOKENS[0]), (1, TOKENS[1])] {
        let left = &found["left_out"][at];
        assert_eq!(
            [&left["token"], &left["units"]],
            [&*token.to_string(), "25"]
        );
    }
    // The plan has tried to move the address book's token, although no flag names it.
    assert_eq!(found["left_out"][1]["why"], "its transfer returns false");
    assert_eq!(found["not_searched"], json!([]));

    provider.answer("eth_getLogs", Reply::Status(403));
    it.anvil.set_balance(it.account, 0);
    let empty = refused(plan(""), 1, "NOTHING_TO_RECOVER");
    refused(empty, 1, "has not covered blocks 1 to");
    it.anvil.set_balance(it.account, 4 * ETHER);
}

fn override_a_configuration_with_flags_and_a_keystore(it: &Scene) {
    let [plain, store, password] =
        ["chain.key", "key.json", "pass"].map(|name| it.all[0].home.path().join(name));
    file::write_new(&password, b"secret", file::SECRET).expect("a file");
    let key = EthereumKey::read(&plain, None).expect("a key");
    key.write_new(&store, Some(&password)).expect("a keystore");
    it.anvil.set_balance(key.address(), ETHER);
    std::fs::remove_file(plain).expect("the configured key");
    let (home, id, unpin) = (
        &it.all[0].home,
        it.cluster_id.as_str(),
        "consensus.cluster_id=",
    );
    let (url, to, token) = (it.anvil.endpoint(), TO.to_string(), TOKENS[2].to_string());
    #[rustfmt::skip]
    let plan = [
        "chain", "recover", "plan", "--to", &to, "--token", &token, "--output", "unsigned",
        "--config", "config.toml", "--set", unpin, "--cluster-id", id,
        "--rules", "cluster.rules", "--epoch", "1", "--rpc-url", &url,
    ];
    #[rustfmt::skip]
    let sign = [
        "chain", "recover", "sign", "unsigned", "--output", "third", "--yes",
        "--config", "config.toml", "--set", unpin, "--cluster-id", id,
        "--chain-key", "key.json", "--chain-password-file", "pass",
    ];
    #[rustfmt::skip]
    let send = [
        "chain", "recover", "send", "third", "--rpc-url", &url,
        "--config", "config.toml", "--set", unpin, "--cluster-id", id,
        "--wallet-key", "key.json", "--wallet-password-file", "pass",
    ];
    home.run(&plan).expect(0);
    home.run(&sign).expect(0);
    (2..4).for_each(|who| it.sign(who, "third", "third"));
    home.run(&send).expect(0);
}

fn make_mistakes(it: &Scene) {
    let alice = &it.all[0];
    refused(it.plan(TO, "a"), 2, "PLAN_EXISTS");
    refused(it.plan(TO, "other --epoch 2"), 2, "UNKNOWN_EPOCH");
    for to in [it.account, ChainAddress::ZERO, TOKENS[0], TOKENS[2]] {
        refused(it.plan(to, "other"), 2, "INVALID_PLAN");
    }
    let review = refused(it.run(0, "sign first --chain-key chain.key"), 2, "--yes").stdout;
    for line in [&*format!("to     {TO}"), "4 ETH", "25 of the smallest unit"] {
        assert!(review.contains(line), "{review}");
    }
    refused(
        it.run(0, "sign first --chain-key gas.key --yes --json"),
        2,
        "NOT_AN_OWNER",
    );
    let foreign = format!("chain recover sign first --cluster-id {}", "1".repeat(64));
    refused(alice.try_run(&foreign), 2, "not to the pinned cluster");
    refused(it.send("first b c b"), 2, "can still sign: alice, dave");
    refused(it.online("send a b c"), 2, "NO_WALLET");
    it.anvil.set_next_base_fee(5_000_000_000);
    it.anvil.mine(1);
    refused(it.send("a b c --set chain.max_fee_gwei=1"), 1, "NOT_SENT");

    let signed = alice.read("c");
    alice.write(
        "edited",
        &signed.replace(&TO.to_string(), &ChainAddress([7; 20]).to_string()),
    );
    refused(it.send("a b edited"), 2, "DIFFERENT_PLANS");
    refused(it.send("edited"), 2, "0 of 3");
    alice.write("edited", signed.split("[parameters]").next().expect("text"));
    refused(it.send("edited"), 2, "INVALID_PLAN");

    it.anvil.ask("anvil_setChainId", json!([5]));
    refused(it.plan(TO, "other"), 2, "WRONG_CHAIN");
    refused(it.send("a b c"), 2, "WRONG_CHAIN");
    it.anvil.ask("anvil_setChainId", json!([31337]));
}
