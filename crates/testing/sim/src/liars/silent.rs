//! This liar sends nothing at all (SILENT_FAILURE, row 15).
//!
//! Expected result: the other trustees decide without it. After the deadline it is marked and loses
//! reputation, unless more than N − t members are absent. It is banned only if the silence policy
//! says so.

use super::{Cue, Liar, Lie, Stage};

/// Hears everything and says nothing.
#[derive(Debug, Default)]
pub(super) struct Silent;

impl Liar for Silent {
    fn cue(&mut self, _: &Stage<'_>, _: Cue<'_>) -> Vec<Lie> {
        Vec::new()
    }
}
