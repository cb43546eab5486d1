//! Tests that offline verification rejects the almost valid proofs, rules documents and statements
//! that an adversary could present.

mod bits;
mod canonical;
mod certificates;
mod chains;
mod kit;
mod opening;
mod other_proofs;
mod rules;
mod states;
