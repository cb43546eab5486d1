//! Combines the integration tests of this crate into one program, which is built only once.

mod documented;
mod log_events;
mod queries;
