//! Combines all integration tests of this crate into one program, so that it is linked once
//! and tests that wait can run in parallel.

mod alerts;
mod bad_input;
mod certificates;
mod collected;
mod common;
mod compaction;
mod decide;
mod discovery;
mod etcd;
mod health;
mod hostile_bytes;
mod hostile_clock;
mod hostile_disk;
mod hostile_floods;
mod hostile_quota;
mod hostile_slow;
mod hostile_store;
mod hostile_twins;
mod killed;
mod metrics;
mod notify;
mod operator;
mod overload;
mod payments;
mod pbft;
mod people;
mod policy;
mod postgres;
mod reconcile;
mod restart;
mod roles;
mod snapshots;
mod streams;
mod submit_stream;
mod traces;
