//! Decides which attempts a node proposes, which it signs, and which it sends.
//!
//! A transaction that fails still uses its sequence up, and anybody who has the signatures can send
//! it. So a node withholds its signature until it expects a success. Prices are for a million gas.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_protocol::TxId;
use quorate_protocol::attempt::{
    Attempt, AttemptId, Cause, Ceilings, Draft, Item, Plan, Task, Work,
};
use quorate_protocol::multisig::{Order, start_number};
use quorate_protocol::wire::{CosmosAttempt, CosmosCoin};

use crate::payments::{Payments, units_in};
use crate::transaction::{Transaction, coin, sequence_of};

/// How many nonces are worked on at a time.
const WINDOW: usize = 128;

/// The oldest transaction is replaced after it has waited for so many blocks.
const PATIENCE_BLOCKS: u64 = 20;

/// A price that was too low is avoided for so many blocks.
const MEMORY_BLOCKS: u64 = 100;

/// The size to which anybody can pad a signed transaction, which is the mempool's default limit.
const PADDED_BYTES: u64 = 1 << 20;

/// The account as of one block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The height of that block.
    pub height: u64,
    /// The account's number, which it gets with its first deposit.
    pub number: Option<u64>,
    /// Its next sequence.
    pub sequence: u64,
    /// What it can spend of the denominations that matter.
    pub balances: BTreeMap<String, u128>,
    /// The gas that a byte of a transaction costs.
    pub byte_gas: u64,
    /// The simulated gas of nonces, or why they fail. The key also says whether a nonce is cancelled.
    pub gas: BTreeMap<(u64, bool), Result<u64, String>>,
    /// A nonce that an unknown transaction has used, although its ballot still waits.
    pub foreign: Option<u64>,
    /// Says that the fee asset cannot be transferred, if that was found after a failed simulation.
    pub frozen: Option<String>,
}

/// A trustee's settings, and the current price.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The usual price.
    pub price: u64,
    /// Whether every payment gets enough gas to survive padding.
    pub pads_all: bool,
    /// The limits on fees.
    pub ceilings: Ceilings,
}

/// Makes plans.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// The oldest complete attempt, and since which block it has waited.
    oldest: Option<(AttemptId, u64)>,
    /// The highest price that was too low, and the block in which that was found.
    too_low: Option<(u64, u64)>,
    /// The balances that a handover must move at least. Deposits can raise them at any time.
    floor: Option<(u64, BTreeMap<String, u128>)>,
}

/// The nonce that the chain executes next, or `None` if the account has not reached its start.
pub fn next_nonce(work: &Work, sequence: u64) -> Option<u64> {
    let first = start_number(&work.rules.chain().start)?;
    work.start_nonce.checked_add(sequence.checked_sub(first)?)
}

/// The fee for so much gas.
pub fn fee_for(gas: u64, price: u64) -> u64 {
    let fee = (u128::from(gas) * u128::from(price)).div_ceil(1_000_000);
    fee.try_into().unwrap_or(u64::MAX).max(1)
}

/// Why the account can make no further payment, with the remedy.
pub fn account_trouble(work: &Work, view: &View) -> Option<String> {
    let taken = match next_nonce(work, view.sequence) {
        None => {
            return Some(format!(
                "the account's sequence is {}, which is before the starting point {} of the rules: check \
                 the endpoint, or follow \"When a sequence is lost\" in docs/chains/cosmos.md",
                view.sequence,
                work.rules.chain().start
            ));
        }
        Some(next) => work
            .lost_nonce
            .or(view.foreign)
            .or((next > work.next_nonce).then_some(work.next_nonce))?,
    };
    Some(format!(
        "a transaction that this node's log does not explain has used the account's sequence {}: check \
         whom it has paid, and follow \"When a sequence is lost\" in docs/chains/cosmos.md",
        sequence_of(work, taken)?
    ))
}

fn parameters(attempt: &Attempt) -> CosmosAttempt {
    CosmosAttempt::decode(&*attempt.draft.parameters).unwrap_or_default()
}

