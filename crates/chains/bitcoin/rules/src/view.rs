//! Holds what one node has seen of the account, and concludes what became of each nonce.

use std::collections::BTreeMap;

use bitcoin::{BlockHash, OutPoint, ScriptBuf, Transaction, Txid};
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, AttemptId, Task, Work};

use crate::account::Account;
use crate::payments::DUST;
use crate::transaction::{Parameters, root_of, txid_of};

/// An output that pays the account of any epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Coin {
    /// Its amount.
    pub satoshis: u64,
    /// Its output script.
    pub script: ScriptBuf,
    /// The block that has created it.
    pub mined: Mined,
    /// A miner's reward cannot be spent for 100 blocks.
    pub is_coinbase: bool,
    /// The transaction that has spent it, and the height of that transaction's block.
    pub spent: Option<(Txid, u64)>,
}

/// A block of the best chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mined {
    /// Its height.
    pub height: u64,
    /// Its hash.
    pub hash: BlockHash,
}

/// The account as of one block. The mempool is never considered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The height of that block.
    pub height: u64,
    /// The known coins. A spent coin must stay while it is a root or output 0 of a known attempt.
    pub coins: BTreeMap<OutPoint, Coin>,
    /// Whether every block since the account's first block was read.
    pub is_complete: bool,
}

/// The state of an anchor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Anchor {
    /// It is unspent.
    Open,
    /// An unknown transaction has spent it.
    Taken {
        /// That transaction.
        by: Txid,
        /// The height of that transaction's block.
        height: u64,
    },
    /// The endpoint has never shown the root as a coin of the account.
    Missing,
}

/// How far the chain has executed the attempts from one root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trail {
    /// The last attempt that is in a block.
    pub last: Option<AttemptId>,
    /// The anchor after it.
    pub coin: OutPoint,
    /// The nonce for which that anchor stands. It is 0 for an unused root of earlier rules.
    pub nonce: u64,
    /// What became of that anchor.
    pub anchor: Anchor,
}

/// What the final blocks say about a nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// This attempt has paid it.
    Paid(AttemptId, Mined),
    /// This attempt has cancelled it.
    Cancelled(AttemptId, Mined),
    /// It was given up, and no attempt can pay it any more.
    Taken,
    /// No attempt has used it up to the final block with this height.
    Unused(u64),
    /// This node has not seen enough to tell.
    Unknown,
}

impl View {
    /// Reads one transaction of the next block. `scripts` are those of all epochs, including a
    /// decided next epoch.
    pub fn read(&mut self, tx: &Transaction, mined: Mined, scripts: &[ScriptBuf]) {
        let mut known = None;
        let mut txid = || *known.get_or_insert_with(|| tx.compute_txid());
        let mut is_own = false;
        for input in &tx.input {
            if let Some(coin) = self.coins.get_mut(&input.previous_output) {
                coin.spent = Some((txid(), mined.height));
                is_own = true;
            }
        }
        for (vout, output) in (0..).zip(&tx.output) {
            // A handover can be in a block before this node knows the next address.
            let may_be_anchor = is_own && vout == 0;
            if output.value.to_sat() >= DUST
                && (may_be_anchor || scripts.contains(&output.script_pubkey))
            {
                let coin = Coin {
                    satoshis: output.value.to_sat(),
                    script: output.script_pubkey.clone(),
                    mined,
                    is_coinbase: tx.is_coinbase(),
                    spent: None,
                };
                self.coins.insert(OutPoint::new(txid(), vout), coin);
            }
        }
    }

    /// Forgets the blocks after this height, because a reorganisation has replaced them.
    pub fn rewind(&mut self, height: u64) {
        self.height = height;
        self.coins.retain(|_, coin| {
            coin.spent.take_if(|(_, at)| *at > height);
            coin.mined.height <= height
        });
    }

    /// The confirmations of a block. The latest block has one.
    pub fn depth(&self, height: u64) -> u64 {
        (self.height + 1).saturating_sub(height)
    }

    /// Whether a coin is unspent and has these confirmations, or 100 for a miner's reward.
    pub fn is_spendable(&self, coin: &Coin, confirmations: u64) -> bool {
        let least = confirmations.max(if coin.is_coinbase { 100 } else { 1 });
        coin.spent.is_none() && self.depth(coin.mined.height) >= least
    }

