//! `make bench ONLY=bitcoin` measures the rate and the size of payments, and the memory for full blocks.

use std::time::Instant;

use bitcoin::opcodes::OP_TRUE;
use bitcoin::opcodes::all::OP_DROP;
use bitcoin::script::{Builder, PushBytesBuf};
use bitcoin::{Address, Network, OutPoint, Script, Witness};
use quorate_testkit::regtest::{output, spend};
use quorate_testkit::servers::Bitcoin;

use super::Club;
use super::network::Net;
use crate::common::invoices::{NAMES, Network as _, approve, confirm};
use crate::common::trustee::Trustee;
use crate::common::{peak_mb, until};

const PAYMENTS: u32 = 500;

/// Fills a block with transactions that spend from this script. Each also sends dust to the account.
fn mine_full_block(chain: &Bitcoin, script: &Script, account: &str) {
    let (own, satoshis) = (
        Address::p2wsh(script, Network::Regtest).to_string(),
        100_000_000,
    );
    let mut outputs =
        [output(&own, satoshis), output(account, 546)].map(|it| it.expect("an output"));
    let (mut coin, mut weight, mut all) = (chain.fund(&own, satoshis), 0, Vec::new());
    while weight < 3_985_000 {
        outputs[0].value -= outputs[1].value;
        let mut tx = spend(coin, outputs.to_vec());
        tx.input[0].witness = Witness::from_slice(&[script]);
        coin = OutPoint::new(tx.compute_txid(), 0);
        weight += tx.weight().to_wu();
        all.push(tx);
    }
    chain.mine_with(&all);
    let bytes: usize = all.iter().map(|it| it.total_size()).sum();
    println!(
        "mined a block of {} transactions and {bytes} bytes",
        all.len()
    );
}

#[test]
#[ignore = "make bench ONLY=bitcoin"]
fn batches_are_small_and_full_blocks_fit_in_memory() {
    let chain = &Bitcoin::start();
    let members = NAMES.map(|it| (Trustee::new(it), String::new()));
    let club = Club::set_up(chain, members.into(), "--threshold 4").open();
    let (net, all) = (&Net(chain, &club.endpoints), &club.trustees);
    let (began, mut paid, mut sizes) = (Instant::now(), 0, Vec::new());
    approve(net, &all[..4], 0..PAYMENTS);
    // Mining at once is the worst case, because no payments collect while a transaction waits.
    while paid < PAYMENTS as usize {
        let tx = until("a transaction", || chain.mempool().pop());
        paid += tx.output.len() - 2;
        sizes.push(tx.vsize());
        chain.mine_with(&[tx]);
    }
    let (each, time) = (
        sizes.iter().sum::<usize>() as f64 / paid as f64,
        began.elapsed(),
    );
    println!(
        "{paid} payments left after {time:.0?} in transactions of {sizes:?} vB: {each:.1} vB each"
    );
    assert!(sizes.len() <= 3 && each <= 40.0);
    confirm(net, &all[4], PAYMENTS);
    let rate = f64::from(PAYMENTS) * 60.0 / began.elapsed().as_secs_f64();
    println!(
        "bitcoin: {rate:.0} payments a minute from the request to CONFIRMED, with blocks on demand"
    );
    net.assert_paid_once(0..PAYMENTS);
    // The export must not ask for the block's time once for each payment.
    assert!(club.endpoints[4].calls("getblockheader") < PAYMENTS as usize / 2);

    // One node finds all full blocks at once, as it does after an outage.
    let (before, account, height) = (peak_mb(&club.nodes), club.account(), chain.height());
    club.endpoints.iter().for_each(|it| it.set_down(true));
    let padding = PushBytesBuf::try_from(vec![7; 520]).expect("a push");
    for pushes in [0, 19].repeat(6) {
        let script = (0..pushes).fold(Builder::new(), |it, _| {
            it.push_slice(&padding).push_opcode(OP_DROP)
        });
        mine_full_block(chain, script.push_opcode(OP_TRUE).as_script(), &account);
    }
    chain.fund(&account, 2_000_000_000);
    chain.mine(6);
    let read = club.endpoints[4].calls("getblock");
    club.endpoints[4].set_down(false);
    // Each block has its own time limit, because a debug build reads them slowly.
    for count in read..read + (chain.height() - height) as usize {
        until("the next block to be read", || {
            (club.endpoints[4].calls("getblock") > count).then_some(())
        });
    }
    until("the deposit after the full blocks", || {
        let btc: f64 = all[4].run("addresses")["assets"][0]["balance"]
            .as_str()?
            .parse()
            .ok()?;
        (btc > 20.0).then_some(())
    });
    let after = peak_mb(&club.nodes);
    println!(
        "the highest peak RSS of a node: {before} MB before the full blocks, {after} MB after"
    );
    assert!(after < 200);
}
