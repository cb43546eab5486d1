//! Trustees who have only their chain keys and the rules empty the account. No node ever runs.
//! `setup.rs` tests a recovery from an earlier address, with keys in hardware.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bitcoin::consensus::encode::serialize_hex;
use bitcoin::{Amount, OutPoint, Psbt};
use quorate_testkit::regtest::{faucet, output, spend};
use quorate_testkit::servers::provider::{Plan, Provider, Reply};
use quorate_testkit::servers::{Bitcoin, BitcoinProxy};
use serde_json::{Value, json};

use crate::common::trustee::Trustee;
use crate::common::{Run, has, refused, text};

const ROOT: u64 = 20_000;

/// An account of 2 of 3 keys, whose genesis names its root.
struct Scene {
    core: BitcoinProxy,
    chain: Bitcoin,
    desk: Trustee,
    rules: Value,
    root: OutPoint,
}

impl Scene {
    fn new() -> Self {
        let (chain, desk) = (Bitcoin::start(), Trustee::new("desk"));
        let core = BitcoinProxy::core(&chain);
        for name in ["a", "b", "c"] {
            desk.run(&format!("keygen --chain bitcoin -o {name}.key"));
            desk.run(&format!(
                "certs request --cluster club --node-id {name} --chain bitcoin \
                 --chain-key {name}.key"
            ));
        }
        let draft = desk.run(
            "rules init --cluster club -t 2 --members certs -o draft --network regtest \
             --first-block 0",
        );
        let root = chain.fund(text(&draft["account"]), ROOT);
        chain.mine(5);
        let (url, cookie) = (core.endpoint(), core.cookie_path().display().to_string());
        #[rustfmt::skip]
        let init = |start: OutPoint| desk.home.run(&[
            "rules", "init", "--cluster", "club", "-t", "2", "--members", "certs", "-o", "rules",
            "--chain", "bitcoin", "--network", "regtest", "--first-block", "100", "--json",
            "--endpoint", &url, "--rpc-cookie-path", &cookie, "--start", &start.to_string(),
        ]);
        refused(init(OutPoint::new(root.txid, 7)), 2, "BAD_ROOT");
        let rules = init(root).expect(0).json();
        Self {
            core,
            chain,
            desk,
            rules,
            root,
        }
    }

    fn offline(&self, words: &str) -> Run {
        let id = text(&self.rules["cluster_id"]);
        self.desk
            .try_run(&format!("chain recover {words} --cluster-id {id}"))
    }

    fn online(&self, words: &str) -> Run {
        let (url, cookie) = (self.core.endpoint(), self.core.cookie_path());
        self.offline(&format!(
            "{words} --json --rpc-url {url} --set chain.cookie_path={}",
            cookie.display()
        ))
    }

    fn plan(&self, to: &str, flags: &str) -> Run {
        self.online(&format!("plan --rules rules --to {to} {flags}"))
    }

    /// Changes a plan's first transaction, and saves the result as `edited`.
    fn edit(&self, file: &str, edit: fn(&mut Psbt)) {
        let mut plan: toml::Table = self.desk.read(file).parse().expect("a plan");
        let stored = &mut plan["parameters"]["psbt_001"];
        let bytes = STANDARD.decode(stored.as_str().expect("text").replace('\n', ""));
        let mut psbt = Psbt::deserialize(&bytes.expect("Base64")).expect("a PSBT");
        edit(&mut psbt);
        *stored = STANDARD.encode(psbt.serialize()).into();
        self.desk.write("edited", &plan.to_string());
    }

    fn sign(&self, file: &str) {
        for name in ["a", "c"] {
            self.desk.send(file, &self.desk);
            self.offline(&format!("sign {file} --chain-key {name}.key --yes"))
                .expect(0);
        }
    }
}

#[test]
#[ignore = "needs btcd"]
fn an_independent_library_spends_from_the_descriptor() {
    let (it, to) = (Scene::new(), Bitcoin::payee(1));
    let shown = it.desk.run("rules show rules");
    let mut python = Bitcoin::python();
    python.current_dir(it.desk.home.path());
    python.args(["-c", include_str!("spend.py"), text(&shown["descriptor"])]);
    python.args([it.root.to_string(), ROOT.to_string()]);
    let output = python
        .args([&to, "1000", "c.key", "b.key"])
        .output()
        .expect("Python");
    assert!(output.status.success(), "{output:?}");
    it.chain.ask(
        "sendrawtransaction",
        json!([String::from_utf8_lossy(&output.stdout).trim()]),
    );
    it.chain.mine(1);
    assert_eq!(it.chain.received(&to), [ROOT - 1_000]);
}

