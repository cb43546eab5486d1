//! Ethereum as the [`Network`] of the end-to-end test.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Anvil, AnvilOptions, Misbehaving, Sending};
use serde_json::Value;

use crate::common::club::Club;
use crate::common::invoices::{NAMES, Network, pay_through_faults, payments_a_minute, rules};
use crate::common::test_chain::{Ethereum, start_anvil};
use crate::common::trustee::Trustee;
use crate::common::{peak_mb, until};

const GWEI: u128 = 1_000_000_000;

fn payee(invoice: u32) -> ChainAddress {
    format!("0x{:040x}", 0x100_0000 + invoice)
        .parse()
        .expect("an address")
}

/// A chain, the trustees' endpoint, and how many transactions that had before the last hold.
struct Net<'a>(&'a Anvil, Misbehaving, Cell<usize>);

impl Network for Net<'_> {
    fn ceilings(&self) -> (&str, [&str; 2]) {
        ("chain.max_fee_gwei", ["100", "5000"])
    }

    fn row(&self, invoice: u32) -> String {
        format!("{},0.{:09},ETH", payee(invoice), 1 + invoice)
    }

    fn join_flags(&self) -> String {
        format!("--rpc-url {}", self.1.endpoint())
    }

    fn welcome(&self, accepted: &Value) {
        let wallet = accepted["gas_wallet"].as_str().expect("text");
        self.0
            .set_balance(wallet.parse().expect("an address"), 1_000 * GWEI * GWEI);
    }

    fn hold(&self) {
        self.1.set(|it| it.sendings = Sending::Swallow);
        self.2.set(self.1.sent().len());
    }

    /// Wallets take turns by blocks, so this makes one too.
    fn pending(&self) -> Option<String> {
        self.0.mine(1);
        Some(hex::encode(self.1.sent().get(self.2.get())?.hash))
    }

    fn advance(&self) {
        self.1.set(|it| it.sendings = Sending::Take);
        self.0.mine(1);
    }

    fn set_spike(&self, is_on: bool) {
        self.0
            .set_next_base_fee(if is_on { 500 * GWEI } else { GWEI });
        self.0.mine(1);
    }

    /// Only a wallet whose turn has come finds the fee too high.
    fn see_ceiling(&self, all: &[Trustee], status: &str) {
        until("a wait for the ceiling", || {
            self.set_spike(true);
            all.iter()
                .any(|it| it.try_run(status).stdout.contains(self.ceilings().0))
                .then_some(())
        });
    }

    fn reorganise(&self, _: &Trustee) {
        self.advance();
        self.0.reorg(1);
    }

    fn assert_paid_once(&self, invoices: Range<u32>) {
        for it in invoices {
            assert_eq!(
                self.0.balance(payee(it)),
                u128::from(1 + it) * GWEI,
                "invoice {it}"
            );
        }
    }
}

fn pay(invoices: u32, awaits_quarantine: bool) {
    let anvil = Anvil::start(&AnvilOptions {
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let net = Net(&anvil, Misbehaving::before(&anvil), Cell::new(0));
    let chain = Ethereum::Anvil(&anvil, net.1.endpoint());
    let flags = format!("--protocol latest {}", rules(awaits_quarantine));
    let mut club = Club::found(chain, &NAMES, &flags);
    let all = &mut club.trustees;
    pay_through_faults(&net, all, &mut club.nodes, invoices, awaits_quarantine);
    super::statement::check(&anvil, &net.1, all, invoices);
}

#[test]
#[ignore = "needs anvil"]
fn five_trustees_pay_ten_invoices_once() {
    pay(10, false);
}

#[test]
#[ignore = "make test-full"]
fn five_trustees_pay_two_hundred_invoices_once_at_full_size() {
    pay(200, true);
}

/// Has the method of `multisig::bench`, but blocks of 12 s.
#[test]
#[ignore = "make bench ONLY=chain"]
fn bench_a_spreadsheet() {
    let anvil = start_anvil(Duration::from_secs(12));
    let net = Net(&anvil, Misbehaving::before(&anvil), Cell::new(0));
    // The nodes do not use the proxy, which would hold their transactions back.
    let chain = Ethereum::Anvil(&anvil, anvil.endpoint());
    let club = Club::found(chain, &NAMES, "--protocol latest --threshold 4");
    let rate = payments_a_minute(&net, &club.trustees);
    let memory = peak_mb(&club.nodes);
    println!(
        "ethereum: {rate:.0} payments a minute from the request to CONFIRMED, and at most {memory} MB in a node"
    );
}
