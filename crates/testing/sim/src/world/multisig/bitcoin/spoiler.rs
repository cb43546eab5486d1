//! Makes the bad attempts of the liar `spoiler`, by distorting what an honest node would propose.

use bitcoin::OutPoint;
use fastrand::Rng;
use quorate_bitcoin_rules::{MAX_DEPOSITS, Parameters, View, root_of};
use quorate_protocol::attempt::{Draft, Work};

use crate::world::multisig::model::spoiled_fees;

/// A draft for all waiting nonces that takes any coin as its anchor. That coin may be a deposit, a
/// root that does not exist, a spent anchor, or the anchor of another nonce or another branch.
pub(super) fn on_any_anchor(rng: &mut Rng, work: &Work, view: &View) -> Option<Draft> {
    let may_be_spent = rng.u32(0..4) == 0;
    let coins = view
        .coins
        .iter()
        .filter(|(_, it)| may_be_spent || it.spent.is_none());
    let mut coins: Vec<(OutPoint, u64)> = coins.map(|(at, it)| (*at, it.satoshis)).collect();
    coins.extend(
        root_of(&work.rules)
            .filter(|it| !view.coins.contains_key(it))
            .map(|it| (it, 1 << 30)),
    );
    let last = work.attempts.last();
    let first = work
        .items
        .keys()
        .next()
        .copied()
        .or(last.map(|it| it.draft.nonces.end))?;
    let count = work.items.values().take_while(|it| it.is_ready).count() as u64;
    let parameters = Parameters {
        inputs: vec![rng.choice(coins)?],
        fee: last.map_or(800, |it| it.built.fee),
    };
    Some(Draft {
        nonces: first..first + count,
        parameters: parameters.encode(),
    })
}

pub(super) fn distort(rng: &mut Rng, view: &View, draft: Draft) -> Option<Vec<Draft>> {
    let (mut it, mut nonces) = (Parameters::read(&draft)?, draft.nonces);
    let mut fees = it.fee + 1..it.fee + 2;
    match rng.u32(0..10) {
        4 => rng.choice(&mut it.inputs)?.1 /= 2,
        5 => nonces.end = rng.u64(nonces.start..=nonces.end),
        6 => it.inputs.truncate(1),
        // These coins include dust, and deposits that are not final.
        7 => {
            let anchor = it.inputs[0];
            let others = view
                .coins
                .iter()
                .filter(|(at, coin)| **at != anchor.0 && coin.spent.is_none());
            it.inputs = vec![anchor];
            it.inputs.extend(
                others
                    .take(MAX_DEPOSITS)
                    .map(|(at, coin)| (*at, coin.satoshis)),
            );
        }
        8 => nonces.end += 1,
        _ => fees = spoiled_fees(rng, it.fee),
    }
    let copy = |fee| {
        it.fee = fee;
        Draft {
            nonces: nonces.clone(),
            parameters: it.encode(),
        }
    };
    Some(fees.map(copy).collect())
}
