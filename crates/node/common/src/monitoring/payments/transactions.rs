//! Finds the transaction that carried a payment. On Ethereum, trustees sign only the Safe's own
//! hash, which no block explorer knows, so each node reads the transaction's hash from its
//! endpoints.

use std::time::Duration;

use quorate_audit::AuditStore;
use quorate_chain::{ChainTransaction, TroubleKind};
use quorate_protocol::wire::{Ballot, BallotState};

use super::PaymentReports;

/// How long an answer to a client waits for the hash.
const ANSWER: Duration = Duration::from_secs(2);

/// The pause between two writes to the audit record.
const EVERY: Duration = Duration::from_millis(500);

/// How many hashes are kept in memory while the audit record does not take them.
const KEPT: usize = 100_000;

impl PaymentReports {
    /// Why no confirmed payment is certain at present. The replicated log corrects them only after t
    /// operators have checked their endpoints.
    pub fn doubt(&self) -> Option<&'static str> {
        let mut troubles = self.chain.report()?.troubles.into_iter();
        troubles.any(|it| it.kind == TroubleKind::FinalityBroken).then_some(
"A block that was final has changed, so confirmed payments may have been undone. Do not \
             rely on them or repeat them until operators have followed `quorate doctor`.")
    }

    /// Adds the transaction's hash, and a link to it, to a ballot that has ended on the chain. A
    /// confirmed ballot also gets [`Self::doubt`] as its advice. The endpoints are asked unless the
    /// transaction is `stored`.
    pub async fn add_transaction(&self, ballot: &mut Ballot, stored: Option<ChainTransaction>) {
        if ballot.state() == BallotState::Confirmed
            && let Some(doubt) = self.doubt()
        {
            ballot.advice = doubt.to_owned();
        }
        // The result of a payment marker names no block.
        let has_ended = self.has_attempts && ballot.state() != BallotState::Submitted;
        let Some(submission) = ballot
            .submission
            .as_mut()
            .filter(|it| it.block_number > 0 || has_ended)
        else {
            return;
        };
        let books = self.chain.parts().monitor.and(self.chain.parts().books);
        let (Ok(tx_hash), Some(books)) = ((*submission.tx_hash).try_into(), books) else {
            return;
        };
        let found = async {
            match stored {
                Some(stored) => Ok(Ok(stored)),
                None => books.transaction(&tx_hash, submission.block_number).await,
            }
        };
        let Ok(Ok(Ok(found))) = tokio::time::timeout(ANSWER, found).await else {
            return;
        };
        submission.transaction_hash = self.chain.hash_text(&found.chain_tx_hash);
        (submission.chain_tx_hash, submission.block_number) =
            (found.chain_tx_hash, found.block_number);
        if let Some(explorer) = &self.explorer_url {
            submission.explorer_url = format!("{explorer}/tx/{}", submission.transaction_hash);
        }
    }

    /// Writes each transaction that this node finds to the audit record, until the node stops.
    pub async fn record_transactions(&self, audit: &dyn AuditStore) {
        let mut waiting = Vec::new();
        while let Some(monitor) = self.chain.parts().monitor {
            tokio::time::sleep(EVERY).await;
            waiting.extend(monitor.take_transactions());
            waiting.drain(..waiting.len().saturating_sub(KEPT));
            if waiting.is_empty() {
                continue;
            }
            let failed = audit.record_transactions(&waiting).await.err();
            let why = failed.map(|error| {
                format!("cannot write transaction hashes to the audit record: {error}")
            });
            match &why {
                None => waiting.clear(),
                Some(why) if self.seen.lock().unrecorded.is_none() => {
                    // Manual: The node could not write the hashes of Ethereum transactions to the
                    // audit record. It writes them again later.
                    tracing::warn!(why, "audit.transactions_unrecorded: the node will retry");
                }
                Some(_) => {}
            }
            self.seen.lock().unrecorded = why;
        }
    }
}
