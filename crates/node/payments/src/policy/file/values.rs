//! Reads the addresses, amounts, times and ABI values in a policy file.

use std::collections::BTreeSet;

use quorate_chain::contracts::{Parameter, ParameterKind, Signature};
use quorate_chains::CONTRACTS;
use quorate_engine::policy::{Asset, Word};
use quorate_invoice::amount;
use quorate_protocol::payment::{Address, Denomination};
use quorate_protocol::words::{read_duration, span};
use toml::{Spanned, Value};

use super::{Any, List, Payees, Read, Reader, Text, wrong};

/// A string, a whole number, a boolean or a date, as it is written.
fn plain(value: &Any) -> Read<String> {
    match value.as_ref() {
        Value::String(text) => Ok(text.trim().to_owned()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Boolean(flag) => Ok(flag.to_string()),
        Value::Datetime(date) => Ok(date.to_string()),
        _ => wrong(value, "write one value in quotes here"),
    }
}

/// The entries of a list. An empty list could mean all or none, so it is refused.
pub(super) fn entries(list: &List) -> Read<&[Text]> {
    match list.as_ref().is_empty() {
        true => wrong(list, "the list is empty: give at least one entry"),
        false => Ok(list.as_ref()),
    }
}

pub(super) fn duration_ms(text: &Text, most_ms: u64) -> Read<u64> {
    match read_duration(text.as_ref()) {
        Some(ms) if (1..=most_ms).contains(&ms) => Ok(ms),
        _ => wrong(
            text,
            format!(
                "give a duration of at most {}, such as 30s, 15m, 24h or 7d",
                span(most_ms)
            ),
        ),
    }
}

/// The end of a day in UTC.
pub(super) fn end_of_day_ms(value: &Any) -> Read<u64> {
    let written = plain(value)?.parse::<toml::value::Datetime>().ok();
    let day = written
        .filter(|it| it.time.is_none())
        .and_then(|it| it.date);
    let start = day.and_then(|it| quorate_date::read_day(&it.to_string()));
    start.map_or_else(
        || wrong(value, "give a date such as 2027-06-30"),
        |it| Ok(it + 86_400_000),
    )
}

pub(super) fn parameter<'a>(signature: &'a Signature, name: &Text) -> Read<&'a Parameter> {
    let mut found = signature
        .params
        .iter()
        .filter(|it| it.name == *name.as_ref());
    match (found.next(), found.next()) {
        (Some(parameter), None) => Ok(parameter),
        _ => wrong(
            name,
            format!(
                "the signature must have one parameter named {:?}. Write it with names, as in \
             f(address to, uint256 amount)",
                name.as_ref()
            ),
        ),
    }
}

/// The bits of a word that a type uses, if the type can have a condition.
pub(super) fn mask(parameter: &Parameter, name: &Text) -> Read<Word> {
    parameter.mask.clone().or_else(|why| wrong(name, why))
}

fn literal(of: &Parameter, text: &str, at: &Any) -> Read<Word> {
    let invalid = || wrong(at, format!("{text:?} is not a valid {}", of.type_name));
    CONTRACTS.word(of, text).map_or_else(invalid, Ok)
}

