//! Writes the movements of a value as a short text, and adds up such texts without decoding values.
//!
//! Each line has a payee, a token and an amount in its smallest unit, with tabs between them. The
//! search index stores these texts, so a change of their format needs a migration of `log.db`.

use std::collections::BTreeMap;

use quorate_invoice::amount;
use quorate_protocol::Rules;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::PaymentSum;

use super::book::Book;
use super::item::Item;

/// The first line of a value that may move more than its bytes show.
pub const UNSUMMED: &str = "?\n";

/// Writes what an item moves, in the form that the search index stores.
pub fn write(rules: &Rules, item: &Item) -> String {
    let action = rules.payment_with(&item.value, item.attachment.as_deref());
    let Some(action) = action.filter(|_| !item.tx_id.is_rules()) else {
        return String::new();
    };
    let is_plain = action.transfers().is_some_and(|it| !it.is_empty());
    let mut text = if is_plain { "" } else { UNSUMMED }.to_owned();
    for it in rules.movements(&action) {
        let (is_plain, it) = (it.is_plain, it.transfer);
        let token = it.token.as_ref().map_or("", Address::as_str);
        let doubt = if is_plain || token.is_empty() {
            ""
        } else {
            "\t?"
        };
        // Some tokens read the largest amount as "everything".
        if is_plain || it.units < u128::MAX {
            text += &format!("{}\t{token}\t{}{doubt}\n", it.payee, it.units);
        }
    }
    text
}

/// The payee, the token and the units of each movement of money. A `transferFrom` of a token that the
/// book lacks is left out, because it may name the number of an NFT.
pub fn read<'a>(book: &Book, text: &'a str) -> impl Iterator<Item = [&'a str; 3]> {
    text.lines().filter_map(move |line| {
        let mut fields = line.split('\t');
        let all = [fields.next()?, fields.next()?, fields.next()?];
        (fields.next().is_none() || book.has_token(&Address::canonical(all[1]))).then_some(all)
    })
}

/// The units and the number of movements, by stage and token.
#[derive(Default)]
pub struct Sums(BTreeMap<i32, BTreeMap<String, (u128, u32)>>);

impl Sums {
    /// Adds a movement. Returns false and leaves it out if the sum would overflow.
    pub fn add(&mut self, stage: i32, [_, token, units]: [&str; 3]) -> bool {
        let tokens = self.0.entry(stage).or_default();
        let sum = match tokens.get_mut(token) {
            Some(sum) => sum,
            None => tokens.entry(token.to_owned()).or_default(),
        };
        let total = units.parse().ok().and_then(|it| sum.0.checked_add(it));
        total.map(|it| *sum = (it, sum.1 + 1)).is_some()
    }

    /// The sums by stage and asset, with the names from this book.
    pub fn named(&self, book: &Book) -> Vec<PaymentSum> {
        let mut all = Vec::new();
        for (stage, tokens) in &self.0 {
            for (token, (units, count)) in tokens {
                let asset = book.asset_of(&(!token.is_empty()).then(|| Address::canonical(token)));
                all.push(PaymentSum {
                    amount: amount::write(*units, asset.decimals),
                    asset: asset.symbol,
                    token: token.clone(),
                    count: *count,
                    stage: *stage,
                });
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_exact_or_says_that_it_is_not() {
        let (mut sums, large) = (Sums::default(), (u128::MAX - 1).to_string());
        let added = [&*large, "2", "1"].map(|units| sums.add(1, ["acme", "", units]));
        assert_eq!(added, [true, false, true]);
        assert_eq!(sums.0[&1][""], (u128::MAX, 2));
    }
}
