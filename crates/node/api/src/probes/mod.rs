//! Serves `/health`, `/ready` and `/metrics`, and runs the checks that these endpoints
//! report.

mod account;
mod alarm;
mod disk;
mod engine;
mod expiry;
mod funds;
pub(crate) mod http;
pub(crate) mod monitor;
mod progress;
pub(crate) mod sample;
mod stores;
pub(crate) mod tasks;
mod trustees;
