//! Connects a world to the model of Bitcoin in `network`, and records what each mined transaction
//! means for the nonces. Every chain signature is public at once, and the liars add their own, so a
//! miner may take an attempt that was replaced or that the replicated log never completed.
//!
//! `endpoint` answers the engines, `operators` does what only people can do, and `spoiler` makes
//! the bad attempts of that liar.

mod endpoint;
mod network;
mod operators;
mod spoiler;

use std::collections::BTreeMap;

use bitcoin::consensus::deserialize;
use bitcoin::{Address, Amount, OutPoint, ScriptBuf, Transaction, TxOut, Txid};
use fastrand::Rng;
use quorate_bitcoin_rules::root_of;
use quorate_ethereum_rules::ChainAddress;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, Ceilings};

use super::chain::{Change, Mined};
use super::{Due, World};
use crate::calls;
use crate::plan::bitcoin::{BLOCK_MS, ROOT_SATOSHIS};
use network::{Network, USUAL_RATE, Valid};

/// An attempt that some node has signed.
pub(crate) struct Candidate {
    /// It has every signature that exists, whether or not the log has it.
    pub(crate) attempt: Attempt,
    pub(crate) tx: Transaction,
    /// When it was first signed.
    pub(crate) signed_ms: u64,
    /// What its outputs do for each nonce, according to the first signer's ballots.
    effects: Vec<Mined>,
}

/// The chain, and all that the world knows about it.
pub(crate) struct BitcoinChain {
    network: Network,
    rng: Rng,
    confirmations: u64,
    /// The first root, which is in block 0.
    root: (OutPoint, TxOut),
    pub(crate) candidates: BTreeMap<Txid, Candidate>,
    /// The nonces that the best chain has executed.
    pub(super) done: Vec<Mined>,
    /// When a final transaction was last undone.
    pub(super) broken_ms: Option<u64>,
    pub(super) followers: BTreeMap<usize, endpoint::Follower>,
    /// Each member's estimate as a percentage of the market's rate, and its ceilings.
    terms: BTreeMap<usize, (u64, Ceilings)>,
    /// The highest rate that each member's endpoint has ever suggested.
    pub(crate) highest_rates: BTreeMap<usize, u64>,
    /// Until when each trustee wants to be paused.
    pauses: BTreeMap<usize, u64>,
    /// How often the spoilers have lied.
    spoiled: usize,
}

/// The output script of an account.
pub(crate) fn script_of(account: &str) -> ScriptBuf {
    let address = account.parse::<Address<_>>();
    address
        .map(|it| it.assume_checked().script_pubkey())
        .unwrap_or_default()
}

fn output_to(rules: &Rules, satoshis: u64) -> TxOut {
    TxOut {
        value: Amount::from_sat(satoshis),
        script_pubkey: script_of(&rules.chain().account),
    }
}

impl BitcoinChain {
    /// Returns `None` unless the genesis names a root.
    pub(super) fn new(rules: &Rules, seed: u64) -> Option<Self> {
        let root = (root_of(rules)?, output_to(rules, ROOT_SATOSHIS));
        let confirmations = rules.chain().confirmations.into();
        let mut network = Network::default();
        (network.blocks.head, network.rate) = (confirmations, USUAL_RATE);
        network.coins.insert(root.0, (root.1.clone(), None));
        Some(Self {
            network,
            rng: Rng::with_seed(seed ^ 0x0062_7463),
            confirmations,
            root,
            candidates: BTreeMap::new(),
            done: Vec::new(),
            broken_ms: None,
            followers: BTreeMap::new(),
            terms: BTreeMap::new(),
            highest_rates: BTreeMap::new(),
            pauses: BTreeMap::new(),
            spoiled: 0,
        })
    }

    /// The true amount of a coin of the best chain.
    pub(crate) fn amount(&self, at: &OutPoint) -> Option<u64> {
        Some(self.network.coins.get(at)?.0.value.to_sat())
    }

    /// The root from which an executed nonce descends.
    pub(crate) fn root_of(&self, mined: &Mined) -> Option<&str> {
        let mut all = self.candidates.values().map(|it| &it.attempt);
        Some(
            &all.find(|it| it.built.id[..] == mined.tx_hash)?
                .rules
                .chain()
                .start,
        )
    }

    /// Whether a future block could take a signed attempt that pays this nonce.
    pub(crate) fn may_pay(&self, nonce: u64) -> bool {
        self.candidates
            .values()
            .any(|it| it.attempt.pays(nonce) && self.may_execute(it))
    }

    fn may_execute(&self, candidate: &Candidate) -> bool {
        candidate
            .tx
            .input
            .iter()
            .map(|it| it.previous_output)
            .all(|at| {
                self.network.unspent(&at).is_some()
                    || self
                        .candidates
                        .get(&at.txid)
                        .is_some_and(|it| self.may_execute(it))
            })
    }

