//! Chooses the payments and the deposits of the next transaction, and checks another member's choice.
//!
//! Nodes have different estimates and see blocks at different times. A node therefore accepts half
//! to twice its own fee rate, and demands only what it could have done itself a while ago.

use std::cmp::Reverse;

use bitcoin::{OutPoint, TxOut};
use quorate_protocol::attempt::{Cause, Draft, Item, Task};

use crate::account::Account;
use crate::bid::{Bid, HIGHEST_RATE, Obstacle, RELAY_RATE, Rival, Terms, at_rate, per_vbyte};
use crate::payments::{DUST, btc};
use crate::transaction::{FIXED_OUTPUTS, MAX_DEPOSITS, Parameters, total};
use crate::view::View;

/// Up to this rate, which is 10 sat/vB, a transaction also spends deposits that it does not need.
/// Bitcoin Core's `-consolidatefeerate` has the same default.
pub const GATHER_RATE: u64 = 10_000;

/// An attempt may leave out the payments that became ready within this time.
const GRACE_MS: u64 = 60_000;

type Coins = [(OutPoint, u64)];

/// How much of the room under a ceiling a transaction may use. A transaction at the ceiling
/// can be neither replaced nor cancelled, so it uses all only if nothing less makes progress.
#[derive(Clone, Copy)]
enum Share {
    ForDeposits,
    Usual,
    All,
}

impl Share {
    fn quarters_kept_free(self) -> u64 {
        match self {
            Self::ForDeposits => 3,
            Self::Usual => 1,
            Self::All => 0,
        }
    }
}

/// An item that the transaction could cover.
pub(crate) struct Candidate<'a> {
    pub(crate) item: &'a Item,
    /// Only a payment has an output of its own.
    pub(crate) output: Option<TxOut>,
}

/// How much a transaction takes of the sorted coins and of the items.
#[derive(Clone, Copy)]
struct Shape {
    /// The number of inputs, including the anchor.
    inputs: usize,
    /// The number of items. A transaction without any only merges deposits into the anchor.
    count: usize,
}

/// The conditions for the transaction that spends the current anchor.
pub(crate) struct NextTransaction<'a> {
    pub(crate) view: &'a View,
    pub(crate) account: &'a Account,
    pub(crate) confirmations: u64,
    pub(crate) nonce: u64,
    pub(crate) anchor: OutPoint,
    pub(crate) anchor_satoshis: u64,
    /// The items that can share the transaction, with their outputs. There is at least one.
    pub(crate) items: Vec<Candidate<'a>>,
    /// How many of the first items are cancelled, or paid by a complete rival.
    pub(crate) signed: usize,
    pub(crate) is_paused: bool,
    pub(crate) terms: Terms,
    /// What the earlier transactions have left of the daily ceiling.
    pub(crate) left_today: u64,
    pub(crate) bid: &'a Bid<'a>,
}

