//! The pure state from outside: every row of the table, every operation, and what
//! must hold for any sequence of them.

mod log;
mod members;
mod operations;
mod properties;
mod rows;
mod support;
mod view;
