//! On Bitcoin, this liar proposes bad attempts and publishes no chain signature. It floods the log,
//! inflates fees, understates inputs, splits batches, names wrong anchors, and chooses fees that only
//! some members accept. Its attempts need a view of the chain, so `world::bitcoin` makes them.
//!
//! Expected result: honest nodes sign only acceptable attempts, and propose their own if need be.
//! The log accepts only the liar's quota. A bad attempt is not punished.

use super::{Cue, Liar, Lie, Stage};

/// The liar that proposes bad attempts.
#[derive(Debug, Default)]
pub(super) struct Spoiler;

impl Liar for Spoiler {
    fn cue(&mut self, _: &Stage<'_>, _: Cue<'_>) -> Vec<Lie> {
        Vec::new()
    }
}
