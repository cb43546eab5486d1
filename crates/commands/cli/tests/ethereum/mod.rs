//! Tests payments on Ethereum with the commands that users run, and tests that the data of earlier
//! versions can be opened. The same trustees also run on the embedded ledger and without a chain.

mod adoption;
mod answers;
mod batches;
pub(crate) mod books;
mod bridge;
mod dev;
mod failing;
mod funds;
mod geth;
mod given_up;
mod independent;
mod invoices;
mod keystores;
mod no_chain;
mod owners;
mod polygon;
mod recover;
mod refusals;
mod repair;
mod rolling;
mod spreadsheet;
mod statement;
mod stored;
mod stored_ids;
pub(crate) mod team;
mod trustees;
mod watchers;

/// The code of a contract that reverts unless gas is free. That is so only in a simulation, so nodes
/// vote for a payment to it, which then fails on the chain.
const FAILS_UNFORESEEN: [u8; 10] = [0x3a, 0x15, 0x60, 8, 0x57, 0x5f, 0x5f, 0xfd, 0x5b, 0];
