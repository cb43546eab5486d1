//! Combines the integration tests of this crate into one program, which is built only once.

mod ethereum;
mod hybrid;
mod vectors;
