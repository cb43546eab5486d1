//! One file for each command of the lab.

pub(super) mod demo;
pub(super) mod dev;
pub(super) mod dev_act;
pub(super) mod sim;
pub(super) mod test_byzantine;
