//! Takes this trustee's votes from its clients into the replicated log, and signs how each ballot
//! ends.

pub(super) mod admission;
pub(super) mod clients;
pub(super) mod consequences;
pub(super) mod direct;
pub(super) mod evaluate;
mod line;
pub(super) mod outcomes;
pub(super) mod own_vote;
pub(super) mod spreading;
pub(super) mod views;
