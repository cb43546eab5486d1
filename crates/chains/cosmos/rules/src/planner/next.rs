//! Chooses the parameters of a new attempt, and judges those of other members.

use prost::Message as _;
use quorate_protocol::TxId;
use quorate_protocol::attempt::{Attempt, Draft, Item, Plan, Task, Work};
use quorate_protocol::multisig::Order;
use quorate_protocol::wire::{CosmosAttempt, CosmosCoin};

use super::evidence::{Demand, parameters, percent, price_of};
use super::funds::Amounts;
use super::{Terms, View, fee_for};
use crate::payments::{Payments, units_in};
use crate::transaction::coin;

/// The size to which anybody can pad a signed transaction, which is the mempool's default limit.
const PADDED_BYTES: u64 = 1 << 20;

/// The gas limit in percent of the simulated gas. With the Hub's fee module, a payment uses up to 124 %.
const LEAST_GAS: u64 = 135;
const USUAL_GAS: u64 = 150;
/// Without this limit, a liar could choose more gas than a mempool or a block allows.
const MOST_GAS: u64 = 300;

/// What a handover with this fee moves of these balances. Other tasks name no amounts.
pub(super) fn moved(work: &Work, item: &Item, balances: &Amounts, fee: u64) -> Vec<CosmosCoin> {
    let (Task::HandOver, Some(Order::HandOver { assets, .. })) =
        (item.task, Order::read(&item.payload))
    else {
        return Vec::new();
    };
    let native = Payments::of(work.rules.chain()).network.denom;
    let all = assets.iter().filter_map(|denom| {
        let kept = if *denom == native { fee.into() } else { 0 };
        let units = balances
            .get(denom)?
            .checked_sub(kept)
            .filter(|it| *it > 0)?;
        Some(coin(denom, units))
    });
    all.collect()
}

/// The conditions for a new attempt of one nonce.
pub(super) struct Next<'a> {
    pub(super) work: &'a Work,
    pub(super) view: &'a View,
    pub(super) terms: Terms,
    pub(super) nonce: u64,
    pub(super) item: &'a Item,
    pub(super) demand: Demand<'a>,
    pub(super) simulated: u64,
    /// The highest fee that the account can pay.
    pub(super) most_fee: u64,
}

impl Next<'_> {
    /// The simulated gas with a margin. A handover and a replacement also get the gas for padding,
    /// because one trustee could otherwise make them fail again and again.
    fn gas(&self, margin: u64) -> u64 {
        let is_replacement = matches!(Order::read(&self.item.payload),
            Some(Order::Pay { tx_id, .. }) if tx_id.as_str().starts_with(TxId::REPLACES));
        let is_padded = match self.item.task {
            Task::Pay => self.terms.pads_all || is_replacement,
            task => task == Task::HandOver,
        };
        let padding = self.view.byte_gas.saturating_mul(PADDED_BYTES) * u64::from(is_padded);
        percent(self.simulated, margin).saturating_add(padding)
    }

    /// The highest fee that this trustee's ceilings allow.
    fn ceiling(&self) -> u64 {
        let (ceilings, all) = (self.terms.ceilings, self.work.daily_fees.iter());
        let others = all.filter(|(slot, _)| slot.0 != self.nonce).map(|it| *it.1);
        match self.item.task {
            Task::Pay => others
                .fold(ceilings.max_daily_fees, u64::saturating_sub)
                .min(ceilings.max_fee),
            _ => ceilings.max_fee,
        }
    }

    /// The gas and the fee within the ceilings and the balance, if any may do. The margin on the
    /// price gives way first, and then the margin on the gas.
    pub(super) fn shape(&self) -> Option<(u64, u64)> {
        let most = self.ceiling().min(self.most_fee);
        let mut limits = [USUAL_GAS, LEAST_GAS].into_iter().map(|it| self.gas(it));
        let gas = limits.find(|gas| fee_for(*gas, self.demand.needed) <= most)?;
        Some((gas, fee_for(gas, self.demand.target).min(most)))
    }

    /// The gas and the fee of the cheapest transaction that may do.
    pub(super) fn cheapest(&self) -> (u64, u64) {
        let gas = self.gas(LEAST_GAS);
        (gas, fee_for(gas, self.demand.needed))
    }

    pub(super) fn draft(&self, (gas, fee): (u64, u64)) -> Draft {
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
        let mut open = Vec::from_iter(rivals.iter().filter(|it| !it.is_complete()));
        open.sort_by_key(|it| it.signatures.len());
        for rival in open {
            let verdict = self.check(rival, floor);
            plan.sign.extend(verdict.is_ok().then_some(rival.built.id));
            status = format!(
                "its transaction has {} of {} signatures",
                rival.signatures.len(),
                self.work.rules.threshold()
            );
            status.extend(
                verdict
                    .err()
                    .map(|why| format!(", and this node does not sign it, because {why}")),
            );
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
        require(
            Some(account_number) == self.view.number,
            "it names another account number",
        )?;
        require(gas >= self.gas(LEAST_GAS), "it has too little gas")?;
        require(gas <= self.gas(MOST_GAS), "it has too much gas")?;
        // A price below the current one is signed too. Another node's endpoint may accept it, and a
        // node that does not ask the fee market learns only from its refusal.
        let (price, Demand { base, best, .. }) = (price_of(attempt), self.demand);
        let is_enough = price >= self.terms.least.min(self.terms.price);
        require(
            is_enough && Some(price) > best.map(price_of),
            "its fee is too low",
        )?;
        let tolerance = best.map_or(200, |_| 250);
        // The smaller gas limit bounds both the price and the total.
        let highest = percent(fee_for(gas.min(self.gas(USUAL_GAS)), base), tolerance);
        require(
            fee <= highest,
            "its fee is more than twice what this node's own price requires",
        )?;
        require(fee <= self.most_fee, "the account cannot pay its fee")?;
        let amount = |all: &[CosmosCoin], denom: &str| {
            all.iter()
                .find(|it| it.denom == denom)
                .and_then(|it| units_in(&it.amount))
                .unwrap_or(0)
        };
        let covers = |more: &[CosmosCoin], less: &[CosmosCoin]| {
            less.iter()
                .all(|it| amount(more, &it.denom) >= amount(less, &it.denom))
        };
        let moved = |balances| moved(self.work, self.item, balances, fee);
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
