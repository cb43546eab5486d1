//! This liar takes every submission lease that it can get and then submits nothing. Its engine is
//! honest, but the world drops its submissions ([`super::Beside::Idler`]). The liar itself adds
//! nothing.
//!
//! Expected result: a lease is only advisory, so another node submits after 60 s, and the
//! transaction is sent once. Holding a lease is not punished.

use super::{Cue, Liar, Lie, Stage};

/// The liar that holds leases without using them.
#[derive(Debug, Default)]
pub(super) struct LeaseHog;

impl Liar for LeaseHog {
    fn cue(&mut self, _: &Stage<'_>, _: Cue<'_>) -> Vec<Lie> {
        Vec::new()
    }
}
