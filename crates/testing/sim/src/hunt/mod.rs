//! Runs schedules: a single one, or many until an invariant is violated.

mod many;
pub mod shrink;
mod tally;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_engine::PROTOCOL_VERSION;
use quorate_protocol::rules::RulesError;
use quorate_protocol::wire::{self, ChainTarget, PayloadEncoding};
use quorate_testkit::{Cluster, Options};

use crate::invariants;
use crate::plan::{ChainKind, Plan, Shape, draw};
use crate::world::happening::Invariant;
use crate::world::story::Story;
use crate::world::{Outcome, World};

pub use crate::world::panics::PANIC;
pub use many::{Hunt, many, many_by};
pub use tally::{Count, Found, Size, Tally, replay_command};

/// How many clusters a runner caches. A long run uses about 17,000 different ones.
const KEPT: usize = 256;

/// Runs plans. It caches clusters, because creating a cluster takes longer than running a ballot.
pub struct Runner {
    clusters: BTreeMap<String, Arc<Cluster>>,
    invariants: fn() -> Vec<Box<dyn Invariant>>,
}

impl Default for Runner {
    /// A runner that checks all invariants.
    fn default() -> Self {
        Self::watched_by(invariants::all)
    }
}

impl Runner {
    /// A runner that checks these invariants. They are created again for each plan.
    pub fn watched_by(invariants: fn() -> Vec<Box<dyn Invariant>>) -> Self {
        Self {
            clusters: BTreeMap::new(),
            invariants,
        }
    }

    /// Checks that a plan's rules are valid. Generated plans always pass, but a plan from a file
    /// must be checked before it is run.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn check(plan: &Plan) -> Result<(), RulesError> {
        let shape = &plan.shape;
        let options = options(plan);
        Cluster::try_with(shape.nodes, shape.threshold, options).map(|_| ())
    }

    /// Runs one plan to its end. A panic is reported as a failure.
    pub fn run(&mut self, plan: &Arc<Plan>) -> Outcome {
        self.world(plan, None).run().0
    }

    /// Runs one plan and tells its story.
    pub fn tell(&mut self, plan: &Arc<Plan>) -> (Outcome, Story) {
        let (outcome, story) = self.world(plan, Some(Story::default())).run();
        (outcome, story.unwrap_or_default())
    }

    /// Draws the plan of a seed and runs it.
    pub fn hunt(&mut self, seed: u64) -> Outcome {
        self.run(&Arc::new(draw::plan(seed)))
    }

    fn world(&mut self, plan: &Arc<Plan>, story: Option<Story>) -> World {
        let cluster = self.cluster(plan);
        let invariants = (self.invariants)();
        World::new(plan.clone(), cluster, invariants, story)
    }

    fn cluster(&mut self, plan: &Plan) -> Arc<Cluster> {
        let shape = &plan.shape;
        if self.clusters.len() >= KEPT {
            self.clusters.clear();
        }
        // The submitters are not part of the rules, and only two chains use confirmations.
        let ruled = Shape {
            submitters: 0,
            confirmations: match plan.chain {
                ChainKind::Ledger | ChainKind::Bitcoin => shape.confirmations,
                ChainKind::Safe | ChainKind::Cosmos | ChainKind::Solana => 0,
            },
            ..shape.clone()
        };
        let key = format!("{ruled:?} {:?} {}", plan.chain, plan.is_latest);
        let make = || Arc::new(Cluster::with(shape.nodes, shape.threshold, options(plan)));
        self.clusters.entry(key).or_insert_with(make).clone()
    }
}

fn options(plan: &Plan) -> Options {
    let shape = &plan.shape;
    let options = Options {
        first_protocol: if plan.is_latest { PROTOCOL_VERSION } else { 0 },
        name: "sim".into(),
        dissent: shape.dissent,
        silence: shape.silence,
        vote_timeout_ms: shape.vote_timeout_ms,
        settle_window_ms: shape.settle_window_ms,
        clock_skew_ms: shape.clock_skew_ms,
        chain: ChainTarget {
            kind: wire::ChainKind::Ledger.into(),
            chain_id: "sim".into(),
            account: "treasury".into(),
            destination: "vault".into(),
            encoding: PayloadEncoding::QuorateV1.into(),
            first_nonce: 7,
            confirmations: shape.confirmations,
            ..ChainTarget::default()
        },
    };
    match plan.chain {
        ChainKind::Ledger => options,
        ChainKind::Safe => options.ethereum(),
        ChainKind::Cosmos => options.cosmos(),
        ChainKind::Solana => options.solana(),
        ChainKind::Bitcoin => {
            let mut options = options.bitcoin();
            options.chain.confirmations = shape.confirmations;
            options
        }
    }
}
