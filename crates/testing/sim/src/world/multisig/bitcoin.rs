//! Bitcoin, whose consensus and relay rules are in `network`. Each client feeds the blocks to the
//! product's `View`, and answers from that view and from the product's `Planner`.

mod network;
mod spoiler;

use std::collections::BTreeMap;

use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hashes::Hash as _;
use bitcoin::{Address, Amount, OutPoint, ScriptBuf, Transaction, TxOut, Txid};
use fastrand::Rng;
use quorate_bitcoin_rules::{Coin, Mined, Outcome, Planner, Terms, View, id_of, root_of};
use quorate_engine::Sighting;
use quorate_protocol::attempt::{Attempt, AttemptId, Draft, Plan, Work};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_protocol::{Rules, RulesDigest};

use super::model::{Asker, Candidate, Candidates, Content, Market, Model};
use crate::plan::account::FUNDS;
use network::Network;

/// How long a payment waits for others.
const GATHER_MS: u64 = 500;

/// Operators do not count on smaller coins.
const SMALL: u64 = 500_000;

/// What one process knows about the chain.
#[derive(Default)]
struct Follower {
    rules: Option<RulesDigest>,
    view: View,
    /// The block of each transaction that the view has read.
    read: Vec<Mined>,
    planner: Planner,
}

pub(super) struct Bitcoin {
    network: Network,
    confirmations: u64,
    /// The first root, which is in block 0.
    root: (OutPoint, TxOut),
    followers: BTreeMap<usize, Follower>,
}

fn script_of(rules: &Rules) -> ScriptBuf {
    let address = rules.chain().account.parse::<Address<_>>();
    address
        .map(|it| it.assume_checked().script_pubkey())
        .unwrap_or_default()
}

fn output_to(rules: &Rules, satoshis: u64) -> TxOut {
    TxOut {
        value: Amount::from_sat(satoshis),
        script_pubkey: script_of(rules),
    }
}

/// Slightly more than the bytes of an input's witness.
fn witness_of(rules: &Rules) -> usize {
    10 + 73 * rules.threshold() + 34 * rules.total()
}

fn inputs_of(candidate: &Candidate) -> impl Iterator<Item = OutPoint> {
    let tx = deserialize::<Transaction>(&candidate.attempt.built.transaction);
    tx.into_iter()
        .flat_map(|it| it.input)
        .map(|it| it.previous_output)
}

/// Whether the root of these rules is an output of this transaction.
pub(super) fn has_root_in(rules: &Rules, id: AttemptId) -> bool {
    root_of(rules).is_some_and(|it| id_of(it.txid) == id)
}

impl Bitcoin {
    /// Returns `None` unless the genesis names a root.
    pub(super) fn new(rules: &Rules) -> Option<Self> {
        let root = (root_of(rules)?, output_to(rules, FUNDS));
        let (mut network, confirmations) = (Network::default(), rules.chain().confirmations.into());
        network.blocks.head = confirmations;
        network.coins.insert(root.0, (root.1.clone(), None));
        Some(Self {
            network,
            confirmations,
            root,
            followers: BTreeMap::new(),
        })
    }

    /// Follows the attempts from the root of these rules to the last anchor.
    fn anchor(&self, rules: &Rules) -> Option<OutPoint> {
        let attempts = self.network.mined.iter().filter(|it| it.1.fee.is_some());
        Some(attempts.fold(root_of(rules)?, |at, (_, it)| {
            match it.tx.input[0].previous_output == at {
                true => OutPoint::new(it.txid, 0),
                false => at,
            }
        }))
    }

    /// Brings a machine's view to the block that its endpoint shows as the latest.
    fn view(&mut self, asker: &Asker<'_>) -> View {
        let Follower {
            rules, view, read, ..
        } = self.followers.entry(asker.place).or_default();
        let (network, work, tip) = (&self.network, asker.work, asker.height);
        // New rules can bring a new address, so the blocks are read again.
        if rules.replace(work.rules.digest()) != Some(work.rules.digest()) {
            (*view, *read) = Default::default();
        }
        let block = |height| Mined {
            height,
            hash: network.hash(height),
        };
        while let Some(gone) = read.pop_if(|it| it.height > tip || *it != block(it.height)) {
            view.rewind(gone.height - 1);
        }
        view.coins.entry(self.root.0).or_insert_with(|| Coin {
            satoshis: self.root.1.value.to_sat(),
            script: self.root.1.script_pubkey.clone(),
            mined: block(0),
            is_coinbase: false,
            spent: None,
        });
        for (height, valid) in network.mined[read.len()..]
            .iter()
            .take_while(|it| it.0 <= tip)
        {
            let scripts: Vec<_> = work.rules.history().map(|it| script_of(it)).collect();
            view.read(&valid.tx, block(*height), &scripts);
            read.push(block(*height));
        }
        (view.height, view.is_complete) = (tip, true);
        let mut view = view.clone();
        if let Some(kind) = asker.lie {
            self.falsify(&mut view, work, kind);
        }
        view
    }

