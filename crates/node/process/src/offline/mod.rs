//! Implements the operator commands that work on a node's files and stores directly,
//! without calling the node: backup, reconciliation and audit checks.

pub mod audit;
pub mod backup;
pub mod proofs;
pub mod reconcile;
pub mod repair;