impl NextTransaction<'_> {
    /// The anchor, and then the deposits that are worth spending at a rate, largest first.
    fn coins(&self, rate: u64, confirmations: u64) -> Vec<(OutPoint, u64)> {
        let script = self.account.address.script_pubkey();
        let usable = self.view.coins.iter().filter(|(at, coin)| {
            **at != self.anchor
                && coin.script == script
                && self.view.is_spendable(coin, confirmations)
        });
        let mut coins: Vec<_> = usable.map(|(at, coin)| (*at, coin.satoshis)).collect();
        coins.sort_by_key(|&(_, satoshis)| Reverse(satoshis));
        let worthwhile =
            coins.partition_point(|&(_, satoshis)| self.account.is_worth_spending(satoshis, rate));
        coins.truncate(worthwhile);
        coins.insert(0, (self.anchor, self.anchor_satoshis));
        coins
    }

    fn is_handover(&self) -> bool {
        self.items
            .iter()
            .any(|candidate| candidate.item.task == Task::HandOver)
    }

    /// The numbers of items with which a transaction ends in a cancellation.
    fn cancellations(&self) -> impl Iterator<Item = usize> {
        (1..)
            .zip(&self.items)
            .filter_map(|(count, candidate)| (candidate.item.task == Task::Cancel).then_some(count))
    }

    fn outputs(&self, count: usize) -> impl Iterator<Item = &TxOut> {
        self.items
            .iter()
            .take(count)
            .flat_map(|candidate| &candidate.output)
    }

    fn size(&self, inputs: usize, count: usize) -> u64 {
        let scripts = self.outputs(count).map(|output| output.script_pubkey.len());
        self.account.vsize(inputs, scripts.chain(FIXED_OUTPUTS))
    }

    fn fee(&self, inputs: usize, count: usize, rate: u64) -> u64 {
        self.bid.fee(self.size(inputs, count), rate)
    }

    /// What so many items pay, together with the change that must remain.
    fn needs(&self, count: usize) -> u64 {
        DUST + self
            .outputs(count)
            .map(|output| output.value.to_sat())
            .sum::<u64>()
    }

    /// The highest fee for so many items. Cancellations and handovers have no daily ceiling.
    fn budget(&self, count: usize, share: Share) -> u64 {
        // A cancellation stays exempt while it repeats only payments that are signed already.
        let cancels = self
            .cancellations()
            .any(|end| (end..=self.signed).contains(&count));
        let is_exempt = cancels || (count > 0 && self.is_handover());
        let max_fee = self.terms.ceilings.max_fee;
        let ceiling = if is_exempt {
            max_fee
        } else {
            max_fee.min(self.left_today)
        };
        // Even the smallest replacement pays its rivals' total fee, so only the rest is shared out.
        let room = ceiling.saturating_sub(self.bid.replacement_fee(0));
        let budget = ceiling - room / 4 * share.quarters_kept_free();
        match (share, self.bid.cap()) {
            // Only what is urgent may pay the unusual rate that a rival forces.
            (Share::ForDeposits | Share::Usual, Some(cap)) => budget.min(cap),
            (Share::All, _) | (_, None) => budget,
        }
    }

    /// How many coins so many items need. A handover needs all that one transaction can spend.
    fn inputs(&self, coins: &Coins, count: usize, rate: u64) -> Option<usize> {
        let most = largest(coins).len();
        let needs = self.needs(count);
        let least = if self.is_handover() { most } else { 1 };
        (least..=most)
            .find(|inputs| needs + self.fee(*inputs, count, rate) <= total(&coins[..*inputs]))
    }

    /// For how many items both the money and the budget are enough.
    fn fitting(&self, coins: &Coins, rate: u64, share: Share) -> usize {
        let fits = |&count: &usize| {
            self.inputs(coins, count, rate)
                .is_some_and(|inputs| self.fee(inputs, count, rate) <= self.budget(count, share))
        };
        // A cancellation can fit although the payments before it would exceed the daily ceiling.
        let least = self.cancellations().next().filter(fits).unwrap_or(0);
        least + Vec::from_iter(least + 1..=self.items.len()).partition_point(fits)
    }

    /// How many items may use the whole ceiling.
    fn urgent(&self) -> usize {
        // At an unusual rate, the transaction stays as small as its first cancellation allows.
        let through_cancellation = if self.bid.cap().is_some() {
            self.cancellations().next()
        } else {
            self.cancellations().last()
        };
        through_cancellation.unwrap_or(1)
    }

    /// The fees of spending all coins for the first item, in transactions with so many inputs.
    fn cost_of_all(&self, coins: &Coins, inputs: usize, rate: u64) -> u64 {
        // Each further transaction pays again for the anchor's input and for the fixed outputs.
        let further = coins.len().saturating_sub(2) / (inputs - 1);
        self.fee(coins.len(), 1, rate) + further as u64 * at_rate(self.size(1, 0), rate)
    }

    /// Whether the first item could use a transaction that only merges deposits into the anchor.
    fn lacks_deposits(&self, rate: u64) -> bool {
        let anchor_alone = [(self.anchor, self.anchor_satoshis)];
        self.is_handover() || self.inputs(&anchor_alone, 1, rate).is_none()
    }

    /// The inputs of such a transaction, if repeating it leads to the first item.
    fn merging(&self, coins: &Coins, rate: u64, share: Share) -> Option<usize> {
        let most = self.inputs(coins, 1, rate).unwrap_or(largest(coins).len());
        let inputs =
            (2..=most).rfind(|inputs| self.fee(*inputs, 0, rate) <= self.budget(0, share))?;
        let suffices = |end| {
            total(&coins[..end]) >= self.needs(1) + self.cost_of_all(&coins[..end], inputs, rate)
        };
        let leads_on = suffices(coins.len()) || (inputs..=largest(coins).len()).any(suffices);
        // A merge that costs more than its deposits bring would only shrink the anchor.
        (leads_on && total(&coins[1..inputs]) > self.fee(inputs, 0, rate)).then_some(inputs)
    }

    /// Whether a transaction may have more inputs than it needs. The replacement of a transaction
    /// that has only waited keeps its size, because it must pay that total fee anyway.
    fn may_gather(&self, coins: &Coins, inputs: usize, count: usize) -> bool {
        let size = self.size(inputs, count);
        let rate = self.bid.rate;
        let fee = self.bid.fee(size, rate);
        let is_cheap = rate <= GATHER_RATE && self.cancellations().next().is_none();
        let share = match self.bid.waited.iter().any(|waited| size <= waited.size) {
            true => Share::Usual,
            false if is_cheap && fee <= at_rate(size, 2 * rate) => Share::ForDeposits,
            false => return false,
        };
        fee <= self.budget(count, share) && self.needs(count) + fee <= total(&coins[..inputs])
    }

    /// The best shape that makes progress. Paying comes first, then merging, and then a lower rate.
    fn choose(&self, coins: &Coins) -> Option<Shape> {
        let rate = self.bid.rate;
        let count = self
            .fitting(coins, rate, Share::All)
            .min(self.urgent())
            .max(self.fitting(coins, rate, Share::Usual));
        if count > 0 {
            let needed = self.inputs(coins, count, rate)?;
            let more = (needed..=largest(coins).len())
                .rfind(|inputs| self.may_gather(coins, *inputs, count));
            return Some(Shape {
                inputs: more.unwrap_or(needed),
                count,
            });
        }
        if let Some(inputs) = [Share::Usual, Share::All]
            .into_iter()
            .find_map(|share| self.merging(coins, rate, share))
        {
            return Some(Shape { inputs, count: 0 });
        }
        // The estimate is for the next blocks, so half of it may be enough a little later.
        let inputs = self.inputs(coins, 1, rate)?;
        let max_fee = self.terms.ceilings.max_fee;
        (self.budget(1, Share::All) == max_fee && self.fee(inputs, 1, rate / 2) <= max_fee)
            .then_some(Shape { inputs, count: 1 })
    }

    /// Why no transaction makes progress.
    fn obstacle(&self, coins: &Coins) -> Obstacle {
        let rate = self.bid.rate;
        let max_fee = self.terms.ceilings.max_fee;
        let needs = self.needs(1) + self.cost_of_all(coins, MAX_DEPOSITS + 1, rate);
        let all = (needs <= total(coins)).then_some(largest(coins).len());
        let Some(inputs) = self.inputs(coins, 1, rate).or(all) else {
            let nonce = self.nonce;
            let needs = btc(needs);
            let has = btc(total(coins));
            let otherwise = if self.cancellations().next() == Some(1) {
                ""
            } else {
                ", or give that payment up"
            };
            return Obstacle {
                cause: Cause::Funds,
                detail: format!(
                    "nonce {nonce} needs {needs} with its fee, but the account can spend {has}: send a deposit{otherwise}"
                ),
            };
        };
        let ceiling = match self.budget(1, Share::All) {
            left if left < max_fee => format!("only {} of chain.max_daily_fees is left", btc(left)),
            _ => format!("chain.max_fee is {}", btc(max_fee)),
        };
        let fee = self.fee(inputs, 1, rate);
        let advice = match self.bid.sent {
            // The fee is that of outbidding a given-up payment, so it will not fall with the market.
            None if fee == self.bid.replacement_fee(self.size(inputs, 1)) => {
                "raise that setting at once, or a payment that was given up may be made"
            }
            _ => "wait until fees fall, or raise that setting",
        };
        Obstacle {
            cause: Cause::Fee,
            detail: format!(
                "the next transaction needs a fee of {}, but {ceiling}: {advice}",
                btc(fee)
            ),
        }
    }

    /// What this node would propose, or why it waits.
    pub(crate) fn draft(&self) -> Result<Draft, Obstacle> {
        let rate = self.bid.rate;
        let coins = self.coins(rate, self.confirmations);
        let chosen = self.choose(&coins);
        let size = chosen
            .map(|shape| self.size(shape.inputs, shape.count))
            .or(self.bid.sent.map(|sent| sent.size));
        // Without this bound, an endpoint without peers would drive the fee up to the ceiling.
        if let Some(size) = size
            && self.bid.fee(size, rate) > self.bid.most(size, 2 * rate)
        {
            return Err(Obstacle {
                cause: Cause::Stalled,
                detail: format!(
                    "this node does not raise the fee, because the current rate is {}. If a block \
                     explorer lacks the transaction, check that the endpoint has peers. If it shows that \
                     the fee is too low, have {} trustees set the same chain.fee_rate of at least {}, \
                     and restart their nodes",
                    per_vbyte(rate),
                    self.account.threshold,
                    self.bid.fee(size, rate).div_ceil(size)
                ),
            });
        }
        let Shape { inputs, count } = chosen.ok_or_else(|| self.obstacle(&coins))?;
        // The ceiling cuts the fee only in the last case of `choose`, which leaves half the rate.
        let fee = self
            .fee(inputs, count, rate)
            .min(self.terms.ceilings.max_fee);
        let inputs = coins[..inputs].to_vec();
        Ok(Draft {
            nonces: self.nonce..self.nonce + count as u64,
            parameters: Parameters { inputs, fee }.encode(),
        })
    }

    /// Says why this node does not sign another member's choice of parameters. A lenient node accepts a
    /// transaction that is smaller than its own ceilings require, or cheaper than its own rate.
    pub(crate) fn check(&self, rival: &Rival<'_>, is_lenient: bool) -> Result<(), &'static str> {
        let require = |holds: bool, otherwise| holds.then_some(()).ok_or(otherwise);
        let Rival {
            attempt, fee, size, ..
        } = *rival;
        let rate = self.bid.rate;
        let inputs = Parameters::read(&attempt.draft)
            .ok_or("it cannot be read")?
            .inputs;
        let offered = fee
            .saturating_mul(1_000)
            .div_ceil(size)
            .clamp(rate, HIGHEST_RATE);
        // A cheap transaction can be replaced, so it is better than none. A cancellation cannot wait
        // until the trustees' estimates agree.
        let cancels = !attempt.cancelled.is_empty();
        let low = if cancels || is_lenient {
            rival.rate().clamp(RELAY_RATE, rate / 2)
        } else {
            rate / 2
        };
        // A node without an estimate judges by the offered rate, so only its ceilings limit the fee.
        let high = 2 * if self.terms.rate.is_some() {
            rate
        } else {
            offered
        };
        // Another trustee's ceiling may be too low to outbid every payment that was given up, and a
        // cancellation that outbids a further payment need not also outbid the other cancellations.
        let is_better = match self.bid.sent {
            Some(sent) => cancels && (fee > sent.fee || rival.rate() > sent.rate()),
            None => cancels || is_lenient,
        };
        require(
            fee >= at_rate(size, low) && (is_better || fee >= self.bid.replacement_fee(size)),
            "its fee is too low",
        )?;
        require(
            fee <= self.bid.most(size, high),
            "its fee rate is more than twice this node's estimate",
        )?;
        let usable = self.coins(low, self.confirmations);
        require(
            inputs.iter().all(|input| usable.contains(input)),
            "it spends dust or a deposit that is not final",
        )?;
        // The proposer may be a block behind and have a higher estimate, so only these coins are demanded.
        let certain = self.coins(high, self.confirmations + 1);
        let count = attempt.draft.nonces.clone().count();
        let needed = if count <= self.items.len() {
            self.inputs(&certain, count, high)
        } else {
            None
        };
        let is_lean = needed.is_none_or(|needed| inputs.len() <= needed);
        // A transaction that can hardly be smaller may use the whole ceiling, or nothing would move.
        let is_smallest = attempt.is_handover
            || if count == 0 {
                inputs.len() <= 3
            } else {
                count <= self.urgent() && is_lean
            };
        require(
            is_smallest || self.bid.cap().is_none_or(|cap| fee <= cap),
            "it is larger than it has to be at its high rate",
        )?;
        // Every replacement must exceed its total fee, so a large and cheap one would pin the account.
        let is_cheap_cancellation = cancels && fee < self.bid.replacement_fee(size);
        require(
            !is_cheap_cancellation || is_smallest || (is_lean && is_lenient),
            "it is larger than it has to be at its low rate",
        )?;
        require(
            is_smallest || is_lenient || fee <= self.budget(count, Share::Usual),
            "its fee leaves no room for a cancellation under chain.max_fee or chain.max_daily_fees",
        )?;
        let overdue = self
            .items
            .iter()
            .take_while(|candidate| candidate.item.waited_ms >= GRACE_MS)
            .count();
        // Paused trustees may be unable to sign for the payments after the first cancellation. If they
        // can, then this transaction is their only chance.
        let cancelled = if self.is_paused {
            self.cancellations().last()
        } else {
            self.cancellations().next()
        };
        let due = cancelled.unwrap_or(overdue.max(1));
        // More coins make a payment easier, but a handover larger.
        let hardest = if self.is_handover() {
            &usable
        } else {
            &certain
        };
        // The account makes one transaction for each block, so a liar could delay payments with small ones.
        require(
            is_lenient || count >= self.fitting(hardest, high, Share::Usual).min(due),
            "it leaves waiting payments out",
        )?;
        if count == 0 {
            // A merge uses no nonce, so a liar could otherwise repeat it only to burn fees.
            require(
                self.lacks_deposits(high)
                    && total(&usable) >= self.needs(1)
                    && total(&inputs[1..]) > fee,
                "it pays nothing, and no payment needs its deposits",
            )?;
            let least = if is_lenient {
                0
            } else {
                self.merging(&certain, high, Share::Usual).unwrap_or(0)
            };
            let suffices = !self.is_handover() && total(&inputs) >= self.needs(1) + fee;
            return require(
                suffices || total(&inputs) >= total(&certain[..least]),
                "it leaves large deposits out",
            );
        }
        if attempt.is_handover {
            // The old keys can still spend whatever a handover leaves behind.
            return require(
                total(&inputs) >= total(largest(&certain)),
                "it leaves large deposits out",
            );
        }
        // Each needless input costs a fee. These are the cases of `may_gather`, with room for another
        // node's estimate.
        let is_cheap = low <= GATHER_RATE && fee <= at_rate(size, 2 * GATHER_RATE);
        let keeps_size = self.bid.waited.iter().any(|waited| size <= waited.size);
        require(
            is_lenient || is_cheap || is_lean || keeps_size,
            "it spends more deposits than it needs while fees are high",
        )
    }
}

/// As many of the sorted coins as one transaction can spend.
fn largest(coins: &Coins) -> &Coins {
    &coins[..coins.len().min(MAX_DEPOSITS + 1)]
}
