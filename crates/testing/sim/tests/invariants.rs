//! Tests of the invariants themselves. They construct violations that a correct product never
//! causes in a schedule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::{Effect, StreamId, Ticket};
use quorate_protocol::statement::{self, DecisionBody, VoteBody};
use quorate_protocol::wire::{self, AbortReason, DissentPolicy, Reservation, SilencePolicy};
use quorate_protocol::{Choice, Domain, Value};
use quorate_sim::invariants::all;
use quorate_sim::invariants::parsed::{REMEMBERED, parse};
use quorate_sim::plan::{ChainKind, Noise, Plan, Shape};
use quorate_sim::world::World;
use quorate_sim::world::happening::{Happening, Invariant, Sort};
use quorate_testkit::{Cluster, NOW, number, tx};

fn world() -> (World, Arc<Cluster>) {
    let cluster = Arc::new(Cluster::new(4, 3));
    let plan = Plan {
        seed: 1,
        chain: ChainKind::Ledger,
        pbft: None,
        shape: Shape {
            nodes: 4,
            threshold: 3,
            dissent: DissentPolicy::Abort,
            silence: SilencePolicy::Mark,
            vote_timeout_ms: 2_000,
            settle_window_ms: 0,
            clock_skew_ms: 200,
            confirmations: 1,
            submitters: 4,
        },
        liars: BTreeMap::new(),
        noise: Noise::QUIET,
        steps: Vec::new(),
        calm_ms: 100,
        once_more: false,
        is_latest: false,
    };
    let world = World::new(Arc::new(plan), cluster.clone(), Vec::new(), None);
    (world, cluster)
}

fn named(name: &str) -> Box<dyn Invariant> {
    let found = all().into_iter().find(|invariant| invariant.name() == name);
    found.expect("an invariant of this name")
}

fn sign(domain: Domain, statement: Vec<u8>) -> Effect {
    let (generation, number) = (1, 1);
    Effect::Sign {
        ticket: Ticket { generation, number },
        key: statement::KeyRole::Node,
        domain,
        statement,
        approves: None,
    }
}

fn sees(invariant: &mut dyn Invariant, world: &World, effect: &Effect) -> Result<(), String> {
    invariant.sees(world, &Happening::Effect { place: 0, effect })
}

/// The names that an invariant's source code contains if it checks this sort of happening.
fn names_of(sort: Sort) -> Vec<String> {
    let (of, named): (_, &[&str]) = match sort {
        Sort::Frame => ("Event", &["Frame"]),
        Sort::Head => ("Event", &["Head"]),
        Sort::Seen => ("Event", &["Chain"]),
        Sort::Stream => ("Event", &["StreamUp", "StreamDown", "QueueFull", "Drained"]),
        Sort::OtherEvent => (
            "Event",
            &[
                "Submit",
                "Abandon",
                "Operate",
                "BadFrame",
                "Signed",
                "Kept",
                "Start",
                "Found",
                "Segments",
                "Written",
                "Destination",
                "Funding",
                "Screened",
                "RulesTried",
            ],
        ),
        Sort::Sign => ("Effect", &["Sign"]),
        Sort::Write => ("Effect", &["Write"]),
        Sort::Send => ("Effect", &["Send"]),
        Sort::AskChain => ("Effect", &["Chain"]),
        Sort::Believed => ("Effect", &["Believed"]),
        Sort::OtherEffect => (
            "Effect",
            &[
                "Persist", "Lookup", "ReadHead", "Close", "Admit", "Reach", "Answer", "Operated",
                "Message", "Alert", "PutBack", "Leave",
            ],
        ),
        _ => return vec![format!("Happening::{sort:?}")],
    };
    named.iter().map(|name| format!("{of}::{name}")).collect()
}

/// An invariant's source code, with the modules to which it passes happenings on.
fn source_of(name: &str) -> String {
    let read = |module: &str| {
        let path = format!("{}/src/invariants/{module}.rs", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).expect("a file named after the module")
    };
    let mut source = match name {
        "obeyed" => read(name) + &read("obeyed/trustee"),
        "paused" | "signed" => read(name) + &read("passes"),
        _ => read(name),
    };
    let imports = source
        .lines()
        .find(|line| line.starts_with("use super::gate::"));
    let imports = imports.unwrap_or_default().to_owned();
    for function in read("gate").split("\npub(super) fn ").skip(1) {
        let (function_name, _) = function.split_once('<').expect("a lifetime");
        if imports.contains(function_name) {
            source += function;
        }
    }
    source
}

