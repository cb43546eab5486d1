//! Simulates ordinary business on five real engines, until one trustee changes its behaviour and
//! some payments are thefts. The result says what the signals saw, and what was true.

use fastrand::Rng;
use quorate_engine::Wait;
use quorate_engine::policy::Action;
use quorate_engine::signals::{Habits, Known, Patterns};
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_protocol::Choice;
use quorate_protocol::wire::{BallotState, DissentPolicy};
use quorate_sim::plan::Act;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, Options, data, tx};

const TRUSTEES: usize = 5;

/// The ballots that form the baseline, those after which the lies begin, and all of them.
const WARM: usize = 100;
const HONEST: usize = 160;
const BALLOTS: usize = 200;

/// How many ballots of a run are measured.
pub(crate) const MEASURED: usize = BALLOTS - WARM;

pub(crate) const LIES: [&str; 5] = [
    "votes late",
    "votes first",
    "votes alone",
    "votes against",
    "abstains",
];
pub(crate) const THEFTS: [&str; 5] = [
    "a new payee",
    "a look-alike payee",
    "a new function",
    "an inflated amount",
    "a repeated payment",
];

/// The scores of one trustee over time, or the one score of a payment.
pub(crate) struct Subject {
    /// The index of its lie or theft. It is `None` for an honest subject.
    pub(crate) truth: Option<usize>,
    pub(crate) scores: Vec<f64>,
    /// The signals of a payment.
    pub(crate) signals: Vec<&'static str>,
}

fn log_normal(rng: &mut Rng, sigma: f64) -> f64 {
    let normal = (-2.0 * (1.0 - rng.f64()).ln()).sqrt() * (std::f64::consts::TAU * rng.f64()).cos();
    (sigma * normal).exp()
}

/// Suppliers have their own typical amounts. Of the honest payments, 2 % go to a new supplier and
/// 2 % repeat an earlier one.
fn payment(
    rng: &mut Rng,
    suppliers: &mut Vec<(ChainAddress, f64)>,
    earlier: &[Call],
    theft: Option<usize>,
) -> Call {
    let stranger = ChainAddress(std::array::from_fn(|_| rng.u8(..)));
    let is_new = theft.is_none() && (suppliers.len() < 20 || rng.f64() < 0.02);
    if is_new {
        suppliers.push((stranger, 1e9 * log_normal(rng, 1.0)));
    }
    let (to, typical) = suppliers[if is_new {
        suppliers.len() - 1
    } else {
        rng.usize(..suppliers.len())
    }];
    let amount = Amount((typical * log_normal(rng, 0.7)) as u128);
    let mut call = Call {
        to,
        amount,
        data: Vec::new(),
        again: None,
    };
    match theft {
        Some(0) => call.to = stranger,
        Some(1) => call.to.0[2..18].copy_from_slice(&stranger.0[2..18]),
        Some(2) => call.data = stranger.0.to_vec(),
        Some(3) => call.amount.0 *= rng.u128(10..=100),
        None if is_new || rng.f64() >= 0.02 => {}
        _ => call = earlier[rng.usize(..earlier.len())].clone(),
    }
    call
}

