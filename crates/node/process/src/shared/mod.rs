//! Holds what all other modules of the node use, such as the mailbox of the engine, the
//! clock and the rules in force.

pub(crate) mod beats;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod faults;
pub(crate) mod human;
pub(crate) mod key_files;
pub(crate) mod keys;
pub(crate) mod locks;
pub(crate) mod mailbox;
pub(crate) mod network;
pub(crate) mod pace;
pub(crate) mod pages;
pub(crate) mod prewarm;
pub(crate) mod queue;
pub(crate) mod restored;
pub(crate) mod rules;
pub(crate) mod status;
pub(crate) mod ticks;
