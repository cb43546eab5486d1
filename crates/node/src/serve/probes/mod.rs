//! Serves `/health`, `/ready` and `/metrics`, and runs the checks that these endpoints
//! report.

pub(crate) mod http;
pub(crate) mod monitor;
pub(crate) mod sample;
