//! Tests what a wrong clock withholds, and that no clock shortens a delay or empties a limit.

use quorate_engine::policy::{Hold, Policy, Verdict};
use quorate_engine::{ClockReadings, Event, Now, Reject, Wait};
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::RequestAct::{Approve, Decline, Request};
use quorate_sim::plan::{Act, Disk};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, number, tx};

use crate::policy::{answer, limited, only, paid, say, three};

const DELAY_MS: u64 = 120_000;
const HOUR_MS: i64 = 3_600_000;

fn delaying() -> Policy {
    only(Verdict::Hold(Hold {
        approvers: [].into(),
        needed: 1,
        delay_ms: DELAY_MS,
        needs_passkeys: false,
    }))
}

/// Sets the clock of node 0 so far ahead of the true time.
fn set_clock(world: &mut ByHand, by_ms: i64) {
    world.act(Act::Clock {
        node: 0,
        by_ms,
        for_ms: 10_000_000,
    });
}

/// Node 0 reads the clocks of both its peers.
pub(crate) fn read_clocks(world: &mut ByHand) {
    let reading = Now {
        wall_ms: world.wall(),
        ..world.now(0)
    };
    let readings = [1, 2].map(|peer| (world.cluster.node_id(peer), reading));
    world.feed(0, Event::Clocks(ClockReadings(readings.into())));
}

/// Node 0 is down for a while, and starts with this clock and without readings.
fn restart(world: &mut ByHand, down_ms: u64, ahead_ms: i64) {
    world.kill(0);
    world.run(down_ms);
    set_clock(world, ahead_ms);
    world.store_away(true);
    world.restart(0);
    world.feed(0, Event::Clocks(ClockReadings::default()));
    world.store_away(false);
    world.until(|world| world.engine(0).is_in_service());
}

/// Begins the delay of a number at node 0, and returns the true time of that.
fn hold(world: &mut ByHand, number: u64) -> u64 {
    say(world, (0, "maker"), Request, number).unwrap();
    let began_ms = world.wall();
    say(world, (0, "ann"), Approve, number).unwrap();
    began_ms
}

#[track_caller]
fn assert_approved_at(world: &mut ByHand, number: u64, due_ms: u64) {
    world.until(|world| paid(world) > 0 || answer(world, 0, number) == Approve);
    let late_ms = world.wall().cast_signed() - due_ms.cast_signed();
    assert!((0..8_000).contains(&late_ms), "{late_ms} ms late");
}

#[test]
fn a_wrong_clock_withholds_approvals_and_votes_but_no_stop() {
    for ahead_ms in [-45_000, HOUR_MS] {
        let world = &mut three(&only(Verdict::Allow));
        read_clocks(world);
        for number in 1..=3 {
            say(world, (2, "maker"), Request, number).unwrap();
        }
        say(world, (0, "ann"), Approve, 1).unwrap();
        say(world, (0, "ann"), Approve, 2).unwrap();
        set_clock(world, ahead_ms);
        let refused = say(world, (0, "ann"), Approve, 3);
        assert!(matches!(
            refused,
            Err(Reject::Unavailable {
                reason: "NODE_CLOCK_OFF",
                ..
            })
        ));
        say(world, (0, "ann"), Decline, 1).unwrap();
        assert_eq!(answer(world, 0, 1), Decline);
        say(world, (1, "ben"), Approve, 1).unwrap();
        say(world, (1, "ben"), Approve, 2).unwrap();
        assert_eq!(paid(world), 0);
        set_clock(world, 0);
        world.run(60_000);
        assert_eq!(paid(world), 1);
    }
}

#[test]
fn a_jump_of_the_clock_changes_no_delay() {
    for ahead_ms in [HOUR_MS, -HOUR_MS] {
        let world = &mut three(&delaying());
        let began_ms = hold(world, 7);
        set_clock(world, ahead_ms);
        assert_approved_at(world, 7, began_ms + DELAY_MS);
    }
}

#[test]
fn a_delay_keeps_its_progress_but_gains_no_downtime_from_an_unconfirmed_clock() {
    let world = &mut three(&delaying());
    read_clocks(world);
    let began_ms = hold(world, 7);
    world.run(60_000);
    restart(world, 30_000, HOUR_MS);
    assert_approved_at(world, 7, began_ms + DELAY_MS + 30_000);
}

#[test]
fn confirmed_downtime_counts_only_for_the_delays_that_began_before_it() {
    let world = &mut three(&delaying());
    read_clocks(world);
    let earlier_ms = hold(world, 7);
    restart(world, 60_000, 0);
    let later_ms = hold(world, 8);
    read_clocks(world);
    assert_approved_at(world, 7, earlier_ms + DELAY_MS);
    assert_approved_at(world, 8, later_ms + DELAY_MS);
}

