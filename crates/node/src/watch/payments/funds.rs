//! Describes the approved requests that wait for money.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use quorate_engine::Funding;
use quorate_invoice::amount;
use quorate_protocol::TxId;

use super::Payments;
use crate::shared::book::{AddressBook, Book};
use crate::watch::metrics::number;

/// How many requests a warning names.
const NAMED: usize = 3;

/// Says what a request waits for, as a sentence without its subject.
pub(crate) fn lack(book: &Book, funding: &Funding) -> Option<String> {
    match funding {
        Funding::Covered { .. } => None,
        Funding::Unknown(why) => Some(format!(
            "waits until this node can read the account's balance: {why}"
        )),
        &Funding::Short {
            ref token,
            units,
            balance,
            taken,
        } => {
            let asset = book.asset_of(token);
            let write =
                |units| format!("{} {}", amount::write(units, asset.decimals), asset.symbol);
            let others = match taken {
                0 => String::new(),
                _ => format!(" in addition to {} for earlier payments", write(taken)),
            };
            Some(format!(
                "waits for money: it needs {}{others}, and the account has {}",
                write(units),
                write(balance)
            ))
        }
    }
}

impl Payments {
    /// Notes the latest comparison of the released requests with the balances.
    pub(crate) fn funded(&self, book: &AddressBook, funding: &BTreeMap<TxId, Funding>) {
        let book = LazyCell::new(|| book.current_or_empty());
        let lacks = funding
            .iter()
            .filter_map(|(ballot, it)| Some((ballot, lack(&book, it)?)));
        let mut all: Vec<_> = lacks
            .map(|(ballot, lack)| format!("{} {lack}", ballot.user_id()))
            .collect();
        let count = all.len();
        self.meter.requests_unfunded.set(number(count));
        all.truncate(NAMED);
        all.extend((count > NAMED).then(|| format!("{count} requests wait in all")));
        self.seen().unfunded = (count > 0).then(|| all.join("; "));
    }
}
