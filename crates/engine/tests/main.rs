//! One program for all tests of this crate: it is linked once, and tests that wait do so side
//! by side.

mod addresses;
mod approvals;
mod chain;
mod crash;
mod decide;
mod gossip_network;
mod gossip_peers;
mod lies;
mod mesh;
mod operator;
mod recorded;
mod slow;
mod world;
