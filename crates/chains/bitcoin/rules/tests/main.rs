//! Tests Bitcoin's pure part together with the replicated state.

mod accepting;
mod bidding;
mod incidents;
mod notation;
mod rig;
mod shaping;
mod signing;
