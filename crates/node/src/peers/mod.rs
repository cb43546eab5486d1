//! What a node has to do with other nodes.

pub(crate) mod certificates;
pub(crate) mod clocks;
pub mod exchange;
pub mod pbft;
