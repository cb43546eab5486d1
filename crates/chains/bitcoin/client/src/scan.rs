//! Holds what the blocks have shown about the account, within a bounded size.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bitcoin::{BlockHash, OutPoint, ScriptBuf};
use quorate_bitcoin_rules::{Account, Mined, Parameters, View, root_of, txid_of};
use quorate_chain::Ownership;
use quorate_protocol::Rules;
use quorate_protocol::attempt::Work;

use crate::rpc::Tip;
use crate::settings::BitcoinSettings;

/// So many blocks can be undone without a new scan, and are read again when the rules name a new
/// address. Every pruned endpoint keeps them.
const RECENT: u64 = 288;

/// Anybody can send coins to the account, so only the largest are kept.
pub(crate) const MOST_COINS: usize = 10_000;

/// Smaller coins raise no alert, because anybody could then raise one almost for free.
pub(crate) const NOTABLE: u64 = 10_000;

pub(crate) fn script_of(rules: &Rules) -> Option<ScriptBuf> {
    Some(Account::of(rules)?.address.script_pubkey())
}

/// The output scripts of all epochs, including a decided next one.
pub(crate) fn scripts_of(owners: &Ownership) -> Vec<ScriptBuf> {
    let all = owners.rules.history().chain(&owners.next);
    all.filter_map(|it| script_of(it)).collect()
}

/// The coins that the rules, the operator and the attempts name.
pub(crate) struct Named {
    /// The roots of all epochs, and `chain.coins`.
    pub(crate) coins: BTreeSet<OutPoint>,
    /// The inputs of each attempt by its output 0, or `None` while the attempts are not known.
    pub(crate) attempts: Option<BTreeMap<OutPoint, Vec<OutPoint>>>,
}

