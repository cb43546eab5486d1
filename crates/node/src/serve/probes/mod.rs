//! `/health`, `/ready` and `/metrics`, and the looks at the whole node that answer them.

pub(crate) mod http;
pub(crate) mod monitor;
pub(crate) mod sample;
