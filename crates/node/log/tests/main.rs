//! Combines the integration tests of this crate into one program, which is built only once.

mod conformance;
mod crash;
mod etcd;
mod etcd_faults;
mod pbft;
mod suite;
