//! Tests for well-known mistakes in PBFT implementations. `tools/pbft-mutants` introduces each
//! mistake and checks that the test of the same name fails.

use quorate_pbft::Message;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::PbftPhase::{self, Commit, Prepare, ViewChange};
use quorate_protocol::wire::{PbftNewView, PbftViewChange, PbftVotes};

use crate::world::{World, head_of, vote_in};

fn is(message: &Message, phase: PbftPhase) -> bool {
    vote_in(message).is_some_and(|vote| vote.phase() == phase)
}

fn made_up(number: u64) -> Head {
    Head {
        number,
        digest: [7; 32],
    }
}

impl World {
    /// One member of four, for whom the test is all the others.
    fn around(member: usize) -> Self {
        let mut world = Self::new(4);
        (0..4)
            .filter(|it| *it != member)
            .for_each(|it| world.corrupt(it));
        world
    }

    fn vote(&mut self, by: usize, phase: PbftPhase, head: Head, to: &[usize]) {
        for at in to {
            self.hand(
                by,
                *at,
                Message::Votes(self.forge(&[by], phase, (0, 0), head)),
            );
        }
        self.run(10);
    }

    fn change(&self, by: usize, view: u64, lock: Option<&PbftVotes>) -> PbftVotes {
        let (lock_view, head) = lock.map_or((0, self.base()), |it| (it.view, head_of(it)));
        self.forge(&[by], ViewChange, (view, lock_view), head)
    }

    fn ask(&mut self, by: usize, at: usize, view: u64, lock: Option<PbftVotes>) {
        let vote = Some(self.change(by, view, lock.as_ref()));
        self.hand(by, at, Message::ViewChange(PbftViewChange { vote, lock }));
        self.run(0);
    }

    fn has_signed(&self, member: usize, phase: PbftPhase, view: u64, number: u64) -> bool {
        self.signed.contains_key(&(member, phase, view, number))
    }

    fn order(&mut self, at: usize, segments: usize) {
        assert!((0..segments).all(|_| self.orders(at, 100)));
    }
}

#[test]
fn quorum_of_six() {
    let mut world = World::new(6);
    world.corrupt(0);
    world.let_pass(|from, to, _| (from < 3) == (to < 3));
    for side in [&[1, 2][..], &[3, 4, 5]] {
        let head = world.propose(0, world.base(), side);
        world.vote(0, Commit, head, side);
    }
    assert_eq!([1, 3].map(|at| world.status(at).number), [0, 1]);
}

#[test]
fn tip_survives_view_change() {
    let mut world = World::new(4);
    // Only 0 delivers; the next primary has not even a lock.
    world.let_pass(|_, to, it| to != 1 && (to == 0 || !is(it, Commit)));
    world.submit(0);
    world.run(50);
    assert_eq!(world.log.len(), 1);
    world.stop(0);
    world.let_pass(|_, _, it| vote_in(it).is_none_or(|vote| vote.view > 0));
    assert!(world.orders(1, 5_000));
}

#[test]
fn a_new_view_below_the_tip_is_refused() {
    let mut world = World::around(3);
    let lock = world.forge(&[0, 1, 2], Prepare, (0, 0), made_up(1));
    for (tip, view) in [(None, 0), (Some(lock.clone()), 1)] {
        let changes = (0..3)
            .map(|by| world.change(by, 1, (by == 2).then_some(&lock)))
            .collect();
        let vote = Some(world.forge(
            &[1],
            Prepare,
            (1, 0),
            tip.as_ref().map_or(world.base(), head_of),
        ));
        world.hand(1, 3, Message::NewView(PbftNewView { vote, changes, tip }));
        assert_eq!(world.status(3).view, view);
    }
}

#[test]
fn later_view_wins() {
    let mut world = World::around(2);
    for (by, view, number) in [(0, 0, 5), (1, 1, 2)] {
        world.ask(
            by,
            2,
            2,
            Some(world.forge(&[0, 1, 3], Prepare, (view, 0), made_up(number))),
        );
    }
    assert!(world.has_signed(2, Prepare, 2, 2));
}

#[test]
fn tip_is_voted_again() {
    let mut world = World::new(4);
    world.let_pass(|_, _, it| !is(it, Commit) || vote_in(it).unwrap().view > 0);
    (0..9).for_each(|_| assert!(world.submit(0).is_some()));
    world.run(50);
    assert!(world.has_signed(1, Commit, 0, 8) && !world.has_signed(0, Prepare, 0, 9));
    assert!(world.orders(1, 3_000));
}

