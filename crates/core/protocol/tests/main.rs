//! Combines the integration tests of this crate into one program, which is built only once.

mod adversary;
mod ethereum;
mod state;
mod vectors;
