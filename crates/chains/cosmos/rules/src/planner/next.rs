//! Chooses the parameters of a new attempt, and judges those of other members.

use prost::Message as _;
use quorate_protocol::TxId;
use quorate_protocol::attempt::{Attempt, Draft, Item, Plan, Task, Work};
use quorate_protocol::multisig::Order;
use quorate_protocol::wire::{CosmosAttempt, CosmosCoin};

use super::evidence::{Demand, parameters, per_gas, percent, price_of};
use super::funds::Amounts;
use super::{Terms, View, fee_for};
use crate::payments::{Payments, units_in};
use crate::transaction::coin;

/// The size to which anybody can pad a signed transaction, which is the mempool's default limit.
pub const PADDED_BYTES: u64 = 1 << 20;

/// The gas limit in percent of the simulated gas. With the Hub's fee module, a payment uses up to 124 %.
const LEAST_GAS: u64 = 135;
const USUAL_GAS: u64 = 150;
/// Without this limit, a liar could choose more gas than a mempool or a block allows.
const MOST_GAS: u64 = 300;

/// About what a payment uses. Until a simulation succeeds, messages name a fee for this much.
const ASSUMED_GAS: u64 = 150_000;

/// The highest fee that this node signs, in percent of what its own evidence requires. Honest nodes
/// see different prices, so there is a margin, which also bounds what a liar can waste.
const MOST_FIRST_FEE: u64 = 200;
/// The same for a replacement, which an honest node proposes at up to twice the price.
const MOST_REPLACEMENT_FEE: u64 = 250;

/// What a transaction offers for its execution.
#[derive(Clone, Copy)]
pub(super) struct Bid {
    /// The gas limit.
    pub(super) gas: u64,
    /// The total fee. The chain refunds none of it.
    pub(super) fee: u64,
}

/// What a handover with this fee moves of these balances. Other tasks name no amounts.
pub(super) fn moved(work: &Work, item: &Item, balances: &Amounts, fee: u64) -> Vec<CosmosCoin> {
    if item.task != Task::HandOver {
        return Vec::new();
    }
    let Some(Order::HandOver { assets, .. }) = Order::read(&item.payload) else {
        return Vec::new();
    };
    let native = Payments::of(work.rules.chain()).network.denom;
    let all = assets.iter().filter_map(|denom| {
        // The chain takes the fee first, so the transfer must leave it in the account.
        let kept = if *denom == native { fee.into() } else { 0 };
        let units = balances
            .get(denom)?
            .checked_sub(kept)
            .filter(|units| *units > 0)?;
        Some(coin(denom, units))
    });
    all.collect()
}

/// The conditions for a new attempt of one nonce.
pub(super) struct Conditions<'a> {
    pub(super) work: &'a Work,
    pub(super) view: &'a View,
    pub(super) terms: Terms,
    pub(super) nonce: u64,
    pub(super) item: &'a Item,
    pub(super) demand: Demand<'a>,
    /// Nothing is proposed or signed until a simulation has succeeded.
    pub(super) simulated_gas: Option<u64>,
    /// The highest fee that the account can pay.
    pub(super) most_fee: u64,
}

