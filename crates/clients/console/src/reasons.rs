//! The error reasons by which commands decide, so that a misspelt one does not compile.
//! Those that other programs use too are declared in the crate `protocol`.

pub use quorate_protocol::reasons::*;

/// The trustee has several accounts, and the command needs one.
pub const ACCOUNT_REQUIRED: &str = "ACCOUNT_REQUIRED";
/// The ballot takes no more votes.
pub const BALLOT_CLOSED: &str = "BALLOT_CLOSED";
/// The client has used up its quota.
pub const CLIENT_QUOTA: &str = "CLIENT_QUOTA";
/// The store of the replicated log is unavailable.
pub const COORDINATOR_UNAVAILABLE: &str = "COORDINATOR_UNAVAILABLE";
/// The node's disk is full.
pub const NO_ROOM: &str = "NO_ROOM";
/// The cluster has too much work.
pub const OVERLOADED: &str = "OVERLOADED";
/// The client calls too often.
pub const RATE_LIMITED: &str = "RATE_LIMITED";
/// Too many trustees are banned to reach the threshold.
pub const TOO_FEW_TRUSTEES: &str = "TOO_FEW_TRUSTEES";
/// The node serves another cluster than the call names.
pub const WRONG_CLUSTER: &str = "WRONG_CLUSTER";
