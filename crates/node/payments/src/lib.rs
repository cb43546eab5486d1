//! Checks payments for a node, and knows its trustee's policy and people.
//!
//! This is the code that an auditor must read to trust that a vote is what the trustee's people have
//! approved. Start reading at [`services::Services`]. Each module imports only those below it in this
//! table.
//!
//! | module | code belongs there when it |
//! |---|---|
//! | `services` | puts the modules below together, and starts their tasks |
//! | `policy` | reads the policy file, runs its watchers and callbacks, lets people add payees, or reports what the policy did |
//! | `people` | knows the trustee's people: their passkeys, their sessions and the challenges that they sign |
//! | `payments` | describes or checks a payment or a new account: the address book, reviews, the matching of rows, funds, the screening of automatic approvals, and notifications |
//!
//! This crate must not sign or send. It reports its checks to the engine, which decides.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod payments;
pub mod people;
pub mod policy;
pub mod services;
