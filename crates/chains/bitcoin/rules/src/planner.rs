//! Decides which attempt a node proposes, which it signs, and which it sends.
//!
//! Nodes have different estimates and see blocks at different times. A node therefore accepts half
//! to twice its own fee rate, and demands only what it could have done itself a while ago. Rates are
//! in satoshis for 1,000 vB.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bitcoin::{OutPoint, TxOut};
use quorate_protocol::attempt::{
    Attempt, AttemptId, Cause, Ceilings, Draft, Item, Plan, Task, Work,
};

use crate::account::Account;
use crate::payments::{DUST, btc};
use crate::transaction::{
    FIXED_OUTPUTS, MAX_DEPOSITS, MAX_NONCES, Parameters, payment_of, total, txid_of, vsize,
};
use crate::view::{Anchor, Coin, Trail, View};

/// The lowest target, which is 2 sat/vB. Every node relays half of it.
pub const LEAST_RATE: u64 = 2_000;

/// Bitcoin Core refuses more than 10,000 sat/vB, and a signer accepts twice its target.
const HIGHEST_RATE: u64 = 5_000_000;

/// A transaction that has waited for so many blocks is replaced.
const PATIENCE_BLOCKS: u64 = 3;

/// An attempt may leave out the payments that became ready within this time.
const GRACE_MS: u64 = 60_000;

/// A trustee's settings, and the current fee rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The endpoint's estimate, or the operator's own rate. Without either, a node proposes
    /// [`LEAST_RATE`], and only its ceilings limit the fees that it signs.
    pub rate: Option<u64>,
    /// How long a payment waits for others to share its transaction.
    pub gather_ms: u64,
    /// The limits on fees.
    pub ceilings: Ceilings,
}

/// Makes plans. It remembers only since which block each complete attempt has waited.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    since: BTreeMap<AttemptId, u64>,
}

/// Whether an attempt pays something that was given up after it was accepted.
fn is_outdated(attempt: &Attempt, work: &Work) -> bool {
    let mut items = work.items.range(attempt.draft.nonces.clone());
    items.any(|(nonce, it)| it.task == Task::Cancel && attempt.pays(*nonce))
}

impl Planner {
    /// What to do next. The view must be of the endpoint's latest block.
    pub fn plan(&mut self, work: &Work, view: &View, terms: Terms) -> Plan {
        let mut plan = Plan {
            height: view.height,
            ceilings: terms.ceilings,
            ..Plan::default()
        };
        let needed = work.rules.chain().confirmations;
        let mut open = Vec::new();
        for attempt in work.attempts.iter().map(AsRef::as_ref) {
            let nonces = attempt.draft.nonces.clone();
            if work.items.range(nonces.start..=nonces.end).next().is_none() {
                continue;
            }
            if let Some(mined) = view.mined(attempt) {
                let (txid, depth) = (txid_of(attempt.built.id), view.depth(mined.height));
                let detail = format!("transaction {txid} has {depth} of {needed} confirmations");
                plan.wait(nonces, Cause::Finality, detail);
            } else if view.has_inputs(attempt) {
                open.push(attempt);
            }
        }
        open.sort_by_key(|it| it.built.fee);
        let complete = || open.iter().copied().filter(|it| it.is_complete());
        let since = |it: &Attempt| {
            (
                it.built.id,
                self.since.get(&it.built.id).copied().unwrap_or(view.height),
            )
        };
        self.since = complete().map(since).collect();
        if let Some(trail) = view.trail(work, &work.rules) {
            let is_final = |coin: &Coin| view.depth(coin.mined.height) >= needed.into();
            let exists = trail.last.is_some()
                || trail.anchor != Anchor::Missing
                    && view.coins.get(&trail.coin).is_some_and(is_final);
            plan.start = exists.then(|| work.rules.chain().start.clone());
            let rivals = open
                .iter()
                .copied()
                .filter(|it| it.slot() == (trail.nonce, trail.last));
            self.continue_trail(work, view, terms, (trail, rivals.collect()), &mut plan);
        }
        // After a deep reorganisation, these can be attempts of earlier epochs.
        let dearest = complete()
            .filter(|it| !is_outdated(it, work))
            .map(|it| (it.slot(), it));
        for attempt in dearest.collect::<BTreeMap<_, _>>().into_values() {
            plan.send.push(attempt.built.id);
            let (txid, fee) = (txid_of(attempt.built.id), btc(attempt.built.fee));
            let detail = format!("transaction {txid} with a fee of {fee} waits for a block");
            plan.wait(attempt.draft.nonces.clone(), Cause::Block, detail);
        }
        plan.wait(
            0..u64::MAX,
            Cause::Turn,
            "it waits for the account's next transaction".into(),
        );
        plan
    }

