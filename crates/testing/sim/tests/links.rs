//! Checks by counts what slow links and silent cuts cost a cluster of real engines and replicas.

use std::sync::Arc;

use quorate_engine::Event;
use quorate_sim::hunt::Runner;
use quorate_sim::world::World;
use quorate_sim::world::happening::{Happening, Invariant, Sort};
use quorate_testkit::Cluster;

/// The bytes that node4 receives, if it misses 300 ballots and returns on a link of this capacity.
fn bytes_to_catch_up(kbit_s: u64, value: &str) -> u64 {
    let mut script = format!(
        "nodes 4\nthreshold 3\npbft 2000\nlatest-protocol\ntimeout 5000\nnoise frame 50..50\ncalm 90000\n\
         at 2000 crash node4 after 0 kept down 20000\nat 2000 throttle node4 {kbit_s} for 90000\n"
    );
    for ballot in 0..300 {
        let at_ms = 3_000 + ballot / 30 * 1_000;
        for node in 1..=3 {
            script += &format!("at {at_ms} vote node{node} tx-{ballot} {value}\n");
        }
    }
    let outcome = Runner::default().run(&Arc::new(script.parse().expect("a script")));
    assert_eq!(outcome.failure, None);
    outcome.received[&3]
}

#[test]
fn catching_up_takes_hardly_more_bytes_on_a_slow_link() {
    for value in ["42".to_owned(), format!("0x{}", "5a".repeat(1_024))] {
        let fast = bytes_to_catch_up(1_000_000, &value);
        for kbit_s in [2_000, 512] {
            let slow = bytes_to_catch_up(kbit_s, &value);
            assert!(
                2 * slow <= 3 * fast,
                "{slow} bytes at {kbit_s} kbit/s, and {fast} on a fast link"
            );
        }
    }
}

/// Ends a run when an engine loses a stream.
struct StreamsStay;

impl Invariant for StreamsStay {
    fn name(&self) -> &'static str {
        "streams stay"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Stream]
    }

    fn sees(&mut self, _: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event {
                event: Event::StreamDown { .. },
                ..
            } => Err("a stream has ended".to_owned()),
            _ => Ok(()),
        }
    }
}

#[test]
fn a_silent_cut_is_noticed_after_fifteen_seconds() {
    for (for_ms, noticed_ms) in [(14_000, None), (20_000, Some(16_000))] {
        let script = format!(
            "nodes 3\nthreshold 2\ncalm 30000\nat 1000 partition node1 for {for_ms}\nat 1100 vote node1 tx-1 42"
        );
        let plan = Arc::new(script.parse().expect("a script"));
        let world = World::new(
            plan,
            Arc::new(Cluster::new(3, 2)),
            vec![Box::new(StreamsStay)],
            None,
        );
        assert_eq!(
            world.run().0.failure.map(|failure| failure.at_ms),
            noticed_ms
        );
    }
}
