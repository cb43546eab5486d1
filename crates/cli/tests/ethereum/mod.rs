//! Payments on Ethereum as people make them, and stored clusters.

mod cluster;
mod dev;
mod geth;
mod hosts;
mod independent;
mod keystores;
mod owners;
mod refusals;
mod stored;
mod trustees;
