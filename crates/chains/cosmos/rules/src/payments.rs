//! Reads and writes the addresses, denominations and payments of a Cosmos SDK chain.

use bech32::primitives::decode::CheckedHrpstring;
use bech32::{Bech32, Hrp};
use prost::Message as _;
use quorate_protocol::Value;
use quorate_protocol::multisig::read_value;
use quorate_protocol::payment::{Action, Address, Denomination, PaymentFormat, Transfer};
use quorate_protocol::wire::{ChainTarget, CosmosNetwork, CosmosPayment};

/// The SDK's default limit of a memo's length.
const MAX_MEMO: usize = 256;

/// The most digits of an amount. Every such number fits into 128 bits.
const MAX_DIGITS: usize = 38;

/// The notation of one network.
#[derive(Clone, Debug)]
pub struct Payments {
    /// The chain id.
    pub chain_id: String,
    /// The prefix and the native asset.
    pub network: CosmosNetwork,
}

pub(crate) fn bech32_of(prefix: &str, bytes: &[u8]) -> Option<String> {
    bech32::encode::<Bech32>(Hrp::parse(prefix).ok()?, bytes).ok()
}

/// Whether a prefix may have this character, as `8ball`, `did:com:`, `lava@` and `addr_safro` need.
pub(crate) fn is_in_prefix(it: char) -> bool {
    matches!(it, 'a'..='z' | '0'..='9' | ':' | '@' | '_' | '-')
}

/// The SDK's default rule for denominations.
pub(crate) fn is_denom(text: &str) -> bool {
    (3..=128).contains(&text.len())
        && text.starts_with(|it: char| it.is_ascii_alphabetic())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "/:._-".contains(it))
}

/// Reads an amount in its only valid spelling.
pub(crate) fn units_in(text: &str) -> Option<u128> {
    let units = text.parse::<u128>().ok();
    units.filter(|it| *it > 0 && text.len() <= MAX_DIGITS && it.to_string() == text)
}

/// Describes a payment. The text is stored, so it must not change.
pub(crate) fn words(value: &Value, native: Option<&Payments>) -> Option<String> {
    let CosmosPayment {
        payee,
        denom,
        amount,
        memo,
        ..
    } = read_value(value)?;
    let units = units_in(&amount)?;
    (is_denom(&denom) && payee.to_ascii_lowercase().chars().all(is_in_prefix)).then_some(())?;
    let amount = match native.filter(|it| it.network.denom == denom) {
        Some(it) => it.native().write(units),
        None => format!("{units} {denom}"),
    };
    Some(match &*memo {
        "" => format!("pay {amount} to {payee}"),
        _ => format!(
            "pay {amount} to {payee} with the chain memo \"{}\"",
            memo.escape_default()
        ),
    })
}

impl Payments {
    /// The notation of a chain's target, which need not be valid.
    pub fn of(target: &ChainTarget) -> Self {
        Self {
            chain_id: target.chain_id.clone(),
            network: target.cosmos.clone().unwrap_or_default(),
        }
    }

    /// The asset in which fees are paid.
    pub fn native(&self) -> Denomination {
        Denomination {
            symbol: self.network.symbol.clone(),
            alias: None,
            token: None,
            decimals: self.network.decimals,
        }
    }

    /// An amount of any denomination, for messages.
    pub fn amount(&self, denom: &str, units: u128) -> String {
        match denom == self.network.denom {
            true => self.native().write(units),
            false => format!("{units} {denom}"),
        }
    }

    /// The denomination of an asset.
    pub fn denom<'a>(&'a self, token: Option<&'a Address>) -> &'a str {
        token.map_or(&self.network.denom, Address::as_str)
    }

    /// The payment that a value asks for. An error is a human-readable reason.
    pub fn transfer(&self, value: &Value) -> Result<Transfer, String> {
        let it: CosmosPayment = read_value(value)
            .ok_or("this cluster makes only payments: name a payee and an amount")?;
        if it.chain_id != self.chain_id {
            return Err(format!(
                "the payment is not for the chain {:?}",
                self.chain_id
            ));
        }
        let payee = self.address(&it.payee)?;
        let token = (it.denom != self.network.denom)
            .then(|| self.token(&it.denom))
            .transpose()?;
        if payee.as_str() != it.payee || self.denom(token.as_ref()) != it.denom {
            return Err("the payee or the denomination is not in its canonical spelling".into());
        }
        self.check_memo(&it.memo)?;
        let units = units_in(&it.amount)
            .ok_or("the amount must be above zero, and have at most 38 digits")?;
        Ok(Transfer {
            payee,
            token,
            units,
            memo: it.memo,
        })
    }
}

impl PaymentFormat for Payments {
    fn assets(&self) -> Vec<Denomination> {
        vec![self.native()]
    }

