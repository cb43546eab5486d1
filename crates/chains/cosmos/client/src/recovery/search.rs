//! Lists the denominations at the addresses of all epochs.

use std::sync::Arc;

use prost::Message;
use quorate_chain::recovery::{Left, RecoveryError, Rest, Scope};
use quorate_cosmos_rules::Payments;
use quorate_protocol::Rules;
use quorate_protocol::payment::PaymentFormat as _;
use quorate_protocol::wire::CosmosCoin;

use crate::queries::{PageRequest, QueryAllBalancesRequest, QueryAllBalancesResponse};
use crate::rpc::{Node, balance_at, units};

/// Anybody can send denominations, so only so many pages of this length are read.
const PAGES: u64 = 25;
const PAGE: u64 = 200;

impl Node {
    /// Adds an address's coins to a list. The error says why the list is not complete.
    async fn list(&self, address: &str, all: &mut Vec<CosmosCoin>) -> Result<(), String> {
        let mut key = Vec::new();
        for _ in 0..PAGES {
            let request = QueryAllBalancesRequest {
                address: address.into(),
                pagination: PageRequest { key, limit: PAGE },
            };
            let read = |bytes: &[u8]| QueryAllBalancesResponse::decode(bytes).ok();
            let path = "bank.v1beta1.Query/AllBalances";
            let page = self.ask(path, &request.encode_to_vec(), 0, read).await?;
            all.extend(page.balances);
            key = page.pagination.next_key;
            if key.is_empty() {
                return Ok(());
            }
        }
        Err(format!("the search stops after {PAGES} pages"))
    }

    /// Everything that the addresses hold. At each, the assets that the trustees know come first.
    pub(super) async fn survey(&self, scope: Scope<'_>) -> Result<Rest, RecoveryError> {
        let assets = scope.assets();
        let format = Payments::of(scope.rules.chain());
        let search = async |rules: &Arc<Rules>, rest: &mut Rest| {
            let address = &rules.chain().account;
            let mut all = Vec::new();
            if let Err(why) = self.list(address, &mut all).await {
                rest.not_searched.push(format!(
                    "only {} denominations of {address} were listed ({why}). Look the address up \
                     in a block explorer, and name the others with --token",
                    all.len()
                ));
            }
            for token in &assets {
                let denom = format.denom(token.as_ref());
                let units = self
                    .endpoints
                    .first(|server| balance_at(server, address, denom, 0));
                rest.add(Left::new(rules, token.clone(), Some(units.await?)));
                all.retain(|coin| coin.denom != denom);
            }
            let mut unreadable = 0;
            for coin in all {
                match format
                    .token(&coin.denom)
                    .ok()
                    .filter(|token| token.as_str() == coin.denom)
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
