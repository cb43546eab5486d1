//! Starts real, disposable servers for tests.
//!
//! Each server takes a free port, writes its log output to a file, and stops when the test process
//! exits for any reason. If a server is not installed, the test fails and says what to install,
//! because a skipped test proves nothing.

mod anvil;
mod bitcoin_node;
mod bitcoin_proxy;
mod certificates;
mod collector;
mod devnet_node;
mod environment;
pub mod etcd;
mod geth;
mod ground;
mod misbehaving;
mod moto;
mod ports;
mod postgres;
pub mod provider;
mod proxy;
mod relay;
mod router;
mod softhsm;

use crate::http;

pub use anvil::{Anvil, AnvilOptions, Blocks, Refusal, Wallet};
pub use bitcoin_node::Bitcoin;
pub use bitcoin_proxy::BitcoinProxy;
pub use certificates::{Certificates, Issued};
pub use collector::{Collector, Received};
pub use devnet_node::DevnetNode;
pub use environment::{use_usual_umask, usual_command};
pub use etcd::Etcd;
pub use geth::{Fork, Geth};
pub use misbehaving::{Complaint, Misbehaving, Misbehaviour, Profile, Sending, Transaction};
pub use moto::Moto;
pub use ports::{free_listener, free_port, listen_again, stop_listening};
pub use postgres::{Database, Durability, Postgres};
pub use proxy::{Proxy, Way};
pub use relay::Relay;
pub use softhsm::{SoftHsm, TokenFault};
