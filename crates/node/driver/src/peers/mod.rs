//! Handles communication with other nodes: Exchange and PBFT streams, TLS certificates, and
//! the comparison of clocks.

mod backoff;
pub mod certificates;
pub mod clocks;
pub mod dialler;
pub mod exchange;
pub(crate) mod failures;
pub mod pbft;
