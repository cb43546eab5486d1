//! Writes and reads the ledger's payments.
//!
//! A payment is a line of ASCII such as `pay 120.50 USD to dev:acme`, with exactly as many decimals
//! as its asset has. It has this one spelling. Any other value is plain bytes and moves no money.

use quorate_protocol::Value;
use quorate_protocol::payment::{Action, Address, Denomination, PaymentFormat, Token, Transfer};
use quorate_protocol::rules::{RulesError, wrong};
use quorate_protocol::wire::{ChainTarget, LedgerAsset};

const PREFIX: &str = "dev:";

/// The `chain_id` of a ledger that also pays Ethereum's addresses. On any other ledger, a line with
/// such an address is plain bytes, and a value's meaning must not change.
pub const LEDGER_WITH_0X: &str = "ledger-0x";

/// The assets of a cluster on the ledger. The first is the native asset.
#[derive(Clone, Debug, Default)]
pub struct Assets {
    list: Vec<LedgerAsset>,
    pays_0x: bool,
}

/// An amount, given by its digits in the smallest unit, with its symbol.
fn amount(digits: &str, asset: &LedgerAsset) -> String {
    let decimals = asset.decimals as usize;
    let mut text = format!("{digits:0>0$}", decimals + 1);
    if decimals > 0 {
        text.insert(text.len() - decimals, '.');
    }
    format!("{text} {}", asset.symbol)
}

/// The number, the symbol and the payee of a value that has the form of a payment.
fn parts(value: &Value) -> Option<[&str; 3]> {
    let Value::Data(bytes) = value else {
        return None;
    };
    let text = str::from_utf8(bytes.strip_prefix(b"pay ")?).ok()?;
    let (amount, payee) = text.split_once(" to ")?;
    let (number, symbol) = amount.split_once(' ')?;
    let is_number = number.chars().all(|c| c.is_ascii_digit() || c == '.');
    let is_address = is_canonical(payee) || is_0x(payee);
    (is_number && is_symbol(symbol) && is_address).then_some([number, symbol, payee])
}

pub(crate) fn words(value: &Value) -> Option<String> {
    parts(value).map(|[number, symbol, payee]| format!("{number} {symbol} to {payee}"))
}

fn is_symbol(text: &str) -> bool {
    (1..=8).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_uppercase())
}

fn is_canonical(address: &str) -> bool {
    let name = address.strip_prefix(PREFIX).unwrap_or_default();
    let is_allowed = |it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'-');
    (1..=32).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Whether a text is one of Ethereum's addresses, in lower case.
fn is_0x(address: &str) -> bool {
    let digits = address.strip_prefix("0x").unwrap_or_default();
    let is_digit = |digit| matches!(digit, b'a'..=b'f' | b'0'..=b'9');
    digits.len() == 40 && digits.bytes().all(is_digit)
}

impl Assets {
    /// The assets that the rules name.
    pub fn of(target: &ChainTarget) -> Self {
        Self {
            list: target.ledger_assets.clone(),
            pays_0x: target.chain_id == LEDGER_WITH_0X,
        }
    }

    fn is_payee(&self, address: &str) -> bool {
        is_canonical(address) || (self.pays_0x && is_0x(address))
    }

    pub(crate) fn checked(self) -> Result<Self, RulesError> {
        for (at, asset) in self.list.iter().enumerate() {
            let digits = &asset.balance;
            let why = if !is_symbol(&asset.symbol) {
                "must have a symbol of 1 to 8 capital letters"
            } else if self.list[..at].iter().any(|it| it.symbol == asset.symbol) {
                "is named twice"
            } else if asset.decimals > 18 {
                "may have at most 18 decimals"
            } else if digits.len() > 36
                || !digits
                    .parse()
                    .is_ok_and(|it: u128| it.to_string() == *digits)
            {
                "must have a balance of 1 to 36 digits without leading zeros"
            } else {
                continue;
            };
            return wrong("chain.ledger_assets", format!("{:?} {why}", asset.symbol));
        }
        Ok(self)
    }

    fn all(&self) -> impl Iterator<Item = (Token, &LedgerAsset)> {
        self.list.iter().enumerate().map(|(at, asset)| {
            let address = format!("{PREFIX}{}", asset.symbol.to_lowercase());
            ((at > 0).then(|| Address::canonical(&address)), asset)
        })
    }

    /// The entry of an asset in the rules.
    ///
    /// # Errors
    /// A human-readable reason if the rules do not have the asset.
    pub fn find(&self, token: &Token) -> Result<&LedgerAsset, String> {
        let found = self
            .all()
            .find_map(|(it, asset)| (it == *token).then_some(asset));
        found.ok_or_else(|| "the ledger has only the assets that the rules name".into())
    }

    pub(crate) fn summary(&self) -> String {
        let all: Vec<_> = self.list.iter().map(|it| amount(&it.balance, it)).collect();
        format!("the account was opened with {}", all.join(", "))
    }
}

