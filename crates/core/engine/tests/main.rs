//! All tests of this crate are in one binary, so that it is linked once and slow tests run in
//! parallel.

mod addresses;
mod approvals;
mod batches;
mod chain;
mod clocks;
mod crash;
mod decide;
mod endings;
mod gate;
mod gossip_network;
mod gossip_peers;
mod history;
mod lies;
mod losses;
mod mesh;
mod operator;
mod overdue;
mod overload;
mod pacing;
mod pauses;
mod policy;
mod pressure;
mod recorded;
mod released;
mod revivals;
mod settings;
mod slow;
mod stops;
mod traffic;
mod vetoes;
mod watched;

use quorate_engine::Effect;
use quorate_protocol::Domain;
use quorate_sim::plan::Act;
use quorate_sim::world::hand::Fate;

/// The chain loses all that a test has sent.
const UNDO_ALL: Act = Act::Reorganise {
    depth: 1_000,
    drop: true,
};

fn signs(effect: &Effect, what: Domain) -> bool {
    matches!(effect, Effect::Sign { domain, .. } if *domain == what)
}

/// Every signature takes so many milliseconds longer.
fn slow_keys(ms: u64) -> impl Fn(usize, &Effect) -> Fate {
    move |_, effect| Fate::Late(ms).when(matches!(effect, Effect::Sign { .. }))
}