    /// Any attempt that has t signatures and whose coins are unspent.
    fn any_complete(&mut self) -> Option<Valid> {
        let is_open = |it: &&Candidate| {
            it.attempt.is_complete()
                && self
                    .network
                    .unspent(&it.tx.input[0].previous_output)
                    .is_some()
        };
        let open: Vec<_> = self.candidates.values().filter(is_open).collect();
        let attempt = &self.rng.choice(open)?.attempt;
        let bytes = attempt.rules.settlement().attempts()?.assemble(attempt)?;
        self.network.validate(deserialize(&bytes).ok()?)
    }

    fn mine(&mut self, has_private: bool) -> Vec<Mined> {
        let (mined, done) = (self.network.mined.len(), self.done.len());
        let private = has_private.then(|| self.any_complete()).flatten();
        self.network.mine(private);
        for (block, valid) in &self.network.mined[mined..] {
            let effects = self
                .candidates
                .get(&valid.txid)
                .into_iter()
                .flat_map(|it| &it.effects);
            self.done.extend(effects.map(|it| Mined {
                block: *block,
                ..it.clone()
            }));
        }
        self.done[done..].to_vec()
    }

    fn is_final(&self, height: u64) -> bool {
        height + self.confirmations <= self.network.blocks.head + 1
    }

    pub(super) fn reorganise(&mut self, depth: u32, lost: bool, now: u64) -> Vec<Change> {
        let from = self.network.blocks.last(depth);
        if self
            .network
            .mined
            .iter()
            .any(|it| it.0 >= from && self.is_final(it.0))
        {
            self.broken_ms = Some(now);
        }
        self.network.undo(from, lost);
        let kept = self.done.partition_point(|it| it.block < from);
        self.done.drain(kept..).rev().map(Change::Undone).collect()
    }

    pub(super) fn drop_waiting(&mut self) {
        self.network.mempool.clear();
    }

    /// Each level triples the market's rate.
    pub(super) fn set_fee(&mut self, level: u32) {
        self.network.rate = USUAL_RATE * 3u64.pow(level.min(4));
    }
}

impl World {
    /// Mines a block, lets the operators look at it, and schedules the next one.
    pub(super) fn bitcoin_block(&mut self) {
        let anybody = if self.calm {
            0
        } else {
            self.plan.noise.anybody
        };
        let Some(chain) = &mut self.bitcoin else {
            return;
        };
        let has_private = chain.rng.u32(0..1_000) < anybody;
        for mined in chain.mine(has_private) {
            self.tell_change(&Change::Mined(mined));
        }
        if self.places.iter().any(|it| it.engine.is_some()) {
            self.follow_pauses();
            self.look_after_account();
        }
        self.schedule(BLOCK_MS, Due::Block);
    }

    /// A machine's chain key signs an attempt.
    fn sign_attempt(&mut self, place: usize, attempt: &Attempt) -> Option<Vec<u8>> {
        let tx: Transaction = deserialize(&attempt.built.transaction).ok()?;
        let txid = tx.compute_txid();
        if !self.bitcoin()?.candidates.contains_key(&txid) {
            let candidate = self.candidate(place, attempt.clone(), tx)?;
            self.bitcoin.as_mut()?.candidates.insert(txid, candidate);
        }
        let machine = &self.places[place];
        let signatures = machine.keys.sign_attempt(machine.member, attempt);
        if attempt.rules.keeps(machine.keys.rules(), &machine.node_id) {
            let known = &mut self.bitcoin.as_mut()?.candidates.get_mut(&txid)?.attempt;
            known
                .signatures
                .insert(machine.node_id.clone(), signatures.clone());
        }
        Some(signatures)
    }

    fn candidate(&self, place: usize, mut attempt: Attempt, tx: Transaction) -> Option<Candidate> {
        let (state, then) = (
            self.places[place].engine()?.state(),
            self.cluster.under(&attempt.rules),
        );
        for liar in self.plan.liars.keys().copied() {
            if attempt.rules.is_member(&then.node_id(liar)) {
                let signatures = then.sign_attempt(liar, &attempt);
                attempt.signatures.insert(then.node_id(liar), signatures);
            }
        }
        let moves = tx.output[0].script_pubkey != script_of(&attempt.rules.chain().account);
        let effect = |nonce| {
            let ballot = state.observable(state.reserved_for(nonce)?)?;
            let paid = calls::output(ballot.value.as_ref()?).filter(|it| tx.output.contains(it));
            let cancels = paid.is_none() && !moves;
            Some(Mined {
                nonce,
                payload: if cancels {
                    Vec::new()
                } else {
                    ballot.reservation.as_ref()?.payload.clone()
                },
                tx_hash: attempt.built.id.into(),
                succeeded: true,
                block: 0,
                foreign: cancels,
                payee: paid
                    .and_then(|it| ChainAddress::try_from(&it.script_pubkey.as_bytes()[2..]).ok()),
            })
        };
        let effects = attempt
            .draft
            .nonces
            .clone()
            .map(effect)
            .collect::<Option<_>>()?;
        Some(Candidate {
            attempt,
            tx,
            signed_ms: self.now,
            effects,
        })
    }
}
