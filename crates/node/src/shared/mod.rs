//! What all rooms of a node use: the way to the engine, the clock, the rules in force.

pub(crate) mod beats;
pub(crate) mod clock;
pub(crate) mod faults;
pub(crate) mod mailbox;
pub(crate) mod network;
pub(crate) mod prewarm;
pub(crate) mod queue;
pub(crate) mod rules;
pub(crate) mod status;