impl Conditions<'_> {
    /// The simulated gas with a margin. A handover and a replacement also get the gas for padding,
    /// because one trustee could otherwise make them fail again and again.
    fn gas(&self, margin: u64) -> u64 {
        let is_replacement = matches!(Order::read(&self.item.payload),
            Some(Order::Pay { tx_id, .. }) if tx_id.as_str().starts_with(TxId::REPLACES));
        let is_padded = match self.item.task {
            Task::Pay => self.terms.pads_all || is_replacement,
            task => task == Task::HandOver,
        };
        let padding = if is_padded {
            self.view.byte_gas.saturating_mul(PADDED_BYTES)
        } else {
            0
        };
        percent(self.simulated_gas.unwrap_or(0), margin).saturating_add(padding)
    }

    /// The highest fee that this trustee's ceilings allow.
    fn ceiling(&self) -> u64 {
        let ceilings = self.terms.ceilings;
        let fees = &self.work.daily_fees;
        // Only the dearest rival of a nonce counts, so this nonce's earlier fee is left out.
        let others = fees.total_without(|(nonce, _)| nonce == self.nonce);
        match self.item.task {
            Task::Pay => ceilings
                .max_daily_fees
                .saturating_sub(others)
                .min(ceilings.max_fee),
            // Payments must not use up what is needed to cancel them or to remove a member.
            _ => ceilings.max_fee,
        }
    }

    /// The highest fee that this node signs for so much gas.
    fn highest_fee(&self, gas: u64) -> u64 {
        let Demand {
            base,
            best,
            small_fee,
            ..
        } = self.demand;
        // This node's own sends show no need for a replacement.
        if self.demand.is_met() && self.work.submits {
            return small_fee;
        }
        let tolerance = if best.is_some() {
            MOST_REPLACEMENT_FEE
        } else {
            MOST_FIRST_FEE
        };
        // The smaller gas limit bounds both the price and the total.
        percent(fee_for(gas.min(self.gas(USUAL_GAS)), base), tolerance).max(small_fee)
    }

    /// The gas and the fee within the ceilings and the balance, if any may do. The margin on the
    /// price gives way first, and then the margin on the gas.
    pub(super) fn affordable_bid(&self) -> Option<Bid> {
        let most = |gas| self.ceiling().min(self.most_fee).min(self.highest_fee(gas));
        let mut limits = [USUAL_GAS, LEAST_GAS]
            .into_iter()
            .map(|margin| self.gas(margin));
        let gas = limits.find(|gas| fee_for(*gas, self.demand.needed) <= most(*gas))?;
        Some(Bid {
            gas,
            fee: fee_for(gas, self.demand.target).min(most(gas)),
        })
    }

    /// The fee to expect for a transaction that has not been simulated.
    pub(super) fn assumed_fee(&self) -> u64 {
        fee_for(
            self.gas(USUAL_GAS).max(percent(ASSUMED_GAS, USUAL_GAS)),
            self.demand.target,
        )
    }

    /// The gas and the fee of the cheapest transaction that may do.
    pub(super) fn cheapest_bid(&self) -> Bid {
        let gas = self.gas(LEAST_GAS);
        Bid {
            gas,
            fee: fee_for(gas, self.demand.needed),
        }
    }

    pub(super) fn draft(&self, Bid { gas, fee }: Bid) -> Draft {
        let parameters = CosmosAttempt {
            account_number: self.view.number.unwrap_or(0),
            gas,
            fee,
            cancels: self.item.task == Task::Cancel,
            coins: moved(self.work, self.item, &self.view.balances, fee),
        };
        Draft {
            nonces: self.nonce..self.nonce + 1,
            parameters: parameters.encode_to_vec(),
        }
    }

    /// Adds the acceptable rivals to a plan, and says how far the signing has come.
    pub(super) fn sign(
        &self,
        plan: &mut Plan,
        rivals: &[&Attempt],
        floor: Option<&Amounts>,
    ) -> String {
        let mut status = "no trustee has proposed an acceptable transaction yet".to_owned();
        let mut open = Vec::from_iter(rivals.iter().filter(|rival| !rival.is_complete()));
        // The rival with the most signatures comes last, so the status describes that one.
        open.sort_by_key(|rival| rival.signatures.len());
        for rival in open {
            status = format!(
                "its transaction {}. It offers {} for one gas, and this node needs {}",
                rival.signing_progress(),
                per_gas(price_of(rival)),
                per_gas(self.demand.needed)
            );
            match self.check(rival, floor) {
                Ok(()) => plan.sign.push(rival.built.id),
                Err(why) => status += &format!(", but this node does not sign it, because {why}"),
            }
        }
        status
    }

    /// Says why this node does not sign another member's choice of parameters.
    fn check(&self, attempt: &Attempt, floor: Option<&Amounts>) -> Result<(), &'static str> {
        let require = |holds: bool, otherwise| holds.then_some(()).ok_or(otherwise);
        let CosmosAttempt {
            account_number,
            gas,
            fee,
            coins,
            ..
        } = parameters(attempt);
        // The signatures cover this number, so the chain would refuse them.
        require(
            Some(account_number) == self.view.number,
            "it names another account number",
        )?;
        // A transaction that runs out of gas uses up its sequence without paying.
        require(gas >= self.gas(LEAST_GAS), "it has too little gas")?;
        require(gas <= self.gas(MOST_GAS), "it has too much gas")?;
        // A price below the current one is signed too. Another node's endpoint may accept it, and a
        // node that does not ask the fee market learns only from its refusal.
        let price = price_of(attempt);
        let is_enough = price >= self.terms.lowest();
        // A rival that pays no more than a complete attempt has no better chance.
        require(
            is_enough && Some(price) > self.demand.price_to_beat(self.work),
            "its fee is too low",
        )?;
        require(
            fee <= self.highest_fee(gas),
            "its fee is more than twice what this node's own price requires",
        )?;
        require(fee <= self.most_fee, "the account cannot pay its fee")?;
        let amount = |all: &[CosmosCoin], denom: &str| {
            all.iter()
                .find(|coin| coin.denom == denom)
                .and_then(|coin| units_in(&coin.amount))
                .unwrap_or(0)
        };
        let covers = |more: &[CosmosCoin], less: &[CosmosCoin]| {
            less.iter()
                .all(|coin| amount(more, &coin.denom) >= amount(less, &coin.denom))
        };
        let moved = |balances| moved(self.work, self.item, balances, fee);
        // The proposer chooses a handover's amounts. Too much would fail, and too little would
        // leave money with the old members.
        require(
            covers(&moved(&self.view.balances), &coins),
            "it moves more than the account has",
        )?;
        require(
            covers(&coins, &floor.map(moved).unwrap_or_default()),
            "it leaves money behind",
        )
    }
}
