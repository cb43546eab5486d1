//! Finds what the former owners of a Safe have granted, and what stays valid under new owners.
//!
//! Only events can show these grants, so the search reads the whole history as far as the endpoint
//! allows. An allowance is listed only if the token still reports it.

use std::collections::BTreeSet;

use quorate_ethereum_rules::abi::{self, Arg};
use quorate_ethereum_rules::{ChainAddress, Word, keccak};
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Bytes, Data, Quantity, data, quantity};
use super::rpc::{Endpoints, RpcError};

/// The most log queries of one search, and the most grants whose state is read.
const MOST_QUERIES: usize = 400;
const MOST_READ: usize = 1_000;

/// The events with which an owner grants something. The last is that of Uniswap's Permit2.
const GRANTS: [&str; 3] = [
    "Approval(address,address,uint256)",
    "ApprovalForAll(address,address,bool)",
    "Approval(address,address,address,uint160,uint48)",
];

/// Something that outlives an adoption.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// `allowance`, `operator` or `signed_message`.
    pub kind: &'static str,
    /// A human-readable description.
    pub text: String,
}

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct Survivors {
    /// What was found.
    pub found: Vec<Survivor>,
    /// What the search had to leave out, as a sentence.
    pub gap: Option<String>,
}

#[derive(Deserialize)]
struct Log {
    address: Bytes<20>,
    topics: Vec<Bytes<32>>,
}

/// Searches the blocks from `first` on, newest first.
///
/// # Errors
/// When no endpoint answers at all.
pub async fn survivors(
    endpoints: &Endpoints,
    account: &ChainAddress,
    first: u64,
) -> Result<Survivors, RpcError> {
    let topic = |event: &str| keccak(&[event.as_bytes()]);
    let Quantity::<u64>(latest) = endpoints.ask("eth_blockNumber", json!([])).await?;
    let filters = [
        json!({ "topics": [GRANTS.map(|it| data(&topic(it))), data(&abi::address(account))] }),
        json!({ "address": account.to_lower(), "topics": [data(&topic("SignMsg(bytes32)"))] }),
    ];
    let (mut events, mut all) = (BTreeSet::new(), Survivors::default());
    let (mut end, mut width, mut refusal) = (latest + 1, latest + 1, String::new());
    for _ in 0..MOST_QUERIES / filters.len() {
        if end <= first || width == 0 {
            break;
        }
        let from = end.saturating_sub(width).max(first);
        let query = async |filter: &Value| {
            let mut filter = filter.clone();
            (filter["fromBlock"], filter["toBlock"]) = (quantity(from), quantity(end - 1));
            endpoints
                .logs::<Log>(json!([filter]))
                .await
                .map_err(|why| why.to_string())?
        };
        match tokio::try_join!(query(&filters[0]), query(&filters[1])) {
            Ok((grants, messages)) => {
                let key = |it: Log| {
                    (
                        ChainAddress(it.address.0),
                        Vec::from_iter(it.topics.iter().map(|it| it.0)),
                    )
                };
                events.extend(grants.into_iter().chain(messages).map(key));
                end = from;
            }
            // Providers limit the range of a query, or let a wide one time out.
            Err(why) => (width, refusal) = ((end - from) / 4, why),
        }
    }
    if end > first {
        all.gap = Some(format!(
            "blocks {first} to {} were not searched, because the endpoint limits eth_getLogs ({refusal})",
            end - 1
        ));
    } else if events.len() > MOST_READ {
        all.gap = Some(format!(
            "only {MOST_READ} of {} grants were looked at",
            events.len()
        ));
    }
    let [allowance, operator, permit] = GRANTS.map(topic);
    let shown = |it: &Word| abi::read_address(it).unwrap_or(ChainAddress::ZERO);
    for (contract, topics) in events.iter().take(MOST_READ) {
        let read = async |function: &str, args: &[Word]| {
            let input = abi::call(
                function,
                &Vec::from_iter(args.iter().copied().map(Arg::Word)),
            );
            let call = json!([{ "to": contract.to_lower(), "data": data(&input) }, "latest"]);
            let word = match endpoints.ask::<Data>("eth_call", call).await {
                Err(error) if error.is_verdict() => None,
                answer => answer?.0.first_chunk::<32>().copied(),
            };
            Ok::<_, RpcError>(word.filter(|it| *it != [0; 32]))
        };
        let units = |it: Word| {
            abi::read_number(&it).map_or("any amount".into(), |it| format!("{it} units"))
        };
        let (kind, text) = match &topics[..] {
            [_, message] => (
                "signed_message",
                Some(format!(
                    "the Safe has signed the message with the hash 0x{}",
                    hex::encode(message)
                )),
            ),
            [what, owner, spender] if *what == allowance => {
                let left = read("allowance(address,address)", &[*owner, *spender]).await?;
                (
                    "allowance",
                    left.map(|it| {
                        format!(
                            "{} may take {} of the token {contract}",
                            shown(spender),
                            units(it)
                        )
                    }),
                )
            }
            [what, _, _, id] if *what == allowance => {
                let (spender, holder) = (
                    read("getApproved(uint256)", &[*id]).await?,
                    read("ownerOf(uint256)", &[*id]).await?,
                );
                let spender = spender.filter(|_| holder == Some(abi::address(account)));
                (
                    "allowance",
                    spender.map(|it| {
                        format!(
                            "{} may take the NFT 0x{} of {contract}",
                            shown(&it),
                            hex::encode(id)
                        )
                    }),
                )
            }
            [what, owner, spender] if *what == operator => {
                let is_set = read("isApprovedForAll(address,address)", &[*owner, *spender]).await?;
                (
                    "operator",
                    is_set.map(|_| format!("{} may take all NFTs of {contract}", shown(spender))),
                )
            }
            [what, owner, token, spender] if *what == permit => {
                let left = read(
                    "allowance(address,address,address)",
                    &[*owner, *token, *spender],
                )
                .await?;
                ("allowance", left.map(|it| format!("{} may take {} of the token {} through {contract}, unless that has expired", shown(spender), units(it), shown(token))))
            }
            _ => continue,
        };
        let survivor = text.map(|text| Survivor { kind, text });
        all.found
            .extend(survivor.filter(|it| !all.found.contains(it)));
    }
    Ok(all)
}
