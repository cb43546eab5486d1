//! Compares statements with a model of a chain that keeps its own balances.

use quorate_invoice::lines;
use quorate_protocol::{payment, wire};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::service::requests::moved::merge;

const OPENING: u128 = 1_000_000;

/// Each token is named after what it does with a payment.
const TOKENS: [&str; 5] = [
    "plain",
    "deducts a fee",
    "adds a fee",
    "hides a fee",
    "pays nothing",
];

fn transfer(token: usize, payee: &str, units: u128) -> Transfer {
    Transfer {
        payee: Address::canonical(payee),
        token: Some(Address::canonical(TOKENS[token])),
        units,
        memo: String::new(),
    }
}

/// The movements of a batch that get a line in the export and in the statement.
fn listed(moved: &[payment::Movement], calls: u32) -> Vec<Transfer> {
    let mut payment = wire::Payment {
        gas: 1,
        ..Default::default()
    };
    payment
        .calls
        .extend((1..=calls).map(|number| wire::CallReview {
            number,
            ..Default::default()
        }));
    payment
        .movements
        .extend(moved.iter().map(|it| wire::Movement {
            call: it.call.unwrap_or(0),
            ..Default::default()
        }));
    let all = lines::of(&payment).into_iter().filter_map(|it| it.movement);
    all.map(|(at, _)| moved[at].transfer.clone()).collect()
}

#[test]
fn a_pending_payment_hides_no_other_amount() {
    for (units, outflows) in [(60, 60), (110, 110), (100, 0), (30, 0), (130, 0)] {
        let (mut tally, pending) = (
            Tally::default(),
            [100, 30].map(|it| transfer(0, "acme", it)),
        );
        let it = Movement {
            flow: Flow::Out,
            token: pending[0].token.clone(),
            units,
            counterparty: None,
            transaction: Vec::new(),
            block: 1,
        };
        tally.expect("", pending.into());
        tally.count("hash", &it);
        assert_eq!(tally.of(&it.token).outflows, outflows);
    }
}

#[test]
fn the_opening_balance_and_the_lines_give_the_closing_balance() {
    for seed in 0..2_000 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut below = |end: usize| random.random_range(0..end);
        let mut tally = Tally::new([Address::canonical("own")]);
        let (mut balances, mut stolen) = ([OPENING; 5], [0; 5]);
        let (mut chain, mut entries) = (Vec::new(), Vec::new());
        for _ in 0..below(12) {
            // With so few hashes, payees and amounts, thefts and payments often look alike.
            let (hash, calls) = (below(3).to_string(), below(6) as u32);
            let (mut signed, mut logged, hides) = (Vec::new(), Vec::new(), below(2));
            for call in 1..=calls {
                let (token, units, act) = (below(3), 10 + below(3) as u128, below(7));
                let token = if act == 6 { 3 + hides } else { token };
                let payee =
                    ["acme", "globex", "own"][below(if act < 3 || token == 3 { 2 } else { 3 })];
                let it = transfer(token, payee, units);
                balances[token] -= if token == 4 {
                    0
                } else if payee == "own" {
                    u128::from(token == 1 && act > 3)
                } else {
                    units
                };
                match act {
                    0 => {
                        balances[token] += 2 * units;
                        chain.push((hash.clone(), Flow::In, it));
                    }
                    1 => chain.push((hash.clone(), Flow::Fee, it)),
                    2 => {
                        stolen[token] += units;
                        chain.push((hash.clone(), Flow::Out, it));
                    }
                    // A called contract takes tokens under an allowance.
                    3 => logged.push(it),
                    _ => {
                        let (fee, less) = (
                            transfer(token, "fees", 1),
                            transfer(token, payee, units - 1),
                        );
                        let logs = [
                            vec![it.clone()],
                            vec![fee.clone(), less.clone()],
                            vec![it.clone(), fee],
                            vec![less],
                            vec![],
                        ];
                        logged.extend_from_slice(&logs[token]);
                        balances[token] -= u128::from(token == 2);
                        signed.push(payment::Movement {
                            call: Some(call),
                            transfer: it,
                            is_plain: true,
                        });
                    }
                }
            }
            chain.extend(
                logged
                    .iter()
                    .map(|it| (hash.clone(), Flow::Out, it.clone())),
            );
            let merged = merge(signed, logged);
            let moved = listed(&[merged.signed, merged.others].concat(), calls);
            for it in &moved {
                entries.extend(
                    tally
                        .pay(it)
                        .into_iter()
                        .map(|entry| (it.token.clone(), entry)),
                );
            }
            tally.expect(&hash, moved);
        }
        for (
            hash,
            flow,
            Transfer {
                payee,
                token,
                units,
                ..
            },
        ) in chain
        {
            // Solana names no counterparty.
            let counterparty = Some(payee).filter(|it| seed % 4 > 0 || it.as_str() == "own");
            let it = Movement {
                flow,
                token,
                units,
                counterparty,
                transaction: Vec::new(),
                block: 1,
            };
            entries.extend(tally.count(&hash, &it).map(|entry| (it.token, entry)));
        }
        for (at, name) in TOKENS.into_iter().enumerate() {
            let token = Some(Address::canonical(name));
            let own = entries.iter().filter(|it| it.0 == token).map(|it| it.1.1);
            let closing = own.fold(
                OPENING,
                |sum, it| if it.0 { sum - it.1 } else { sum + it.1 },
            );
            let sums = Sums {
                opening: Some(OPENING),
                ..*tally.of(&token)
            };
            assert_eq!(
                (
                    closing,
                    sums.outflows,
                    sums.rest(Some(closing), sums.outflows)
                ),
                (balances[at], stolen[at], Some((false, 0))),
                "seed {seed}, the token {name:?}"
            );
        }
    }
}

#[test]
fn a_payee_gets_what_the_token_has_logged() {
    let signed = payment::Movement {
        call: None,
        transfer: transfer(3, "acme", 100),
        is_plain: true,
    };
    let merged = merge(vec![signed.clone()], vec![transfer(3, "acme", 98)]);
    assert_eq!(
        listed(&merged.signed, 0),
        [transfer(3, "acme", 98), transfer(3, TOKENS[3], 2)]
    );
    assert_eq!(merge(vec![signed.clone()], Vec::new()).unshown, [signed]);
}
