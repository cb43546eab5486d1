//! Lists the tokens that a trustee knows. Handovers, the watch on old addresses and recoveries all
//! use this list. It comes from no chain, because anybody can send worthless tokens to an account.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_protocol::Rules;
use quorate_protocol::payment::{Address, PaymentFormat};

/// The tokens of the address book, and those that the handover of any of these epochs has moved.
pub fn known_tokens<'a>(
    format: &dyn PaymentFormat,
    in_book: impl IntoIterator<Item = Address>,
    epochs: impl IntoIterator<Item = &'a Arc<Rules>>,
) -> BTreeSet<Address> {
    let moved = epochs
        .into_iter()
        .flat_map(|rules| &rules.chain().handover_assets);
    // A handover also names the native asset, which is not a valid token.
    let moved = moved.filter_map(|asset| format.token(asset).ok());
    in_book.into_iter().chain(moved).collect()
}
