//! Reads the account's earlier balances, and finds its fees by following its sequence numbers.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::history::{History, Kept, Movement, Stretch};
use quorate_chain::{ChainError, locked};
use quorate_cosmos_rules::Payments;
use quorate_protocol::Rules;
use quorate_protocol::payment::Token;

use crate::follower::Follower;
use crate::node::{account_at, balance_at, time_at};
use crate::results::{self, Found};

pub(crate) struct Past {
    follower: Arc<Follower>,
    format: Payments,
    /// The addresses of all epochs.
    addresses: BTreeSet<String>,
}

impl Past {
    pub(crate) fn new(follower: Arc<Follower>, rules: &Arc<Rules>) -> Self {
        let addresses = rules.history().map(|it| it.chain().account.clone());
        Self {
            follower,
            format: Payments::of(rules.chain()),
            addresses: addresses.collect(),
        }
    }

    /// The next sequence of an address after a block. To an endpoint, 0 means the latest block.
    async fn sequence(&self, address: &str, block: u64) -> Result<Kept<u64>, ChainError> {
        if block == 0 {
            return Ok(Ok(0));
        }
        let endpoints = &self.follower.node.endpoints;
        let found = endpoints.kept(|it| account_at(it, address, block)).await?;
        Ok(found.map(|(_, account)| account.map_or(0, |it| it.sequence)))
    }

    /// The first transactions that an address has sent in these blocks. They share one block.
    async fn first_sent(
        &self,
        address: &str,
        (from, to): (u64, u64),
    ) -> Result<Kept<Found>, ChainError> {
        let before = self.sequence(address, from - 1).await?;
        let (first, next) = match (before, self.sequence(address, to).await?) {
            (Ok(first), Ok(next)) => (first, next),
            (Err(why), _) | (_, Err(why)) => return Ok(Err(why)),
        };
        if first >= next {
            return Ok(Ok(Found::new()));
        }
        let endpoints = &self.follower.node.endpoints;
        let found = endpoints.kept(|it| results::find(it, address, first, (from, to)));
        let found = match found.await? {
            Ok(found) => found,
            missing => return Ok(missing),
        };
        // An index can name one transaction of a block whose results are gone.
        let height = found.values().next().map_or(to, |it| it.height);
        let after = self.sequence(address, height).await?;
        let is_whole = (from..=to).contains(&height) && after == Ok(first + found.len() as u64);
        Ok(match is_whole {
            true => Ok(found),
            false => Err(format!("the results of block {height} are gone")),
        })
    }
}

#[async_trait]
impl History for Past {
    async fn last_final(&mut self) -> Result<u64, ChainError> {
        Ok(locked(&self.follower.state).view.height)
    }

    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError> {
        let endpoints = &self.follower.node.endpoints;
        Ok(endpoints.kept(|it| time_at(it, block)).await?)
    }

    async fn balance(&mut self, token: &Token, block: u64) -> Result<Kept<u128>, ChainError> {
        let (endpoints, mut sum) = (&self.follower.node.endpoints, 0_u128);
        let denom = self.format.denom(token.as_ref());
        for address in self.addresses.iter().filter(|_| block > 0) {
            let found = endpoints.kept(|it| balance_at(it, address, denom, block));
            match found.await? {
                Ok(units) => sum = sum.saturating_add(units),
                missing => return Ok(missing),
            }
        }
        Ok(Ok(sum))
    }

    async fn movements(
        &mut self,
        _: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        let ((from, mut last), mut sent) = (blocks.into_inner(), Vec::new());
        for address in &self.addresses {
            match self.first_sent(address, (from, last)).await? {
                Ok(found) => sent.extend(found.into_values()),
                Err(why) => {
                    let missing = Some(format!(
                        "The fees in the blocks {from} to {last} are not listed, because no \
                         endpoint shows the account's transactions ({why})."
                    ));
                    return Ok(Stretch {
                        missing,
                        ..Stretch::empty(last)
                    });
                }
            }
            last = sent.iter().map(|it| it.height).fold(last, u64::min);
        }
        let mut stretch = Stretch::empty(last);
        for it in sent.into_iter().filter(|it| it.height == last) {
            match it.fee {
                Some(units) => stretch.movements.push(Movement {
                    is_fee: true,
                    token: None,
                    units,
                    sender: None,
                    transaction: it.hash,
                    block: last,
                }),
                None => {
                    stretch.missing = Some(format!(
                        "The account has sent the transaction {} in block {last} outside the \
                         cluster, so its amounts and its fee are not listed.",
                        hex::encode_upper(it.hash)
                    ));
                }
            }
        }
        Ok(stretch)
    }

    fn lists_deposits(&self) -> bool {
        false
    }
}
