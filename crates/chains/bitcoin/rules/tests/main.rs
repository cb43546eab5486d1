//! Tests Bitcoin's pure part together with the replicated state.

mod accepting;
mod incidents;
mod notation;
mod rig;
mod signing;