    /// Whether every input of an attempt is unspent, and has the amount that the attempt names.
    pub(crate) fn has_inputs(&self, attempt: &Attempt) -> bool {
        let is_there = |(at, satoshis): &(OutPoint, u64)| {
            self.coins
                .get(at)
                .is_some_and(|coin| coin.spent.is_none() && coin.satoshis == *satoshis)
        };
        Parameters::read(&attempt.draft)
            .is_some_and(|parameters| parameters.inputs.iter().all(is_there))
    }

    /// The block of an attempt.
    pub fn mined(&self, attempt: &Attempt) -> Option<Mined> {
        Some(
            self.coins
                .get(&OutPoint::new(txid_of(attempt.built.id), 0))?
                .mined,
        )
    }

    /// Follows the attempts from the root that these rules name.
    pub fn trail(&self, work: &Work, rules: &Rules) -> Option<Trail> {
        let start = &rules.chain().start;
        let last = work.attempts.iter().rfind(|attempt| {
            attempt.rules.chain().start == *start && self.mined(attempt).is_some()
        });
        let coin = match last {
            Some(attempt) => OutPoint::new(txid_of(attempt.built.id), 0),
            None => root_of(rules)?,
        };
        let nonce = match last {
            Some(attempt) => attempt.draft.nonces.end,
            None if *start == work.rules.chain().start => work.start_nonce,
            None => 0,
        };
        let script = Account::of(rules)?.address.script_pubkey();
        // A root must pay the account. A later anchor may pay the next account, after a handover.
        let found = self
            .coins
            .get(&coin)
            .filter(|coin| last.is_some() || coin.script == script);
        let anchor = match found.map(|coin| coin.spent) {
            Some(Some((by, height))) => Anchor::Taken { by, height },
            Some(None) => Anchor::Open,
            None => Anchor::Missing,
        };
        Some(Trail {
            last: last.map(|attempt| attempt.built.id),
            coin,
            nonce,
            anchor,
        })
    }

    /// What became of a nonce. `is_concluded` says whether its ballot has a result already.
    pub fn outcome(&self, work: &Work, nonce: u64, is_concluded: bool) -> Outcome {
        let confirmations = u64::from(work.rules.chain().confirmations);
        let unused = Outcome::Unused((self.height + 1).saturating_sub(confirmations));
        let rivals = || {
            work.attempts
                .iter()
                .filter(|attempt| attempt.draft.nonces.contains(&nonce))
        };
        if let Some((attempt, mined)) = rivals().find_map(|rival| Some((rival, self.mined(rival)?)))
        {
            // Only the mined attempt decides, because a payment can be given up too late.
            return match attempt.pays(nonce) {
                // A reorganisation could still put a rival in its place.
                _ if self.depth(mined.height) < confirmations => unused,
                true => Outcome::Paid(attempt.built.id, mined),
                false => Outcome::Cancelled(attempt.built.id, mined),
            };
        }
        let item = work.items.get(&nonce);
        let rules = match (item, rivals().next()) {
            (Some(item), _) if !is_concluded => &item.rules,
            (None, Some(attempt)) if is_concluded => &attempt.rules,
            // The work is older than the question, so it may lack the attempt that was executed.
            _ => return Outcome::Unknown,
        };
        // If the anchor has passed the nonce, an attempt that the work lacks may have paid it.
        let Some(trail) = self.trail(work, rules).filter(|trail| trail.nonce <= nonce) else {
            return Outcome::Unknown;
        };
        let is_given_up = item.is_some_and(|item| item.task == Task::Cancel);
        let is_payable = rivals().any(|rival| rival.pays(nonce));
        match trail.anchor {
            // No attempt can execute without the anchor. But the unknown transaction may have paid the
            // payee, so the ballot ends only once operators have given it up.
            Anchor::Taken { height, .. } if is_given_up && self.depth(height) >= confirmations => {
                Outcome::Taken
            }
            // Otherwise a mistyped root would block every payment and change of rules for ever.
            Anchor::Missing if is_given_up && self.is_complete && !is_payable => Outcome::Taken,
            // The root may have been spent in a block that this node has not read.
            Anchor::Missing if !self.is_complete => Outcome::Unknown,
            _ => unused,
        }
    }
}
