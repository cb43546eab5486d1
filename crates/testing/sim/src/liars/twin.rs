//! This liar is one trustee's keys on two machines with independent sign guards. The world runs two
//! honest engines with the same keys ([`super::Beside::Twins`]), and the liar itself adds nothing.
//!
//! Expected result: the engine that sees the newer boot generation stops signing and raises an
//! alert. Until then, two clients can make the engines sign two values, which is ordinary
//! DOUBLE_VOTING.

use super::{Cue, Liar, Lie, Stage};

/// The liar that runs on two machines.
#[derive(Debug, Default)]
pub(super) struct Twin;

impl Liar for Twin {
    fn cue(&mut self, _: &Stage<'_>, _: Cue<'_>) -> Vec<Lie> {
        Vec::new()
    }
}
