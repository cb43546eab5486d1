//! The table of each stop against each mishap, on real processes and on all four chains.
//!
//! Two of three trustees decide. Alice approves everything and Carol approves nothing, so each payment
//! depends on Bob. His people give their stops before or during a mishap, which is then repaired. Alice
//! cancels, requests and approves again. The payees' balances on the chain are the judge: a stopped
//! payee has nothing, and every other payee has its amount once. They are read after a *barrier*, which
//! is a later payment that has been confirmed.
//!
//! The balances also judge what people were told. A round records the answer of each stop, and those
//! of `status`, the page, the SDK, the webhook and the SQL view. `answers.rs` says which are wrong.
//!
//! A third pass, in `account.rs`, gives no stops. It compares each account's first line and its alerts
//! with a trial payment.
//!
//! A new stop is an entry in `requests.rs` or `pause.rs`, and a new mishap is one in `mishaps.rs`.
//! The Makefile describes the variables of `make stops`.

mod account;
mod answers;
mod caller;
mod cluster;
mod endings;
mod entrances;
mod give_ups;
mod limits;
mod machine;
mod members;
mod mishaps;
mod network;
mod overload;
mod pause;
mod prometheus;
mod repeats;
mod requests;
mod round;
mod server;
mod stage;
mod stop;
mod theft;
mod thresholds;
mod waiting;

use std::sync::Mutex;
use std::time::Instant;

use self::mishaps::MISHAPS;
use self::network::CHAINS;
use self::round::{PASSES, Round, TIMINGS};
use crate::common::small_disk::with_own_mounts;

fn play_on_ethereum(name: &str) {
    assert!(Round::named("ethereum", name).expect(name).passes());
}

#[test]
#[ignore = "needs anvil"]
fn stops_outlast_a_restore() {
    play_on_ethereum("stops-before-restore");
}

#[test]
#[ignore = "make test-all"]
fn stops_of_waiting_payments_work_with_a_fast_clock() {
    play_on_ethereum("stops-during-clock-ahead+waiting");
}

#[test]
#[ignore = "make test-all"]
fn a_node_that_is_down_can_be_paused_and_remembers_declined_ids() {
    play_on_ethereum("pause-during-kill+repeated-job");
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn number(name: &str) -> Option<u64> {
    variable(name).map(|value| value.parse().expect(name))
}

/// The round with this name, or else the rounds with one mishap whose names contain the word.
fn select(chain: &str, word: &str) -> Vec<Round> {
    if let Some(round) = Round::named(chain, word) {
        return vec![round];
    }
    let mut names = Vec::new();
    for pass in PASSES {
        for timing in TIMINGS {
            names.extend(
                MISHAPS
                    .iter()
                    .map(|mishap| format!("{pass}-{timing}-{}", mishap.name)),
            );
        }
    }
    let mishaps = MISHAPS.iter().chain([&account::STUCK_PAYMENT]);
    names.extend(mishaps.map(|mishap| format!("account-during-{}", mishap.name)));
    names.retain(|name| word == "all" || name.contains(word));
    assert!(
        word == "none" || !names.is_empty(),
        "no round's name contains {word}"
    );
    // Only Ethereum has the round with the stuck payment.
    Vec::from_iter(names.iter().filter_map(|name| Round::named(chain, name)))
}

/// The chain, the pass, the timing and the two mishaps that a seed picks.
fn seeded_pair(chains: &[&str], seed: u64) -> Round {
    let mut dice = blake3::Hasher::new()
        .update(&seed.to_be_bytes())
        .finalize_xof();
    let mut roll = |sides: usize| {
        let mut bytes = [0; 2];
        dice.fill(&mut bytes);
        usize::from(u16::from_be_bytes(bytes)) % sides
    };
    let pairing = MISHAPS.iter().filter(|mishap| mishap.can_overlap);
    let mut mishaps = Vec::from_iter(pairing.map(|mishap| mishap.name));
    let first = mishaps.remove(roll(mishaps.len()));
    let second = mishaps[roll(mishaps.len())];
    let pass = PASSES[roll(PASSES.len())];
    let timing = TIMINGS[roll(TIMINGS.len())];
    let name = format!("{pass}-{timing}-{first}+{second}");
    let round = Round::named(chains[roll(chains.len())], &name).expect(&name);
    println!("seed {seed} picks {round}");
    round
}

/// Plays several rounds side by side, and returns the names of those that have failed.
fn play(rounds: impl Iterator<Item = Round> + Send) -> Vec<String> {
    let rounds = Mutex::new(rounds);
    let next = || rounds.lock().expect("the rounds").next();
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..number("STOPS_JOBS").unwrap_or(4).max(1) {
            scope.spawn(|| {
                while let Some(round) = next() {
                    if !round.passes() {
                        failed.lock().expect("a list").push(round.to_string());
                    }
                }
            });
        }
    });
    failed.into_inner().expect("a list")
}

#[test]
#[ignore = "make stops"]
fn each_stop_holds_against_each_mishap() {
    with_own_mounts(play_the_table);
}

fn play_the_table() {
    let chains = variable("STOPS_CHAINS").unwrap_or_else(|| CHAINS.join(" "));
    let chains = Vec::from_iter(chains.split_whitespace());
    let words = variable("STOPS_ROUNDS").unwrap_or_else(|| "all".into());
    let mut rounds = Vec::new();
    for chain in &chains {
        rounds.extend(
            words
                .split_whitespace()
                .flat_map(|word| select(chain, word)),
        );
    }
    let mut failed = play(rounds.into_iter());

    let first_seed = number("STOPS_SEED").unwrap_or(0);
    let seconds = number("STOPS_PAIR_SECONDS").unwrap_or(0);
    let began = Instant::now();
    let seeds = (first_seed..).take_while(|_| began.elapsed().as_secs() < seconds);
    failed.extend(play(seeds.map(|seed| seeded_pair(&chains, seed))));
    assert!(failed.is_empty(), "these rounds have failed: {failed:#?}");
}
