//! Takes the place of a node's Bitcoin client. It feeds the model's blocks to the product's `View`,
//! and answers the engine from that view and from the product's `Planner`.

use std::sync::Arc;

use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hashes::Hash as _;
use bitcoin::{Transaction, Txid};
use quorate_bitcoin_rules::{Coin, Mined, Outcome, Planner, Terms, View};
use quorate_engine::{ChainAnswer, ChainAsk, Sighting};
use quorate_protocol::attempt::{Ceilings, Plan, Work};
use quorate_protocol::wire::ChainOutcome;

use super::{BitcoinChain, script_of};
use crate::liars::LiarKind;
use crate::plan::Way;
use crate::world::World;

/// How many blocks a lagging endpoint is behind.
const BEHIND: u64 = 3;

/// How long a payment waits for others.
const GATHER_MS: u64 = 500;

/// Ceilings that no honest attempt reaches.
const GENEROUS: Ceilings = Ceilings {
    max_fee: 50_000_000,
    max_daily_fees: 500_000_000,
};

/// What one process knows about the chain.
#[derive(Default)]
pub(in crate::world) struct Follower {
    work: Option<Arc<Work>>,
    view: View,
    /// The block of each transaction that the view has read.
    read: Vec<Mined>,
    planner: Planner,
}

impl BitcoinChain {
    /// Brings a machine's view to the block that its endpoint shows as the latest.
    fn follow(&mut self, place: usize, behind: u64) -> Option<(Arc<Work>, View)> {
        let (
            network,
            Follower {
                work, view, read, ..
            },
        ) = (&self.network, self.followers.get_mut(&place)?);
        let (work, tip) = (work.clone()?, network.blocks.head.saturating_sub(behind));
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
            let scripts: Vec<_> = work
                .rules
                .history()
                .map(|it| script_of(&it.chain().account))
                .collect();
            view.read(&valid.tx, block(*height), &scripts);
            read.push(block(*height));
        }
        (view.height, view.is_complete) = (tip, true);
        Some((work, view.clone()))
    }

    /// Turns a view into a lie. All lying endpoints agree, as if they belonged to one provider.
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

impl World {
    /// Answers an engine. Returns `None` if the endpoint or the key is unavailable.
    pub(in crate::world) fn bitcoin_answer(
        &mut self,
        place: usize,
        ask: ChainAsk,
    ) -> Option<ChainAnswer> {
        let member = self.places[place].member;
        match ask {
            ChainAsk::Sign(_) if self.faults.keys_away(member, self.now) => None,
            ChainAsk::Sign(attempt) => self.sign_attempt(place, &attempt).map(ChainAnswer::Signed),
            _ if self.faults.chain_away(member, self.now) => None,
            ChainAsk::Plan(work) => self.plan_attempts(place, work).map(ChainAnswer::Planned),
            ChainAsk::Look { reservation, hint } => {
                let (work, view) = self.view_of(place)?;
                sighting(view.outcome(&work, reservation.nonce, hint.concluded.is_some()))
                    .map(ChainAnswer::Seen)
            }
            ChainAsk::Deliver(delivery) => {
                if !self.faults.astray(member, Way::Idles, self.now) {
                    self.bitcoin
                        .as_mut()?
                        .network
                        .relay(deserialize(&delivery.call).ok()?);
                }
                (!self.chance(self.plan.noise.chain_lost)).then_some(ChainAnswer::Delivered)
            }
        }
    }

    fn view_of(&mut self, place: usize) -> Option<(Arc<Work>, View)> {
        let astray = |way| self.faults.astray(self.places[place].member, way, self.now);
        let chain = self.bitcoin.as_mut()?;
        let (work, mut view) = chain.follow(place, if astray(Way::Lags) { BEHIND } else { 0 })?;
        if astray(Way::Lies) {
            chain.falsify(&mut view, &work, self.plan.seed ^ (self.now / 5_000));
        }
        Some((work, view))
    }

    fn plan_attempts(&mut self, place: usize, work: Arc<Work>) -> Option<Plan> {
        let follower = self.bitcoin.as_mut()?.followers.entry(place).or_default();
        // New rules can bring a new address, so the blocks are read again.
        if follower
            .work
            .as_ref()
            .is_some_and(|it| it.rules != work.rules)
        {
            *follower = Follower::default();
        }
        follower.work = Some(work);
        let (work, view) = self.view_of(place)?;
        let (chain, member) = (self.bitcoin.as_mut()?, self.places[place].member);
        let (mut percent, mut ceilings) =
            chain.terms.get(&member).copied().unwrap_or((120, GENEROUS));
        if self.calm {
            // Assumption `progress`: fees are affordable, and estimates differ by less than twice.
            (percent, ceilings) = (percent.clamp(80, 150), GENEROUS);
        }
        let rate = chain.network.rate.saturating_mul(percent) / 100;
        let highest = chain.highest_rates.entry(member).or_default();
        *highest = rate.max(*highest);
        let spoils = self.plan.liars.get(&member) == Some(&LiarKind::Spoiler);
        let terms = Terms {
            rate: Some(rate),
            gather_ms: if spoils { 0 } else { GATHER_MS },
            ceilings,
        };
        let mut plan = chain
            .followers
            .get_mut(&place)?
            .planner
            .plan(&work, &view, terms);
        if spoils {
            plan.sign.clear();
            self.spoil(place, &work, &view, plan.propose.pop());
        }
        Some(plan)
    }
}

fn sighting(outcome: Outcome) -> Option<Sighting> {
    let (outcome, found) = match outcome {
        Outcome::Paid(id, mined) => (ChainOutcome::Confirmed, Some((id, mined))),
        Outcome::Cancelled(id, mined) => (ChainOutcome::Cancelled, Some((id, mined))),
        Outcome::Taken => (ChainOutcome::NonceTaken, None),
        Outcome::Unused(final_block) => return Some(Sighting::Unused { final_block }),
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