impl PaymentFormat for Assets {
    fn assets(&self) -> Vec<Denomination> {
        let all = self.all().map(|(token, asset)| Denomination {
            symbol: asset.symbol.clone(),
            alias: None,
            token,
            decimals: asset.decimals,
        });
        all.collect()
    }

    /// An address is a readable name, which reveals a typing error as well as a checksum does.
    /// The ledger does not verify the checksum of an Ethereum address.
    fn has_checksums(&self) -> bool {
        !self.pays_0x
    }

    /// A ledger that does not pay an Ethereum address refuses it as an address, so that the
    /// message says what one looks like.
    fn is_address(&self, text: &str) -> bool {
        let text = text.to_ascii_lowercase();
        text.starts_with(PREFIX) || text.starts_with("0x")
    }

    fn address(&self, text: &str) -> Result<Address, String> {
        match text.trim().to_ascii_lowercase() {
            text if self.is_payee(&text) => Ok(Address::canonical(&text)),
            _ if self.pays_0x => Err("an address is 0x and 40 hexadecimal digits".into()),
            _ => Err(
                "an address on the development ledger is dev: and 1 to 32 letters, digits or \
                      hyphens, such as dev:acme"
                    .into(),
            ),
        }
    }

    fn encode(&self, transfer: &Transfer) -> Result<Value, String> {
        let amount = amount(&transfer.units.to_string(), self.find(&transfer.token)?);
        let text = format!("pay {amount} to {}", transfer.payee);
        Value::data(text.as_bytes()).map_err(|error| error.to_string())
    }

    fn parse(&self, written: &str, payee: &str) -> Result<Value, String> {
        let text = format!("pay {} to {}", written.to_uppercase(), self.address(payee)?);
        let example = amount("12050", self.find(&None)?);
        let value = Value::data(text.as_bytes()).ok();
        let value = value.filter(|it| self.decode(it).is_some());
        value.ok_or(format!(
            "write the amount with all its decimals, as in {example}"
        ))
    }

    fn decode(&self, value: &Value) -> Option<Action> {
        let [number, symbol, payee] = parts(value)?;
        if !self.is_payee(payee) {
            return None;
        }
        let transfer = Transfer {
            payee: Address::canonical(payee),
            token: self.all().find(|(_, it)| it.symbol == symbol)?.0,
            units: number.replace('.', "").parse().ok()?,
            memo: String::new(),
        };
        (self.encode(&transfer).ok()? == *value).then(|| transfer.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn assets() -> Assets {
        let asset = |(symbol, decimals): (&str, u32)| LedgerAsset {
            symbol: symbol.into(),
            decimals,
            balance: "0".into(),
        };
        let list = [("USD", 2), ("JPY", 0), ("FINE", 18)].map(asset).into();
        let pays_0x = false;
        Assets { list, pays_0x }.checked().unwrap()
    }

    #[test]
    fn only_a_ledger_with_that_name_pays_0x_addresses() {
        let wallet = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
        let with_0x = Assets {
            pays_0x: true,
            ..assets()
        };
        let value = with_0x.parse("1.50 USD", wallet).unwrap();
        let payee = with_0x.decode(&value).unwrap().payee.unwrap();
        assert_eq!(payee.as_str(), wallet.to_lowercase());
        assert!(with_0x.address(&wallet[..41]).is_err());
        assert!(assets().address(wallet).is_err());
        assert!(assets().decode(&value).is_none());
    }

    proptest! {
        #[test]
        fn every_payment_is_read_back(name in "[a-zA-Z0-9-]{1,32}", at in 0..3_usize, units: u128, shift in 1..128) {
            let assets = assets();
            let payee = assets.address(&format!(" DEV:{name}")).unwrap();
            let transfer = Transfer { payee, token: assets.assets().remove(at).token, units: units >> shift, memo: String::new() };
            let action = assets.decode(&assets.encode(&transfer).unwrap());
            prop_assert_eq!(action.unwrap().transfer(), Some(transfer));
        }
    }

    #[test]
    fn a_payment_has_one_spelling() {
        let units = |text: &str| {
            Some(
                assets()
                    .decode(&Value::data(text.as_bytes()).unwrap())?
                    .units,
            )
        };
        let good = "pay 120.50 USD to dev:acme";
        assert_eq!(units(good), Some(12_050));
        assert_eq!(units("pay 0.05 USD to dev:acme"), Some(5));
        for (from, to) in [
            (".50", ".5"),
            (".50", "50"),
            ("120", "0120"),
            ("120", "+120"),
            ("120", "1.20"),
            ("USD", "JPY"),
            ("USD", "GBP"),
            ("acme", "Acme"),
            ("acme", "acme\n"),
            ("acme", ""),
        ] {
            assert_eq!(units(&good.replace(from, to)), None, "{to:?}");
        }
    }
}
