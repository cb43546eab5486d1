//! The command-line arguments and entry points of the lab's commands, one module each.

mod accounts;
pub(super) mod demo;
pub(super) mod dev;
pub(super) mod dev_act;
pub(super) mod sim;
pub(super) mod test_byzantine;
mod welcome;