#[test]
#[ignore = "needs btcd"]
fn a_recovery_spends_the_anchor_first_and_continues_after_a_part_was_mined() {
    let (it, to) = (Scene::new(), Bitcoin::payee(1));
    let (chain, account) = (&it.chain, text(&it.rules["account"]));
    it.plan(&to, "-o rival").expect(0);
    it.sign("rival");
    // This leaves an anchor that is not the root, and that is smaller than the deposits.
    let (url, id, root) = (
        chain.endpoint(),
        text(&it.rules["cluster_id"]),
        it.root.to_string(),
    );
    #[rustfmt::skip]
    let listed = [
        "chain", "recover", "plan", "--rules", "rules", "--cluster-id", id, "--rpc-url", &url,
        "--coin", &root, "--to", account, "-o", "listed",
    ];
    it.desk.home.run(&listed).expect(0);
    it.sign("listed");
    let moved = it.online("send listed").expect(0).json();
    assert_eq!(moved["confirmations"], 0);
    chain.mine(1);
    let moved_at = chain.height();
    refused(it.online("send rival"), 1, "OUTDATED_PLAN");
    refused(it.plan(&to, &format!("--coin {root}")), 2, "unspent coin");

    let deposit = chain.fund_many(account, &[100_000; 51])[0];
    chain.fund(account, 600);
    refused(
        it.plan(&to, &format!("--coin {deposit}")),
        0,
        "none of these coins is the anchor",
    );
    // A search that has skipped blocks cannot know that the account is empty.
    let lone = chain.fund(account, 50_000);
    let other = Bitcoin::payee(2);
    it.plan(&other, &format!("--coin {lone} -o lone")).expect(0);
    it.sign("lone");
    refused(it.online("send lone"), 1, "ASSETS_REMAIN");
    chain.mine(1);
    it.core.set_estimate(Some(10));
    let plan = refused(it.plan(&to, "-o all"), 0, "not worth their fee").json();
    assert_eq!(plan["left_out"][0]["units"], "600");
    it.sign("all");
    for _ in 0..2 {
        assert_eq!(
            it.online("send all").expect(0).json()["sent"],
            plan["hashes"]
        );
    }
    let mut first = chain.mempool();
    first.retain(|tx| plan["hashes"][0] == tx.compute_txid().to_string());
    assert_eq!(
        moved["sent"][0],
        first[0].input[0].previous_output.txid.to_string()
    );
    chain.mine_with(&first);
    assert_eq!(
        it.online("send all").expect(0).json()["sent"],
        json!([plan["hashes"][1]])
    );
    chain.mine(1);
    let received: u64 = chain.received(&to).iter().sum();
    assert_eq!(plan["amounts"][0]["units"], received.to_string());
    // The 52 inputs have 105 vB each.
    assert!((54_000..57_000).contains(&(5_100_000 + ROOT - received)));

    chain.fund(account, 70_000);
    let again = refused(it.online("send all"), 1, "ASSETS_REMAIN").json();
    has(text(&again["not_searched"][0]), &["is not verified"]);
    assert_eq!(again["sent"], json!([]));
    assert_eq!(again["remaining"][0]["units"], "70000");
    assert_eq!(again["confirmations"], 2);
    // A plan counts as executed even if its recipient has spent the money.
    let again = it.online("send listed").expect(0).json();
    assert_eq!(again["sent"], json!([]));
    assert_eq!(again["confirmations"], chain.height() - moved_at + 1);
}

#[test]
#[ignore = "needs btcd"]
fn a_signer_without_an_endpoint_verifies_the_amounts_the_recipient_and_the_fee() {
    let (it, to) = (Scene::new(), Bitcoin::payee(1));
    refused(
        it.plan(text(&it.rules["account"]), ""),
        2,
        "would be emptied",
    );
    it.plan(&to, "-o good --set chain.fee_rate=10").expect(0);
    let review = refused(it.offline("sign good"), 2, "--yes").stdout;
    assert!(review.contains("0.0000146 BTC (10 sat/vB)"), "{review}");
    refused(
        it.offline("sign good --set chain.max_fee=1000sat"),
        2,
        "its fees are",
    );
    type Edit = fn(&mut Psbt);
    let edits: [(Edit, _); 5] = [
        (
            |it| it.inputs[0].non_witness_utxo = None,
            "lacks its previous",
        ),
        (
            |it| it.inputs[0].non_witness_utxo.as_mut().unwrap().output[0].value -= Amount::ONE_SAT,
            "does not prove",
        ),
        (
            |it| it.unsigned_tx.output[0].script_pubkey = Default::default(),
            "differs",
        ),
        (|it| it.unsigned_tx.output[0].value /= 2, "its amount"),
        (
            |it| {
                it.inputs.extend_from_within(..);
                it.unsigned_tx.input.extend_from_within(..);
            },
            "twice",
        ),
    ];
    for (edit, why) in edits {
        it.edit("good", edit);
        refused(it.offline("sign edited --chain-key a.key --yes"), 2, why);
    }
}

