//! Runs random schedules with f faulty members (Twins or scripted), partitions, message loss, power
//! cuts and old backups. Once the faults end, every honest member's batch must be ordered.
//!
//! `PBFT_SCHEDULES` sets the number of schedules, and `QUORATE_TEST_SEED` sets the first seed.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros)]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use quorate_pbft::{Message, quorum, tolerated};
use quorate_protocol::wire::{PbftNewView, PbftPhase, PbftViewChange, PbftVotes};
use quorate_testkit::Cluster;

use crate::world::{World, head_of, vote_in};

#[test]
fn no_fork_false_evidence_or_standstill() {
    let number = |name, or| std::env::var(name).map_or(or, |text| text.parse().unwrap());
    let (first, count): (u64, u64) = (
        number("QUORATE_TEST_SEED", 0),
        number("PBFT_SCHEDULES", 200),
    );
    let clusters = [1, 2, 3, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 5, 5, 6, 7]
        .map(|n| Arc::new(Cluster::new(n, n)));
    let mut sum = [0; 3];
    for seed in first..first + count {
        let cluster = clusters[seed as usize % clusters.len()].clone();
        let Ok(counts) = catch_unwind(AssertUnwindSafe(|| run(cluster, seed))) else {
            panic!(
                "replay: QUORATE_TEST_SEED={seed} PBFT_SCHEDULES=1 cargo test -p quorate-pbft schedule"
            );
        };
        sum = std::array::from_fn(|i| sum[i] + counts[i]);
    }
    let [segments, views, convicted] = sum;
    println!(
        "{count} schedules from seed {first}: {segments} segments, {views} views, {convicted} liars convicted"
    );
}

fn run(cluster: Arc<Cluster>, seed: u64) -> [usize; 3] {
    let (n, mut rng) = (cluster.n(), fastrand::Rng::with_seed(!seed));
    let mut world = World::of(cluster, seed, rng.u64(10..300));
    for liar in rng.choose_multiple(0..n, tolerated(n)) {
        if rng.u8(..8) > 0 {
            world.liars.insert(liar);
            if rng.bool() {
                world.add(liar);
            }
        }
    }
    world.run(300);
    world.most_delay_ms = [1, 2, 5, 40][rng.usize(..4)];
    let (machines, victim, restores) = (world.machines.len(), rng.usize(..n), rng.u8(..4) == 0);
    let (mut backup, mut restored) = (Default::default(), false);
    let steps = rng.usize(10..70) * if rng.u8(..64) == 0 { 12 } else { 1 };
    for _ in 0..steps {
        let at = rng.usize(..machines);
        match rng.u8(..32) {
            0..8 => drop(world.submit(at)),
            8..12 => hurt(&mut world),
            12 => world.heal(),
            13 if rng.bool() => world.stop(at),
            14 => world.start(at),
            15 => world.machines[at].fuse = Some(rng.usize(..12)),
            16 if restores => backup = world.machines[victim].disk.clone(),
            17 if restores => {
                (
                    world.machines[victim].disk,
                    world.machines[victim].marked,
                    restored,
                ) = (backup.clone(), true, true);
                world.start(victim);
            }
            18 => world.run(rng.u64(..700)),
            _ => drop(lie(&mut world)),
        }
        world.run(rng.u64(..world.timeout_ms / 3));
    }
    world.heal();
    world.most_delay_ms = 2;
    for at in 0..machines {
        world.machines[at].fuse = None;
        match world.liars.contains(&world.machines[at].member) && rng.bool() {
            true => world.stop(at),
            false if world.machines[at].replica.is_none() => world.start(at),
            false => {}
        }
    }
    let honest: Vec<_> = (0..n).filter(|it| !world.liars.contains(it)).collect();
    // A lost disk counts among the f.
    if world.liars.len() + usize::from(restored) <= tolerated(n) {
        let goes_on = world.orders(*rng.choice(&honest).unwrap(), 120_000);
        let tell = |at: &usize| (*at, world.status(*at).number, world.status(*at).summary);
        assert!(
            goes_on,
            "a standstill: {:?}",
            honest.iter().map(tell).collect::<Vec<_>>()
        );
    }
    [
        world.log.len(),
        world.status(honest[0]).view as usize,
        world.convicted.len(),
    ]
}

