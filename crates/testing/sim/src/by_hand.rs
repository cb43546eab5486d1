//! Constructors for the usual worlds that tests control step by step, without a plan.

use quorate_testkit::Cluster;

use crate::invariants;
use crate::world::hand::ByHand;

/// The invariants that can be checked without a plan that names the liars and the clients' votes.
const WATCHED: [&str; 8] = [
    "agreement",
    "threshold",
    "once",
    "guard",
    "verdicts",
    "committed",
    "finished",
    "table",
];

impl ByHand {
    /// All nodes started, connected and in service.
    pub fn new(cluster: Cluster) -> Self {
        let n = cluster.n();
        let mut world = Self::silent(cluster);
        (0..n).for_each(|i| world.start(i));
        world.until(|world| (0..n).all(|i| world.engine(i).is_in_service()));
        world.connect_all();
        world.run(50);
        world
    }

    /// No node started.
    pub fn silent(cluster: Cluster) -> Self {
        let mut watched = invariants::all();
        watched.retain(|invariant| WATCHED.contains(&invariant.name()));
        Self::watched_by(cluster, watched)
    }
}