#[test]
fn invariants_are_shown_what_they_judge() {
    let mut seen = BTreeSet::new();
    for invariant in all() {
        let name = invariant.name();
        assert!(seen.insert(name), "two invariants are called {name}");
        let source = source_of(name);
        assert!(source.contains(&format!("{name:?}")), "{name}");
        for sort in Sort::ALL {
            // As code names them: followed by their fields.
            let names = |what: &String| {
                let mut next = ["{", "(", " {"].iter();
                next.any(|next| source.contains(&format!("{what}{next}")))
            };
            let judged = names_of(*sort).iter().any(names);
            let shown = invariant.watches().contains(sort);
            assert_eq!(shown, judged, "{name} and {sort:?}");
        }
    }
    for (place, sort) in Sort::ALL.iter().enumerate() {
        assert_eq!(*sort as usize, place);
    }
}

#[test]
fn what_a_third_party_could_put_together_is_judged() {
    let (world, cluster) = world();
    let tx_id = tx("tx-0");
    let reservation = |nonce| Reservation {
        account: "treasury".into(),
        nonce,
        payload: b"x".to_vec(),
    };
    let decision = |i, value, nonce| {
        let value: Value = number(value);
        let signed = cluster.decision(i, &tx_id, &value, Some(&reservation(nonce)));
        sign(Domain::Decision, signed.statement)
    };
    let abort = |i| {
        let signed = cluster.abort(i, &tx_id, AbortReason::Timeout);
        sign(Domain::Abort, signed.statement)
    };
    // t decisions, and whatever else t members say last is too much.
    let last: [&dyn Fn(usize) -> Effect; 3] =
        [&abort, &|i| decision(i, 2, 7), &|i| decision(i, 1, 8)];
    for contradiction in last {
        let mut agreement = named("agreement");
        for i in 0..3 {
            assert_eq!(sees(&mut *agreement, &world, &decision(i, 1, 7)), Ok(()));
        }
        for i in 0..2 {
            assert_eq!(sees(&mut *agreement, &world, &contradiction(i)), Ok(()));
            // Twice is once.
            assert_eq!(sees(&mut *agreement, &world, &contradiction(i)), Ok(()));
        }
        assert!(sees(&mut *agreement, &world, &contradiction(2)).is_err());
    }
}

#[test]
fn two_choices_within_the_window_are_seen() {
    let (world, cluster) = world();
    let window = world.rules().vote_lifetime_ms();
    let says = |choice: u64, time_ms| {
        let choice = Choice::Value(number(choice));
        let vote = cluster.vote(0, &tx("tx-0"), choice, time_ms);
        let votes = vec![wire::TracedVote {
            vote: Some(vote),
            traceparent: String::new(),
        }];
        let batch = wire::Batch {
            votes,
            ..wire::Batch::default()
        };
        Effect::Send {
            stream: StreamId(1),
            frame: wire::Frame {
                body: Some(wire::frame::Body::Batch(batch)),
            },
        }
    };
    let mut guard = named("guard");
    assert_eq!(sees(&mut *guard, &world, &says(1, NOW)), Ok(()));
    assert_eq!(sees(&mut *guard, &world, &says(1, NOW + 5)), Ok(()));
    assert_eq!(
        sees(&mut *guard, &world, &says(2, NOW + 6 + window)),
        Ok(())
    );
    assert!(sees(&mut *guard, &world, &says(1, NOW + 7 + window)).is_err());
}

#[test]
fn what_is_remembered_is_what_is_parsed() {
    let cluster = Cluster::new(4, 3);
    for _ in 0..2 {
        for time_ms in 0..3 * REMEMBERED as u64 {
            let choice = Choice::Value(number(time_ms % 3));
            let vote = cluster.vote(time_ms as usize % 4, &tx("tx-0"), choice, time_ms);
            let bytes = &vote.statement;
            assert_eq!(parse::<VoteBody>(bytes), statement::parse(bytes));
            // Bytes that are no vote, and a vote that is taken for a decision.
            let cut = &bytes[..bytes.len() - 1];
            assert_eq!(parse::<VoteBody>(cut), statement::parse(cut));
            let other = parse::<DecisionBody>(bytes);
            assert_eq!(other, statement::parse(bytes));
        }
    }
}
