//! What operators do with a node's files and stores, without its process.

pub mod audit;
pub mod backup;
pub mod proofs;
pub mod reconcile;
