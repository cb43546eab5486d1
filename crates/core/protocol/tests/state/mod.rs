//! Tests the state through its public interface: every row of the table of moves, every operation,
//! and the invariants of any sequence of operations.

mod log;
mod members;
mod operations;
mod properties;
mod rows;
mod support;
mod view;