#[test]
fn the_correction_of_a_slow_clock_is_not_downtime() {
    let world = &mut three(&delaying());
    read_clocks(world);
    restart(world, 0, -HOUR_MS);
    let began_ms = hold(world, 7);
    restart(world, 0, 0);
    read_clocks(world);
    assert_approved_at(world, 7, began_ms + DELAY_MS);
}

#[test]
fn downtime_counts_at_once_in_a_cluster_of_one() {
    let world = &mut ByHand::new(Cluster::new(1, 1));
    world.set_policy(0, delaying());
    let began_ms = hold(world, 7);
    restart(world, 60_000, 0);
    assert_approved_at(world, 7, began_ms + DELAY_MS);
}

#[test]
fn an_unconfirmed_clock_does_not_empty_a_limit() {
    let world = &mut three(&limited());
    say(world, (2, "thief"), Request, 90).unwrap();
    world.until(|world| paid(world) == 1);
    say(world, (2, "thief"), Request, 91).unwrap();
    restart(world, 0, HOUR_MS);
    world.run(5_000);
    let waits = world
        .engine(0)
        .limit_ruling(world.wall(), &quorate_testkit::tx("91"));
    assert!(waits.is_some());
    set_clock(world, 0);
    world.until(|world| paid(world) == 2);
}

#[test]
fn a_payment_that_a_fast_clock_has_dated_leaves_the_limit_one_window_after_the_correction() {
    let world = &mut three(&limited());
    read_clocks(world);
    set_clock(world, HOUR_MS);
    say(world, (2, "maker"), Request, 90).unwrap();
    say(world, (2, "ben"), Approve, 90).unwrap();
    world.until(|world| paid(world) == 1);
    world.run(20_000);
    set_clock(world, 0);
    read_clocks(world);
    // Only the nodes with the limit approve this request, so it needs the vote of node 0.
    say(world, (2, "maker"), Request, 91).unwrap();
    world.run(60_000);
    assert_eq!(world.engine(0).usages()[0].paid(world.wall()), 90);
    assert_eq!(paid(world), 1);
    world.run(90_000);
    assert_eq!(paid(world), 2);
}

#[test]
fn a_quarantine_that_a_fast_clock_has_lengthened_begins_again_once_the_clock_is_confirmed() {
    let world = &mut three(&only(Verdict::Allow));
    let is_quarantined_after = |world: &mut ByHand, ms| {
        world.run(ms);
        world.engine(0).signing_stopped(world.now(0)).is_some()
    };
    world.crash(0, Disk::Lost);
    set_clock(world, 13 * HOUR_MS);
    world.restart(0);
    world.feed(0, Event::Clocks(ClockReadings::default()));
    assert!(is_quarantined_after(world, 3_000));
    set_clock(world, 0);
    assert!(is_quarantined_after(world, 60_000));
    read_clocks(world);
    // The usual wait is the vote timeout of 10 s plus four times the skew of 1 s.
    assert!(is_quarantined_after(world, 13_000));
    assert!(!is_quarantined_after(world, 2_000));
}

#[test]
fn an_idle_log_takes_its_time_back_when_all_clocks_are_corrected() {
    // The clocks are corrected together, or one after another.
    for apart_ms in [0, 25_000] {
        let mut world = ByHand::new(Cluster::new(4, 3));
        for node in 0..4 {
            world.act(Act::Clock {
                node,
                by_ms: 24 * HOUR_MS,
                for_ms: 60_000 + node as u64 * apart_ms,
            });
        }
        let pay = |world: &mut ByHand, id: &str| {
            for node in 0..4 {
                world.submit(node, &tx(id), number(1), Wait::Recorded);
            }
            world.until(|w| w.state(&tx(id)) == Some(BallotState::Confirmed));
        };
        world.run(20_000);
        pay(&mut world, "ahead");
        assert!(world.log().time_ms() > world.wall() + HOUR_MS as u64);
        world.run(60_000 + 3 * apart_ms);
        assert!(world.engine(0).log_is_ahead(world.now(0)).is_none());
        pay(&mut world, "corrected");
    }
}

#[test]
fn a_clock_that_goes_back_alone_costs_one_segment() {
    let mut world = ByHand::new(Cluster::new(4, 3));
    world.run(20_000);
    let segments = world.segments().len();
    let log_ms = world.log().time_ms();
    set_clock(&mut world, -HOUR_MS);
    for _ in 0..600 {
        world.run(100);
        assert!(world.segments().len() <= segments + 1);
    }
    assert_eq!(world.log().time_ms(), log_ms);
}
