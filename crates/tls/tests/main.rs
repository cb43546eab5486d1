//! One program for all tests of this crate: it is linked once, and tests that wait do so side
//! by side.

mod common;
mod hostile_crowds;
mod hostile_names;
mod live;
mod openssl;
mod refused;
