//! One program for all tests of this crate: it is linked once, and tests that wait do so side
//! by side.

mod corpus;
mod documented;
mod golden;
mod large;
mod liars;
mod seeds;
mod shrink;
mod text;
