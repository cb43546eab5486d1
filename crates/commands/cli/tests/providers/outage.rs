//! The case of the suite in which endpoints answer queries, but pass no transaction on.

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::provider::Reply;

use super::chain::Chain;
use super::stage::{ALICE, BOB, Stage, lacks};
use super::suite::Dialect;
use super::{UNKNOWN, UNLIMITED};

/// After so many blocks, a node that took every wait for a low fee would have raised its fee
/// several times. It would then pay more than three times the usual price, except on Ethereum, whose
/// steps are too small for that.
pub(super) fn blocks_of_an_outage(chain: Chain<'_>) -> u64 {
    match chain {
        Chain::Devnet(Devnet::Solana(_)) => 280,
        _ => 50,
    }
}

/// About the price at which a payment costs the default small fee. See [`Chain::price_paid`].
fn small_price(chain: Chain<'_>) -> u128 {
    match chain {
        Chain::Ethereum(_) => 0,
        Chain::Bitcoin(..) => 25_000,
        Chain::Devnet(Devnet::Cosmos(_)) => 400_000,
        Chain::Devnet(Devnet::Solana(_)) => 185_000,
    }
}

/// What `/ready`, `status` and `doctor` say. Each is asked only when the iterator reaches it.
fn reports(stage: &Stage<'_>, at: usize) -> impl Iterator<Item = String> {
    (0..3).map(move |which| match which {
        0 => stage.trustee(at).get("/ready"),
        1 => stage.status(at).to_string(),
        _ => stage.trustee(at).try_run("doctor").stdout,
    })
}

fn assert_no_advice_about_fees(stage: &Stage<'_>) {
    for said in reports(stage, ALICE).chain(reports(stage, BOB)) {
        lacks(&said, &["max_fee", "max_daily_fees", "fees fall"]);
    }
}

pub(super) fn an_outage_is_named_and_raises_no_fee(stage: &mut Stage<'_>, dialect: &Dialect) {
    let (chain, (send, accepted)) = (stage.chain, dialect.send.clone());
    let blocks = blocks_of_an_outage(chain);
    stage.order(1);
    let usual = stage.confirmed_price();
    let assert_pays_at_most = |most: u128, what: &str| {
        stage.reset(UNLIMITED);
        let paid = stage.confirmed_price();
        println!("{what} has paid a price of {paid}, and the usual price is {usual}");
        assert!(paid <= most, "{what} was too dear");
    };

    for (reply, obstacle) in [(Reply::Status(503), "HTTP 503"), (UNKNOWN, "the moon")] {
        stage.answer(send, &reply);
        stage.order(1);
        stage.until_scripted();
        stage.until_height(chain.height() + blocks / 2);
        stage.until(&format!("all reports to name {obstacle}"), || {
            let names_it = |at| reports(stage, at).all(|it| it.contains(obstacle));
            // Only the node whose turn it is sends from its gas wallet.
            match stage.club.chain.1.borrow().is_empty() {
                true => names_it(ALICE) && names_it(BOB),
                false => names_it(ALICE) || names_it(BOB),
            }
        });
        assert_no_advice_about_fees(stage);
    }
    assert_pays_at_most(usual * 11 / 10, "a refused payment");
    stage.order(1);
    assert_pays_at_most(usual * 11 / 10, "a later payment");

    stage.answer(send, &Reply::Result(accepted));
    stage.order(1);
    stage.until_scripted();
    stage.until_height(chain.height() + blocks);
    assert_no_advice_about_fees(stage);
    assert_pays_at_most(small_price(chain).max(3 * usual), "a lost payment");
    for at in [ALICE, BOB] {
        stage.until_reports(at, &[r#""ready":true"#]);
    }
}
