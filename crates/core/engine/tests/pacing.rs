//! Counts what distant and overloaded clusters write, and how long they take in simulated time.

use quorate_engine::{Effect, Event, OperatorAct, Wait};
use quorate_protocol::Domain;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct;
use quorate_sim::pacing::{Load, distant_cluster};
use quorate_sim::world::hand::{ByHand, Fate};
use quorate_testkit::{Cluster, Options, number, tx};

use crate::signs;

fn writer_of(world: &ByHand) -> usize {
    (0..world.cluster.n())
        .find(|node| world.engine(*node).writes())
        .unwrap()
}

fn request(world: &mut ByHand, node: usize, id: &str) {
    let said = RequestBody::new(
        RequestAct::Request,
        tx(id),
        number(7),
        world.wall() + 3_600_000,
    );
    world.operate(node, OperatorAct::Request(said, "ann".into()));
}

#[test]
fn ten_distant_nodes_carry_a_thousand_ballots_a_second_and_write_each_statement_once() {
    let load = Load {
        rate: 1_000,
        ballots: 1_500,
    };
    let counts = load.run(&mut distant_cluster(10, 50), |_, _| {});
    assert!(counts.p99_ms < 1_500, "{counts:?}");
    assert!(counts.batches < 35, "{counts:?}");
    assert_eq!([counts.votes, counts.decisions], [15_000, 10_500]);
}

#[test]
fn an_overloaded_cluster_slows_its_clients_down_writes_nothing_twice_and_recovers() {
    let world = &mut distant_cluster(8, 5);
    world.noise().store_ms = (400, 400);
    let mut most_in_progress = 0;
    let burst = Load {
        rate: 2_000,
        ballots: 1_200,
    }
    .run(world, |world, _| {
        most_in_progress = most_in_progress.max(world.engine(1).in_progress());
    });
    // The votes wait for their turn, and none is refused and repeated.
    assert!(burst.p99_ms > 4_000 && burst.retries == 0, "{burst:?}");
    assert!(most_in_progress <= 520, "{most_in_progress}");
    assert!(burst.votes <= 1_200 * 8 * 105 / 100, "{burst:?}");
    world.noise().store_ms = (1, 1);
    let calm = Load {
        rate: 20,
        ballots: 60,
    }
    .run(world, |_, _| {});
    assert!(calm.p99_ms < 1_000, "{calm:?}");
}

#[test]
fn a_turn_evaluates_each_transaction_once() {
    let world = &mut distant_cluster(4, 5);
    for id in ["a", "b"] {
        let call = world.submit(0, &tx(id), number(1), Wait::Recorded);
        world.until(|w| w.seen().answers.contains_key(&call));
    }
    let mut evaluations = |gathered| {
        world.noise().gathered = gathered;
        let before = world.engine(0).load().evaluations;
        for id in ["a", "b", "a", "b", "a"] {
            world.submit(0, &tx(id), number(1), Wait::Recorded);
        }
        world.run(0);
        world.feed(0, Event::Tick);
        world.engine(0).load().evaluations - before
    };
    assert_eq!(evaluations(0), 5);
    assert_eq!(evaluations(1_000), 2);
}

#[test]
fn a_slow_node_key_makes_the_writer_repeat_nothing() {
    let world = &mut distant_cluster(8, 50);
    world.meddle(|_, effect| Fate::Late(70).when(signs(effect, Domain::Batch)));
    let counts = Load {
        rate: 200,
        ballots: 400,
    }
    .run(world, |_, _| {});
    assert_eq!(counts.votes, 400 * 8, "{counts:?}");
}

#[test]
fn a_wide_window_gives_a_writer_that_hangs_no_more_time() {
    let world = &mut distant_cluster(8, 50);
    let writer = writer_of(world);
    let counts = Load {
        rate: 800,
        ballots: 800,
    }
    .run(world, |world, now_ms| {
        if now_ms == 800 {
            world.meddle(move |node, effect| {
                Fate::Fails(3_600_000)
                    .when(node == writer && matches!(effect, Effect::Write { .. }))
            });
        }
    });
    assert!(counts.took_ms < 15_000, "{counts:?}");
}

/// Has the nodes take turns at making requests under load, and returns the longest time that one took.
fn slowest_request_ms(world: &mut ByHand) -> u64 {
    let mut waiting = Vec::new();
    let mut slowest_ms = 0;
    let counts = Load {
        rate: 100,
        ballots: 400,
    }
    .run(world, |world, now_ms| {
        if (500..3_500).contains(&now_ms) && now_ms.is_multiple_of(50) {
            let node = (now_ms / 50) as usize % world.cluster.n();
            request(world, node, &format!("at-{now_ms}"));
            waiting.push(now_ms);
        }
        waiting.retain(|at_ms| world.log().requested(&tx(&format!("at-{at_ms}"))).is_none());
        slowest_ms = slowest_ms.max(waiting.first().map_or(0, |at_ms| now_ms - at_ms));
    });
    assert_eq!(counts.votes, 400 * 10, "{counts:?}");
    slowest_ms
}

#[test]
fn a_busy_writer_does_not_delay_what_trustees_say_about_requests_in_pbft() {
    let slowest_ms = slowest_request_ms(&mut distant_cluster(10, 50));
    assert!(slowest_ms < 300, "{slowest_ms}");
}

#[test]
fn a_busy_writer_carries_the_requests_of_nodes_that_lose_every_race_for_the_store() {
    let options = Options::default().times(300_000, 100, 30_000);
    let world = &mut ByHand::new(Cluster::with(10, 7, options));
    world.until(|world| world.log().protocol() >= 9);
    world.run(3_000);
    world.noise().store_ms = (10, 10);
    let writer = writer_of(world);
    world.meddle(move |node, effect| {
        Fate::Late(200).when(node != writer && signs(effect, Domain::Batch))
    });
    let slowest_ms = slowest_request_ms(world);
    assert!(slowest_ms < 300, "{slowest_ms}");
}

#[test]
fn thousands_of_requests_leave_room_for_votes() {
    let world = &mut distant_cluster(4, 50);
    let writer = writer_of(world);
    for count in 0..8_000 {
        request(world, writer, &format!("row-{count}"));
    }
    let vote = world.submit(
        writer,
        &tx("vote"),
        number(1),
        quorate_engine::Wait::Recorded,
    );
    world.until(|world| world.seen().answers.contains_key(&vote));
    assert!(world.log().requests().count() < 4_000);
    world.run(3_000);
    assert_eq!(world.log().requests().count(), 8_000);
}
