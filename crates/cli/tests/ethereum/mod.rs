//! Tests payments on Ethereum with the commands that users run, and tests that the data of earlier
//! versions can be opened.

mod answers;
mod cluster;
mod dev;
mod geth;
mod hosts;
mod independent;
mod keystores;
mod owners;
mod refusals;
mod rolling;
mod stored;
mod trustees;