#[test]
fn no_commit_for_a_left_view() {
    let mut world = World::around(3);
    let head = world.propose(0, world.base(), &[3]);
    [0, 1].into_iter().for_each(|by| world.ask(by, 3, 1, None));
    [1, 2]
        .into_iter()
        .for_each(|by| world.vote(by, Prepare, head, &[3]));
    assert!(world.has_signed(3, ViewChange, 1, 0) && !world.has_signed(3, Commit, 0, 1));
}

#[test]
fn views_meet_again() {
    let mut world = World::new(4);
    world.stop(0);
    world.let_pass(|_, to, it| to == 3 || !is(it, ViewChange));
    world.submit(1);
    world.run(10_000);
    assert_eq!([1, 2, 3].map(|at| world.status(at).view), [1, 1, 2]);
    world.heal();
    assert!(world.orders(1, 10_000));
}

#[test]
fn split_by_primary() {
    let mut world = World::new(4);
    world.corrupt(0);
    world.propose(0, world.base(), &[1, 2]);
    world.propose(0, world.base(), &[3]);
    // Sooner than any timeout.
    assert!(world.orders(3, 1_000));
    assert!(world.has_signed(1, Commit, 0, 1) && world.convicted.contains(&0));
}

#[test]
fn bad_lock_is_ignored() {
    let mut world = World::new(4);
    world.corrupt(0);
    world.ask(
        0,
        1,
        1,
        Some(world.forge(&[0], Prepare, (0, 0), made_up(9))),
    );
    assert!(world.orders(2, 3_000));
}

#[test]
fn lone_changer_returns() {
    let mut world = World::new(4);
    world.let_pass(|from, _, it| from != 3 || !matches!(it, Message::Batch(_)));
    world.submit(3);
    world.run(3_000);
    world.heal();
    assert!(world.orders(1, 100) && world.status(3).summary.starts_with("changing to view 1"));
    world.run(61_000);
    assert!(world.status(3).active);
}

#[test]
fn new_view_during_fetch() {
    let mut world = World::new(4);
    world.stop(3);
    world.order(0, 50);
    world.stop(0);
    world.start(3);
    world.let_pass(|_, _, it| !matches!(it, Message::Headers(_)));
    world.submit(1);
    world.run(3_000);
    assert_eq!((world.status(3).number, world.status(3).view), (0, 1));
    // The primary's repeats would hide that it was dropped.
    world.let_pass(|_, _, it| !matches!(it, Message::NewView(_)));
    assert!(world.orders(1, 2_000));
    assert_eq!(world.status(1).view, 1);
}

#[test]
fn late_and_idle() {
    let mut world = World::new(4);
    world.stop(3);
    world.order(0, 250);
    world.run(5_000);
    world.start(3);
    world.run(1_000);
    assert_eq!(world.status(3).number, 250);
}

#[test]
fn kill_at_every_output() {
    for (victim, fuse) in (0..4).flat_map(|victim| (0..40).map(move |fuse| (victim, fuse))) {
        let mut world = World::new(4);
        world.machines[victim].fuse = Some(fuse);
        // No commit in the first view, and no peer that could remind it of what it has said.
        world.let_pass(|_, _, it| vote_in(it).is_none_or(|vote| vote.view > 0));
        for _ in 0..4 {
            world.submit(0);
            world.run(600);
        }
        assert!(
            world.orders((victim + 1) % 4, 20_000),
            "{victim} after {fuse}"
        );
        assert!(!world.status(victim).quiet);
    }
}

#[test]
fn old_backup_is_quiet() {
    let mut world = World::new(4);
    world.order(1, 1);
    let backup = world.machines[0].disk.clone();
    world.let_pass(|from, _, it| from == 0 || !is(it, Prepare));
    world.submit(0);
    world.run(300);
    world.machines[0].disk = backup;
    world.start(0);
    world.submit(0);
    world.run(600);
    assert!(world.status(0).quiet);
    world.heal();
    world.run(70_000);
    world.stop(3);
    assert!(world.status(0).active && world.orders(0, 100));
}

