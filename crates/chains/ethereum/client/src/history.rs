//! Reads the account's earlier balances, and finds its movements in the logs of the Safe and of the
//! tokens. Ether has a log only when it arrives with a call of the Safe.

use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::ChainError;
use quorate_chain::history::{History, Kept, Movement, Stretch};
use quorate_chain::rpc::{Forecast, Meaning};
use quorate_ethereum_rules::{ChainAddress, abi};
use quorate_protocol::payment::Token;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::account::nonce_slot;
use super::blocks::{self, Header, LeftOut};
use super::encoding::{Data, Quantity, data, quantity};
use super::events::RANGES;
use super::movements::{self, EVENTS, Log, addresses, filter, units_in};
use super::rpc::Endpoints;

/// No client prunes the headers of so many of the latest blocks.
const RECENT: u64 = 10_000;

/// The widest log query, in blocks.
const WIDEST: u64 = 10_000;

/// After so many queries a wider range is tried again, because a few busy blocks may have been the
/// reason for a refusal.
const WIDEN_AFTER: u32 = 50;

/// The time of a final block in milliseconds.
pub(super) async fn time_of(endpoints: &Endpoints, block: u64) -> Result<Kept<u64>, ChainError> {
    let params = &json!([quantity(block), false]);
    let header = endpoints.shown(|it| async move {
        if let Some(header) = it.ask("eth_getBlockByNumber", params).await? {
            return Ok(header);
        }
        // A client answers null both for a block that it has pruned, and for one that it lacks so far.
        let Quantity::<u64>(latest) = it.ask("eth_blockNumber", &json!([])).await?;
        let is_old = block.saturating_add(RECENT) < latest;
        let why = "it has no such block";
        Err(if is_old {
            it.refusal(Meaning::Gone, why)
        } else {
            it.unavailable(why)
        })
    });
    let header: Kept<Header> = header.await?;
    Ok(header.map(|it| it.timestamp.0.saturating_mul(1_000)))
}

pub(super) struct Past {
    endpoints: Arc<Endpoints>,
    account: ChainAddress,
    /// The range of the next log query, and how many queries of that range have succeeded.
    width: (u64, u32),
    /// What the endpoints have said about the last range that was too wide.
    refusal: Option<String>,
    /// The block from which all logs were answered, and how many of the Safe's transactions they name.
    counted: Option<(u64, u64)>,
    /// Whether the logs of those blocks have shown any movement.
    has_movements: bool,
}

/// What the logs of some blocks show.
struct Logged {
    movements: Vec<Movement>,
    /// How many transactions the Safe has executed.
    transactions: u64,
}

impl Past {
    pub(super) fn new(endpoints: Arc<Endpoints>, account: ChainAddress) -> Self {
        Self {
            endpoints,
            account,
            width: (WIDEST, 0),
            refusal: None,
            counted: None,
            has_movements: false,
        }
    }

