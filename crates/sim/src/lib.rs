//! A deterministic simulator that hunts: real engines, a pure state, a model chain, and
//! one seed that decides everything that goes wrong.

mod by_hand;
mod calls;
pub mod golden;
pub mod hunt;
pub mod invariants;
pub mod liars;
pub mod plan;
pub mod tx;
pub mod world;
