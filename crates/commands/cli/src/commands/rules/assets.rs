//! Chooses the assets that a handover moves on Cosmos and Solana.

use std::collections::BTreeSet;

use quorate_protocol::Rules;

use super::consequences::{Consent, Forecast};
use crate::client::Client;
use crate::failure::{Failure, Outcome};

/// What the operator wants a handover to do with tokens, which are named by their addresses.
#[derive(Clone, Default)]
pub(super) struct Handover {
    pub(super) moves: BTreeSet<String>,
    pub(super) leaves: BTreeSet<String>,
    /// Whether it also leaves the known tokens that are not in `moves`.
    pub(super) moves_no_others: bool,
}

/// The native asset, as a handover names it.
fn native(rules: &Rules) -> Option<String> {
    let denom = rules
        .chain()
        .cosmos
        .as_ref()
        .map(|network| network.denom.clone());
    let assets = quorate_chains::payment_format(Some(rules)).assets();
    denom.or(assets.into_iter().next().map(|asset| asset.symbol))
}

/// The addresses of the tokens that a flag names. The native asset is not among them.
pub(super) async fn tokens(
    node: &Client,
    now: &Rules,
    flag: &str,
    names: &[String],
) -> Outcome<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    if names.is_empty() {
        return Ok(all);
    }
    let book = node.get_address_book().await?.assets;
    let format = quorate_chains::payment_format(Some(now));
    for name in names.iter().map(|name| name.trim()) {
        let listed = book
            .iter()
            .find(|asset| asset.symbol.eq_ignore_ascii_case(name));
        let address = listed.map_or(name, |asset| &asset.token);
        if !address.is_empty() && Some(address) != native(now).as_deref() {
            let token = format.token(address).map_err(|why| {
                Failure::usage(format!(
                    "{flag} {name:?} is not in your address book, and {why}"
                ))
                .hint("give a symbol from your address book, or the token's address")
            })?;
            all.insert(token.to_string());
        }
    }
    Ok(all)
}

impl Handover {
    /// Whether proposed rules move and leave the named tokens.
    pub(super) fn is_made_by(&self, next: &Rules) -> bool {
        let moved = &next.chain().handover_assets;
        self.moves.iter().all(|token| moved.contains(token))
            && !self.leaves.iter().any(|token| moved.contains(token))
    }

    /// The list for new rules. `draft` is those rules without a handover, so its forecast names every
    /// known token that the account may hold.
    pub(super) async fn assets(&self, node: &Client, draft: &Rules) -> Outcome<Vec<String>> {
        let mut all = self.moves.clone();
        if !self.moves_no_others {
            let book = node.get_address_book().await?.assets.into_iter();
            all.extend(
                book.filter(|asset| asset.balance != "0")
                    .map(|asset| asset.token),
            );
            // A token that is no longer in the book may be mistyped or frozen, and could stall the
            // handover. So it is taken only if the account is known to hold it.
            let forecast = Forecast::of(node, draft, &Consent::default()).await?;
            let left = forecast
                .0
                .into_iter()
                .flat_map(|forecast| forecast.consequences);
            all.extend(left.filter(|left| !left.unread).map(|left| left.token));
        }
        all.retain(|token| !token.is_empty() && !self.leaves.contains(token));
        all.extend(native(draft));
        Ok(Vec::from_iter(all))
    }
}
