//! Tests when a lost disk leads to a quarantine, and how a change of the vote timeout affects it.

use quorate_engine::{OperatorAct, Wait};
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::digest_of;
use quorate_sim::plan::Disk;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, Options, tx};

fn with_timeout(ms: u64) -> ByHand {
    let mut world = ByHand::new(Cluster::with(
        4,
        3,
        Options::default().times(ms, 100, 1_000),
    ));
    world.run(1_000);
    world
}

fn change_timeout(world: &mut ByHand, ms: u64) {
    let rules = world.log().rules().clone();
    let mut settings = rules.settings();
    settings.vote_timeout_ms = ms;
    let document = rules.amended(rules.records(), 3, settings);
    let (value, epoch) = (rules_value(digest_of(&document)), rules.epoch() + 1);
    world.operate(1, OperatorAct::Propose { document });
    world.run(1_000);
    for i in 1..4 {
        world.submit(
            i,
            &tx(&format!("rules:{epoch}:1")),
            value.clone(),
            Wait::Recorded,
        );
    }
    world.until(|w| w.engine(0).state().rules().epoch() == epoch);
    world.connect_all();
    world.run(1_000);
}

fn lose_disk(world: &mut ByHand) {
    world.crash(0, Disk::Lost);
    world.restart(0);
}

fn is_quarantined_after(world: &mut ByHand, ms: u64) -> bool {
    world.run(ms);
    world.engine(0).signing_stopped(world.now(0)).is_some()
}

#[test]
fn a_shorter_timeout_does_not_shorten_the_quarantine() {
    let mut world = with_timeout(5_000);
    change_timeout(&mut world, 60_000);
    change_timeout(&mut world, 5_000);
    lose_disk(&mut world);
    assert!(is_quarantined_after(&mut world, 63_000));
    assert!(!is_quarantined_after(&mut world, 3_000));
}

#[test]
fn a_longer_timeout_extends_a_quarantine_that_has_begun() {
    let mut world = with_timeout(10_000);
    lose_disk(&mut world);
    change_timeout(&mut world, 60_000);
    assert!(is_quarantined_after(&mut world, 55_000));
    assert!(!is_quarantined_after(&mut world, 10_000));
}

#[test]
fn a_new_journal_that_has_taken_the_generation_of_the_lost_one_is_quarantined() {
    for has_voted in [true, false] {
        let mut world = with_timeout(5_000);
        if has_voted {
            world.submit(0, &tx("old"), quorate_testkit::number(1), Wait::Recorded);
            world.run(60_000);
        }
        // Without a vote, this is a first start that has crashed before it read its own boot.
        world.crash(0, Disk::Lost);
        world.journal_mut(0).durable.generation = 1;
        world.restart(0);
        assert_eq!(is_quarantined_after(&mut world, 1_000), has_voted);
        assert!(!is_quarantined_after(&mut world, 10_000));
    }
}