/// Returns the subjects among the trustees, and those among the payments.
pub(crate) fn run(seed: u64) -> [Vec<Subject>; 2] {
    let rng = &mut Rng::with_seed(seed);
    let options = Options {
        dissent: DissentPolicy::Outvote,
        ..Options::default()
    };
    let cluster = Cluster::with(TRUSTEES, 3, options.times(10_000, 100, 10_000));
    let mut world = ByHand::watched_by(cluster, Vec::new());
    (0..TRUSTEES).for_each(|i| world.start(i));
    world.connect_all();
    world.noise().frame_ms = (1, 80);
    world.run(2_000);
    let (liar, lie, share) = (
        rng.usize(..TRUSTEES),
        seed as usize % LIES.len(),
        0.3 + 0.7 * rng.f64(),
    );
    // Each trustee has its own typical delay, and its own rate of abstentions.
    let manners = [(); TRUSTEES].map(|()| (400.0 * log_normal(rng, 0.5), 0.05 * rng.f64()));
    let subject = |truth| Subject {
        truth,
        scores: Vec::new(),
        signals: Vec::new(),
    };
    let mut trustees: Vec<_> = (0..=TRUSTEES)
        .map(|i| subject((i == TRUSTEES).then_some(lie)))
        .collect();
    let (mut payments, mut suppliers, mut paid) = (Vec::new(), Vec::new(), Vec::new());
    let (mut patterns, mut habits, mut read, mut slow) =
        (Patterns::default(), Habits::default(), 0, (0, 0));
    for number in 0..BALLOTS {
        let (tx_id, lies) = (
            tx(&format!("tx-{number}")),
            number >= HONEST && rng.f64() < share,
        );
        let theft = (number >= HONEST && rng.f64() < 0.125).then(|| rng.usize(..THEFTS.len()));
        let call = payment(rng, &mut suppliers, &paid, theft);
        // Now and then an honest trustee's machine is slow for some ballots.
        if rng.f64() < 0.02 {
            slow = (rng.usize(..TRUSTEES), number + rng.usize(2..8));
        }
        let mut votes = Vec::new();
        for (i, (typical_ms, abstains)) in manners.into_iter().enumerate() {
            let factor = if i == slow.0 && number < slow.1 {
                4.0
            } else {
                1.0
            };
            let mut delay_ms = (factor * typical_ms * log_normal(rng, 0.6)) as u64;
            let mut choice = if rng.f64() < abstains {
                Choice::Abstention
            } else {
                data(&call.to_value()).into()
            };
            match (lies && i == liar).then_some(lie) {
                Some(0) => delay_ms += rng.u64(1_000..3_000),
                Some(1) => delay_ms = 0,
                Some(2) => votes.push((7_500, i, tx(&format!("own-{number}")), choice.clone())),
                Some(3) => choice = data(b"another value").into(),
                Some(_) => choice = Choice::Abstention,
                None if rng.f64() < 0.002 => {
                    votes.push((7_500, i, tx(&format!("typo-{number}-{i}")), choice.clone()))
                }
                None => {}
            }
            votes.push((delay_ms.min(7_000), i, tx_id.clone(), choice));
        }
        votes.sort();
        let began = world.now_ms();
        for (delay_ms, i, tx_id, choice) in votes {
            world.run(began + delay_ms - world.now_ms());
            world.submit(i, &tx_id, choice, Wait::Recorded);
        }
        world.run(1_500);
        // One vote against t others is a ban. Lifting it shows what the signal alone would see.
        world.act(Act::Unban { node: liar });
        world.run(500);
        world.entries()[read..]
            .iter()
            .for_each(|entry| patterns.note(entry, world.rules()));
        read = world.entries().len();

        let action = Action::from(call.clone());
        if number >= WARM {
            let signals = habits
                .signals(&action, &Known::default())
                .iter()
                .map(|it| it.reason)
                .collect();
            let score = habits.excess(&action).map_or(1.0, |excess| excess.times);
            payments.push(Subject {
                truth: theft,
                scores: vec![score],
                signals,
            });
            for (i, (_, shifts)) in patterns.shifts().enumerate() {
                trustees[if i == liar && number >= HONEST {
                    TRUSTEES
                } else {
                    i
                }]
                .scores
                .push(
                    shifts
                        .iter()
                        .flatten()
                        .map(|it| it.score())
                        .fold(0.0, f64::max),
                );
            }
        }
        // The baseline stays honest, as if every theft had been caught.
        if theft.is_none() && world.state(&tx_id) == Some(BallotState::Confirmed) {
            habits.note(tx_id, action);
            paid.push(call);
        }
    }
    [trustees, payments]
}