impl Named {
    pub(crate) fn new(owners: &Ownership, work: Option<&Work>, listed: &[OutPoint]) -> Self {
        let roots = owners
            .rules
            .history()
            .chain(&owners.next)
            .filter_map(|it| root_of(it));
        let attempts = work.map(|work| {
            let all = work.attempts.iter().filter_map(|it| {
                let inputs = Parameters::read(&it.draft)?
                    .inputs
                    .into_iter()
                    .map(|it| it.0);
                Some((OutPoint::new(txid_of(it.built.id), 0), inputs.collect()))
            });
            all.collect()
        });
        Self {
            coins: roots.chain(listed.iter().copied()).collect(),
            attempts,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scan {
    pub(crate) view: View,
    /// Every block from this height on was read. It is 0 before the scan begins.
    pub(crate) from: u64,
    /// The value of `chain.scan_from` that was last followed.
    pub(crate) scan_from: Option<u64>,
    pub(crate) scripts: Vec<ScriptBuf>,
    /// The hashes of the last blocks that were read.
    pub(crate) hashes: BTreeMap<u64, BlockHash>,
    /// The highest block that this node has treated as final.
    pub(crate) last_final: Option<Mined>,
    /// Coins from before a gap in the scan, which must be looked up again.
    pub(crate) doubted: BTreeSet<OutPoint>,
    /// The first block with a notable coin that was dropped for lack of room.
    pub(crate) dropped_from: Option<u64>,
    /// The blocks that have created or spent a coin, so that a statement can skip all others.
    pub(crate) active: BTreeSet<u64>,
    /// `active` is complete from this height on.
    pub(crate) active_from: u64,
}

impl Scan {
    pub(crate) fn tip(&self) -> Option<BlockHash> {
        self.hashes.get(&self.view.height).copied()
    }

    pub(crate) fn rewind(&mut self, height: u64) {
        self.view.rewind(height);
        self.hashes.split_off(&(height + 1));
        self.dropped_from.take_if(|it| *it > height);
        self.active.split_off(&(height + 1));
        self.active_from = self.active_from.min(height + 1);
    }

    pub(crate) fn restart(&mut self, from: u64) {
        let coins = std::mem::take(&mut self.view.coins).into_iter();
        self.doubted
            .extend(coins.filter_map(|(at, it)| it.spent.is_none().then_some(at)));
        self.from = from;
        self.hashes.clear();
        self.rewind(from - 1);
        self.active_from = from;
    }

    /// Chooses the next block to read, from the settings, the addresses and what is not pruned.
    pub(crate) fn aim(&mut self, settings: &BitcoinSettings, owners: &Ownership, tip: Tip) {
        let (wanted, chain) = (settings.first_block(&owners.rules), owners.rules.chain());
        let (start, height) = (wanted.max(tip.oldest).min(tip.height), self.view.height);
        let scripts = scripts_of(owners);
        let is_asked_for = settings.scan_from.is_some() && settings.scan_from != self.scan_from;
        if self.from == 0 || start < self.from || start > height + 1 {
            if start > wanted {
                // Manual: The endpoints lack blocks that the node has not read. The node searches
                // for their deposits, and `/ready` says if that fails.
                tracing::warn!(
                    wanted,
                    start,
                    "chain.pruned: the endpoints lack earlier blocks, so deposits in those are not found"
                );
            }
            self.restart(start);
        } else if is_asked_for {
            self.rewind(start - 1);
        } else if scripts.iter().any(|it| !self.scripts.contains(it)) {
            // A deposit can precede the rules that name its address.
            self.rewind(height.saturating_sub(RECENT).max(start - 1));
        }
        (self.scripts, self.scan_from) = (scripts, settings.scan_from);
        self.view.is_complete = self.from <= chain.first_block.max(1);
    }

    /// Forgets old blocks, what they have spent, and the smallest of too many coins.
    pub(crate) fn trim(&mut self, named: &Named) {
        let old = self.view.height.saturating_sub(RECENT);
        self.hashes = self.hashes.split_off(&old);
        let attempts = named.attempts.as_ref();
        let inputs: BTreeSet<_> = attempts.into_iter().flatten().flat_map(|it| it.1).collect();
        let mut spare = Vec::new();
        self.view.coins.retain(|at, coin| {
            let may_be_anchor = attempts.map_or(at.vout == 0 && coin.spent.is_some(), |it| {
                it.contains_key(at)
            });
            match coin.spent {
                _ if may_be_anchor || named.coins.contains(at) || inputs.contains(at) => true,
                Some((_, height)) => height >= old,
                None if !self.scripts.contains(&coin.script) => coin.mined.height >= old,
                None => {
                    spare.push((Reverse(coin.satoshis), coin.mined.height, *at));
                    true
                }
            }
        });
        spare.sort_unstable();
        for (Reverse(satoshis), height, at) in spare.into_iter().skip(MOST_COINS) {
            self.view.coins.remove(&at);
            if satoshis >= NOTABLE {
                self.dropped_from = Some(self.dropped_from.unwrap_or(height).min(height));
            }
        }
    }

    /// The coins to look up next. An attempt's inputs are looked up in order, and only until one is
    /// absent, so that a liar's invented coins cost one call for each attempt.
    pub(crate) fn lacking(&self, named: &Named, absent: &BTreeSet<OutPoint>) -> BTreeSet<OutPoint> {
        let coins = &self.view.coins;
        let spent = |at: &OutPoint| coins.get(at).map(|it| it.spent);
        let of_attempts =
            named
                .attempts
                .iter()
                .flatten()
                .filter_map(|(output, inputs)| match spent(inputs.first()?) {
                    Some(None) => inputs.iter().find(|it| spent(it) != Some(None)),
                    Some(Some((by, _))) => (by == output.txid).then_some(output),
                    None => Some(output),
                });
        let all = named.coins.iter().chain(&self.doubted).chain(of_attempts);
        all.filter(|it| !coins.contains_key(it) && !absent.contains(it))
            .copied()
            .collect()
    }
}
