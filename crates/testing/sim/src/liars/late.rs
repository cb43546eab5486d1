//! This liar sends everything that an honest trustee sends, but several seconds late (rows 14 and
//! 15). The world delays its engine ([`super::Beside::LateEngine`]), and the liar itself adds
//! nothing.
//!
//! Expected result: its votes count while the ballot is open, are recorded as late after the
//! reservation, and are not recorded once they are too old. If it misses the deadline, it is marked
//! as silent. A late statement never changes a decided ballot.

use super::{Cue, Liar, Lie, Stage};

/// The delay in milliseconds. It is below the 10 s timeout of a handshake, because the liar could
/// otherwise never open a stream.
pub(super) const LATE_MS: u64 = 7_000;

/// The liar that is always late.
#[derive(Debug, Default)]
pub(super) struct Late;

impl Liar for Late {
    fn cue(&mut self, _: &Stage<'_>, _: Cue<'_>) -> Vec<Lie> {
        Vec::new()
    }
}
