//! Works out which token an argument counts. The number itself is always shown too, and a unit that
//! only follows from names is shown as a condition.

use std::collections::BTreeMap;

use quorate_chain::contracts::{Argument, Label, ParameterKind, Signature};
use quorate_engine::AmountFunction;
use quorate_protocol::payment::Address;

use super::Book;

/// The functions whose one number counts the called token.
const OF_TOKENS: [&str; 8] = [
    "transfer(address,uint256)",
    "approve(address,uint256)",
    "transferFrom(address,address,uint256)",
    "mint(address,uint256)",
    "burn(uint256)",
    "burnFrom(address,uint256)",
    "increaseAllowance(address,uint256)",
    "decreaseAllowance(address,uint256)",
];

/// A token of the address book.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ListedToken {
    pub(crate) symbol: String,
    pub(crate) address: Address,
    pub(crate) decimals: u32,
    /// The functions that have an argument which is read with those decimals.
    pub(crate) functions: Vec<AmountFunction>,
}

impl ListedToken {
    /// Says that the chain has other decimals.
    pub(crate) fn contradiction(&self, real: u32) -> String {
        format!(
            "{} has {real} decimals on the chain, but {} in this trustee's address book, so its \
             amounts are read and shown wrongly",
            self.symbol, self.decimals
        )
    }
}

/// Where a value is among the arguments of a call.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) function: &'a Signature,
    /// The addresses that may be called. There is one unless this is a call inside a call.
    pub(super) callees: &'a [&'a Address],
    /// The fields of its tuple, or the arguments of the call.
    pub(super) values: &'a [Argument<'a>],
    pub(super) labels: &'a [Label],
    /// Which of those it is, or is an item of.
    pub(super) at: usize,
    /// Its index in the outermost array of that field, and that array's length.
    pub(super) item: Option<(usize, usize)>,
}

impl<'a> Place<'a> {
    /// The address in a field. Arrays of the same length belong together item by item.
    pub(super) fn address(&self, at: usize) -> Option<&'a Address> {
        let value = match (self.values.get(at)?, self.item) {
            (Argument::Array(all), Some((index, len))) if all.len() == len => all.get(index)?,
            (value, _) => value,
        };
        match value {
            Argument::Address(address) => Some(address),
            _ => None,
        }
    }

    /// The name of a field in lower case, without underscores.
    pub(super) fn word(&self, at: usize) -> String {
        let name = self.labels.get(at).map_or("", |it| &it.name);
        name.to_lowercase().replace('_', "")
    }

    /// The token that is named like this amount, as `tokenIn` is like `amountIn`. A bare `amount`
    /// has a token only if there is no second one.
    fn namesake(&self) -> Option<&'a Address> {
        let rest = |at, nouns: &[&str]| {
            let word = self.word(at);
            let noun = nouns.iter().find(|it| word.contains(**it))?;
            Some(word.replacen(noun, "", 1))
        };
        let own = rest(self.at, &["amounts", "amount", "values"])?;
        let addresses = self
            .labels
            .iter()
            .enumerate()
            .filter(|it| it.1.kind == ParameterKind::Address);
        let mut tokens = addresses.filter(|(at, _)| {
            rest(*at, &["tokens", "token", "assets", "asset"])
                .is_some_and(|it| own.is_empty() || it == own)
        });
        self.address(tokens.next().filter(|_| tokens.next().is_none())?.0)
    }
}

impl Book {
    /// Whether a function's one number counts the token that is called.
    pub(crate) fn counts_callee(function: &Signature) -> bool {
        OF_TOKENS.contains(&&*function.canonical)
    }

    /// The book's tokens.
    pub(crate) fn tokens(&self) -> Vec<ListedToken> {
        let all = self.assets().filter_map(|asset| {
            let address = asset.token?;
            Some(ListedToken {
                symbol: asset.symbol,
                decimals: asset.decimals,
                functions: self.functions_counting(&address),
                address,
            })
        });
        all.collect()
    }

    fn functions_counting(&self, token: &Address) -> Vec<AmountFunction> {
        let mut found = Vec::new();
        for (contract, (_, functions)) in &self.contracts {
            let counting = functions
                .iter()
                .filter(|function| self.has_unit(&function.labels, token));
            found.extend(counting.map(|function| AmountFunction {
                contract: Some(contract.clone()),
                selector: function.selector,
            }));
        }
        found
    }

    fn has_unit(&self, labels: &[Label], token: &Address) -> bool {
        labels.iter().any(|label| {
            let own = label.unit.as_ref().and_then(|unit| self.asset(unit)?.token);
            own.as_ref() == Some(token) || self.has_unit(&label.fields, token)
        })
    }

    /// Records what the book says that the arguments of the functions with one name count.
    pub(super) fn set_units(
        &self,
        functions: &mut [Signature],
        function: &str,
        units: &BTreeMap<String, String>,
    ) -> Result<(), String> {
        for (name, unit) in units {
            let named = functions.iter_mut().filter(|it| it.name() == function);
            let (mut tuples, mut is_found) =
                (Vec::from_iter(named.map(|it| &mut it.labels)), false);
            while let Some(labels) = tuples.pop() {
                let is_known = self.asset(unit).is_some() || address_named(labels, unit).is_some();
                for label in labels {
                    if label.name == *name && label.kind == ParameterKind::Number {
                        if !is_known {
                            return Err(format!(
                                "{unit:?} is neither an asset in this book nor an address argument beside {name}"
                            ));
                        }
                        (label.unit, is_found) = (Some(unit.clone()), true);
                    }
                    tuples.push(&mut label.fields);
                }
            }
            if !is_found {
                return Err(format!(
                    "`functions` lists no such function with a uint named {name:?}"
                ));
            }
        }
        Ok(())
    }

    /// A number as an amount of its token, if this book has that token.
    pub(super) fn in_units(&self, digits: &str, place: Place<'_>) -> Option<String> {
        let listed = |it: &Address| self.has_token(it).then(|| Some(it.clone()));
        let stated = place.labels.get(place.at).and_then(|it| it.unit.as_ref());
        let (token, condition) = match (stated, place.callees) {
            // The asset comes first, because a file could give its symbol to an unnamed address.
            (Some(unit), [_]) => match self.asset(unit) {
                Some(asset) => (asset.token, ""),
                None => (
                    listed(place.address(address_named(place.labels, unit)?)?)?,
                    "",
                ),
            },
            (Some(_), _) => return None,
            (_, [token]) if Self::counts_callee(place.function) => (listed(token)?, ""),
            _ => (listed(place.namesake()?)?, ", if it counts that token"),
        };
        Some(self.sum(&token, digits.parse().unwrap_or(u128::MAX)) + condition)
    }
}

fn address_named(labels: &[Label], name: &str) -> Option<usize> {
    labels
        .iter()
        .position(|it| it.name == name && it.kind == ParameterKind::Address)
}