    fn has_checksums(&self) -> bool {
        true
    }

    fn is_address(&self, text: &str) -> bool {
        let lower = text.to_ascii_lowercase();
        let is_long = lower.len() >= 32 && lower.chars().all(|it| it.is_ascii_alphanumeric());
        is_long
            || lower.starts_with("0x")
            || lower.starts_with(&format!("{}1", self.network.prefix))
    }

    fn address(&self, text: &str) -> Result<Address, String> {
        let (text, own) = (text.trim(), &self.network.prefix);
        let (lower, chain_id) = (text.to_ascii_lowercase(), &self.chain_id);
        let Ok(read) = CheckedHrpstring::new::<Bech32>(text) else {
            return Err(match () {
                () if lower.starts_with("0x") => format!("this is an Ethereum address, but the cluster pays on {chain_id}"),
                () if !lower.starts_with(&format!("{own}1")) => format!("this is not an address on {chain_id}, where addresses begin with {own}1"),
                () if CheckedHrpstring::new::<Bech32>(&lower).is_ok() => "the address mixes upper and lower case, which its format forbids: copy it again".into(),
                () => "the address has a typing error, because its checksum does not match: copy it again".into(),
            });
        };
        let prefix = read.hrp().to_lowercase();
        if prefix != *own {
            return Err(format!(
                "an address that begins with {prefix}1 belongs to another chain or to a validator. The \
                 cluster pays on {chain_id}, where addresses begin with {own}1"
            ));
        }
        let bytes = Vec::from_iter(read.byte_iter());
        match [20, 32].contains(&bytes.len()) && bech32_of(own, &bytes).as_ref() == Some(&lower) {
            true => Ok(Address::canonical(&lower)),
            false => Err("an address must have 20 or 32 bytes: copy it again".into()),
        }
    }

    fn token(&self, text: &str) -> Result<Address, String> {
        let text = text.trim();
        if text == self.network.denom {
            return Err(format!(
                "{text} is the native asset {}, and not a token",
                self.network.symbol
            ));
        }
        if !is_denom(text) {
            return Err(
                "a token is named by its bank denomination, such as uusdc or ibc/27394F…".into(),
            );
        }
        // The chain writes these hashes in upper case, and takes any other spelling for another token.
        match text.strip_prefix("ibc/") {
            Some(hash) if hash.len() != 64 || !hash.chars().all(|it| it.is_ascii_hexdigit()) => {
                Err("an IBC denomination is ibc/ and 64 hexadecimal digits".into())
            }
            Some(hash) => Ok(Address::canonical(&format!(
                "ibc/{}",
                hash.to_ascii_uppercase()
            ))),
            None => Ok(Address::canonical(text)),
        }
    }

    fn check_memo(&self, memo: &str) -> Result<(), String> {
        let is_printable = memo.bytes().all(|it| (b' '..=b'~').contains(&it));
        match is_printable && memo.len() <= MAX_MEMO && memo.trim() == memo {
            true => Ok(()),
            false => Err(format!(
                "a chain memo has at most {MAX_MEMO} printable ASCII characters, and no space at either end"
            )),
        }
    }

    fn encode(&self, transfer: &Transfer) -> Result<Value, String> {
        let payment = CosmosPayment {
            payee: transfer.payee.to_string(),
            denom: self.denom(transfer.token.as_ref()).into(),
            amount: transfer.units.to_string(),
            memo: transfer.memo.clone(),
            chain_id: self.chain_id.clone(),
        };
        let value = Value::data(&payment.encode_to_vec()).map_err(|it| it.to_string())?;
        self.transfer(&value).map(|_| value)
    }

    fn parse(&self, amount: &str, payee: &str) -> Result<Value, String> {
        let (native, amount) = (self.native(), amount.trim());
        let (number, denom) = amount.split_at(amount.find(char::is_alphabetic).unwrap_or(0));
        let in_units = || {
            // A symbol in the place of a denomination would pay a token that nobody has.
            let is_symbol =
                denom.eq_ignore_ascii_case(&native.symbol) || denom == denom.to_uppercase();
            let token = (denom != self.network.denom)
                .then(|| self.token(denom))
                .transpose()
                .ok()?;
            Some((token, units_in(number.trim()).filter(|_| !is_symbol)?))
        };
        let (token, units) = native
            .read(amount)
            .map(|it| (None, it))
            .or_else(in_units)
            .ok_or(format!(
                "write the amount with its unit, as in \"1.5 {}\", or as a whole number of any \
             denomination, as in \"1500 {}\"",
                native.symbol, self.network.denom
            ))?;
        self.encode(&Transfer {
            payee: self.address(payee)?,
            token,
            units,
            memo: String::new(),
        })
    }

    fn decode(&self, value: &Value) -> Option<Action> {
        Some(self.transfer(value).ok()?.into())
    }
}
