//! Defines the faults that tests, `quorate demo` and `quorate dev` inject into a node. They
//! can be set only through the library, so no configuration can turn them on.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_engine::Effect;
use tokio::sync::watch;

use crate::shared::beats::Loop;
use crate::shared::network::Network;

/// What becomes of an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is carried out.
    Go,
    /// The node crashes before it: nothing after this point happens, nothing is
    /// flushed, nobody is told.
    Crash,
}

/// Decides about each effect before it is carried out.
pub type OnEffect = Arc<dyn Fn(&Effect) -> Fate + Send + Sync>;

/// Stops loops of a node, and lets them go on.
#[derive(Clone, Debug)]
pub struct Freezer(watch::Sender<BTreeSet<Loop>>);

impl Default for Freezer {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeSet::new()))
    }
}

impl Freezer {
    /// Stops a loop at its next iteration.
    pub fn freeze(&self, which: Loop) {
        self.0.send_modify(|frozen| {
            frozen.insert(which);
        });
    }

    /// Lets a frozen loop continue.
    pub fn thaw(&self, which: Loop) {
        self.0.send_modify(|frozen| {
            frozen.remove(&which);
        });
    }

    async fn pass(&self, which: Loop) {
        let mut changes = self.0.subscribe();
        // The sender is `self`: it lives as long as this.
        let _ = changes.wait_for(|frozen| !frozen.contains(&which)).await;
    }
}

/// The faults of one node; the default is none.
#[derive(Clone, Default)]
pub struct Faults {
    /// Asked before each effect.
    pub on_effect: Option<OnEffect>,
    /// Consulted by each loop in every iteration.
    pub freezer: Option<Freezer>,
    /// The node's wall clock is so many milliseconds ahead; behind, if negative.
    pub clock_ahead_ms: i64,
    /// A simulated network between the node, its peers and the log's store.
    pub network: Option<Network>,
    /// The node votes for any new account and signs its handover, as a dishonest trustee's would.
    pub skips_destinations: bool,
    /// The node sees at most so many free bytes on its disks.
    pub free_bytes: Option<Arc<AtomicU64>>,
}

impl Faults {
    /// A node that crashes before the first effect that `is_it` picks.
    pub fn crash_before(is_it: impl Fn(&Effect) -> bool + Send + Sync + 'static) -> Self {
        Self {
            on_effect: Some(Arc::new(move |effect| match is_it(effect) {
                true => Fate::Crash,
                false => Fate::Go,
            })),
            ..Self::default()
        }
    }

    /// Waits while the loop is frozen.
    pub async fn pass(&self, which: Loop) {
        if let Some(freezer) = &self.freezer {
            freezer.pass(which).await;
        }
    }

    /// Whether a test wants the node to crash before this effect.
    pub fn crashes(&self, effect: &Effect) -> bool {
        self.on_effect
            .as_ref()
            .is_some_and(|decide| decide(effect) == Fate::Crash)
    }
}

impl fmt::Debug for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Faults")
            .field("on_effect", &self.on_effect.is_some())
            .field("freezer", &self.freezer)
            .field("clock_ahead_ms", &self.clock_ahead_ms)
            .field("network", &self.network)
            .field("skips_destinations", &self.skips_destinations)
            .field("free_bytes", &self.free_bytes)
            .finish()
    }
}
