//! Runs a cluster on this machine for `dev`, `demo` and `test-byzantine`. This module creates the
//! cluster's files, runs its nodes as tasks or as separate processes, and tells clients how to
//! reach them.

mod btcd;
mod build;
mod certificates;
mod chain;
mod clean;
mod cluster;
pub(crate) mod company;
mod devnet;
mod etcd;
mod ethereum;
mod layout;
mod payments;
mod ports;
mod process;
mod ready;
mod tool;

pub(crate) use build::{Plan, check_not_running};
pub(crate) use chain::{Fork, LocalChain, Software};
pub(crate) use clean::clean;
pub(crate) use cluster::{Cluster, Mode};
pub(crate) use etcd::LocalEtcd;
pub(crate) use layout::{Layout, NodeLayout};
pub(crate) use payments::{INVOICES, THIEF};
pub(crate) use ready::{Ready, ReadyNode};
