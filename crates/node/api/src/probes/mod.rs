//! Serves `/health`, `/ready` and `/metrics`, and runs the checks that these endpoints
//! report.

mod disk;
pub(crate) mod http;
pub(crate) mod monitor;
mod progress;
pub(crate) mod sample;
pub(crate) mod tasks;
