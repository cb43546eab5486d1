//! Tests what people see on Solana, and the attacks and traps of that chain.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_crypto::SigningKey;
use quorate_protocol::Rules;
use quorate_protocol::wire::Payload;
use quorate_solana_rules::steps::{self, Steps};
use quorate_solana_rules::{Account, CREATOR, CREATOR_SECRET, Instruction, Message, Pubkey, TOKEN};
use quorate_testkit::devnet::Devnet;
use serde_json::{Value, json};

use super::{Club, People, fund, has, start, text};
use crate::common::statement::{ALL, Statement};
use crate::common::test_chain::TestChain as _;
use crate::common::trustee::CONFIG;
use crate::common::{Home, run, until};

pub(super) const RENT: u64 = 5_000_000;

impl People<Devnet> {
    /// Creates a token, of which the account gets 100.
    fn token(&self, options: Value) -> String {
        let mint = self
            .chain
            .ask("test_createMint", json!([options]))
            .expect("a mint");
        for (method, params) in [
            ("test_thaw", json!([mint, self.account()])),
            ("test_mintTo", json!([mint, self.account(), 100_000_000])),
        ] {
            // Only an account that starts frozen can be thawed.
            assert!(self.chain.ask(method, params).is_ok() || method == "test_thaw");
        }
        text(&mint).into()
    }

    fn units(&self, mint: &str, owner: &str) -> Value {
        let account = self
            .chain
            .ask("test_mintTo", json!([mint, owner, 0]))
            .expect("an account");
        self.chain
            .ask("getTokenAccountBalance", json!([account]))
            .expect("a balance")["value"]["amount"]
            .take()
    }
}

