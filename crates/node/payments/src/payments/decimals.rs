//! Remembers what the chain has said about the decimals of the address book's tokens, so that a
//! warning does not vanish while the chain is slow or unavailable.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_chain::Decimals;
use quorate_protocol::payment::Address;

/// The chain's answer for each token that it was asked about.
#[derive(Default)]
pub(crate) struct KnownDecimals(Mutex<BTreeMap<Address, Decimals>>);

impl KnownDecimals {
    pub(crate) fn of(&self, token: &Address) -> Option<Decimals> {
        self.0.lock().get(token).copied()
    }

    pub(crate) fn note(&self, token: &Address, answer: Decimals) {
        let mut all = self.0.lock();
        let known = updated(all.get(token).copied(), answer);
        all.insert(token.clone(), known);
    }
}

/// What is known after a further answer. An endpoint that lags may not show the token yet, so only
/// a number replaces an answer about an existing token.
pub(crate) fn updated(known: Option<Decimals>, answer: Decimals) -> Decimals {
    match (known, answer) {
        (_, Decimals::Stated(_)) | (None | Some(Decimals::NoToken), _) => answer,
        (Some(known), _) => known,
    }
}
