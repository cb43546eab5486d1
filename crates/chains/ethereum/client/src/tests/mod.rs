//! Groups the tests of the Ethereum backend and their fixtures.

mod anvil;
mod evidence;
mod follower;
mod geth;
mod lists;
mod majority;
mod networks;
mod node;
mod rig;
mod rpc;
mod tls;