#[test]
#[ignore = "needs Solana"]
fn people_pay_sol_and_tokens_and_see_the_rent() {
    let it = People::start(Home::new(), Devnet::Solana);
    let [acme, frozen] = [1, 2].map(|number| it.chain.payee(number));
    let tokens = [
        ("USDC", json!({})),
        ("NEW", json!({"token2022": true})),
        (
            "FEE",
            json!({"transferFee": {"basisPoints": 10, "maximum": 5}}),
        ),
        ("HOOK", json!({"transferHook": acme})),
        ("SCALED", json!({"scaledUiAmount": 2})),
        ("CLOSED", json!({"defaultFrozen": true})),
        ("NINE", json!({"decimals": 9})),
    ]
    .map(|(symbol, options)| (symbol, it.token(options)));
    let entries = String::from_iter(tokens.iter().map(|(symbol, mint)| {
        format!("tokens.{symbol} = {{ address = {mint:?}, decimals = 6 }}\n")
    }));
    it.write_book(&format!("payees.acme = {acme:?}\n{entries}"));
    let (usdc, new) = (&tokens[0].1, &tokens[1].1);
    let account = it
        .chain
        .ask("test_freeze", json!([usdc, frozen]))
        .expect("an account");
    for (flags, why) in [
        (
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --amount 1SOL",
            ["BAD_ADDRESS", "Ethereum"],
        ),
        (
            &format!("{} --amount 1SOL", Devnet::Cosmos(0).payee(1)),
            ["BAD_ADDRESS", "not a Solana address"],
        ),
        (
            &format!("{} --amount 1USDC", text(&account)),
            ["UNPAYABLE_PAYEE", "token account"],
        ),
        (
            &format!("{usdc} --amount 1SOL"),
            ["UNPAYABLE_PAYEE", "mint"],
        ),
        (
            &format!("{TOKEN} --amount 1SOL"),
            ["UNPAYABLE_PAYEE", "program"],
        ),
        (
            &format!("{frozen} --amount 1USDC"),
            ["UNPAYABLE_PAYEE", "frozen"],
        ),
        (
            "acme --amount 0.0001SOL",
            ["UNPAYABLE_PAYEE", "new address"],
        ),
        ("acme --amount 1CLOSED", ["UNPAYABLE_PAYEE", "not admitted"]),
        ("acme --amount 1FEE", ["UNPAYABLE_TOKEN", "transfer fee"]),
        ("acme --amount 1HOOK", ["UNPAYABLE_TOKEN", "transfer hook"]),
        ("acme --amount 1SCALED", ["UNPAYABLE_TOKEN", "scales"]),
        ("acme --amount 1NINE", ["WRONG_DECIMALS", "9 decimals"]),
        (
            "acme --amount 1SOL --chain-memo 7",
            ["BAD_CHAIN_MEMO", "no memo"],
        ),
    ] {
        has(
            &it.says(&format!("request bad --pay {flags} --yes --json")),
            &why,
        );
    }

    let mistyped = format!(
        "{}{}",
        &acme[..acme.len() - 1],
        if acme.ends_with('A') { 'B' } else { 'A' }
    );
    has(
        &it.says(&format!("request typo --pay {mistyped} --amount 1SOL")),
        &["the address of acme"],
    );

    // A payment that waits for money delays no other.
    let scarce = &it.token(json!({}));
    it.says(&format!(
        "vote rich --pay {acme} --amount 150000000_{scarce} --yes"
    ));
    it.until_says("status rich", "send a deposit");
    it.write(
        "pay.csv",
        "id,payee,amount,asset\na,acme,1.5,SOL\nb,acme,2,USDC\nc,acme,3,NEW\n",
    );
    has(
        &it.says("request --file pay.csv --yes"),
        &[
            "for a, a trustee pays",
            "for b",
            "the payee's new token account",
        ],
    );
    run(&it.home, "approve --file pay.csv --yes");
    let [hash, ..] = ["a", "b", "c"]
        .map(|id| it.until_state(id, "CONFIRMED")["submission"]["transaction_hash"].take());
    let status = it
        .chain
        .ask("getSignatureStatuses", json!([[hash]]))
        .expect("a status");
    assert_eq!(status["value"][0]["confirmationStatus"], "finalized");
    assert_eq!(it.chain.balance(&acme).ok(), Some(1_500_000_000));
    assert_eq!(
        [usdc, new].map(|mint| it.units(mint, &acme)),
        ["2000000", "3000000"]
    );
    for shown in [
        it.says("status a"),
        it.says("export"),
        it.ui.page("/payment?tx_id=a"),
    ] {
        has(&shown, &[text(&hash), "1.5"]);
    }
    let statement = Statement::until(&it.home, ALL, 3, "payment");
    for (symbol, paid) in [("USDC", 2), ("NEW", 3)] {
        let mut all = statement.0["summary"]["assets"]
            .as_array()
            .expect("assets")
            .iter();
        let at = all.position(|it| it["asset"] == symbol).expect("the token");
        statement.assert_totals(at, 0, [0, 100, paid, 0, 0, 100 - paid]);
    }
    // This period ends before the payments, so its balances come from their transactions.
    let times = statement
        .lines("payment")
        .into_iter()
        .filter_map(|it| it["time_ms"].as_u64());
    let path = format!("/v1/statement?until_ms={}", times.min().expect("a time"));
    has(
        &it.ui.page(&path),
        &["closing,,USDC,100,", "closing,,NEW,100,"],
    );
    for shown in [it.says("info"), it.ui.page("/health")] {
        has(&shown, &["998.", "SOL", "wallet"]);
    }
    it.chain
        .ask("test_mintTo", json!([scarce, it.account(), 100_000_000]))
        .expect("tokens");
    it.until_state("rich", "CONFIRMED");
    it.give_up_and_replace();

    // The chain continues after a restart.
    let People { dev, home, .. } = it;
    assert_eq!(dev.terminate(), 0);
    let mut it = People::start(home, Devnet::Solana);
    has(
        &it.says(&format!("chain check {}", it.config())),
        &[
            "transactions of version 1",
            "it accepts the multisig",
            "an endpoint takes transactions",
            &it.account(),
        ],
    );
    assert_eq!(it.units(scarce, &acme), "150000000");
    it.home
        .env
        .push(("QUORATE_CHAIN_PRIORITY_FEE".into(), "1000000000".into()));
    has(
        &it.says(&format!("chain check {}", it.config())),
        &["raise those settings"],
    );
    it.home.env.pop();

    // A token account is ready before the first deposit.
    let mint = it
        .chain
        .ask("test_createMint", json!([{}]))
        .expect("a mint");
    let [owner, key] =
        [it.account(), text(&mint).into()].map(|it| it.parse::<Pubkey>().expect("an address"));
    let exists = || {
        let params = json!([owner.token_account(key, TOKEN).to_string(), {"encoding": "base64"}]);
        it.chain.ask("getAccountInfo", params).expect("an answer")["value"].is_object()
    };
    assert!(!exists());
    let config = &text(&it.dev.node(1)["config"]).to_owned();
    it.home
        .run(&[
            "chain",
            "create",
            "--config",
            config,
            "--token",
            text(&mint),
        ])
        .expect(0);
    assert!(exists());
}

/// Somebody with a wallet, and with the public key that creates accounts.
pub(super) struct Stranger(Devnet, SigningKey, pub(super) Pubkey);

impl Stranger {
    pub(super) fn new(chain: Devnet) -> Self {
        let key = SigningKey::from_seed([7; 32]);
        let address = Pubkey::read(&key.public_key().bytes).expect("a key");
        fund(chain, &address.to_string(), 10);
        Self(chain, key, address)
    }

    fn send(&self, raw: &[u8]) -> Value {
        let options = json!({"encoding": "base64", "skipPreflight": true});
        let signature = self
            .0
            .ask(
                "sendTransaction",
                json!([BASE64_STANDARD.encode(raw), options]),
            )
            .expect("a signature");
        let status = || {
            Some(
                self.0
                    .ask("getSignatureStatuses", json!([[signature]]))
                    .ok()?["value"][0]
                    .take(),
            )
        };
        until("a final transaction", || {
            status().filter(|it| it["confirmationStatus"] == "finalized")
        })["err"]
            .take()
    }

