//! A deterministic simulator for Quorate. It runs the real engines against a simulated network,
//! store, chain and clock, injects faults and Byzantine trustees, and checks invariants.
//!
//! A [`plan::Plan`] describes one run, called a schedule, and is generated from a seed or read from
//! a script. A [`hunt::Runner`] runs it. The same plan always gives the same result, so every
//! failure can be replayed. See `docs/design/simulator.md` for how to use the simulator.
//!
//! The binary `quorate-node` must not link this crate, because its signatures are fake.

mod by_hand;
mod calls;
pub mod golden;
pub mod hunt;
pub mod invariants;
pub mod liars;
pub mod pacing;
pub mod plan;
pub mod tx;
pub mod world;
