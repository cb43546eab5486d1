//! Detects transactions from the node's gas wallet that the node did not send.
//!
//! Two nodes that share a wallet replace each other's transactions. Nothing is paid twice, but the
//! nodes delay each other.

use quorate_ethereum_rules::{ChainAddress, Word};

use super::queue::UnderWay;
use crate::Head;
use crate::wallet::GasWallet;

/// Steps that an endpoint has to show what became of a transaction, before it counts as
/// none of ours.
const DOUBT: u64 = 3;

/// Steps for which operators are told of an unexpected transaction.
const NEWS: u64 = 300;

/// What is known of the wallet's nonces.
#[derive(Default)]
pub(super) struct Books {
    /// Those below are accounted for.
    known: Option<u64>,
    doubts: Vec<Doubt>,
    unexpected: Option<ForeignSend>,
}

/// The last transaction that somebody else has sent from the wallet.
#[derive(Clone, Copy)]
struct ForeignSend {
    nonce: u64,
    /// The step at which this node noticed it.
    since: u64,
}

/// One of these is in a block, unless an unexpected one is.
struct Doubt {
    nonce: u64,
    hashes: Vec<Word>,
    since: u64,
    /// Before, this process did not know of the nonce.
    is_new: bool,
}

impl Books {
    /// The wallet's next nonce is this one, and ours is in a block.
    pub(super) async fn enter(
        &mut self,
        wallet: &GasWallet,
        head: &Head,
        next: u64,
        done: Option<UnderWay>,
    ) {
        let known = match self.known {
            Some(known) => known,
            // What was sent before a restart is ours, too.
            None => wallet.pending_nonce().await.unwrap_or(next).max(next),
        };
        let own = done.as_ref().map(|done| done.nonce);
        if let Some(nonce) = (known..next).rev().find(|nonce| Some(*nonce) != own) {
            self.unexpected = Some(ForeignSend {
                nonce,
                since: head.step,
            });
        }
        self.known = Some(known.max(next));
        self.doubts.extend(done.map(|done| Doubt {
            nonce: done.nonce,
            hashes: done.hashes(),
            since: head.step,
            is_new: done.nonce >= known,
        }));
    }

    /// Whether it is unknown what became of a transaction.
    pub(super) fn has_doubts(&self) -> bool {
        !self.doubts.is_empty()
    }

    /// Looks for what is in doubt; gives whether one of ours did nothing with the account.
    pub(super) async fn settle(
        &mut self,
        wallet: &GasWallet,
        head: &Head,
        account: &ChainAddress,
    ) -> bool {
        let mut was_vain = false;
        for doubt in std::mem::take(&mut self.doubts) {
            match wallet.receipt(&doubt.hashes).await {
                Ok(Some(receipt)) => was_vain |= !receipt.moved(account),
                Ok(None) if head.step.saturating_sub(doubt.since) >= DOUBT => {
                    if doubt.is_new {
                        self.unexpected = Some(ForeignSend {
                            nonce: doubt.nonce,
                            since: head.step,
                        });
                    }
                }
                // Without receipts nobody can tell whose transaction it was.
                Err(_) if head.step.saturating_sub(doubt.since) >= DOUBT => {}
                Ok(None) | Err(_) => self.doubts.push(doubt),
            }
        }
        was_vain
    }

    /// The last nonce that somebody else took, if that was lately.
    pub(super) fn unexpected(&self, head: &Head) -> Option<u64> {
        let ForeignSend { nonce, since } = self.unexpected?;
        (head.step.saturating_sub(since) < NEWS).then_some(nonce)
    }
}
