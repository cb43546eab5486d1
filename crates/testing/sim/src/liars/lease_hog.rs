//! This liar takes its turn to deliver and then delivers nothing. Its engine is honest, but the
//! world drops its deliveries ([`super::Beside::Idler`]). The liar itself adds nothing.
//!
//! Expected result: the next node in turn delivers, and the transaction is executed once. Doing
//! nothing is not punished.

use super::{Cue, Liar, Lie, Stage};

/// The liar that never delivers.
#[derive(Debug, Default)]
pub(super) struct LeaseHog;

impl Liar for LeaseHog {
    fn cue(&mut self, _: &Stage<'_>, _: Cue<'_>) -> Vec<Lie> {
        Vec::new()
    }
}
