//! Finds a Safe's tokens. The chain has no list of them, so this reads `Transfer` events.

use std::time::Duration;

use quorate_chain::ChainError;
use quorate_chain::recovery::{Left, RecoveryError, Rest, Scope};
use quorate_ethereum_rules::{ChainAddress, Safe, abi};
use quorate_protocol::chain_key::keccak;
use quorate_protocol::payment::{Address, Token};
use serde::Deserialize;
use serde_json::json;
use tokio::time::timeout;

use super::invalid;
use crate::balance;
use crate::encoding::{Bytes, Quantity, data, quantity};
use crate::rpc::{Endpoints, RpcError};

/// How long the events are searched, and how long the balances of their tokens are read.
const PATIENCE: Duration = Duration::from_secs(30);

/// Anybody can send tokens, so the search ends when it has found so many.
const MOST_TOKENS: usize = 200;

const REMEDY: &str = "Look the account up in a block explorer, and name its tokens with --token";

#[derive(Deserialize)]
struct Log {
    address: Bytes<20>,
    topics: Vec<Bytes<32>>,
}

/// The balance, or `None` if the address is not that of a token.
async fn held(
    endpoints: &Endpoints,
    safe: &Safe,
    token: &Token,
) -> Result<Option<u128>, RecoveryError> {
    let token = token
        .as_ref()
        .map(|it| it.as_str().parse().map_err(invalid));
    match balance::of(endpoints, &safe.account, token.transpose()?).await {
        Err(ChainError::Settings(_)) => Ok(None),
        units => Ok(Some(units?)),
    }
}

/// The tokens that the account has received, from the latest block backwards.
async fn received(
    endpoints: &Endpoints,
    safe: &Safe,
    rest: &mut Rest,
) -> Result<Vec<ChainAddress>, RpcError> {
    let event = keccak(&[b"Transfer(address,address,uint256)"]);
    let topics = json!([data(&event), null, data(&abi::address(&safe.account))]);
    let Quantity::<u64>(latest) = endpoints.ask("eth_blockNumber", json!([])).await?;
    let (mut end, mut width, mut found) = (latest, latest, Vec::new());
    let search = async {
        while end > 0 {
            let after = end.saturating_sub(width);
            let (from, to) = (quantity(after + 1), quantity(end));
            let filter = json!([{"fromBlock": from, "toBlock": to, "topics": topics}]);
            let logs = endpoints.logs::<Log>(filter).await;
            match logs.unwrap_or_else(|why| Err(why.to_string())) {
                Ok(logs) => {
                    // The same event of an NFT has a fourth topic.
                    for log in logs.iter().filter(|it| it.topics.len() == 3) {
                        match ChainAddress(log.address.0) {
                            token if found.contains(&token) => {}
                            token if found.len() < MOST_TOKENS => found.push(token),
                            _ => return Err(format!("it stops at {MOST_TOKENS} tokens")),
                        }
                    }
                    end = after;
                }
                Err(why) if width == 1 => return Err(why),
                // Providers limit the range to a round number, or let a wide one time out.
                Err(_) => width = 10_u64.pow((width - 1).ilog10()),
            }
        }
        Ok(())
    };
    let late = |_| Err(format!("it stops after {} s", PATIENCE.as_secs()));
    if let Err(why) = timeout(PATIENCE, search).await.unwrap_or_else(late) {
        rest.not_searched.push(format!(
            "the search for tokens has not covered blocks 1 to {end} ({why}). {REMEDY}"
        ));
    }
    Ok(found)
}

/// Everything that the Safe holds, as far as a bounded search finds it.
pub(super) async fn survey(
    endpoints: &Endpoints,
    safe: &Safe,
    scope: Scope<'_>,
) -> Result<Rest, RecoveryError> {
    let (mut rest, wanted) = (Rest::default(), Vec::from_iter(scope.wanted()));
    for token in &wanted {
        let left = Left::new(
            scope.rules,
            token.clone(),
            held(endpoints, safe, token).await?,
        );
        rest.add(match left.units {
            Some(_) => left,
            None => left.because("it reports no balance: check its address"),
        });
    }
    let mut others = scope.assets();
    for address in received(endpoints, safe, &mut rest).await? {
        let token = Some(Address::canonical(&address.to_string()));
        if !others.contains(&token) {
            others.push(token);
        }
    }
    others.retain(|it| !wanted.contains(it));
    // A stranger's contract can fail in any way, which must not stop the recovery.
    let mut unread = others.len();
    let read = async {
        for token in others {
            if let Ok(units) = held(endpoints, safe, &token).await {
                unread -= 1;
                if units.is_some() || token.as_ref().is_some_and(|it| scope.known.contains(it)) {
                    rest.add(Left::new(scope.rules, token, units));
                }
            }
        }
    };
    if timeout(PATIENCE, read).await.is_err() || unread > 0 {
        rest.not_searched.push(format!(
            "the endpoint has not shown the balances of {unread} tokens. {REMEDY}"
        ));
    }
    Ok(rest)
}
