//! Tests payments on Ethereum with the commands that users run, and tests that the data of earlier
//! versions can be opened. The same trustees also run on the embedded ledger and without a chain.

mod adoption;
mod answers;
mod batches;
mod books;
mod bridge;
mod dev;
mod funds;
mod geth;
mod independent;
mod invoices;
mod keystores;
mod no_chain;
mod owners;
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
