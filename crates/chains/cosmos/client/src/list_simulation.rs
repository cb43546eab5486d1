//! Simulates many payments as the messages of one transaction.
//!
//! A send only takes money from the account, so it cannot help a later one to pass. It can make a
//! later one fail, so a payment that has failed after others is tried again as the first.

use quorate_chain::rpc::{Meaning, RpcError};
use quorate_cosmos_rules::Transaction;
use quorate_protocol::Rules;

use crate::rpc::Node;

/// The most payments in one request.
const TOGETHER: usize = 100;

/// After so many failures in a row, the rest is left to the single simulations that they would need anyway.
const FAILURES: usize = 3;

/// The position of the message that has failed. All before it have succeeded.
fn failed_message(log: &str) -> Option<usize> {
    let (_, rest) = log.split_once("message index: ")?;
    rest.split_once(':')?.0.parse().ok()
}

impl Node {
    /// Whether each payment is seen to succeed.
    pub(crate) async fn passing(
        &self,
        rules: &Rules,
        payments: &[Transaction],
    ) -> Result<Vec<bool>, RpcError> {
        let mut passed = Vec::new();
        let mut most = TOGETHER;
        while passed.len() < payments.len() && !passed.ends_with(&[false; FAILURES]) {
            let rest = &payments[passed.len()..];
            let part = &rest[..most.min(rest.len())];
            // A transaction has one memo, and the chain limits its length.
            let memos = part.iter().map(|payment| &payment.memo);
            let first = Transaction {
                memo: memos
                    .max_by_key(|memo| memo.len())
                    .cloned()
                    .unwrap_or_default(),
                ..part[0].clone()
            };
            let failed = match self.simulate_with(rules, first, &part[1..]).await {
                Ok(Ok(_)) => {
                    passed.extend(part.iter().map(|_| true));
                    continue;
                }
                Ok(Err(log)) => failed_message(&log).filter(|at| *at < part.len()),
                Err(why) if part.len() > 1 && why.meaning() == Some(Meaning::NotUnderstood) => None,
                Err(why) => return Err(why),
            };
            match failed {
                Some(0) => passed.push(false),
                Some(at) => passed.extend(part[..at].iter().map(|_| true)),
                None if part.len() == 1 => passed.push(false),
                // The transaction may be too large for the endpoint, or take too much gas.
                None => most = part.len().div_ceil(4),
            }
        }
        passed.resize(payments.len(), false);
        Ok(passed)
    }
}
