//! All integration tests of this crate are in one binary, so that it is linked only once and the
//! tests run in parallel.

mod corpus;
mod documented;
mod fees;
mod golden;
mod hunt;
mod invariants;
mod large;
mod liars;
mod links;
mod pbft;
mod seeds;
mod shrink;
mod signers;
mod text;
