//! What people type to pay somebody or to call a contract.

use clap::Args;
use quorate_protocol::TxId;
use quorate_protocol::evm::{Amount, ChainAddress, ChainAddressError};

use super::abi;
use super::rpc::RpcArgs;
use crate::args::parse_tx_id;
use crate::failure::{Failure, Outcome};

/// The parts of a payment or a call.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Payments and calls, on Ethereum")]
pub(crate) struct CallArgs {
    /// Pay this address, or call the contract there: as a wallet shows it, in upper and
    /// lower case
    #[arg(long, value_name = "0xPAYEE", conflicts_with_all = ["value", "data", "abstain"])]
    pub(crate) call: Option<String>,

    /// What it is paid, with its unit: 0.1ether, '1.5 ETH', 25gwei or 17wei
    #[arg(long, value_name = "AMOUNT", conflicts_with_all = ["value", "data", "abstain"])]
    pub(crate) amount: Option<String>,

    /// The function that is called: its name and types, such as 'transfer(address,uint256)'
    #[arg(long, value_name = "NAME(TYPES)", conflicts_with_all = ["value", "data", "abstain"])]
    pub(crate) function: Option<String>,

    /// Its arguments, separated by commas: an array as [a,b], a tuple as (a,b), a number as
    /// 25000000 or 25e6, and a text that has a comma in quotes
    #[arg(
        long,
        value_name = "A,B",
        requires = "function",
        allow_hyphen_values = true
    )]
    pub(crate) args: Option<String>,

    /// What the contract is called with, as hexadecimal digits
    #[arg(long, value_name = "HEX", conflicts_with_all = ["function", "value", "data", "abstain"])]
    pub(crate) call_data: Option<String>,

    /// The same once more as TX.2, for the same mark on the chain, so that only one of
    /// the two can be paid; the options above change it
    #[arg(long, value_name = "TX", conflicts_with_all = ["value", "data", "abstain"], value_parser = parse_tx_id, allow_hyphen_values = true)]
    pub(crate) again: Option<TxId>,

    /// Print warnings and vote all the same, without asking
    #[arg(long, short)]
    pub(crate) yes: bool,

    #[command(flatten)]
    pub(crate) rpc: RpcArgs,
}

/// What was typed: nothing of it has asked any node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Typed {
    pub(super) to: Option<ChainAddress>,
    pub(super) amount: Option<Amount>,
    pub(super) data: Option<Vec<u8>>,
}

impl CallArgs {
    /// Whether a payment or a call is meant.
    pub(crate) fn is_given(&self) -> bool {
        let parts = [&self.call, &self.amount, &self.function, &self.call_data];
        self.again.is_some() || parts.iter().any(|part| part.is_some())
    }

    /// Reads all of it.
    ///
    /// # Errors
    /// A failure with a name for each thing that can be typed wrongly.
    pub(super) fn read(&self) -> Outcome<Typed> {
        let data = match (&self.function, &self.call_data) {
            (Some(function), _) => {
                let args = self.args.as_deref().unwrap_or_default();
                Some(abi::call(function, args)?)
            }
            (None, Some(digits)) => {
                let digits = digits.strip_prefix("0x").unwrap_or(digits);
                Some(hex::decode(digits).map_err(|error| {
                    let message = format!("--call-data is not hexadecimal: {error}");
                    Failure::named("BAD_CALL_DATA", message)
                })?)
            }
            (None, None) => None,
        };
        let amount = self.amount.as_ref().map(|text| {
            text.parse::<Amount>().map_err(|error| {
                Failure::named("BAD_AMOUNT", format!("the amount {text:?}: {error}"))
                    .hint("quorate vote invoice-17 --call 0xPAYEE --amount 0.1ether")
            })
        });
        Ok(Typed {
            to: self.call.as_deref().map(payee).transpose()?,
            amount: amount.transpose()?,
            data,
        })
    }
}

/// Whom money goes to: only an address that guards itself against typing errors.
///
/// # Errors
/// `BAD_ADDRESS`, `ADDRESS_CHECKSUM`.
pub(crate) fn payee(text: &str) -> Outcome<ChainAddress> {
    let copy = "copy it from the payee's wallet or from a block explorer";
    let bad = |reason, why: &str| {
        Failure::named(reason, format!("the address {text:?}: {why}")).hint(copy)
    };
    match text.parse::<ChainAddress>() {
        // One of digits alone is its own checksum.
        Ok(address) if address.to_string() == text => Ok(address),
        Ok(_) => Err(bad(
            "ADDRESS_CHECKSUM",
            "it is all in one case, so nothing shows a typing error; give it in upper and lower \
             case",
        )),
        Err(error @ ChainAddressError::Checksum) => {
            Err(bad("ADDRESS_CHECKSUM", &error.to_string()))
        }
        Err(error) => Err(bad("BAD_ADDRESS", &error.to_string())),
    }
}