    /// Reads a balance.
    async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
        is_zero: fn(&T) -> bool,
    ) -> Result<Kept<T>, ChainError> {
        let shown = self.endpoints.shown(|server| server.ask(method, &params));
        let balance = match shown.await? {
            Ok(balance) => balance,
            missing => return Ok(missing),
        };
        let verified = self.endpoints.verified(balance, method, &params, is_zero);
        Ok(verified.await.map_err(|gone| gone.to_string()))
    }

    async fn logged(
        &self,
        tokens: &[ChainAddress],
        (from, to): (u64, u64),
    ) -> Result<Kept<Logged>, ChainError> {
        let [received, transfer, wrap, unwrap] =
            [EVENTS.received, EVENTS.transfer, EVENTS.wrap, EVENTS.unwrap].map(|it| data(&it));
        let (own, mut all) = (data(&abi::address(&self.account)), Vec::new());
        let of_safe = [&[received][..], &EVENTS.ends.map(|end| data(&end))].concat();
        let filters = [
            (&[self.account][..], json!([of_safe])),
            (tokens, json!([transfer, null, own])),
            (tokens, json!([[transfer, wrap, unwrap], own])),
        ];
        for (sources, topics) in filters.into_iter().filter(|it| !it.0.is_empty()) {
            let asked = self.endpoints.logs(filter(sources, (from, to), &topics));
            let logs: Vec<Log> = match asked.await? {
                Ok(logs) => logs,
                Err(why) => return Ok(Err(why)),
            };
            all.extend(
                logs.into_iter()
                    .filter(|it| it.is_from(sources, (from, to))),
            );
        }
        all.sort_by_key(Log::place);
        let (ends, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|log| log.is_end_of(self.account));
        Ok(Ok(Logged {
            movements: movements::of(&others, self.account),
            transactions: ends.len() as u64,
        }))
    }

    async fn nonce_after(&self, block: u64) -> Result<Option<u64>, ChainError> {
        let params = json!([
            self.account.to_lower(),
            data(&nonce_slot()),
            quantity(block)
        ]);
        let is_zero = |word: &Data| word.0.iter().all(|byte| *byte == 0);
        let word = self.ask("eth_getStorageAt", params, is_zero).await?;
        Ok(word
            .ok()
            .and_then(|Data(bytes)| units_in(&bytes)?.try_into().ok()))
    }

    /// Some clients answer with an empty list for the logs that they have pruned. Each transaction of
    /// the Safe raises its nonce and has one log, so the nonces reveal that.
    async fn lacking_logs(
        &self,
        (from, to): (u64, u64),
        logged: u64,
    ) -> Result<Option<String>, ChainError> {
        let Some(before) = self.nonce_after(from.saturating_sub(1)).await? else {
            // An endpoint that has pruned this state may have pruned the logs too.
            return Ok((logged == 0 && !self.has_movements).then(|| {
                format!(
                    "Deposits and outflows in the blocks {from} to {to} may not be listed, because the \
                     endpoints show no log of the account there, and no longer have the state \
                     that would confirm this. Add an endpoint with the full history to the node."
                )
            }));
        };
        let after = self.nonce_after(to).await?.unwrap_or(before);
        let made = after.saturating_sub(before);
        Ok((logged < made).then(|| {
            format!(
                "Deposits and outflows in the blocks {from} to {to} may not be listed, because the \
                 endpoints show the logs of only {logged} of the account's {made} transactions there. \
                 Add an endpoint with the full history to the node."
            )
        }))
    }

    /// The next range that is wider than the present one.
    fn wider(&self) -> u64 {
        let wider = RANGES.into_iter().rfind(|range| *range > self.width.0);
        wider.unwrap_or(WIDEST)
    }

    /// Says how many requests the blocks after `last` need at the present range.
    async fn announce(&self, tokens: &[ChainAddress], last: u64, end: u64) {
        let width = self.width.0;
        let ranges = (end - last).div_ceil(width);
        let filters = if tokens.is_empty() { 1 } else { 3 };
        let requests = ranges * filters + ranges / u64::from(WIDEN_AFTER);
        if self.endpoints.has_room_for(requests) {
            return;
        }
        // A few busy blocks may have narrowed the range. It is a limit only if it also holds elsewhere.
        if width < WIDEST {
            let elsewhere = (end.saturating_sub(self.wider() - 1), end);
            if let Ok(Ok(_)) = self.logged(tokens, elsewhere).await {
                return;
            }
        }
        let explanation = match self.refusal.as_ref().filter(|_| width < WIDEST) {
            Some(refusal) => format!(
                "The node reads the logs of only {width} blocks at once, because it gets no more \
                 ({refusal}). Choose a shorter period, or use an endpoint or a plan that allows \
                 wider log queries"
            ),
            None => format!(
                "The node reads the logs of {width} blocks at once. Choose a shorter period"
            ),
        };
        let forecast = Forecast {
            requests,
            explanation,
        };
        self.endpoints.announce(forecast).await;
    }
}

