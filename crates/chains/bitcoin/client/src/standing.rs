//! Derives the account's balance, costs and problems from what the follower has seen.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use bitcoin::TxOut;
use bitcoin::block::Header;
use quorate_bitcoin_rules::{
    Account, Coin, DUST, GATHER_RATE, LEAST_RATE, MAX_DEPOSITS, MAX_NONCES, Trail, btc, id_of,
    root_of,
};
use quorate_chain::{Cost, Doubt, Trouble, TroubleKind};
use quorate_invoice::Finding;
use quorate_protocol::attempt::AttemptId;
use quorate_protocol::{Rules, command};

use crate::follower::{Demand, Rate, Seen};
use crate::scan::{MOST_COINS, NOTABLE, script_of, scripts_of};

/// A block's time can be an hour behind, and a gap of two hours occurs every few years.
const STALE_HOURS: u64 = 3;

/// The replicated log forgets an attempt after a day, so only half a day is compared with it.
const COMPARED_BLOCKS: u64 = 72;

pub(crate) fn no_estimate(why: &str) -> String {
    format!(
        "no endpoint estimates fees ({why}), so this node proposes 2 sat/vB, and signs any fee \
         within its ceilings. Set chain.fee_rate, or add an endpoint that has an estimate. Bitcoin \
         Core has one only after it has relayed transactions for some blocks, and never with \
         -blocksonly"
    )
}

pub(crate) fn no_root(rules: &Rules, account_name: Option<&str>) -> String {
    let propose = command!(on account_name, "quorate rules propose --no-handover --start TXID:VOUT --config FILE");
    format!(
        "the account has no root coin yet: send a deposit to {}, and name that coin with {propose}",
        rules.chain().account
    )
}

/// Says so if the latest block is too old. On regtest, blocks are mined on demand.
pub(crate) fn stale(rules: &Rules, latest: &Header) -> Option<String> {
    let hours = UNIX_EPOCH
        .elapsed()
        .ok()?
        .as_secs()
        .checked_sub(latest.time.into())?
        / 3_600;
    (hours >= STALE_HOURS && rules.chain().chain_id != "regtest")
        .then(|| format!("the latest block is {hours} h old: check that the endpoint has peers"))
}

/// The fee of so many payments to the longest kind of address, with the deposits that they gather.
pub(crate) fn fee(account: &Account, payments: usize, deposits: usize, rate: u64) -> u64 {
    let transactions = payments.div_ceil(MAX_NONCES as usize);
    let inputs = transactions + deposits.min(transactions * MAX_DEPOSITS);
    let size = account.vsize(inputs, std::iter::repeat_n(34, payments + 2 * transactions));
    size.saturating_mul(rate).div_ceil(1_000)
}

fn notable_sum<'a>(coins: impl Iterator<Item = &'a Coin>) -> u64 {
    let notable = coins.filter(|coin| coin.spent.is_none() && coin.satoshis >= NOTABLE);
    notable
        .map(|coin| coin.satoshis)
        .fold(0, u64::saturating_add)
}

/// The latest demand together with the latest poll.
pub(crate) struct Standing {
    pub(crate) demand: Demand,
    pub(crate) seen: Seen,
    pub(crate) account_name: Option<String>,
}

impl Standing {
    pub(crate) fn rules(&self) -> &Arc<Rules> {
        self.demand
            .work
            .as_ref()
            .map_or(&self.demand.owners.rules, |work| &work.rules)
    }

    pub(crate) fn estimate(&self) -> Option<u64> {
        match self.seen.rate {
            Some(Rate::Known { rate, .. }) => Some(rate),
            _ => None,
        }
    }

    /// The rate that this node would propose.
    fn rate(&self) -> u64 {
        self.estimate().unwrap_or(0).max(LEAST_RATE)
    }

    /// Why this node neither proposes nor signs. An outage must not lift its limit on the fee rate.
    pub(crate) fn late_estimate(&self) -> Option<String> {
        let Some(Rate::Late(why)) = &self.seen.rate else {
            return None;
        };
        Some(format!(
            "this node signs no transaction until an endpoint answers estimatesmartfee \
             ({why}). If that lasts, add another endpoint, or set chain.fee_rate"
        ))
    }

    pub(crate) fn trail(&self) -> Option<Trail> {
        self.seen
            .scan
            .view
            .trail(self.demand.work.as_ref()?, self.rules())
    }

    pub(crate) fn is_checked(&self) -> bool {
        self.seen.checked == Some(self.rules().digest())
    }

    /// The deposits that an attempt could spend now.
    fn deposits(&self) -> Vec<&Coin> {
        let view = &self.seen.scan.view;
        let rules = self.rules();
        let script = script_of(rules);
        let anchor = self.trail().map(|trail| trail.coin);
        let usable = view.coins.iter().filter(|(at, coin)| {
            Some(**at) != anchor
                && Some(&coin.script) == script.as_ref()
                && view.is_spendable(coin, rules.chain().confirmations.into())
        });
        let mut all: Vec<_> = usable.map(|(_, coin)| coin).collect();
        all.sort_unstable_by_key(|coin| coin.satoshis);
        let is_dust = |coin: &&Coin| {
            Account::of(rules).is_none_or(|own| !own.is_worth_spending(coin.satoshis, self.rate()))
        };
        all.split_off(all.partition_point(is_dust))
    }

    /// The anchor, unless it is spent.
    fn anchor(&self) -> Option<&Coin> {
        let anchor = self.seen.scan.view.coins.get(&self.trail()?.coin);
        anchor.filter(|coin| coin.spent.is_none())
    }

    /// What remains after the nonces that [`Self::trail`] has passed.
    pub(crate) fn balance(&self) -> u64 {
        let all = self.deposits().into_iter().chain(self.anchor());
        all.map(|coin| coin.satoshis).fold(0, u64::saturating_add)
    }

