//! Holds what all other modules of the node use, such as the mailbox of the engine, the
//! clock and the rules in force.

pub mod beats;
pub mod clock;
pub mod disk;
pub mod faults;
pub mod human;
pub mod key_files;
pub mod keys;
pub mod locks;
pub mod mailbox;
pub mod network;
pub mod pace;
pub mod pages;
pub mod prewarm;
pub mod queue;
pub mod restored;
pub mod rules;
pub mod status;
pub mod ticks;