    /// Turns a view into a lie.
    fn falsify(&self, view: &mut View, work: &Work, kind: u64) {
        match kind % 4 {
            0 => view.coins.clear(),
            1 => view.coins.values_mut().for_each(|it| {
                it.spent.get_or_insert((Txid::all_zeros(), 0));
            }),
            // No transaction was ever mined.
            2 => {
                let tip = view.height;
                view.rewind(0);
                view.height = tip;
            }
            // The first attempt for each anchor is final at once.
            _ => {
                let all = work.attempts.iter();
                for tx in all.flat_map(|it| deserialize::<Transaction>(&it.built.transaction)) {
                    if view
                        .coins
                        .get(&tx.input[0].previous_output)
                        .is_some_and(|it| it.spent.is_none())
                    {
                        view.read(
                            &tx,
                            Mined {
                                height: 0,
                                hash: self.network.hash(0),
                            },
                            &[],
                        );
                    }
                }
            }
        }
    }
}

impl Model for Bitcoin {
    fn usual_price(&self) -> u64 {
        2_000
    }

    fn least_fee(&self, rules: &Rules, price: u64) -> u64 {
        (180 + witness_of(rules) as u64 / 4) * price / 1_000
    }

    fn address(&self, rules: &Rules) -> Vec<u8> {
        script_of(rules).into()
    }

    fn read(&self, attempt: &Attempt) -> Option<Content> {
        let (tx, own): (Transaction, _) = (
            deserialize(&attempt.built.transaction).ok()?,
            script_of(&attempt.rules),
        );
        let coins = tx
            .input
            .iter()
            .map(|it| self.network.coins.get(&it.previous_output));
        let has: Option<u64> = coins.map(|it| Some(it?.0.value.to_sat())).sum();
        let paid = tx.output.iter().map(|it| it.value.to_sat()).sum();
        // The first output is the next anchor, and the last one only carries a digest.
        let [anchor, payments @ .., digest] = &tx.output[..] else {
            return None;
        };
        let leaving = (anchor.script_pubkey != own)
            .then_some(anchor)
            .into_iter()
            .chain(payments);
        (digest.value == Amount::ZERO).then(|| Content {
            outputs: leaving
                .map(|it| (it.script_pubkey.to_bytes(), it.value.to_sat()))
                .collect(),
            fee: has.unwrap_or(0).saturating_sub(paid).max(attempt.built.fee),
            size: 1_000
                * (tx.base_size() + 3 + tx.input.len() * witness_of(&attempt.rules) / 4) as u64,
        })
    }

    fn height(&self) -> u64 {
        self.network.blocks.head
    }

    fn is_next(&self, candidate: &Candidate) -> bool {
        inputs_of(candidate).all(|at| self.network.unspent(&at).is_some())
    }

    fn may_execute(&self, candidate: &Candidate, all: &Candidates) -> bool {
        inputs_of(candidate).all(|at| {
            self.network.unspent(&at).is_some()
                || all
                    .get(&id_of(at.txid))
                    .is_some_and(|it| self.may_execute(it, all))
        })
    }

    fn relay(&mut self, market: Market, _: &Candidate, bytes: &[u8]) -> Sent {
        let answer = deserialize(bytes)
            .ok()
            .and_then(|tx| self.network.relay(tx, market.minimum));
        answer.unwrap_or_else(|| Sent::Failed("the transaction is not valid".into()))
    }

    fn mine(
        &mut self,
        market: Market,
        private: Option<&Candidate>,
        _: &Candidates,
    ) -> Vec<(AttemptId, bool)> {
        let private = private.and_then(|Candidate { attempt, .. }| {
            let bytes = attempt.rules.settlement().attempts()?.assemble(attempt)?;
            self.network.validate(deserialize(&bytes).ok()?)
        });
        let before = self.network.mined.len();
        self.network.mine(market, private);
        self.network.mined[before..]
            .iter()
            .map(|it| (id_of(it.1.txid), true))
            .collect()
    }

    fn reorganise(&mut self, depth: u32, is_lost: bool) -> Option<(u64, Vec<AttemptId>)> {
        let from = self.network.blocks.last(depth);
        let heights = from..=self.height() + 1 - self.confirmations;
        let finals = self
            .network
            .mined
            .iter()
            .filter(|it| heights.contains(&it.0));
        let finals = finals.map(|it| id_of(it.1.txid)).collect();
        self.network.undo(from, is_lost);
        Some((from, finals))
    }