fn price_of(attempt: &Attempt) -> u64 {
    let price =
        u128::from(attempt.built.fee) * 1_000_000 / u128::from(parameters(attempt).gas.max(1));
    price.try_into().unwrap_or(u64::MAX)
}

fn dearest<'a>(rivals: &[&'a Attempt]) -> Option<&'a Attempt> {
    rivals
        .iter()
        .copied()
        .filter(|it| it.is_complete())
        .max_by_key(|it| price_of(it))
}

/// The waiting nonces from the chain's next one on.
fn window<'a>(work: &'a Work, view: &View) -> impl Iterator<Item = (u64, &'a Item)> + use<'a> {
    let nonces = next_nonce(work, view.sequence).unwrap_or(u64::MAX)..u64::MAX;
    nonces
        .take(WINDOW)
        .map_while(|nonce| Some((nonce, work.items.get(&nonce)?)))
}

impl Planner {
    /// Notes that the mempool demands more than an attempt pays.
    pub fn underpriced(&mut self, attempt: &Attempt, height: u64) {
        let before = self.too_low.map_or(0, |it| it.0);
        self.too_low = Some((price_of(attempt).max(before), height));
    }

    /// Notes that no mempool has taken an attempt, so its wait says nothing about its fee.
    pub fn unsent(&mut self, attempt: &Attempt) {
        self.oldest.take_if(|it| it.0 == attempt.built.id);
    }

    fn is_stale(&self, attempt: &Attempt) -> bool {
        self.too_low
            .is_some_and(|(price, _)| price_of(attempt) <= price)
    }

    /// The denominations whose balances a plan needs.
    pub fn denoms(work: &Work, view: &View) -> Vec<String> {
        let format = Payments::of(work.rules.chain());
        let mut all = vec![format.denom(None).to_owned()];
        for (_, item) in window(work, view) {
            match Order::read(&item.payload) {
                Some(Order::Pay { value, .. }) => {
                    all.extend(
                        format
                            .transfer(&value)
                            .ok()
                            .and_then(|it| Some(it.token?.to_string())),
                    );
                }
                Some(Order::HandOver { assets, .. }) => all.extend(assets),
                None => {}
            }
        }
        all.sort();
        all.dedup();
        all
    }

    /// The transactions whose gas a plan needs, with their keys in [`View::gas`].
    pub fn to_simulate(&self, work: &Work, view: &View) -> Vec<((u64, bool), Transaction)> {
        let rivals = work.rivals();
        let is_settled = |nonce| {
            rivals
                .get(&nonce)
                .and_then(|it| dearest(it))
                .is_some_and(|it| !self.is_stale(it))
        };
        let probe = |(nonce, item): (u64, &Item)| {
            let cancels = item.task == Task::Cancel;
            // A fee of one unit makes the simulation count the gas for paying a fee.
            let coins = moved(work, item, &view.balances, 1);
            let parameters = CosmosAttempt {
                account_number: view.number?,
                gas: 1,
                fee: 1,
                cancels,
                coins,
            };
            Some((
                (nonce, cancels),
                Transaction::of(work, nonce, item, parameters).ok()?,
            ))
        };
        window(work, view)
            .filter(|(nonce, it)| it.is_ready && !is_settled(*nonce))
            .filter_map(probe)
            .collect()
    }

    /// What to do next.
    pub fn plan(&mut self, work: &Work, view: &View, terms: Terms) -> Plan {
        let mut plan = Plan {
            height: view.height,
            ceilings: terms.ceilings,
            ..Plan::default()
        };
        let (rivals, format) = (work.rivals(), Payments::of(work.rules.chain()));
        let next = next_nonce(work, view.sequence);
        plan.start = next.map(|_| work.rules.chain().start.clone());
        let trouble = account_trouble(work, view);
        if let Some(why) = &trouble {
            plan.wait(0..u64::MAX, Cause::Account, why.clone());
        }
        let detail = "its sequence is used, and it waits until t trustees have read the result";
        plan.wait(0..next.unwrap_or(0), Cause::Finality, detail.into());
        self.watch_oldest(next.and_then(|it| dearest(rivals.get(&it)?)), view.height);

        let (mut needed, mut is_sending, mut is_signing) =
            (BTreeMap::<String, u128>::new(), true, true);
        for (nonce, item) in window(work, view) {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            let best = dearest(rivals);
            // The mempool refuses a transaction that follows a gap.
            is_sending &= best.is_some();
            plan.send
                .extend(best.filter(|_| is_sending).map(|it| it.built.id));
            if !is_signing {
                continue;
            }
            let simulated = view.gas.get(&(nonce, item.task == Task::Cancel));
            let next = Next {
                work,
                view,
                terms,
                item,
                best,
                simulated: simulated.and_then(|it| it.clone().ok()).unwrap_or(0),
                target: terms
                    .price
                    .max(self.too_low.map_or(0, |it| it.0.saturating_mul(2))),
            };
            let waiting = best.filter(|it| !self.is_stale(it));
            let fee = waiting.map_or_else(|| next.fee(), |it| it.built.fee);
            for (denom, units) in spends(work, nonce, item)
                .into_iter()
                .chain([(format.denom(None).into(), fee.into())])
            {
                let sum = needed.entry(denom).or_default();
                *sum = sum.saturating_add(units);
            }
            let has = |denom: &String| view.balances.get(denom).copied().unwrap_or(0);
            let short = needed.iter().find(|(denom, units)| has(denom) < **units);
            if let Some((denom, units)) = short {
                let (needs, has) = (
                    format.amount(denom, *units),
                    format.amount(denom, has(denom)),
                );
                plan.wait(nonce..u64::MAX, Cause::Funds, format!(
                    "the payments up to nonce {nonce} need {needs} with their fees, but the account can \
                     spend {has}: send a deposit, or give that payment up"
                ));
                is_signing = false;
            } else if let Some(it) = waiting {
                let fee = format.native().write(it.built.fee.into());
                plan.wait(
                    nonce..nonce + 1,
                    Cause::Block,
                    format!("its transaction with a fee of {fee} waits for a block"),
                );
            } else if let Some(Err(why)) = simulated {
                let advice = match item.task {
                    Task::Cancel => "wait until that changes",
                    _ => "wait until that changes, or give that payment up",
                };
                let why = view
                    .frozen
                    .clone()
                    .unwrap_or_else(|| format!("its simulation fails ({why}): {advice}"));
                plan.wait(
                    nonce..u64::MAX,
                    Cause::Failure,
                    format!("nonce {nonce} is not signed, because {why}"),
                );
                is_signing = false;
            } else if item.is_ready
                && simulated.is_some()
                && (trouble.is_none() || item.task == Task::Cancel)
            {
                if item.task == Task::HandOver && self.floor.as_ref().is_none_or(|it| it.0 != nonce)
                {
                    self.floor = Some((nonce, view.balances.clone()));
                }
                let spare =
                    has(&format.network.denom) - needed.get(&format.network.denom).unwrap_or(&0);
                let most = u64::try_from(spare).unwrap_or(u64::MAX).saturating_add(fee);
                next.add_to(
                    &mut plan,
                    nonce,
                    rivals,
                    most,
                    self.floor.as_ref().map(|it| &it.1),
                );
            }
        }
        plan.wait(
            0..u64::MAX,
            Cause::Turn,
            "it waits for the account's earlier payments".into(),
        );
        plan
    }

    fn watch_oldest(&mut self, oldest: Option<&Attempt>, height: u64) {
        self.too_low.take_if(|(_, at)| *at + MEMORY_BLOCKS < height);
        self.oldest
            .take_if(|(id, _)| oldest.is_none_or(|it| it.built.id != *id));
        if let Some(it) = oldest
            && self.oldest.get_or_insert((it.built.id, height)).1 + PATIENCE_BLOCKS <= height
        {
            self.underpriced(it, height);
        }
    }
}

/// What a nonce may take from the account beside its fee. A payment that was given up still counts
/// if it has signatures, because liars could complete it.
fn spends(work: &Work, nonce: u64, item: &Item) -> Option<(String, u128)> {
    let format = Payments::of(work.rules.chain());
    let is_signed = || {
        work.attempts
            .iter()
            .any(|it| it.pays(nonce) && !it.signatures.is_empty())
    };
    match Order::read(&item.payload)? {
        Order::Pay { value, .. } if item.task == Task::Pay || is_signed() => {
            let it = format.transfer(&value).ok()?;
            Some((format.denom(it.token.as_ref()).into(), it.units))
        }
        _ => Some((format.denom(None).into(), 1)),
    }
}

/// What a handover with this fee moves of these balances. Other tasks name no amounts.
fn moved(work: &Work, item: &Item, balances: &BTreeMap<String, u128>, fee: u64) -> Vec<CosmosCoin> {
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
struct Next<'a> {
    work: &'a Work,
    view: &'a View,
    terms: Terms,
    item: &'a Item,
    /// The dearest complete rival.
    best: Option<&'a Attempt>,
    simulated: u64,
    /// This node's price.
    target: u64,
}

impl Next<'_> {
    /// The simulated gas with a margin. A handover and a replacement also get the gas for padding,
    /// because one trustee could otherwise make them fail again and again.
    fn gas(&self, percent: u64) -> u64 {
        let is_replacement = matches!(Order::read(&self.item.payload),
            Some(Order::Pay { tx_id, .. }) if tx_id.as_str().starts_with(TxId::REPLACES));
        let is_padded = match self.item.task {
            Task::Pay => self.terms.pads_all || is_replacement,
            task => task == Task::HandOver,
        };
        let padding = self.view.byte_gas.saturating_mul(PADDED_BYTES) * u64::from(is_padded);
        (self.simulated.saturating_mul(percent) / 100).saturating_add(padding)
    }

    /// A first attempt tries the usual price if the target is above the ceiling, because the price
    /// may have fallen again.
    fn fee(&self) -> u64 {
        match fee_for(self.gas(150), self.target) {
            fee if fee > self.terms.ceilings.max_fee && self.best.is_none() => {
                fee_for(self.gas(150), self.terms.price)
            }
            fee => fee,
        }
    }

    fn add_to(
        &self,
        plan: &mut Plan,
        nonce: u64,
        rivals: &[&Attempt],
        most_fee: u64,
        floor: Option<&BTreeMap<String, u128>>,
    ) {
        let mut status = "no trustee has proposed an acceptable transaction yet".to_owned();
        let mut open = Vec::from_iter(rivals.iter().filter(|it| !it.is_complete()));
        open.sort_by_key(|it| it.signatures.len());
        for rival in open {
            let verdict = self.check(rival, most_fee, floor);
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
        plan.wait(nonce..nonce + 1, Cause::Signatures, status);
        let parameters = CosmosAttempt {
            account_number: self.view.number.unwrap_or(0),
            gas: self.gas(150),
            fee: self.fee(),
            cancels: self.item.task == Task::Cancel,
            coins: moved(self.work, self.item, &self.view.balances, self.fee()),
        };
        plan.propose.push(Draft {
            nonces: nonce..nonce + 1,
            parameters: parameters.encode_to_vec(),
        });
    }

    /// Says why this node does not sign another member's choice of parameters.
    fn check(
        &self,
        attempt: &Attempt,
        most_fee: u64,
        floor: Option<&BTreeMap<String, u128>>,
    ) -> Result<(), &'static str> {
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
        // With the Hub's fee module, a payment uses up to 124 % of its simulated gas.
        require(gas >= self.gas(135), "it has too little gas")?;
        let least = self
            .best
            .map_or(0, |it| price_of(it).saturating_mul(5) / 4)
            .max(self.terms.price / 2);
        require(fee >= fee_for(gas, least), "its fee is too low")?;
        let highest = fee_for(self.gas(150), self.target).saturating_mul(2);
        require(fee <= highest, "its fee is more than twice this node's own")?;
        require(fee <= most_fee, "the account cannot pay its fee")?;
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
