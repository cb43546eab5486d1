//! Holds what the follower has last seen, and logs its changes.

use std::time::Instant;

use quorate_chain::{Trouble, TroubleKind};

use super::trail::{Reading, Trail};
use crate::account::AccountFault;
use crate::blocks::Header;

/// What this node knows of the chain.
#[derive(Clone, Debug, Default)]
pub(crate) struct View {
    /// When the last look ended.
    pub(crate) looked: Option<Instant>,
    pub(crate) latest: Option<Header>,
    /// The account's next nonce at the latest block.
    pub(crate) nonce: u64,
    /// The block that the endpoints call final.
    pub(crate) finalized: Option<Header>,
    /// The newest final block at which the account's nonce is known.
    pub(crate) last: Option<Reading>,
    /// Readings of final blocks, which are certain.
    pub(crate) finals: Trail,
    /// Readings of latest blocks, which are closer together but may have been undone.
    pub(crate) recent: Trail,
    /// Why nothing is observed now.
    pub(crate) unsure: Option<Trouble>,
    /// What is wrong with the account, once that is known.
    pub(crate) account: Option<Result<(), AccountFault>>,
    pub(crate) block_seconds: f64,
    pub(crate) finality_seconds: f64,
    /// The account's balance at the latest block, in wei.
    pub(crate) balance: Option<u128>,
    /// What else is wrong.
    pub(crate) troubles: Vec<Trouble>,
}

impl View {
    fn is_unsure(&self, kind: TroubleKind) -> bool {
        self.unsure
            .as_ref()
            .is_some_and(|trouble| trouble.kind == kind)
    }

    pub(super) fn is_away(&self) -> bool {
        self.is_unsure(TroubleKind::Away)
    }

    pub(super) fn is_broken(&self) -> bool {
        self.is_unsure(TroubleKind::FinalityBroken)
    }

    /// The account's next nonce at the final block.
    pub(super) fn final_nonce(&self) -> Option<u64> {
        self.last.map(|last| last.nonce)
    }

    pub(super) fn tell_change(&self, now: &Self) {
        let kind = |view: &Self| view.unsure.as_ref().map(|unsure| unsure.kind);
        match &now.unsure {
            _ if kind(self) == kind(now) => {}
            Some(Trouble { kind, detail }) => {
                // Manual: The node cannot rely on its view of the chain at the moment, so it
                // confirms no payment. The event gives the reason.
                tracing::warn!(
                    ?kind,
                    why = detail,
                    "chain.unsure: no payment is observed until the chain can be read reliably"
                );
            }
            // Manual: The node can rely on its view of the chain again.
            None => tracing::info!("chain.sure: the chain can be read reliably again"),
        }
        match &now.account {
            Some(Err(AccountFault { detail: why, .. })) if self.account != now.account => {
                // Manual: The paying account does not match the rules, so the node signs and sends
                // no payment.
                tracing::warn!(
                    why,
                    "chain.account_wrong: the paying account does not match the rules, so nothing \
                     is approved or sent"
                );
            }
            Some(Ok(())) if self.account != now.account => {
                // Manual: The paying account matches the rules, so the node signs payments.
                tracing::info!(
                    "chain.account_good: the paying account matches the rules, so payments are \
                     approved"
                );
            }
            _ => {}
        }
    }
}