    fn drop_waiting(&mut self) {
        self.network.mempool.clear();
    }

    fn is_busy(&self) -> bool {
        !self.network.mempool.is_empty()
    }

    fn deposit(&mut self, rules: &Rules, units: u64, times: u8) {
        let deposit = self
            .network
            .by_hand(None, vec![output_to(rules, units); times.into()]);
        self.network.mempool.push(deposit);
    }

    fn balance(&self, rules: &Rules) -> u64 {
        let (network, script) = (&self.network, script_of(rules));
        let pending = network.mempool.iter().filter(|it| it.tx.input.is_empty());
        let coins = network.coins.keys().filter_map(|at| network.unspent(at));
        let own = coins
            .chain(pending.flat_map(|it| &it.tx.output))
            .filter(|it| it.script_pubkey == script);
        own.map(|it| it.value.to_sat())
            .filter(|it| *it >= SMALL)
            .sum()
    }

    fn at_hand(&self, rules: &Rules) -> u64 {
        let anchor = self.anchor(rules).and_then(|at| self.network.unspent(&at));
        anchor.map_or(0, |it| it.value.to_sat())
    }

    fn recover(&mut self, rules: &Rules, left: u64) -> Option<()> {
        let anchor = self.anchor(rules)?;
        let change = output_to(
            rules,
            left.min(self.network.unspent(&anchor)?.value.to_sat()),
        );
        let spend = self.network.by_hand(Some(anchor), vec![change]);
        self.network.mempool.insert(0, spend);
        Some(())
    }

    fn is_lost(&self, rules: &Rules) -> bool {
        self.anchor(rules)
            .is_none_or(|at| match self.network.unspent(&at) {
                Some(coin) => Some(at) == root_of(rules) && coin.script_pubkey != script_of(rules),
                None => self.network.mempool.iter().all(|it| it.txid != at.txid),
            })
    }

    fn new_start(&mut self, rules: &Rules, is_mistyped: bool) -> Option<String> {
        self.deposit(rules, FUNDS, 1);
        Some(OutPoint::new(self.network.mempool.last()?.txid, is_mistyped.into()).to_string())
    }

    fn plan(&mut self, asker: &Asker<'_>) -> Plan {
        let terms = Terms {
            rate: Some(asker.price).filter(|it| *it > 0),
            block_rate: if asker.market.is_empty {
                0
            } else {
                asker.market.demanded()
            },
            gather_ms: if asker.is_spoiler { 0 } else { GATHER_MS },
            ceilings: asker.ceilings,
        };
        let view = self.view(asker);
        self.followers
            .entry(asker.place)
            .or_default()
            .planner
            .plan(asker.work, &view, terms)
    }

    fn sent(&mut self, asker: &Asker<'_>, id: AttemptId, answer: Sent) {
        self.followers
            .entry(asker.place)
            .or_default()
            .planner
            .sent(id, answer, asker.height);
    }

    fn look(
        &mut self,
        asker: &Asker<'_>,
        reservation: &Reservation,
        is_concluded: bool,
    ) -> Option<Sighting> {
        let outcome = self
            .view(asker)
            .outcome(asker.work, reservation.nonce, is_concluded);
        let (outcome, found) = match outcome {
            Outcome::Paid(id, mined) => (ChainOutcome::Confirmed, Some((id, mined))),
            Outcome::Cancelled(id, mined) => (ChainOutcome::Cancelled, Some((id, mined))),
            Outcome::Taken => (ChainOutcome::NonceTaken, None),
            Outcome::Unused(final_block) => {
                return Some(Sighting::Unused {
                    final_block: Some(final_block),
                });
            }
            Outcome::Unknown => return None,
        };
        let found = found.map(|(id, it)| (id.to_vec(), it.height, serialize(&it.hash)));
        let (tx_hash, block_number, block_hash) = found.unwrap_or_default();
        Some(Sighting::Final {
            outcome,
            tx_hash,
            block_number,
            block_hash,
        })
    }

    fn spoil(
        &mut self,
        asker: &Asker<'_>,
        rng: &mut Rng,
        honest: Option<Draft>,
    ) -> Option<Vec<Draft>> {
        match rng.u32(0..3) {
            0 => Some(vec![spoiler::on_any_anchor(
                rng,
                asker.work,
                &self.view(asker),
            )?]),
            _ => spoiler::distort(rng, &self.view(asker), honest?),
        }
    }

    fn forget(&mut self, place: usize) {
        self.followers.remove(&place);
    }
}
