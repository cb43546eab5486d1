//! This liar proposes bad attempts, and withholds its chain signatures from the log. It floods the log,
//! and chooses fees that are too low, too high, or acceptable to only some members. Its attempts need a
//! view of the chain, so the models in `world::multisig` make them.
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
