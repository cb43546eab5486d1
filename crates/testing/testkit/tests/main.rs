//! Combines the integration tests of this crate into one program, which is built only once.

mod anvil;
mod etcd;
mod misbehaving;
mod proxy;
mod solana;