impl Reader<'_> {
    /// An address, or a payee of the address book.
    pub(super) fn address(&mut self, text: &Text) -> Read<Address> {
        let address = self
            .book
            .payee(text.as_ref())
            .or_else(|it| wrong(text, it.message))?;
        self.known.push(address.clone());
        Ok(address)
    }

    /// The same, or the symbol of a token.
    pub(super) fn contract(&mut self, text: &Text) -> Read<Address> {
        let token = self.book.asset(text.as_ref()).and_then(|it| it.token);
        token.map_or_else(|| self.address(text), Ok)
    }

    /// Addresses and payees. A payee that has been deleted from the book has only former addresses.
    pub(super) fn named<'t>(&mut self, names: impl IntoIterator<Item = &'t Text>) -> Read<Payees> {
        let (mut current, mut former) = (BTreeSet::new(), BTreeSet::new());
        for name in names {
            let earlier = self.book.former(name.as_ref());
            match self.address(name) {
                Err(_) if !earlier.is_empty() => self.deleted.insert(name.as_ref().clone()),
                address => current.insert(address?),
            };
            former.extend(earlier);
        }
        Ok(Payees {
            current: current.into(),
            former: former.into(),
        })
    }

    /// Whether an entry is a payee's name, or a list that has one.
    pub(super) fn names_payee(&self, entry: &Text) -> bool {
        let text = entry.get_ref().as_str();
        self.lists_with_names.contains(text)
            || !self.lists.contains_key(text) && self.book.format.address(text).is_err()
    }

    /// Addresses, payees and the names of lists.
    pub(super) fn payees(&mut self, list: &List) -> Read<Vec<Payees>> {
        let (mut sets, mut single) = (Vec::new(), Vec::new());
        for entry in entries(list)? {
            match self.list(entry.as_ref()) {
                Some(list) => sets.push(list),
                None => single.push(entry),
            }
        }
        sets.push(self.named(single)?);
        Ok(sets)
    }

    pub(super) fn asset<V>(&self, symbol: &str, at: &Spanned<V>) -> Read<Denomination> {
        self.book
            .known_asset(symbol)
            .or_else(|it| wrong(at, it.message))
    }

    /// An amount with its asset, or a plain number.
    pub(super) fn amount(&mut self, value: &Any) -> Read<(Asset, u128)> {
        let text = plain(value)?;
        if let Ok(number) = text.parse::<u64>() {
            return Ok((Asset::Number, number.into()));
        }
        let Some((number, symbol)) = text.rsplit_once(char::is_whitespace) else {
            return wrong(
                value,
                "give a number and an asset, such as \"1250.50 USDC\"",
            );
        };
        let asset = self.asset(symbol, value)?;
        self.warnings
            .extend(amount::doubt(&text).or_else(|| amount::doubt(number)));
        match amount::read(number, &asset.symbol, asset.decimals)
            .or_else(|why| wrong(value, why))?
        {
            u128::MAX => wrong(value, "the amount is too large"),
            units => Ok((Asset::Money(asset.token), units)),
        }
    }

    /// One value of an ABI type. A number can be written as an amount of an asset.
    pub(super) fn word(&mut self, of: &Parameter, value: &Any) -> Read<Word> {
        let text = plain(value)?;
        match of.kind {
            ParameterKind::Address => {
                let address = self.contract(&Spanned::new(value.span(), text))?;
                literal(of, address.as_str(), value)
            }
            ParameterKind::Number if text.contains(' ') => {
                let mut word = [0; 32];
                let (asset, units) = self.amount(value)?;
                if let Asset::Money(Some(token)) = asset {
                    self.argument_tokens.insert(token);
                }
                word[16..].copy_from_slice(&units.to_be_bytes());
                Ok(word)
            }
            _ => literal(of, &text, value),
        }
    }

    /// One value or several. An address can also be the name of a list.
    pub(super) fn words(&mut self, of: &Parameter, value: &Any) -> Read<BTreeSet<Word>> {
        let one = [value.as_ref().clone()];
        let mut words = BTreeSet::new();
        for each in value
            .as_ref()
            .as_array()
            .filter(|it| !it.is_empty())
            .map_or(&one[..], Vec::as_slice)
        {
            let name = each
                .as_str()
                .filter(|_| of.kind == ParameterKind::Address)
                .unwrap_or_default();
            let Payees { current, former } = match self.list(name) {
                Some(list) => list,
                None => {
                    words.insert(self.word(of, &Spanned::new(value.span(), each.clone()))?);
                    Payees {
                        former: self.book.former(name).into(),
                        ..Payees::default()
                    }
                }
            };
            for address in current
                .iter()
                .chain(former.iter().filter(|_| self.restricts))
            {
                words.insert(literal(of, address.as_str(), value)?);
            }
        }
        Ok(words)
    }
}