    /// Adds what to propose and sign on the current anchor. The rivals ascend by their fees.
    fn continue_trail(
        &self,
        work: &Work,
        view: &View,
        terms: Terms,
        (trail, rivals): (Trail, Vec<&Attempt>),
        plan: &mut Plan,
    ) -> Option<()> {
        let (account, all) = (Account::of(&work.rules)?, trail.nonce..u64::MAX);
        if let Some(detail) = trail.trouble() {
            plan.wait(all, Cause::Account, detail);
            return None;
        }

        let anchor = view.coins.get(&trail.coin)?;
        let confirmations = u64::from(work.rules.chain().confirmations);
        // Only the trustees can replace an anchor of their own, but the root is anybody's deposit.
        let depth = if trail.last.is_some() {
            1
        } else {
            confirmations
        };
        if !view.is_spendable(anchor, depth) || anchor.script != account.address.script_pubkey() {
            plan.wait(
                all,
                Cause::Account,
                format!("the coin {} cannot be spent yet", trail.coin),
            );
            return None;
        }
        let first = work.items.get(&trail.nonce).filter(|it| it.is_ready)?;
        let best = rivals.iter().rfind(|it| it.is_complete());
        let next = Next {
            work,
            view,
            account,
            confirmations,
            nonce: trail.nonce,
            anchor: (trail.coin, anchor.satoshis),
            rate: terms.rate.unwrap_or(0).clamp(LEAST_RATE, HIGHEST_RATE),
            replaces: best.and_then(|it| Some((it.built.fee, vsize(it)?))),
        };
        if let Some((best, (fee, size))) = best.zip(next.replaces)
            && !is_outdated(best, work)
            && view.height < self.since.get(&best.built.id)? + PATIENCE_BLOCKS
            && next.rate * size / 1_250 < fee
        {
            return None;
        }
        let mut status = "no trustee has proposed an acceptable transaction yet".to_owned();
        let mut most = 0;
        for rival in rivals
            .iter()
            .filter(|it| !it.is_complete() && !is_outdated(it, work))
        {
            let (txid, count, t) = (
                txid_of(rival.built.id),
                rival.signatures.len(),
                account.threshold,
            );
            let verdict = next.check(rival, terms.rate.is_some());
            plan.sign.extend(verdict.is_ok().then_some(rival.built.id));
            if count >= most {
                (most, status) = (
                    count,
                    format!("transaction {txid} has {count} of {t} signatures"),
                );
                status.extend(
                    verdict
                        .err()
                        .map(|why| format!(", and this node does not sign it, because {why}")),
                );
            }
        }
        let is_gathering = first.task == Task::Pay
            && first.waited_ms < terms.gather_ms
            && (next.ready(0).count() as u64) < MAX_NONCES;
        match next.draft(terms.ceilings.max_fee) {
            Err((cause, detail)) => plan.wait(all, cause, detail),
            Ok(_) if is_gathering => {}
            Ok(draft) => {
                plan.wait(draft.nonces.clone(), Cause::Signatures, status);
                plan.propose.push(draft);
            }
        }
        Some(())
    }
}

impl Trail {
    /// Why no attempt can continue from this anchor, with the remedy.
    pub fn trouble(&self) -> Option<String> {
        let what = match self.anchor {
            Anchor::Open => return None,
            Anchor::Taken(by, _) => format!(
                "the unknown transaction {by} has spent the anchor {}: check whom it has paid",
                self.coin
            ),
            Anchor::Missing => format!(
                "the endpoint does not show the root {} as a coin of the account: check the coin in a block explorer",
                self.coin
            ),
        };
        Some(format!(
            "{what}, and follow \"When the anchor is lost\" in docs/chains/bitcoin.md"
        ))
    }
}

/// The conditions for the transaction that spends the current anchor.
struct Next<'a> {
    work: &'a Work,
    view: &'a View,
    account: &'a Account,
    confirmations: u64,
    nonce: u64,
    anchor: (OutPoint, u64),
    /// This node's target.
    rate: u64,
    /// The fee and the size of the dearest complete rival.
    replaces: Option<(u64, u64)>,
}

