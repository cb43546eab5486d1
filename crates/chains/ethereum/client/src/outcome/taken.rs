//! Verifies that an unexpected transaction has taken the nonce of an open ballot.
//!
//! That outcome makes the nodes sign the payment again, so a missing event is not enough. An
//! endpoint whose logs lag answers with an empty list, and would hide that the owners have rejected
//! the payment. The Safe logs one event for each nonce, so its nonces before and after some blocks
//! say how many events those blocks must have.

use super::{Question, Reader};
use crate::account;
use crate::encoding::quantity;
use crate::rpc::RpcError;

/// The first block whose events are counted, and the account's next nonce before that block.
struct Start {
    block: u64,
    nonce: u64,
}

impl Reader {
    /// Fails unless the nonce was used before the ballot opened, or the events of other transactions
    /// account for every nonce around it.
    pub(super) async fn verify_taken(&self, question: &Question) -> Result<(), RpcError> {
        let after = question.certain.after.unwrap_or(question.last);
        let opened = question.opened_seconds();
        if opened.is_some_and(|opened| after.timestamp < opened) {
            return Ok(());
        }
        let start = self.start(question).await?;
        if start.nonce > question.reservation.nonce {
            return self.verify_too_old(question, start.block - 1).await;
        }
        let blocks = start.block..=after.number;
        self.events.search(blocks.clone(), || None::<()>).await?;
        let logged = self.events.hashes_in(&blocks);
        let own = self.own_hashes(question);
        let others = logged.iter().filter(|hash| !own.contains(hash)).count();
        let used = after.nonce.saturating_sub(start.nonce);
        // A further query may just have found the payment's event, which the next reading will use.
        if others == logged.len() && others as u64 >= used {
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
        if question
            .opened_seconds()
            .is_some_and(|opened| header.timestamp.0 < opened)
        {
            return Ok(());
        }
        Err(RpcError::Unavailable(format!(
            "its nonce was used by block {block}, and no endpoint has shown by which transaction"
        )))
    }

    /// Begins after this node's last reading with the nonce unused. A node that has started later has
    /// no such reading, and needs the state from before the ballot opened.
    async fn start(&self, question: &Question) -> Result<Start, RpcError> {
        if let Some(before) = question.certain.before {
            return Ok(Start {
                block: before.number + 1,
                nonce: before.nonce,
            });
        }
        let block = *self.possible_blocks(question).await?.start();
        let Some(previous) = block.checked_sub(1) else {
            return Ok(Start { block, nonce: 0 });
        };
        let nonce = account::nonce(&self.endpoints, &self.safe.account, &quantity(previous)).await;
        let nonce = nonce.map_err(|error| {
            RpcError::Unavailable(format!(
                "its logs cannot be verified without the Safe's state in block {previous}: {}",
                error.advised()
            ))
        })?;
        Ok(Start { block, nonce })
    }
}
