//! Payments on Ethereum as people make them, and stored clusters.

mod dev;
mod owners;
mod stored;
mod trustees;
