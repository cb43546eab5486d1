//! Combines all integration tests of this crate into one binary, so that they are linked once and
//! slow tests run in parallel.

mod common;
mod hostile_crowds;
mod hostile_names;
mod live;
#[cfg(target_os = "linux")]
mod networks;
mod openssl;
mod refused;
mod revocations;
