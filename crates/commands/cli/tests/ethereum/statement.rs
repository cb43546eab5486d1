//! Checks the account statements of a Safe that has paid invoices.

use quorate_date::Style;
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_testkit::servers::{Anvil, Complaint, Misbehaving};
use serde_json::{Value, json};

use crate::common::has;
use crate::common::statement::{ALL, Statement};
use crate::common::test_chain::ETHER;
use crate::common::trustee::Trustee;

const DAY: u64 = 86_400;

/// A token with `balanceOf`, and a `transfer` that emits its event and does not check the sender's
/// balance.
const TOKEN: &str = concat!(
    "5f3560e01c806370a0823114601b5763a9059cbb146026575f5ffd",
    "5b600435545f5260205ff3",
    "5b6024353354033355602435600435540160043555",
    "6024355f5260043533",
    "7fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef60205fa3",
    "60015f5260205ff3",
);

fn quantity(it: &Value) -> i128 {
    i128::from_str_radix(&it.as_str().expect("a number")[2..], 16).expect("a number")
}

/// The account got 100 ether without a transaction, and has paid 1, 2, 3, … gwei. The last
/// trustee has joined before the last payments.
pub(super) fn check(chain: &Anvil, endpoint: &Misbehaving, all: &[Trustee], invoices: u32) {
    let who = &all[4];
    let (home, ether) = (&who.home, ETHER.cast_signed());
    let paid = i128::from(invoices * (invoices + 1) / 2) * 1_000_000_000;
    let first = Statement::until(home, ALL, invoices as usize, "payment");
    let account = first.0["summary"]["address"].as_str().expect("an address");
    let checked: ChainAddress = account.parse().expect("an address");
    assert_eq!(account, checked.to_string());
    let opening = quantity(&chain.ask("eth_getBalance", json!([account, "0x0"])));
    let totals = [
        opening,
        0,
        paid,
        0,
        100 * ether - opening,
        100 * ether - paid,
    ];
    first.assert_totals(0, 18, totals);
    for it in first.lines("payment") {
        let receipt = chain.ask("eth_getTransactionReceipt", json!([it["transaction_hash"]]));
        assert_eq!(it["block_number"], quantity(&receipt["blockNumber"]) as u64);
        let approvers = it["approved_by"].to_string();
        match approvers.contains(who.name) {
            true => has(&approvers, &["bob", "carol", all[3].name]),
            false => has(&approvers, &["bob", "carol", "dave"]),
        }
    }

    // Two days later come ether, tokens, a transfer of nothing, and ether without an event.
    chain.mine(1);
    let now = quantity(&chain.ask("eth_getBlockByNumber", json!(["latest", false]))["timestamp"]);
    let day = |days| {
        Style::Iso
            .format((now as u64 + days * DAY) * 1_000)
            .expect("a date")
    };
    let (earlier, later) = (
        format!("{ALL} --to {:.10}", day(0)),
        format!("--from {:.10}", day(1)),
    );
    chain.ask("evm_increaseTime", json!([2 * DAY]));
    chain.mine(7);
    let (account, token) = (
        account.parse().expect("an address"),
        ChainAddress([0x70; 20]),
    );
    let (sender, before) = (Anvil::wallet(0), 100 * ether - paid);
    chain.set_code(token, &hex::decode(TOKEN).expect("code"));
    let hash = chain
        .send(&sender, account, 2 * ETHER, &[])
        .expect("a deposit");
    for units in [1_250_500_000_u64, 0] {
        chain.mine(7);
        let args = [abi::address(&account), abi::number(units)].map(abi::Arg::Word);
        let call = abi::call("transfer(address,uint256)", &args);
        chain.send(&sender, token, 0, &call).expect("a transfer");
    }
    chain.mine(1);
    chain.set_balance(account, chain.balance(account) + 17);
    chain.mine(10);
    let book = format!(
        "[payees]\ncustomer = \"{}\"\n[tokens.USDC]\naddress = \"{token}\"\ndecimals = 6\n",
        sender.address
    );
    who.write("own/data/address-book.toml", &book);
    who.until("addresses", "USDC");

    let complaint = |message| Complaint {
        status: 200,
        code: -32_000,
        message,
    };
    endpoint.set(|it| it.profile.log_range = Some((5, complaint("the range is too wide"))));
    let second = Statement::of(home, &later);
    second.assert_totals(
        0,
        18,
        [before, 2 * ether, 0, 0, 17, before + 2 * ether + 17],
    );
    second.assert_totals(1, 6, [0, 1_250_500_000, 0, 0, 0, 1_250_500_000]);
    let [deposit, _] = second.lines("deposit")[..] else {
        panic!("{:#}", second.0)
    };
    let found = ["transaction_hash", "counterparty_name"].map(|it| &deposit[it]);
    assert_eq!(found, [&*hash, "customer"]);
    endpoint.set(|it| it.profile.log_range = None);
    Statement::of(home, &earlier).assert_totals(0, 18, totals);
    let said = who.try_run(&format!("export --statement {later} -o later.csv"));
    has(
        &said.expect(0).stdout,
        &[
            "differs from the chain",
            "agrees with the chain",
            "The trustees pay the network",
        ],
    );

    // The endpoint drops its old states, and then its logs too.
    endpoint.set(|it| it.profile.keeps_states = Some(8));
    let pruned = Statement::of(home, &later);
    let (zero, closing) = (Some(0), Some(before + 2 * ether + 17));
    assert_eq!(
        pruned.totals(0, 18),
        [None, Some(2 * ether), zero, zero, None, closing]
    );
    assert_eq!(pruned.lines("missing").len(), 2, "{:#}", pruned.0);
    endpoint.set(|it| {
        _ = it
            .refuses
            .insert("eth_getLogs", complaint("pruned history"))
    });
    let asked = endpoint.asked("eth_getLogs");
    let said = who
        .try_run(&format!("export --statement {later}"))
        .expect(0);
    has(
        &said.stdout,
        &[
            "The opening balance of ETH is not known",
            "no endpoint shows their logs",
            "pruned history",
        ],
    );
    has(
        &said.stderr,
        &[
            "warning: The deposits in the blocks",
            "incomplete",
            "Deposits     not known",
        ],
    );
    assert!(endpoint.asked("eth_getLogs") < asked + 20);
}
