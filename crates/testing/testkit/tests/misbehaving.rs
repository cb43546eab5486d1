//! Checks that the proxy endpoint misbehaves as instructed, and is otherwise as strict as geth.

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{
    Anvil, AnvilOptions, Blocks, Misbehaving, Refusal, Sending, Wallet,
};
use serde_json::{Value, json};

const PAYEE: ChainAddress = ChainAddress([0xbb; 20]);

struct Bench {
    anvil: Anvil,
    endpoint: Misbehaving,
    payer: Wallet,
}

impl Bench {
    fn new() -> Self {
        let anvil = Anvil::start(&AnvilOptions {
            blocks: Blocks::OnDemand,
            slots_in_an_epoch: 1,
            ..AnvilOptions::default()
        });
        Self {
            endpoint: Misbehaving::before(&anvil),
            anvil,
            payer: Anvil::wallet(0),
        }
    }

    /// A payment of 1 wei, signed: fees in gwei.
    fn sign(&self, nonce: u64, tip: u64, max_fee: u64, gas: u64) -> Value {
        let hex = |number: u64| format!("{number:#x}");
        let transaction = json!({
            "from": self.payer.address.to_lower(),
            "to": PAYEE.to_lower(),
            "value": "0x1",
            "nonce": hex(nonce),
            "maxPriorityFeePerGas": hex(tip * 1_000_000_000),
            "maxFeePerGas": hex(max_fee * 1_000_000_000),
            "gas": hex(gas),
        });
        self.anvil.ask("eth_signTransaction", json!([transaction]))
    }

    fn send(&self, raw: &Value) -> Result<Value, String> {
        let sent = self.ask("eth_sendRawTransaction", json!([raw]));
        sent.map_err(|refusal| refusal.message)
    }

    fn ask(&self, method: &str, params: Value) -> Result<Value, Refusal> {
        self.endpoint.try_ask(method, params)
    }

    fn height(&self, tag: &str) -> Value {
        let block = self.ask("eth_getBlockByNumber", json!([tag, false]));
        block.unwrap()["number"].clone()
    }
}

#[test]
#[ignore = "needs anvil"]
fn transactions_are_taken_as_geth_takes_them() {
    let bench = Bench::new();
    let first = bench.sign(0, 1, 10, 21_000);
    bench.send(&first).unwrap();
    let read = &bench.endpoint.sent()[0];
    assert_eq!((read.from, read.to), (bench.payer.address, PAYEE));
    assert_eq!((read.nonce, read.gas), (0, 21_000));
    assert_eq!((read.tip, read.max_fee), (1_000_000_000, 10_000_000_000));

    let refused = |raw: &Value, words: &str| {
        let said = bench.send(raw).expect_err(words);
        assert!(said.contains(words), "{said}");
    };
    refused(&first, "already known");
    for (tip, max_fee) in [(1, 12), (2, 10)] {
        let raw = bench.sign(0, tip, max_fee, 21_000);
        refused(&raw, "replacement transaction underpriced");
    }
    bench.send(&bench.sign(0, 2, 11, 21_000)).unwrap();
    refused(&bench.sign(1, 1, 10, (1 << 24) + 1), "gas limit too high");
    refused(&bench.sign(1, 1, 1_000_000_000, 21_000), "configured cap");
    bench.anvil.mine(1);
    bench
        .anvil
        .set_balance(bench.payer.address, 10_u128.pow(15));
    refused(&bench.sign(1, 1, 1_000, 21_000), "insufficient funds");
    refused(&first, "nonce too low: next nonce 1, tx nonce 0");

    // One that is too cheap waits for a better time.
    bench.anvil.set_next_base_fee(20_000_000_000);
    bench.anvil.mine(1);
    let cheap = bench.sign(1, 1, 10, 21_000);
    let hash = bench.send(&cheap).unwrap();
    bench.anvil.mine(1);
    let transaction = || {
        bench
            .ask("eth_getTransactionByHash", json!([hash]))
            .unwrap()
    };
    assert!(transaction().is_object() && transaction()["blockNumber"].is_null());
    bench.anvil.set_next_base_fee(1_000_000_000);
    bench.anvil.mine(1);
    transaction();
    bench.anvil.mine(1);
    assert!(transaction()["blockNumber"].is_string());
    assert_eq!(bench.anvil.balance(PAYEE), 2);
}

#[test]
#[ignore = "needs anvil"]
fn it_loses_and_denies_what_it_is_sent() {
    let bench = Bench::new();
    let say = |words: &str| words.to_owned();
    bench.endpoint.next_sending(Sending::Swallow);
    bench.endpoint.next_sending(Sending::Refuse(say("no")));
    bench
        .endpoint
        .next_sending(Sending::TakeAndDeny(say("never")));
    let raw = bench.sign(0, 1, 10, 21_000);
    let mut answers = Vec::new();
    for _ in 0..4 {
        answers.push(bench.send(&raw).map(|_| ()));
        bench.anvil.mine(1);
    }
    let late = Err(say("nonce too low: next nonce 1, tx nonce 0"));
    assert_eq!(answers, [Ok(()), Err(say("no")), Err(say("never")), late]);
    assert_eq!(bench.anvil.balance(PAYEE), 1);
    assert_eq!(bench.endpoint.asked("eth_sendRawTransaction"), 4);
}

#[test]
#[ignore = "needs anvil"]
fn it_shows_another_chain_than_there_is() {
    let bench = Bench::new();
    bench.anvil.mine(10);
    let raw = bench.sign(0, 1, 10, 21_000);
    let hash = bench.send(&raw).unwrap();
    bench.anvil.mine(1);
    assert_eq!(
        (bench.height("latest"), bench.height("finalized")),
        (json!("0xb"), json!("0x9"))
    );

    bench.endpoint.set(|it| it.behind = 3);
    assert_eq!(
        (bench.height("latest"), bench.height("finalized")),
        (json!("0x8"), json!("0x6"))
    );
    assert_eq!(bench.ask("eth_blockNumber", json!([])).unwrap(), "0x8");
    let balance = |block: Value| bench.ask("eth_getBalance", json!([PAYEE.to_lower(), block]));
    assert_eq!(balance(json!("latest")).unwrap(), "0x0");
    balance(json!("0xb")).expect_err("it is later");
    let latest = bench
        .anvil
        .ask("eth_getBlockByNumber", json!(["latest", false]));
    balance(json!({"blockHash": latest["hash"]})).expect_err("it is later");
    assert!(
        bench
            .ask("eth_getTransactionReceipt", json!([hash]))
            .unwrap()
            .is_null()
    );
    let transaction = bench
        .ask("eth_getTransactionByHash", json!([hash]))
        .unwrap();
    assert!(transaction.is_object() && transaction["blockNumber"].is_null());

    bench
        .endpoint
        .set(|it| (it.behind, it.last_final) = (0, Some(5)));
    assert_eq!(
        (bench.height("latest"), bench.height("finalized")),
        (json!("0xb"), json!("0x5"))
    );
    assert_eq!(balance(json!("latest")).unwrap(), "0x1");

    bench.endpoint.set(|it| it.chain_id = Some(1));
    assert_eq!(bench.ask("eth_chainId", json!([])).unwrap(), "0x1");
    let beyond = json!([{"fromBlock": "0xffff", "toBlock": "0xffff"}]);
    assert_eq!(bench.ask("eth_getLogs", beyond).unwrap(), json!([]));
    bench.endpoint.set(|it| it.busy = Some(7));
    let busy = bench.ask("eth_chainId", json!([])).unwrap_err();
    assert!(busy.message.contains("429"), "{busy:?}");
}
