//! Compares the balances that the node has last read with what the open payments need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_engine::Funding;
use quorate_invoice::amount;
use quorate_node_common::shared::clock::millis;
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::{AT_ONCE, sums};
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::wire::AssetPosition;
use quorate_tasks::{Task, spawn};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::service::Api;

/// A person who loads the page has older balances read again.
const OLD: Duration = Duration::from_secs(30);

/// The least time between two readings. Open pages repeat their calls, also during a long run.
const REST: Duration = Duration::from_secs(5);

/// How long a call waits for the reading that it has started.
const PATIENCE: Duration = Duration::from_millis(30);

/// A released request that the balance does not cover, as in [`Funding::Short`].
pub(super) struct Shortage {
    token: Token,
    units: u128,
    balance: u128,
    taken: u128,
}

impl Shortage {
    pub(super) fn of(funding: &Funding) -> Option<Self> {
        match *funding {
            Funding::Short {
                ref token,
                units,
                balance,
                taken,
            } => Some(Self {
                token: token.clone(),
                units,
                balance,
                taken,
            }),
            _ => None,
        }
    }
}

/// What the open payments need of each asset, in its smallest unit.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Needs {
    committed: BTreeMap<Token, u128>,
    to_deposit: BTreeMap<Token, u128>,
}

impl Needs {
    pub(super) fn new(shortages: &[Shortage]) -> Self {
        let mut by_token = BTreeMap::<_, Vec<_>>::new();
        for shortage in shortages {
            by_token.entry(&shortage.token).or_default().push(shortage);
        }
        let mut needs = Self::default();
        for (token, waiting) in by_token {
            // A request that waits takes nothing, so `taken` has only the payments that go ahead.
            let taken = waiting.iter().map(|shortage| shortage.taken).max();
            let units = waiting.iter().map(|shortage| shortage.units);
            let needed = units.fold(taken.unwrap_or(0), u128::saturating_add);
            let lack = needed.saturating_sub(waiting[0].balance);
            needs.to_deposit.insert(token.clone(), lack);
        }
        needs
    }

    /// Counts the movements of a payment as committed.
    pub(super) fn commit(&mut self, book: &Book, movements: &str) {
        for [_, token, units] in sums::read(book, movements) {
            let token = (!token.is_empty()).then(|| Address::canonical(token));
            let sum = self.committed.entry(token).or_default();
            *sum = sum.saturating_add(units.parse().unwrap_or(0));
        }
    }
}

/// How the account stood when the overview last saw that money may have left it.
struct Change {
    at: Instant,
    next_nonce: u64,
    needs: Needs,
}

#[derive(Default)]
pub(super) struct Readings {
    change: parking_lot::Mutex<Option<Change>>,
    /// When the last reading ended. The lock also lets only one task read at a time.
    ended: Arc<Mutex<Option<Instant>>>,
}

impl Readings {
    /// Notes how the account stands now. Returns for how long no payment has been made, as far as the
    /// overview knows. An older balance may still include money that is no longer committed.
    fn quiet_time(&self, next_nonce: u64, needs: &Needs) -> Duration {
        let mut change = self.change.lock();
        let is_quiet = |last: &&Change| {
            let mut earlier = last.needs.committed.iter();
            last.next_nonce == next_nonce
                && last.needs.to_deposit == needs.to_deposit
                && earlier.all(|(token, units)| needs.committed.get(token) >= Some(units))
        };
        let at = change
            .as_ref()
            .filter(is_quiet)
            .map_or_else(Instant::now, |last| last.at);
        *change = Some(Change {
            at,
            next_nonce,
            needs: needs.clone(),
        });
        at.elapsed()
    }

    fn is_outdated(&self, age: Duration) -> bool {
        let change = self.change.lock();
        change
            .as_ref()
            .is_none_or(|change| age > change.at.elapsed())
    }
}

/// The assets of the address book. A second unit of one asset would look like more money.
fn tokens(book: &Book) -> Vec<Token> {
    let mut tokens = Vec::from_iter(book.assets().map(|asset| asset.token));
    tokens.dedup();
    tokens
}

/// Has the balances read in the background, if payments may have changed them or a person has asked.
/// It waits only for an endpoint that answers at once.
pub(super) async fn renew(api: &Api, book: &Book, needs: &Needs, next_nonce: u64, is_asked: bool) {
    let readings = &api.overview.readings;
    let quiet = readings.quiet_time(next_nonce, needs);
    let Ok(mut ended) = readings.ended.clone().try_lock_owned() else {
        return;
    };
    let assessor = api.services.assessor.clone();
    let mut due = tokens(book);
    due.retain(|token| match assessor.last_balance(token) {
        Some(read) => read.age > quiet || is_asked && read.age >= OLD,
        None => is_asked || ended.is_none_or(|ended| ended.elapsed() > quiet),
    });
    let rest = if is_asked { REST / 5 } else { REST };
    if due.is_empty() || ended.is_some_and(|ended| ended.elapsed() < rest) {
        return;
    }
    let read = async move {
        let mut readings = stream::iter(due)
            .map(|token| assessor.balance(token))
            .buffer_unordered(AT_ONCE);
        while readings.next().await.is_some() {}
        *ended = Some(Instant::now());
    };
    let _ = timeout(PATIENCE, spawn("balances of the overview", Task::job(read))).await;
}

/// The difference of two amounts, which can be negative.
fn less(balance: u128, committed: u128, decimals: u32) -> String {
    let sign = if committed > balance { "-" } else { "" };
    let difference = amount::write(balance.abs_diff(committed), decimals);
    format!("{sign}{difference}")
}

pub(super) fn positions(api: &Api, book: &Book, needs: &Needs) -> Vec<AssetPosition> {
    let mut all = tokens(book);
    let is_unlisted = |token: &&Token| token.iter().any(|token| !book.has_token(token));
    all.extend(needs.to_deposit.keys().filter(is_unlisted).cloned());
    Vec::from_iter(all.iter().map(|token| {
        let asset = book.asset_of(token);
        let write = |units| amount::write(units, asset.decimals);
        let committed = needs.committed.get(token).copied().unwrap_or(0);
        let to_deposit = needs.to_deposit.get(token).copied();
        let mut position = AssetPosition {
            asset: asset.symbol.clone(),
            token: token.iter().map(Address::as_str).collect(),
            committed: write(committed),
            to_deposit: to_deposit.map(write).unwrap_or_default(),
            ..AssetPosition::default()
        };
        if let Some(read) = api.services.assessor.last_balance(token) {
            position.balance = write(read.units);
            position.read_ms = api.node.clock.wall_ms().saturating_sub(millis(read.age));
            if !api.overview.readings.is_outdated(read.age) {
                position.available = less(read.units, committed, asset.decimals);
            }
        }
        position
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deposit_covers_all_that_waits_and_all_that_goes_ahead() {
        let short = |units, taken| Shortage {
            token: None,
            units,
            balance: 100,
            taken,
        };
        let needs = Needs::new(&[short(120, 0), short(80, 30)]);
        assert_eq!(needs.to_deposit[&None], 130);
        assert_eq!(less(100, 230, 2), "-1.30");
    }
}
