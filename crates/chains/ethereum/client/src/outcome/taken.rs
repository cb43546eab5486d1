//! Verifies that an unexpected transaction has taken the nonce of an open ballot.
//!
//! That outcome makes the nodes sign the payment again, so a missing event is not enough. An
//! endpoint whose logs lag answers with an empty list, and would hide that the owners have rejected
//! the payment. The Safe logs one event for each nonce, so its nonces before and after some blocks
//! say how many events those blocks must have.

use serde_json::json;

use super::{Question, Reader, SURELY_OLDER};
use crate::account::{nonce_slot, number_in};
use crate::encoding::{Bytes, data, quantity};
use crate::events::RANGES;
use crate::follower::trail::Reading;
use crate::rpc::RpcError;

/// The first block whose events are counted, and the account's next nonce before that block.
struct Start {
    block: u64,
    nonce: u64,
}

impl Start {
    fn after(reading: Reading) -> Self {
        Self {
            block: reading.number + 1,
            nonce: reading.nonce,
        }
    }
}

impl Reader {
    /// Fails unless the nonce was used before the ballot opened, or the events of other transactions
    /// account for every nonce around it.
    pub(super) async fn verify_taken(&self, question: &Question) -> Result<(), RpcError> {
        let after = question.certain.after.unwrap_or(question.last);
        let before = question.certain.before;
        let near = before.filter(|before| after.number < before.number + RANGES[0]);
        // Where events are easy to count, block times that lag must not replace them.
        let margin = if near.is_some() { SURELY_OLDER } else { 0 };
        if question.is_younger_than(after.timestamp.saturating_add(margin)) {
            return Ok(());
        }
        let start = match near {
            Some(near) => Start::after(near),
            None => match self.start_of_ballot(question).await {
                // The zero may stand for a pruned state, and no logs could then explain all nonces.
                Ok(start) if start.nonce == 0 => before.map_or(start, Start::after),
                Ok(start) => start,
                Err(error) => Start::after(before.ok_or(error)?),
            },
        };
        if start.nonce > question.reservation.nonce {
            return self.verify_too_old(question, start.block - 1).await;
        }
        let blocks = start.block..=after.number;
        self.events.search(blocks.clone(), || None::<()>).await?;
        let logged = self.events.hashes_in(&blocks);
        let own = self.own_hashes(question);
        // If this search has only just found the event, the next reading uses it.
        if logged.iter().any(|hash| own.contains(hash)) {
            let why = "the logs have an event of this payment that the state does not confirm yet";
            return Err(RpcError::Unavailable(why.into()));
        }
        let others = logged.len() as u64;
        let used = after.nonce.saturating_sub(start.nonce);
        if others >= used {
            return Ok(());
        }
        self.events.forget(blocks).await;
        let hosts = Vec::from_iter(self.endpoints.servers().map(|server| server.to_string()));
        Err(RpcError::Unavailable(format!(
            "the logs of {} explain only {others} of the Safe's {used} transactions in blocks {} to \
             {}, so they lag or are incomplete",
            hosts.join(" and "),
            start.block,
            after.number
        )))
    }

    /// Fails unless a block is older than the ballot. The search for the ballot's first block only
    /// assumes that of a block whose header no endpoint has.
    async fn verify_too_old(&self, question: &Question, block: u64) -> Result<(), RpcError> {
        let header = self.required_header(block).await?;
        if question.is_younger_than(header.timestamp.0) {
            return Ok(());
        }
        Err(RpcError::Unavailable(format!(
            "its nonce was used by block {block}, and no endpoint has shown by which transaction"
        )))
    }

    /// Reads the state from before the ballot opened, for a node that did not watch the chain then.
    async fn start_of_ballot(&self, question: &Question) -> Result<Start, RpcError> {
        let block = *self.possible_blocks(question).await?.start();
        let Some(previous) = block.checked_sub(1) else {
            return Ok(Start { block, nonce: 0 });
        };
        let params = json!([
            self.safe.account.to_lower(),
            data(&nonce_slot()),
            quantity(previous)
        ]);
        let mut highest = None;
        let mut errors = Vec::new();
        for (_, answer) in self.endpoints.ask_each("eth_getStorageAt", params).await {
            match answer {
                // Some clients answer 0 for a state that they have pruned.
                Ok(Bytes(word)) => highest = highest.max(number_in(&word)),
                Err(error) => errors.push(error),
            }
        }
        let nonce = highest.ok_or_else(|| {
            RpcError::Unavailable(format!(
                "the logs cannot be verified without the Safe's state in block {previous}: {}",
                RpcError::combined(errors)
            ))
        })?;
        Ok(Start { block, nonce })
    }
}
