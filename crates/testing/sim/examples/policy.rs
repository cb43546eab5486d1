//! Measures what a policy with 10,000 payees and 100 rules adds to a vote in the engine. Only the
//! last rule matches, and each earlier one must search all payees. The second figure also has a rule
//! that needs the anomaly signals, with a full baseline. `make bench ONLY=policy` runs this.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use quorate_engine::policy::{Policy, Rule, Scope, Verdict};
use quorate_engine::signals::Habits;
use quorate_engine::{Event, LoadedPolicy, Wait};
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_protocol::payment::Address;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, Options, data, tx};

const VOTES: usize = 100;
const ROUNDS: usize = 15;

fn main() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut address = move || ChainAddress(std::array::from_fn(|_| rng.u8(..)));
    let payees: Arc<BTreeSet<_>> = Arc::new((0..10_000).map(|_| address()).collect());
    let list = payees.iter().map(|it| Address::canonical(&it.to_string()));
    let list: Arc<BTreeSet<_>> = Arc::new(list.collect());
    let any = Rule {
        name: "any".into(),
        verdict: Verdict::Allow,
        ..Rule::default()
    };
    let listed = Rule {
        scope: Scope {
            payees: Some(vec![list.clone()]),
            ..Scope::default()
        },
        ..any.clone()
    };
    let plain = Policy {
        rules: [vec![listed; 99], vec![any.clone()]].concat(),
        ..Policy::default()
    };
    let mut wary = plain.clone();
    wary.rules[0] = Rule {
        signals: Some(["UNUSUAL_AMOUNT".to_owned()].into()),
        ..any
    };

    let mut world = ByHand::watched_by(
        Cluster::with(1, 1, Options::default().ethereum()),
        Vec::new(),
    );
    world.start(0);
    world.run(1_000);
    // Returns the microseconds for one vote, from its arrival until the engine has had it signed.
    let mut measure = |policy: Option<&Policy>| {
        let known = Arc::new(list.iter().cloned().collect());
        world.feed(
            0,
            Event::LoadedPolicy(LoadedPolicy {
                policy: Ok(policy.cloned().map(Arc::new)),
                known,
                ..LoadedPolicy::default()
            }),
        );
        let votes = [(); VOTES].map(|()| {
            let to = address();
            let call = Call {
                to,
                amount: Amount(1 + u128::from(to.0[5])),
                data: Vec::new(),
                again: None,
            };
            (tx(&to.to_lower()), data(&call.to_value()))
        });
        let (signed, began) = (world.seen().signed.len(), Instant::now());
        let calls = votes.map(|(tx_id, value)| world.submit(0, &tx_id, value, Wait::Confirmed));
        world.until(|world| world.seen().signed.len() >= signed + VOTES);
        let took = began.elapsed();
        world.until(|world| {
            calls
                .iter()
                .rev()
                .all(|it| world.seen().answers.contains_key(it))
        });
        assert!(calls.iter().all(|it| world.answer(*it).is_ok()));
        took.as_secs_f64() * 1e6 / VOTES as f64
    };
    for _ in 0..Habits::RECENT / VOTES {
        measure(None);
    }
    let rounds = [(); ROUNDS].map(|()| [None, Some(&plain), Some(&wary)].map(&mut measure));
    for (at, name) in [
        (1, "10,000 payees and 100 rules"),
        (2, "the same with anomaly signals"),
    ] {
        let mut added = rounds.map(|round| round[at] - round[0]);
        added.sort_by(f64::total_cmp);
        println!(
            "{name}: {:.1} µs more for a vote (median of {ROUNDS} alternating rounds)",
            added[ROUNDS / 2]
        );
    }
}