#[async_trait]
impl History for Past {
    async fn last_final(&mut self) -> Result<u64, ChainError> {
        let last = blocks::last_final(&self.endpoints, &mut LeftOut::new()).await;
        Ok(last
            .map_err(|trouble| ChainError::Unavailable(trouble.detail))?
            .shown
            .block
            .number
            .0)
    }

    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError> {
        time_of(&self.endpoints, block).await
    }

    async fn balance(&mut self, token: &Token, block: u64) -> Result<Kept<u128>, ChainError> {
        let Some(token) = token else {
            let params = json!([self.account.to_lower(), quantity(block)]);
            let wei: Kept<Quantity<u128>> = self
                .ask("eth_getBalance", params, |wei: &Quantity<u128>| wei.0 == 0)
                .await?;
            return Ok(wei.map(|it| it.0));
        };
        let selector = abi::selector("balanceOf(address)");
        let input = [&selector[..], &abi::address(&self.account)].concat();
        let call = json!({"to": token.as_str().to_lowercase(), "data": data(&input)});
        let answer: Kept<Data> = self
            .ask("eth_call", json!([call, quantity(block)]), |word: &Data| {
                word.0.iter().all(|byte| *byte == 0)
            })
            .await?;
        Ok(answer.and_then(|Data(bytes)| match bytes.is_empty() {
            // The token did not exist yet.
            true => Ok(0),
            false => units_in(&bytes).ok_or_else(|| "balanceOf returns no number".to_owned()),
        }))
    }

    async fn movements(
        &mut self,
        tokens: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        let tokens = addresses(tokens)?;
        let (from, end) = blocks.into_inner();
        if self.width.1 >= WIDEN_AFTER {
            self.width = (self.wider(), 0);
        }
        let why = loop {
            let last = end.min(from.saturating_add(self.width.0 - 1));
            let narrower = RANGES.into_iter().find(|it| *it <= last - from);
            match (self.logged(&tokens, (from, last)).await, narrower) {
                (Ok(Ok(logged)), _) => {
                    if self.width.1 == 0 {
                        self.announce(&tokens, last, end).await;
                    }
                    let (first, earlier) = self.counted.unwrap_or((from, 0));
                    let transactions = earlier + logged.transactions;
                    self.has_movements |= !logged.movements.is_empty();
                    let missing = match last == end {
                        true => self.lacking_logs((first, end), transactions).await?,
                        false => None,
                    };
                    self.counted = Some((first, transactions));
                    self.width.1 += 1;
                    return Ok(Stretch {
                        movements: logged.movements,
                        missing,
                        ..Stretch::empty(last)
                    });
                }
                (Ok(Err(why)), Some(narrower)) => {
                    self.width = (narrower, 0);
                    self.refusal = Some(why);
                }
                (Ok(Err(why)), None) => break why,
                // A wide query may have timed out.
                (Err(error), _) => {
                    self.width = (narrower.unwrap_or(1), 0);
                    self.refusal = Some(error.to_string());
                    return Err(error);
                }
            }
        };
        // Even one block is refused. Endpoints drop the oldest logs, so find where the others begin.
        let (mut last, mut kept) = (from, end.saturating_add(1));
        while last + 1 < kept {
            let middle = last.midpoint(kept);
            match self.logged(&tokens, (middle, middle)).await? {
                Ok(_) => kept = middle,
                Err(_) => last = middle,
            }
        }
        self.width = (WIDEST, 0);
        self.counted = None;
        self.has_movements = false;
        Ok(Stretch {
            missing: Some(format!(
                "The deposits in the blocks {from} to {last} are not listed, and neither are the \
                 outflows, because no endpoint shows their logs ({why})."
            )),
            ..Stretch::empty(last)
        })
    }

    fn lists_deposits(&self) -> bool {
        true
    }

    fn fee_note(&self) -> Option<&'static str> {
        Some("The trustees pay the network's fees, so the account itself pays no fees.")
    }
}
