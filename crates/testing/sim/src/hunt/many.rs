//! Runs many schedules in parallel. The result of a schedule depends only on its seed, so the
//! number of threads affects only the speed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::plan::draw::{self, Family};
use crate::plan::{ChainKind, Plan};
use crate::world::Outcome;

use super::{Runner, Tally};

/// Which schedules to run, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hunt {
    /// The first seed. The others follow it by one each.
    pub base: u64,
    /// How many schedules at most. Seeds that are passed over do not count.
    pub schedules: u64,
    /// Run only this family. If `None`, each seed chooses its family.
    pub family: Option<Family>,
    /// Run only seeds that pay on this kind of chain, and skip the others.
    pub chain: Option<ChainKind>,
    /// Only seeds whose schedule has so many members, from 1 to [`draw::MOST_NODES`];
    /// the others are passed over.
    pub nodes: Option<usize>,
    /// How many threads, at least 1.
    pub threads: usize,
    /// Continue after a failure. Otherwise the run stops at the first failing seed and reports only
    /// that seed.
    pub keep_going: bool,
}

impl Hunt {
    /// Whether the schedule of this seed matches the filters.
    pub fn wants(&self, seed: u64) -> bool {
        let family = self.family.unwrap_or_else(|| draw::family(seed));
        self.chain
            .is_none_or(|chain| chain == draw::chain(seed, family))
            && self.nodes.is_none_or(|nodes| nodes == draw::nodes(seed))
    }
}

/// Runs the schedules. After each one, `going` receives the tally and returns whether to continue,
/// so the caller handles time limits and progress. Schedules that have started always finish.
pub fn many(hunt: &Hunt, going: &(dyn Fn(&Tally) -> bool + Sync)) -> Tally {
    many_by(hunt, going, &|| {
        let mut runner = Runner::default();
        move |plan: &Arc<Plan>| runner.run(plan)
    })
}

/// The same with another way to run a plan, made once for each thread.
pub fn many_by<R: FnMut(&Arc<Plan>) -> Outcome>(
    hunt: &Hunt,
    going: &(dyn Fn(&Tally) -> bool + Sync),
    runner: &(dyn Fn() -> R + Sync),
) -> Tally {
    let shared = Shared {
        hunt,
        going,
        next: Mutex::new(Next {
            number: 0,
            seed: hunt.base,
        }),
        // As many as are to be run; less once it is to end.
        end: AtomicU64::new(hunt.schedules),
        tally: Mutex::default(),
    };
    std::thread::scope(|scope| {
        for _ in 0..hunt.threads.max(1) {
            scope.spawn(|| shared.work(runner()));
        }
    });
    let mut tally = std::mem::take(&mut *shared.tally.lock());
    tally.failures.sort_by_key(|found| found.after);
    if !hunt.keep_going {
        // Seeds are handed out in order, and every seed before a failing one is run. The first
        // failure is therefore the same for any number of threads.
        tally.failures.truncate(1);
    }
    tally
}

struct Shared<'a> {
    hunt: &'a Hunt,
    going: &'a (dyn Fn(&Tally) -> bool + Sync),
    next: Mutex<Next>,
    end: AtomicU64,
    tally: Mutex<Tally>,
}

/// What is given out next.
struct Next {
    /// How many schedules were given out before it.
    number: u64,
    /// It, or a seed before it that is to be passed over.
    seed: u64,
}

impl Shared<'_> {
    fn work(&self, mut run: impl FnMut(&Arc<Plan>) -> Outcome) {
        loop {
            let Some((number, seed)) = self.next() else {
                return;
            };
            let family = self.hunt.family.unwrap_or_else(|| draw::family(seed));
            let plan = Arc::new(draw::of_family(seed, family));
            let outcome = run(&plan);
            let failed = outcome.failure.is_some();
            let mut tally = self.tally.lock();
            tally.add(number.saturating_add(1), family, &plan, outcome);
            if failed && !self.hunt.keep_going {
                // Earlier ones are still run: one of them may be the first to fail.
                self.end.fetch_min(number, Ordering::Relaxed);
            }
            if !(self.going)(&tally) {
                self.end.store(0, Ordering::Relaxed);
            }
        }
    }

    /// The number and the seed of the next schedule, unless there is none.
    fn next(&self) -> Option<(u64, u64)> {
        let mut next = self.next.lock();
        let number = next.number;
        if number >= self.end.load(Ordering::Relaxed) {
            return None;
        }
        while !self.hunt.wants(next.seed) {
            next.seed = next.seed.wrapping_add(1);
        }
        let seed = next.seed;
        next.number += 1;
        next.seed = seed.wrapping_add(1);
        Some((number, seed))
    }
}