impl Next<'_> {
    /// The fee at a rate. A replacement must also raise its rival's rate by a quarter, and must add
    /// 1 sat/vB to its rival's total fee, even if it is smaller.
    fn fee(&self, size: u64, rate: u64) -> u64 {
        let least = self
            .replaces
            .map(|(fee, old)| (fee + size).max(fee.saturating_mul(5 * size).div_ceil(4 * old)));
        (rate * size).div_ceil(1_000).max(least.unwrap_or(0))
    }

    /// The anchor, and then the deposits that are worth spending at a rate, largest first.
    fn coins(&self, rate: u64, confirmations: u64) -> Vec<(OutPoint, u64)> {
        let script = self.account.address.script_pubkey();
        let usable = self.view.coins.iter().filter(|(at, coin)| {
            **at != self.anchor.0
                && coin.script == script
                && self.view.is_spendable(coin, confirmations)
        });
        let mut coins: Vec<_> = usable.map(|(at, coin)| (*at, coin.satoshis)).collect();
        coins.sort_by_key(|it| Reverse(it.1));
        coins.truncate(coins.partition_point(|it| self.account.is_worth_spending(it.1, rate)));
        coins.insert(0, self.anchor);
        coins
    }

    /// The items that can share the transaction and have waited for this long. Leading cancellations
    /// go alone, so that paused trustees can sign them.
    fn ready(&self, waited_ms: u64) -> impl Iterator<Item = &Item> {
        let first = self.work.items.get(&self.nonce).map(|it| it.task);
        let most = if first == Some(Task::HandOver) {
            1
        } else {
            MAX_NONCES
        };
        let items = (self.nonce..self.nonce + most).map_while(|nonce| self.work.items.get(&nonce));
        items.take_while(move |it| {
            it.is_ready
                && it.waited_ms >= waited_ms
                && (Some(it.task) == first || it.task == Task::Cancel)
        })
    }

    /// How many of the ready items the largest of these coins pay for, and the transaction's size.
    fn affordable(&self, coins: &[(OutPoint, u64)], rate: u64, waited_ms: u64) -> (u64, u64) {
        let inputs = largest(coins);
        let outputs: Vec<Option<TxOut>> = self.ready(waited_ms).map(payment_of).collect();
        let first = |count: usize| outputs[..count].iter().flatten();
        let size = |count| {
            self.account.vsize(
                inputs.len(),
                first(count)
                    .map(|it| it.script_pubkey.len())
                    .chain(FIXED_OUTPUTS),
            )
        };
        let count = Vec::from_iter(1..=outputs.len()).partition_point(|count| {
            let paid: u64 = first(*count).map(|it| it.value.to_sat()).sum();
            paid + DUST + self.fee(size(*count), rate) <= total(inputs)
        });
        (count as u64, size(count))
    }

    /// What the first item pays, together with the change that must remain.
    fn first_needs(&self) -> u64 {
        DUST + self
            .ready(0)
            .next()
            .and_then(payment_of)
            .map_or(0, |it| it.value.to_sat())
    }

    fn draft(&self, max_fee: u64) -> Result<Draft, (Cause, String)> {
        let coins = self.coins(self.rate, self.confirmations);
        let (count, size) = self.affordable(&coins, self.rate, 0);
        let (inputs, fee) = (largest(&coins).to_vec(), self.fee(size, self.rate));
        let gathers = inputs.len() < coins.len()
            && total(&coins) >= self.first_needs()
            && total(&inputs[1..]) / 10 >= fee;
        if count == 0 && !gathers {
            let (needs, has) = (btc(self.first_needs() + fee), btc(total(&coins)));
            return Err((
                Cause::Funds,
                format!(
                    "nonce {} needs more than {needs} with its fee, but the account can spend {has}: \
                 send a deposit, or give that payment up",
                    self.nonce
                ),
            ));
        }
        if self.fee(size, self.rate / 2) > max_fee {
            let (fee, most) = (btc(fee), btc(max_fee));
            return Err((
                Cause::Fee,
                format!(
                    "the next transaction needs a fee of {fee}, but chain.max_fee is {most}: wait \
                 until fees fall, or raise that setting"
                ),
            ));
        }
        let fee = fee.min(max_fee);
        Ok(Draft {
            nonces: self.nonce..self.nonce + count,
            parameters: Parameters { inputs, fee }.encode(),
        })
    }

    /// Says why this node does not sign another member's choice of parameters.
    fn check(&self, attempt: &Attempt, has_estimate: bool) -> Result<(), &'static str> {
        let require = |holds: bool, otherwise| holds.then_some(()).ok_or(otherwise);
        let (Parameters { inputs, fee }, size) = Parameters::read(&attempt.draft)
            .zip(vsize(attempt))
            .ok_or("it cannot be read")?;
        let offered = fee
            .saturating_mul(1_000)
            .div_ceil(size)
            .clamp(self.rate, HIGHEST_RATE);
        let (low, high) = (
            self.rate / 2,
            2 * if has_estimate { self.rate } else { offered },
        );
        require(fee >= self.fee(size, low), "its fee is too low")?;
        require(
            fee <= self.fee(size, high),
            "its fee rate is more than twice this node's estimate",
        )?;
        let usable = self.coins(low, self.confirmations);
        require(
            inputs.iter().all(|it| usable.contains(it)),
            "it spends dust or a deposit that is not final",
        )?;
        let certain = self.coins(high, self.confirmations + 1);
        let count = attempt.draft.nonces.end - self.nonce;
        require(
            count >= self.affordable(&certain, high, GRACE_MS).0,
            "it leaves waiting payments out",
        )?;
        if attempt.is_handover || count == 0 {
            require(
                total(&inputs) >= total(largest(&certain)),
                "it leaves large deposits out",
            )?;
        }
        let may_gather =
            || self.affordable(&certain, high, 0).0 == 0 && total(&inputs[1..]) / 10 >= fee;
        require(
            count > 0 || may_gather(),
            "it pays nothing, and no payment needs its deposits",
        )
    }
}

/// As many of the sorted coins as one transaction can spend.
fn largest(coins: &[(OutPoint, u64)]) -> &[(OutPoint, u64)] {
    &coins[..coins.len().min(MAX_DEPOSITS + 1)]
}
