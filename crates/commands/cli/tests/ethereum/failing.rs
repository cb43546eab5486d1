//! Tests that no nonce is spent on a request that would fail, and that a token's answer is judged by
//! what it pays.

use std::time::Duration;

use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_testkit::servers::provider::{Provider, Reply};
use serde_json::json;

use super::books::{TOKEN, rows};
use crate::common::club::Club;
use crate::common::has;
use crate::common::test_chain::{ETHER, Ethereum, start_anvil};
use crate::common::ui::Ui;

/// Shows a large balance, and answers every transfer with `false`.
const PAYS_NOTHING: &str = "3660241460401b5f5260205ff3";

/// Shows a large balance, and reverts every other call with "paused".
const PAUSED: &str =
    "366024146023576308c379a05f52602060205266067061757365646046526064601cfd5b5f195f5260205ff3";

const POLICY: &str = "
limit = [{ name = 'daily', amount = '200 ETH', window = '1d' }]
rule = [
  { name = 'ether', asset = 'ETH', result = 'approve' },
  { name = 'rest', kind = 'any', result = 'allow' },
]";

#[test]
#[ignore = "make test-all"]
fn requests_wait_while_they_would_fail() {
    let chain = start_anvil(Duration::from_secs(1));
    let provider = Provider::before(chain.port());
    let url = format!("http://127.0.0.1:{}", provider.port);
    let mut club = Club::found(
        Ethereum::Anvil(&chain, url),
        &["alice"],
        "-t 1 --yes --protocol latest",
    );
    let alice = &club.trustees[0];
    let account: ChainAddress = club.account().parse().expect("an address");
    let [token, acme, closed] = [0x70, 0x71, 0x72].map(|byte| ChainAddress([byte; 20]));
    let set_code = |at, code: &str| chain.set_code(at, &hex::decode(code).expect("code"));
    let pays_and_answers_false = &TOKEN.replacen("5f195f52", "5f5b5f52", 1);
    set_code(token, TOKEN);
    chain.set_storage(token, &abi::address(&account), &abi::number(1_000_u64));
    alice.write("own/data/address-book.toml", &format!("payees = {{ acme = '{acme}', closed = '{closed}' }}\ntokens.TOK = {{ address = '{token}', decimals = 0 }}\n"));
    alice.write("own/data/policy.toml", POLICY);
    alice.until("policy explain", "daily");
    let says = |id: &str, words: &str| alice.until(&format!("status {id}"), words);
    let has_ballot = |id: &str| alice.run(&format!("status {id}"))["state"] != "UNSPECIFIED";
    let until_paid = |id: &str| {
        alice.until_json(&format!("status {id}"), |ballot| {
            ballot["state"] == "CONFIRMED"
        })
    };

    // An automatic approval needs a simulation that passes, unless only the money is missing.
    set_code(closed, "5f5ffd");
    alice.run("request small --pay closed --amount 1ETH --yes");
    says("small", "approves it once its simulation succeeds");
    alice.until_ready_says("give a request up for good before");
    alice.run("request large --pay closed --amount 150ETH --yes");
    says("large", "waits for money");
    alice.run("request behind --pay acme --amount 60ETH --yes");
    says("behind", "limit");
    chain.set_balance(account, 500 * ETHER);

    set_code(token, PAUSED);
    club.order("invoice", "invoice --pay acme --amount 100TOK");
    let waits_for = |words: &str| {
        alice.until_json("status invoice", |ballot| {
            ballot["requests"][0]["waits_for"]
                .to_string()
                .contains(words)
        })
    };
    waits_for("paused");
    set_code(token, PAYS_NOTHING);
    waits_for("nothing would be paid");
    assert!(!has_ballot("invoice"));
    set_code(token, pays_and_answers_false);
    until_paid("invoice");

    // After a minute, the failing request gives its share of the limit back. This comes before any
    // change of the address book, which would withdraw the approval too.
    until_paid("behind");
    says("large", "approves it once its simulation succeeds");
    assert_eq!(alice.run("status large")["state"], "ABORTED_TIMEOUT");

    // A direct vote is not held, so this payment is confirmed without paying.
    set_code(token, PAYS_NOTHING);
    alice.run(&format!(
        "vote direct --call {token} --function transfer(address,uint256) --args {acme},7 --yes"
    ));
    until_paid("direct");
    // One server of a load balancer has no logs, which must not flag the payment that was made.
    provider.script(|call| {
        call.params[0]["topics"]
            .get(1)
            .map(|_| Reply::Result(json!([])))
    });
    alice.restart_without_details(&mut club.nodes[0]);
    alice.until_ready();
    let flag = "the chain shows no transfer of 7 TOK";
    let export = alice.try_run("export --asset TOK").expect(0);
    assert_eq!(rows(&export.stdout), ["invoice acme TOK 100"]);
    assert!(provider.counts().scripted > 0);
    has(&export.stdout, &["NOT COUNTED", flag]);
    has(&export.stderr, &[flag]);
    has(
        &alice.try_run("status direct").stderr,
        &[flag, "NOT_ON_CHAIN"],
    );
    assert!(
        !alice
            .try_run("status invoice")
            .stdout
            .contains("no transfer")
    );
    has(
        &Ui::start(&alice.home).page("/payment?tx_id=direct"),
        &["shows no transfer of 7"],
    );

    // A payee's code can fail without a revert, here because its stack is empty.
    let odd = ChainAddress([0x74; 20]);
    set_code(odd, "01");
    alice.write(
        "own/data/address-book.toml",
        &alice
            .read("own/data/address-book.toml")
            .replace("payees = { ", &format!("payees = {{ odd = '{odd}', ")),
    );
    alice.until("request odd --pay odd --amount 1ETH --yes", "odd");
    says("odd", "approves it once its simulation succeeds");
    alice.run("decline odd");

    assert!(!has_ballot("small"));
    alice.run("decline large");
    set_code(closed, "");
    until_paid("small");
    assert_eq!(chain.balance(closed), ETHER);

    // A node has stored the logs that it has read, so only one that has lost them cannot check.
    provider.script(|call| {
        (call.method == "eth_getLogs").then_some(Reply::Error(200, 4_444, "history unavailable"))
    });
    club.nodes[0] = None;
    club.nodes[0] = Some(alice.start());
    crate::common::until("the stored logs", || {
        let said = alice.try_run("status direct").stderr;
        said.contains(flag).then_some(())
    });
    alice.restart_without_details(&mut club.nodes[0]);
    says("invoice", "not checked that the token has logged");
    assert!(
        alice
            .run("status invoice")
            .to_string()
            .contains("LOGS_UNREAD")
    );
}