    fn fee(&self, payments: usize) -> Option<u64> {
        Some(fee(
            Account::of(self.rules())?,
            payments,
            self.deposits().len(),
            self.rate(),
        ))
    }

    pub(crate) fn cost(&self, payments: usize) -> Option<Cost> {
        self.seen.latest?;
        // While fees are high, deposits cost a fee only if the payments need their money.
        let rate = self.rate();
        let most = self.fee(payments)?;
        let usual = if rate > GATHER_RATE {
            fee(Account::of(self.rules())?, payments, 0, rate)
        } else {
            most
        };
        Some(Cost {
            fee: usual.into(),
            reserve: (DUST + most - usual).into(),
        })
    }

    /// Why nothing can be paid until the rules name a new root.
    fn blocked(&self) -> Option<String> {
        // An old work lacks the latest attempts, and an old scan may lack the root.
        (self.demand.owners.is_current && self.is_checked()).then_some(())?;
        match root_of(self.rules()) {
            None => Some(no_root(self.rules(), self.account_name.as_deref())),
            Some(_) => self.trail()?.trouble(),
        }
    }

    pub(crate) fn doubt(&self, payment: &TxOut) -> Option<Doubt> {
        let needs = self.fee(1)? + payment.value.to_sat() + DUST;
        let has = self.balance();
        let (reason, detail) = if let Some(why) = self.blocked() {
            (Finding::AccountBlocked, why)
        } else if scripts_of(&self.demand.owners).contains(&payment.script_pubkey) {
            let why = match script_of(self.rules()).as_ref() == Some(&payment.script_pubkey) {
                true => "the payee is the paying account itself",
                false => {
                    "the payee is the account's address under other rules. The cluster does not \
                     pay from it now, and keys that are not in the current rules may spend from it"
                }
            };
            (Finding::OwnAddress, why.into())
        } else if needs > has
            && let Some(gap) = self.seen.gap.clone()
        {
            // The blocks that were not read may hold the missing money.
            (Finding::BalanceUnknown, gap)
        } else if needs > has {
            let needs = btc(needs);
            let has = btc(has);
            let why = format!(
                "the payment needs {needs} with its fee and change, but the account can spend \
                 {has}: send a deposit first"
            );
            (Finding::InsufficientFunds, why)
        } else {
            return None;
        };
        Some(Doubt::new(reason, detail))
    }

    pub(crate) fn unknown_spends(&self) -> Vec<AttemptId> {
        let Some(work) = &self.demand.work else {
            return Vec::new();
        };
        let scan = &self.seen.scan;
        let own = scan
            .view
            .coins
            .values()
            .filter(|coin| scan.scripts.contains(&coin.script));
        let recent = own
            .filter_map(|coin| coin.spent)
            .filter(|(_, at)| scan.view.depth(*at) <= COMPARED_BLOCKS);
        let ids: BTreeSet<_> = recent.map(|(by, _)| id_of(by)).collect();
        ids.into_iter()
            .filter(|id| work.attempts.iter().all(|attempt| attempt.built.id != *id))
            .collect()
    }

    /// The sum of the notable coins at an epoch's address.
    pub(crate) fn held_at(&self, epoch: &Rules) -> u64 {
        let script = script_of(epoch);
        let coins = self.seen.scan.view.coins.values();
        notable_sum(coins.filter(|coin| Some(&coin.script) == script.as_ref()))
    }

    /// What one transaction cannot take along: the deposits that are not final, or are too many.
    pub(crate) fn beyond_handover(&self) -> u64 {
        let largest = self.deposits().into_iter().rev().take(MAX_DEPOSITS);
        let moved = notable_sum(largest.chain(self.anchor()));
        self.held_at(self.rules()).saturating_sub(moved)
    }

    /// Why the account may have more money than this node counts.
    fn uncounted(&self) -> Vec<String> {
        let scan = &self.seen.scan;
        let dropped = scan.dropped_from.map(|height| {
            format!(
                "the account had more than {MOST_COINS} coins, so the smallest are not counted: \
                 once payments have used the others, set chain.scan_from to {height}"
            )
        });
        dropped.into_iter().chain(self.seen.gap.clone()).collect()
    }

    /// Why this node cannot answer yet.
    pub(crate) fn unread(&self) -> &'static str {
        match self.demand.version {
            0 => "this node reads the chain once it has caught up with the replicated log: wait",
            _ => "this node is searching for the account's coins: wait",
        }
    }

    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        let seen = &self.seen;
        let rules = self.rules();
        let is_unread = seen.checked.is_none() && seen.unsure.is_none();
        // A private test chain seldom has an estimate, which matters only while it pays.
        let is_paying = self
            .demand
            .work
            .as_ref()
            .is_some_and(|work| !work.items.is_empty());
        let lacks_rate = match &seen.rate {
            Some(Rate::Absent(why)) if is_paying || rules.chain().chain_id != "regtest" => {
                Some(no_estimate(why))
            }
            _ => self.late_estimate(),
        };
        let all = [
            (TroubleKind::AccountWrong, self.blocked()),
            (TroubleKind::Away, is_unread.then(|| self.unread().into())),
            (
                TroubleKind::Stale,
                seen.latest.and_then(|header| stale(rules, &header)),
            ),
            (TroubleKind::NoFeeEstimate, lacks_rate),
        ];
        let all = all
            .into_iter()
            .filter_map(|(kind, why)| Some(Trouble::new(kind, why?)));
        let left = self
            .uncounted()
            .into_iter()
            .map(|why| Trouble::new(TroubleKind::MoneyLeftBehind, why));
        all.chain(seen.unsure.clone()).chain(left).collect()
    }
}
