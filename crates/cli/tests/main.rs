//! Combines all integration tests of this crate into one program, so that they are linked only once
//! and tests that wait can run in parallel.

mod audit;
mod benchmark;
mod byzantine;
mod calls;
mod certs;
mod cluster;
mod command_line;
mod common;
mod configuration;
mod demo;
mod etcd;
mod ethereum;
mod flags;
mod gateway;
mod guards;
mod hardware;
mod hostile;
mod json_fields;
mod large;
mod load;
mod manual;
mod operator;
mod output;
mod pbft;
mod playground;
mod policy;
mod policy_changes;
mod reconcile;
mod remote;
mod requests;
mod restore;
mod rules;
mod setup;
mod sim;
mod spreadsheets;
