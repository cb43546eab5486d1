//! Tests that trustees with separate files pay each invoice once, whatever goes wrong.

use std::collections::BTreeSet;

use quorate_testkit::servers::Bitcoin;

use super::network::{Net, satoshis};
use super::{Club, mine_until};
use crate::common::invoices::{NAMES, Network as _, approve, confirm, pay_through_faults, rules};
use crate::common::statement::{ALL, Statement};
use crate::common::test_chain::TestChain as _;
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::until;

fn pay(invoices: u32, awaits_quarantine: bool) {
    let chain = Bitcoin::start();
    let mut club = Club::found(&chain, &NAMES, rules(awaits_quarantine));
    let net = Net(&chain, &club.endpoints);
    pay_through_faults(
        &net,
        &mut club.trustees,
        &mut club.nodes,
        invoices,
        awaits_quarantine,
    );
    check_statements(&chain, &club, invoices);
}

/// The account got 10 BTC, has paid the invoices, and has moved to a new address.
fn check_statements(chain: &Bitcoin, club: &Club<&Bitcoin>, invoices: u32) {
    let (bob, proxy) = (&club.trustees[1], &club.endpoints[1]);
    let paid = i128::from((0..invoices).map(satoshis).sum::<u64>());
    let last = chain.transactions().pop().expect("a payment");
    let change = i128::from(last.output[0].value.to_sat());
    let fees = 1_000_000_000 - paid - change;
    let statement = Statement::until(&bob.home, ALL, invoices as usize, "payment");
    statement.assert_totals(0, 8, [0, 1_000_000_000, paid, fees, 0, change]);
    statement.assert_splits(&bob.home);
    // The trustee that lost its disk withdrew its approvals of payments that it had voted for.
    for line in statement.lines("payment") {
        assert_eq!(
            line["approved_by"].as_array().map(Vec::len),
            Some(4),
            "{line}"
        );
    }

    let height = chain.height();
    let account = statement.0["summary"]["address"]
        .as_str()
        .expect("an address");
    let coins = chain.fund_many(account, &[70_000, 5_000]);
    chain.mine(7);
    let latest = chain.height();
    until("the latest block", || {
        let statement = Statement::of(&bob.home, ALL);
        (statement.0["summary"]["closing_block"] == latest - 5).then_some(())
    });
    let read = proxy.calls("getblock");
    let statement = Statement::of(&bob.home, ALL);
    statement.assert_totals(0, 8, [0, 1_000_075_000, paid, fees, 0, change + 75_000]);
    let deposits = statement.lines("deposit");
    assert_eq!(deposits[1]["transaction_hash"], coins[0].txid.to_string());
    let all = deposits.into_iter().chain(statement.lines("fee"));
    let blocks = BTreeSet::from_iter(all.map(|it| it["block_number"].as_u64()));
    assert_eq!(proxy.calls("getblock") - read, blocks.len());

    proxy.prune_below(height);
    let pruned = Statement::of(&bob.home, ALL);
    let totals = [Some(0), Some(75_000), Some(paid), Some(0), None, None];
    assert_eq!(pruned.totals(0, 8), totals, "{:#}", pruned.0);
    assert_eq!(pruned.lines("missing").len(), 2, "{:#}", pruned.0);
}

#[test]
#[ignore = "make test-all"]
fn five_trustees_pay_ten_invoices_once() {
    pay(10, false);
}

#[test]
#[ignore = "make test-full"]
fn five_trustees_pay_two_hundred_invoices_once_at_full_size() {
    pay(200, true);
}

fn give_up(club: &Club<&Bitcoin>, id: &str) {
    for it in &club.trustees {
        it.run(&format!("give-up {id}"));
    }
}

fn until_failed(chain: &Bitcoin, club: &Club<&Bitcoin>, id: &str) -> String {
    let status = || club.trustees[0].run(&format!("status {id}"));
    mine_until(chain, "a failure", || {
        Some(status()).filter(|it| it["state"] == "FAILED")
    })
    .to_string()
}

#[test]
#[ignore = "make test-full"]
fn payments_are_given_up_and_go_on_from_a_new_root_at_full_size() {
    let chain = &Bitcoin::start();
    let club = &Club::found(chain, &NAMES[..2], "--threshold 2 --confirmations 2");
    let (net, all) = (&Net(chain, &club.endpoints), &club.trustees);
    let send = |invoice| {
        approve(net, all, invoice..invoice + 1);
        until("a transaction", || chain.mempool().pop())
    };
    let cancel = |invoice| {
        let payment = send(invoice);
        give_up(club, &format!("inv-{invoice}"));
        until("a cancellation", || {
            chain.mempool().pop().filter(|it| it.output.len() == 2)
        });
        payment
    };

    // Giving up comes too late if a miner has kept the payment.
    chain.mine_with(&[cancel(0)]);
    confirm(net, &all[0], 1);
    cancel(1);
    until_failed(chain, club, "inv-1");

    // The owners spend the anchor outside the cluster, while a signed payment waits.
    send(2);
    let (alice, bob, vault) = (&all[0], &all[1], Bitcoin::payee(99));
    let recover = |words: &str| format!("chain recover {words} --config {CONFIG}");
    alice.run(&recover(&format!(
        "plan --to {vault} --set chain.fee_rate=50"
    )));
    alice.run(&recover("sign recovery.plan --yes"));
    alice.send("recovery.plan", bob);
    bob.run(&recover("sign recovery.plan --yes"));
    bob.run(&recover("send recovery.plan"));
    chain.mine(2);
    alice.until("status inv-2", "has spent the anchor");
    bob.until_ready_says("has spent the anchor");
    give_up(club, "inv-2");
    let status = until_failed(chain, club, "inv-2");
    assert!(status.contains("NONCE_TAKEN"), "{status}");

    chain.open_account(all);
    all.iter().for_each(Trustee::until_ready);
    send(3);
    confirm(net, bob, 2);
    let received = [0, 1, 2, 3].map(|it| chain.received(&Bitcoin::payee(it)));
    assert_eq!(
        received,
        [vec![satoshis(0)], vec![], vec![], vec![satoshis(3)]]
    );
}

#[test]
#[ignore = "make test-full"]
fn nodes_stop_when_final_blocks_are_undone_and_then_pay_once_at_full_size() {
    let chain = &Bitcoin::start();
    let mut club = Club::found(chain, &NAMES[..2], "--threshold 2");
    let (net, all, fork) = (&Net(chain, &club.endpoints), &club.trustees, chain.height());
    for invoice in 0..2 {
        approve(net, all, invoice..invoice + 1);
        confirm(net, &all[0], invoice + 1);
    }
    chain.reorganise(chain.height() - fork);
    net.assert_paid_once(0..0);
    for it in all {
        it.until("info", "finality_broken");
    }
    // The operators follow QuorateFinalityBroken in docs/alerts.md.
    for (it, node) in all.iter().zip(&mut club.nodes) {
        *node = None;
        let said = it
            .try_run(&format!("reconcile --config {CONFIG}"))
            .expect(1);
        assert!(
            said.stdout.contains("differs"),
            "{}{}",
            said.stdout,
            said.stderr
        );
        *node = Some(it.start());
    }
    for id in ["inv-0", "inv-1"] {
        until("the payment to be undone", || {
            (all[0].run(&format!("status {id}"))["state"] == "SUBMITTED").then_some(())
        });
    }
    approve(net, all, 2..3);
    confirm(net, &all[1], 3);
    net.assert_paid_once(0..3);
}
