//! Reads and writes Solana's addresses, amounts and payments.

use prost::Message as _;
use quorate_protocol::Value;
use quorate_protocol::multisig::read_value;
use quorate_protocol::payment::{Action, Address, Denomination, PaymentFormat, Transfer};
use quorate_protocol::wire::SolanaPayment;

use crate::address::{Pubkey, WRAPPED_SOL};

/// The symbol of the native asset, which also stands for it among the assets of a handover.
pub const SOL: &str = "SOL";

fn native() -> Denomination {
    Denomination {
        symbol: SOL.into(),
        alias: None,
        token: None,
        decimals: 9,
    }
}

/// An amount such as "1.5 SOL".
pub fn sol(lamports: u64) -> String {
    native().write(lamports.into())
}

/// A payment in Solana's own types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Payment {
    /// The payee's own address.
    pub payee: Pubkey,
    /// The token, or `None` for SOL.
    pub mint: Option<Pubkey>,
    /// The amount in the smallest unit.
    pub amount: u64,
}

impl Payment {
    /// Reads a value on any network, and returns that network too.
    pub(crate) fn read(value: &Value) -> Option<(Self, String)> {
        let it: SolanaPayment = read_value(value)?;
        let mint = match &*it.mint {
            [] => None,
            bytes => Some(Pubkey::read(bytes).filter(|it| *it != WRAPPED_SOL)?),
        };
        let payment = Self {
            payee: Pubkey::read(&it.payee)?,
            mint,
            amount: it.amount,
        };
        (it.amount > 0).then_some((payment, it.chain_id))
    }

    /// Converts a transfer.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn of(transfer: &Transfer) -> Result<Self, String> {
        Ok(Self {
            payee: transfer.payee.as_str().parse()?,
            mint: transfer
                .token
                .as_ref()
                .map(|it| it.as_str().parse())
                .transpose()?,
            amount: transfer
                .units
                .try_into()
                .map_err(|_| "the amount is more than any account on Solana can hold")?,
        })
    }

    /// Describes a payment. The text is stored, so it must not change.
    pub(crate) fn words(value: &Value) -> Option<String> {
        let (
            Self {
                payee,
                mint,
                amount,
            },
            _,
        ) = Self::read(value)?;
        let amount = mint.map_or_else(
            || sol(amount),
            |it| format!("{amount} units of the token {it}"),
        );
        Some(format!("pay {amount} to {payee}"))
    }
}

/// The notation of the network with this genesis hash.
#[derive(Clone, Debug)]
pub struct Payments(pub String);

impl Payments {
    /// The payment that a value asks for.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn payment(&self, value: &Value) -> Result<Payment, String> {
        match Payment::read(value) {
            None => Err(
                "this cluster makes only payments: name a payee and an amount above zero".into(),
            ),
            Some((_, network)) if network != self.0 => {
                Err("the payment is for another Solana network".into())
            }
            Some((payment, _)) => Ok(payment),
        }
    }
}

impl PaymentFormat for Payments {
    fn assets(&self) -> Vec<Denomination> {
        vec![native()]
    }

    fn has_checksums(&self) -> bool {
        false
    }

    fn is_address(&self, text: &str) -> bool {
        text.starts_with("0x")
            || text.len() >= 30 && text.chars().all(|it| it.is_ascii_alphanumeric())
    }

    fn address(&self, text: &str) -> Result<Address, String> {
        let text = text.trim();
        match text.parse::<Pubkey>() {
            Ok(_) => Ok(Address::canonical(text)),
            Err(_) if text.starts_with("0x") => {
                Err("this is an Ethereum address, but the cluster pays on Solana".into())
            }
            Err(why) => Err(why.into()),
        }
    }

    fn token(&self, text: &str) -> Result<Address, String> {
        match text.trim().parse() == Ok(WRAPPED_SOL) {
            true => Err("the account's wrapped SOL counts as SOL, so pay SOL instead".into()),
            false => self.address(text),
        }
    }

    fn encode(&self, transfer: &Transfer) -> Result<Value, String> {
        let Payment {
            payee,
            mint,
            amount,
        } = Payment::of(transfer)?;
        let payment = SolanaPayment {
            payee: payee.0.into(),
            mint: mint.map_or(Vec::new(), |it| it.0.into()),
            amount,
            chain_id: self.0.clone(),
        };
        let value = Value::data(&payment.encode_to_vec()).map_err(|it| it.to_string())?;
        self.payment(&value).map(|_| value)
    }

    fn parse(&self, amount: &str, payee: &str) -> Result<Value, String> {
        let in_units = || {
            let (number, mint) = amount.trim().split_once(' ')?;
            Some((Some(self.token(mint).ok()?), number.parse().ok()?))
        };
        let (token, units) = native().read(amount).map(|it| (None, it)).or_else(in_units).ok_or(
            "write the amount as in \"1.5 SOL\", or as a whole number of a token's smallest unit and its mint",
        )?;
        self.encode(&Transfer {
            payee: self.address(payee)?,
            token,
            units,
            memo: String::new(),
        })
    }

    fn decode(&self, value: &Value) -> Option<Action> {
        let Payment {
            payee,
            mint,
            amount,
        } = self.payment(value).ok()?;
        let text = |it: Pubkey| Address::canonical(&it.to_string());
        Some(
            Transfer {
                payee: text(payee),
                token: mint.map(text),
                units: amount.into(),
                memo: String::new(),
            }
            .into(),
        )
    }
}
