//! Real servers for tests, thrown away afterwards. Each takes a free port, writes its
//! log to a file, and dies with the test process, however that ends. A machine
//! without the server fails the test and is told what to install: a test that was
//! skipped has shown nothing.

mod anvil;
mod certificates;
mod collector;
pub mod etcd;
mod geth;
mod ground;
mod http;
mod misbehaving;
mod ports;
mod postgres;
mod proxy;

pub use anvil::{Anvil, AnvilOptions, Blocks, Refusal, Wallet};
pub use certificates::{Certificates, Issued};
pub use collector::{Collector, Received};
pub use etcd::Etcd;
pub use geth::{Fork, Geth};
pub use misbehaving::{Complaint, Misbehaving, Misbehaviour, Profile, Sending, Transaction};
pub use ports::{free_listener, free_port, listen_again, stop_listening};
pub use postgres::{Database, Durability, Postgres};
pub use proxy::{Proxy, Way};