/// Splits the machines in two, for one phase or for all but the heartbeats or for all; and loses some.
fn hurt(world: &mut World) {
    let mut rng = world.rng.fork();
    let (sides, what, loss, one_way) = (
        rng.u16(..),
        rng.i32(1..7),
        [0, 0, 5, 30][rng.usize(..4)],
        rng.bool(),
    );
    world.let_pass(move |from, to, message| {
        let apart = if one_way {
            sides >> to & 1 == 1
        } else {
            (sides >> from ^ sides >> to) & 1 == 1
        };
        let is_hit = match what {
            1..4 => vote_in(message).is_some_and(|vote| vote.phase == what),
            4..6 => !matches!(message, Message::Progress(_)),
            _ => true,
        };
        !(apart && is_hit) && rng.u8(..100) >= loss
    });
}

/// Any certificate that the liars can make from what was sent.
fn certificate(world: &mut World, below_view: u64) -> Option<PbftVotes> {
    let vote = vote_in(world.rng.choice(world.seen.iter().rev().take(30))?)?;
    let has_signed = |it: &usize| {
        world.liars.contains(it)
            || world
                .signed
                .get(&(*it, vote.phase(), vote.view, vote.number))
                == Some(&vote.digest)
    };
    let needed = quorum(world.cluster.n());
    let by: Vec<_> = (0..world.cluster.n())
        .filter(has_signed)
        .take(needed)
        .collect();
    (by.len() == needed && vote.view < below_view && vote.phase() != PbftPhase::ViewChange)
        .then(|| world.forge(&by, vote.phase(), (vote.view, 0), head_of(vote)))
}

fn any_change(world: &mut World, liar: usize, view: u64) -> PbftViewChange {
    let lock = certificate(world, view);
    let (lock_view, head) = lock
        .as_ref()
        .map_or((0, world.base()), |it| (it.view, head_of(it)));
    PbftViewChange {
        vote: Some(world.forge(&[liar], PbftPhase::ViewChange, (view, lock_view), head)),
        lock,
    }
}

/// Tells some machines anything that the liars' keys allow.
fn lie(world: &mut World) -> Option<()> {
    let (n, liar) = (world.cluster.n(), *world.rng.choice(&world.liars)?);
    let to: Vec<_> = (0..n).filter(|_| world.rng.bool()).collect();
    let recent = vote_in(world.rng.choice(world.seen.iter().rev().take(8))?)?.clone();
    let (view, head, leads) = (
        recent.view,
        head_of(&recent),
        recent.view as usize % n == liar,
    );
    let message = match world.rng.u8(..8) {
        0..4 if leads && recent.phase() == PbftPhase::ViewChange => {
            let asked = world.seen.iter().filter_map(|it| match it {
                Message::ViewChange(it) if it.vote.as_ref()?.view == view => Some(it.clone()),
                _ => None,
            });
            let mut asked: Vec<_> = asked.collect();
            asked.push(any_change(world, liar, view));
            let mut asked = world.rng.choose_multiple(asked, quorum(n));
            asked.sort_by_key(|it| it.vote.as_ref().map(|vote| vote.signatures[0].member));
            let tip = world.rng.choice(&asked)?.lock.clone();
            let head = tip.as_ref().map_or(world.base(), head_of);
            let vote = Some(world.forge(&[liar], PbftPhase::Prepare, (view, 0), head));
            Message::NewView(PbftNewView {
                vote,
                changes: asked.into_iter().filter_map(|it| it.vote).collect(),
                tip,
            })
        }
        0..4 if leads => {
            let head = world.propose(view, head, &to);
            Message::Votes(world.forge(&[liar], PbftPhase::Commit, (view, 0), head))
        }
        0..5 => Message::Votes(world.forge(&[liar], recent.phase(), (view, 0), head)),
        5 => Message::Votes(certificate(world, u64::MAX)?),
        6 => {
            let view = view + world.rng.u64(..3);
            Message::ViewChange(any_change(world, liar, view))
        }
        _ => world.rng.choice(&world.seen)?.clone(),
    };
    to.into_iter()
        .for_each(|at| world.hand(liar, at, message.clone()));
    Some(())
}
