//! The logic of one trustee, as a pure state machine. An [`Engine`] takes events and returns
//! effects. It uses no clock, randomness, I/O or async, so the real node and the simulator run the
//! same code.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod api;
mod engine;
pub mod gossip;
pub mod policy;
pub mod signals;

pub use crate::gossip::Counts as MeshCounts;
pub use api::*;
pub use engine::replacements;
pub use engine::{
    ClaimedIds, Config, Demands, DoubtedRequest, Engine, Holder, Holding, Load, OwedVote,
    PROTOCOL_MIN, PROTOCOL_VERSION, SimulationRequest, StoredVetoes,
};