#[test]
#[ignore = "needs btcd"]
fn on_pruned_nodes_each_signer_verifies_the_amounts_at_its_own_endpoint() {
    let (it, to) = (Scene::new(), faucet().to_string());
    let (chain, account, id) = (
        &it.chain,
        text(&it.rules["account"]),
        text(&it.rules["cluster_id"]),
    );
    let pay = |from: OutPoint, to: &str, satoshis| {
        let tx = spend(from, vec![output(to, satoshis).expect("an output")]);
        chain.ask("sendrawtransaction", json!([serialize_hex(&tx)]));
    };
    let old = chain.fund_many(account, &[100_000; 12])[1];
    chain.fund(account, 600);
    let spare = chain.fund(&to, 31_000);
    chain.fund(account, 40_000);
    it.core.prune_below(chain.height());

    // Without scantxoutset, only the root, the last block and named coins are found.
    let partial = refused(it.plan(&to, "-o partial"), 0, "no endpoint estimates fees").json();
    has(text(&partial["not_searched"][0]), &["pruned", "--coin"]);
    assert_eq!(partial["left_out"][0].get("units"), Some(&Value::Null));
    it.plan(&to, &format!("--coin {old} -o named")).expect(0);
    refused(
        it.offline("sign named --chain-key a.key --yes --json"),
        2,
        "UNVERIFIED_COINS",
    );
    it.edit("named", |it| {
        it.inputs[1].witness_utxo.as_mut().unwrap().value -= Amount::ONE_SAT
    });
    refused(
        it.online("sign edited --chain-key a.key --yes"),
        2,
        "your endpoint shows 0.001 BTC",
    );

    it.core.set_scanning(true);
    it.core.set_estimate(Some(10));
    pay(spare, account, 30_000);
    let port = it
        .core
        .endpoint()
        .rsplit(':')
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let slow = Provider::before(port);
    slow.reset(Plan {
        seconds: 1,
        requests: Some(10),
        ..Plan::default()
    });
    let mut busy = 0..4;
    slow.script(move |call| {
        let is_busy = call.method == "scantxoutset" && busy.next().is_some();
        is_busy.then_some(Reply::Error(500, -8, "Scan already in progress"))
    });
    let cookie = it.core.cookie_path().display().to_string();
    let flags = format!("--cluster-id {id} --rpc-url http://127.0.0.1:{}", slow.port);
    let plan = it.desk.run(&format!(
        "chain recover plan --rules rules --to {to} -o all --rpc-cookie-path {cookie} {flags}"
    ));
    assert_eq!(
        [0, 1].map(|at| text(&plan["left_out"][at]["units"])),
        ["600", "30000"]
    );
    assert_eq!(plan["not_searched"], json!([]));
    for name in ["a", "c"] {
        let (signer, own, key) = (
            Trustee::new(name),
            BitcoinProxy::core(chain),
            format!("{name}.key"),
        );
        own.prune_below(chain.height());
        std::fs::copy(
            it.desk.home.path().join(&key),
            signer.home.path().join(&key),
        )
        .unwrap();
        it.desk.send("all", &signer);
        signer.run(&format!(
            "chain recover sign all --chain-key {key} --yes --cluster-id {id} --rpc-url {} --rpc-cookie-path {}",
            own.endpoint(), own.cookie_path().display()));
        assert_eq!(own.calls("gettxout"), 13);
        signer.send("all", &it.desk);
    }
    let sent = it.desk.try_run(&format!(
        "chain recover send all --rules rules --json --rpc-cookie-path {cookie} {flags}"
    ));
    let sent = refused(sent, 1, "ASSETS_REMAIN").json();
    assert_eq!(
        (&sent["sent"], &sent["left_out"]),
        (&plan["hashes"], &plan["left_out"])
    );

    chain.mine(2);
    it.core.prune_below(chain.height());
    let again = refused(it.online("send all"), 1, "ASSETS_REMAIN").json();
    assert_eq!(again["confirmations"], 2);
    assert_eq!(again["remaining"][0]["units"], "30000");
    refused(
        it.online("sign named --chain-key a.key --yes"),
        2,
        "UNVERIFIED_COINS",
    );
    it.core.set_scanning(false);
    let again = refused(it.online("send all"), 1, "ASSETS_REMAIN").json();
    assert_eq!(again["remaining"], json!([{"token": null, "units": null}]));
    refused(it.plan(&to, ""), 1, "SEARCH_INCOMPLETE");

    // The recipient spends the money, so only a pruned block shows that the plan was executed.
    let received = OutPoint::new(text(&plan["hashes"][0]).parse().unwrap(), 0);
    pay(received, &Bitcoin::payee(1), 1_240_000);
    chain.mine(1);
    refused(it.online("send all"), 1, "OUTCOME_UNKNOWN");

    // A flood of dust neither hides the last deposit nor costs a request for every coin.
    chain.fund_many(account, &[600; 1_200]);
    it.core.set_scanning(true);
    let before = it.core.calls("gettxout");
    refused(it.plan(&to, ""), 0, "202 smallest coins");
    assert_eq!(it.core.calls("gettxout") - before, 1_000);
}