#[test]
fn lost_disk_with_unseen_votes_is_quiet() {
    // The seed decides whether the name of the new disk sorts before or after that of the old one.
    for seed in 0..8 {
        let mut world = World::of(quorate_testkit::Cluster::new(4, 4).into(), seed, 2_000);
        world.let_pass(|_, _, it| matches!(it, Message::Progress(_) | Message::Welcome(_)));
        world.submit(0);
        world.machines[0].disk = Default::default();
        (0..4).for_each(|at| world.start(at));
        world.submit(0);
        world.run(600);
        assert!((0..4).all(|at| world.status(at).quiet == (at == 0)));
    }
}

#[test]
fn registration_survives_a_power_cut() {
    let mut world = World::new(4);
    world.machines[0].disk = Default::default();
    (0..4).for_each(|at| world.start(at));
    world.run(600);
    assert!(world.status(0).quiet);
    world.run(70_000);
    world.start(0);
    world.run(600);
    assert!(world.status(0).active, "one loss makes it quiet only once");
}

#[test]
fn power_cut() {
    let mut world = World::new(4);
    world.let_pass(|_, _, it| !is(it, Commit));
    world.submit(1);
    world.run(50);
    (0..4).for_each(|at| world.start(at));
    world.heal();
    world.run(1_000);
    assert!((0..4).all(|at| world.status(at).number == 1));
}

#[test]
fn twins_vote_twice() {
    let mut world = World::around(3);
    let head = world.propose(0, world.base(), &[3]);
    world.vote(0, Commit, head, &[3, 3, 3]);
    for (by, number) in [([0, 0, 1], 0), ([0, 1, 2], 1)] {
        world.hand(0, 3, Message::Votes(world.forge(&by, Commit, (0, 0), head)));
        world.run(10);
        assert_eq!(world.status(3).number, number);
    }
    assert!(world.convicted.is_empty());
}

#[test]
fn first_vote_stays() {
    let mut world = World::around(3);
    let head = world.propose(0, world.base(), &[3]);
    world.vote(1, Commit, head, &[3]);
    let mut forged = world.forge(&[0], Commit, (0, 0), made_up(1));
    forged.signatures[0].member = 1;
    world.hand(0, 3, Message::Votes(forged));
    [0, 2]
        .into_iter()
        .for_each(|by| world.vote(by, Commit, head, &[3]));
    assert!(world.status(3).number == 1 && world.convicted.is_empty());
}

#[test]
fn far_future_flood() {
    let mut world = World::new(4);
    world.liars.insert(3);
    for far in (0..600).chain([u64::MAX - 1]) {
        for (view, number) in [(far, 1), (0, far)] {
            world.hand(
                3,
                0,
                Message::Votes(world.forge(&[3], Commit, (view, 0), made_up(number))),
            );
        }
        world.hand(
            3,
            0,
            Message::Batch(world.replica(3).seal(0, far.to_le_bytes().to_vec())),
        );
        world.ask(3, 0, far + 1, None);
    }
    assert!(world.replica(0).load() < 200 && world.orders(1, 1_000));
}

#[test]
fn left_out_batch() {
    let mut world = World::new(4);
    world.let_pass(|_, to, it| to != 0 || !matches!(it, Message::Batch(_)));
    let batch = world.submit(3).unwrap();
    for _ in 0..25 {
        world.submit(0);
        world.run(100);
    }
    assert!(world.machines[3].disk.ordered.contains(&batch[..]));
}

#[test]
fn timeouts_shrink_again() {
    let mut world = World::new(4);
    world.let_pass(|_, _, it| !is(it, Prepare));
    world.submit(0);
    world.run(15_000);
    world.heal();
    world.run(1_000);
    world.order(0, 300);
    assert_eq!(world.status(0).view, 3);
    world.stop(3);
    assert!(world.orders(0, 2_500));
}

#[test]
fn a_banned_member_leads_no_view_and_still_counts() {
    let mut world = World::new(4);
    world.stop(3);
    for replica in world
        .machines
        .iter_mut()
        .filter_map(|it| it.replica.as_mut())
    {
        replica.set_banned(&[0].into());
    }
    assert!(world.orders(2, 100));
    assert_eq!(world.status(2).view, 1);
}

#[test]
fn a_learner_follows_the_log_and_signs_nothing() {
    for is_quiet in [false, true] {
        let mut world = World::new(4);
        world.stop(3);
        world.order(0, 100);
        (world.machines[3].is_learner, world.machines[3].marked) = (true, is_quiet);
        world.start(3);
        // A peer that starts again asks every member for a signed welcome.
        world.start(1);
        assert!(world.orders(0, 5_000));
        assert_eq!(world.machines[3].disk.log, world.log);
        assert!(!world.replica(3).is_current());
    }
}
