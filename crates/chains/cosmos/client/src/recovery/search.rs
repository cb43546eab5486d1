//! Lists the denominations at the addresses of all epochs.

use std::sync::Arc;

use prost::Message;
use quorate_chain::recovery::{Left, RecoveryError, Rest, Scope};
use quorate_cosmos_rules::Payments;
use quorate_cosmos_rules::sdk::{One, two};
use quorate_protocol::Rules;
use quorate_protocol::payment::PaymentFormat as _;
use quorate_protocol::wire::CosmosCoin;

use crate::rpc::{Node, balance_at, units};

/// Anybody can send denominations, so only so many pages of this length are read.
const PAGES: u64 = 25;
const PAGE: u64 = 200;

#[derive(Message)]
struct PageRequest {
    #[prost(bytes, tag = 1)]
    key: Vec<u8>,
    #[prost(uint64, tag = 3)]
    limit: u64,
}

#[derive(Message)]
struct Page {
    #[prost(message, repeated, tag = 1)]
    coins: Vec<CosmosCoin>,
    #[prost(message, tag = 2)]
    next: Option<One>,
}

impl Node {
    /// Adds an address's coins to a list. The error says why the list is not complete.
    async fn list(&self, address: &str, all: &mut Vec<CosmosCoin>) -> Result<(), String> {
        let mut key = Vec::new();
        for _ in 0..PAGES {
            let asked = two(address, PageRequest { key, limit: PAGE }.encode_to_vec());
            let path = "bank.v1beta1.Query/AllBalances";
            let page = self
                .ask(path, &asked, 0, |it| Page::decode(it).ok())
                .await?;
            all.extend(page.coins);
            key = page.next.unwrap_or_default().value;
            if key.is_empty() {
                return Ok(());
            }
        }
        Err(format!("the search stops after {PAGES} pages"))
    }

    /// Everything that the addresses hold. At each, the assets that the trustees know come first.
    pub(super) async fn survey(&self, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        let (assets, format) = (scope.assets(), Payments::of(scope.rules.chain()));
        let search = async |rules: &Arc<Rules>, rest: &mut Rest| {
            let (address, mut all) = (&rules.chain().account, Vec::new());
            if let Err(why) = self.list(address, &mut all).await {
                rest.not_searched.push(format!(
                    "only {} denominations of {address} were listed ({why}). Look the address up \
                     in a block explorer, and name the others with --token",
                    all.len()
                ));
            }
            for token in &assets {
                let denom = format.denom(token.as_ref());
                let units = self.endpoints.first(|it| balance_at(it, address, denom, 0));
                rest.add(Left::new(rules, token.clone(), Some(units.await?)));
                all.retain(|it| it.denom != denom);
            }
            let mut unreadable = 0;
            for coin in all {
                match format
                    .token(&coin.denom)
                    .ok()
                    .filter(|it| it.as_str() == coin.denom)
                {
                    None => unreadable += 1,
                    token => rest.add(Left::new(rules, token, units(&coin))),
                }
            }
            if unreadable > 0 {
                rest.not_searched.push(format!(
                    "{address} holds {unreadable} denominations whose names Quorate does not \
                     accept. Use the chain's own tools for them"
                ));
            }
            Ok(())
        };
        scope.survey(search).await
    }
}