    pub(super) fn execute(&self, steps: &[Instruction]) {
        let recent = self
            .0
            .ask("getLatestBlockhash", json!([]))
            .expect("a blockhash");
        let message = Message::new(
            self.2,
            steps,
            text(&recent["value"]["blockhash"]).parse().expect("a hash"),
            (0, 1_000_000),
        )
        .expect("a message");
        let [own, creator] =
            [&self.1, &SigningKey::from_seed(CREATOR_SECRET)].map(|it| it.sign_tagged(&message.0));
        assert_eq!(
            self.send(&message.signed(|it| Some(if it == CREATOR { &creator } else { &own }))),
            Value::Null
        );
    }
}

fn set_up(chain: Devnet) -> (Club<Devnet>, Arc<Rules>) {
    let club = Club::set_up(chain, vec![(chain.trustee("alice"), String::new())], "-t 1");
    let rules = quorate_chains::genesis::read_rules(
        &club.trustees[0].home.path().join("own/cluster.rules"),
    );
    (club, rules.expect("rules"))
}

#[test]
#[ignore = "needs Solana"]
fn an_account_that_a_stranger_has_prepared_is_never_shown() {
    let node = start(Devnet::Solana);
    let thief = Stranger::new(node.chain);
    let is_refused = |club: &Club<Devnet>, rules: &Rules, why| {
        let said = club.trustees[0]
            .try_run(&format!("chain create --config {CONFIG}"))
            .expect(1)
            .stdout;
        assert!(
            said.contains(why) && !said.contains(&rules.chain().account),
            "{said}"
        );
    };

    // The multisig lists the stranger's key too.
    let (club, rules) = set_up(node.chain);
    let mut forged = Account::of(&rules).expect("an account").clone();
    forged.keys.push((forged.keys[0].0.clone(), thief.2));
    thief.execute(&steps::create_multisig(thief.2, RENT, &forged));
    is_refused(&club, &rules, "does not have the keys");

    // The stranger cancels an id in advance, and then gives the mint to the multisig.
    let (club, rules) = set_up(node.chain);
    let ((seed, mint), multisig) = (
        Account::marker_mint(&rules),
        Account::of(&rules).expect("an account").address,
    );
    let own = Account {
        keys: vec![(forged.keys[0].0.clone(), thief.2)],
        seed: "own".into(),
        address: CREATOR.with_seed("own", TOKEN),
        ..forged
    };
    let all = [
        steps::create_multisig(thief.2, RENT, &own),
        steps::create_mint(thief.2, RENT, &seed, own.address, TOKEN),
    ]
    .concat();
    let mut prepared = Steps {
        multisig: own.address,
        signers: vec![thief.2],
        payer: thief.2,
        all,
    };
    thief.execute(&std::mem::take(&mut prepared.all));
    is_refused(&club, &rules, "does not control the marker mint");
    prepared.mark((mint, TOKEN), Pubkey([9; 32]), 0);
    prepared.hand_over(mint, multisig, &[]);
    thief.execute(&prepared.all);
    is_refused(&club, &rules, "since its creation");
}

#[test]
#[ignore = "needs Solana"]
fn only_a_frozen_marker_counts_and_only_one_attempt_pays() {
    let node = start(Devnet::Solana);
    let (chain, stranger, (club, rules)) =
        (node.chain, Stranger::new(node.chain), set_up(node.chain));
    let (club, payee) = (club.open(), chain.payee(1));
    let payload = Payload {
        tx_id: "a".into(),
        value: Some((&quorate_testkit::number(1)).into()),
        ..Payload::default()
    };
    let owner = Account::marker_owner(&rules, &prost::Message::encode_to_vec(&payload));
    stranger.execute(&[steps::open(
        stranger.2,
        owner,
        (Account::marker_mint(&rules).1, TOKEN),
    )]);

    // The endpoint keeps two attempts, and a higher price makes the second come at once.
    club.endpoints[0].set_swallowing(true);
    club.endpoints[0].take_sent();
    club.order("a", &format!("a --pay {payee} --amount 1SOL"));
    let first = until("an attempt", || club.endpoints[0].take_sent().pop());
    chain
        .ask("test_setReportedPrice", json!([2_500_000]))
        .expect("a price");
    let second = until("another attempt", || {
        club.endpoints[0]
            .take_sent()
            .into_iter()
            .find(|it| *it != first)
    });
    chain
        .ask("test_setReportedPrice", json!([0]))
        .expect("a price");
    club.until_state("a", "SUBMITTED");
    assert_eq!(
        [first.clone(), second].map(|it| stranger.send(&it).is_null()),
        [true, false]
    );
    let signature =
        bs58::encode(&Message::split(&first).expect("a transaction").1[..64]).into_string();
    club.until_state("a", "CONFIRMED");
    club.trustees[0].until("status a", &signature);
    assert_eq!(chain.balance(&payee).ok(), Some(1_000_000_000));
}
