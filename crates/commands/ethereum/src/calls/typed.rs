//! The command-line flags that describe an Ethereum payment or contract call, and their parsing.

use clap::Args;
use quorate_chain_ethereum::calls::{Mistake, checksummed, encode_call};
use quorate_ethereum_rules::{Amount, ChainAddress};
use quorate_protocol::TxId;

use super::rpc::RpcArgs;
use quorate_console::args::parse_tx_id;
use quorate_console::failure::{Failure, Outcome};

/// The parts of a payment or a call.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Payments and calls, on Ethereum")]
pub struct CallArgs {
    /// The address to pay, or the contract to call. Give it with its checksum, in upper and lower
    /// case, as a wallet shows it
    #[arg(long, value_name = "0xPAYEE", conflicts_with_all = ["value", "data", "abstain"])]
    pub call: Option<String>,

    /// The amount to pay, with its unit: 0.1ether, '1.5 ETH', 25gwei or 17wei. On Bitcoin,
    /// '0.05 BTC' or '5000 sat'
    #[arg(long, value_name = "AMOUNT", conflicts_with_all = ["value", "data", "abstain"])]
    pub amount: Option<String>,

    /// The function to call, with its parameter types, such as 'transfer(address,uint256)'
    #[arg(long, value_name = "NAME(TYPES)", conflicts_with_all = ["value", "data", "abstain"])]
    pub function: Option<String>,

    /// The function's arguments, separated by commas. Write an array as [a,b], a tuple as (a,b) and
    /// a number as 25000000 or 25e6. Put a string in quotes if it contains a comma
    #[arg(
        long,
        value_name = "A,B",
        requires = "function",
        allow_hyphen_values = true
    )]
    pub args: Option<String>,

    /// The encoded call data, in hexadecimal, instead of --function and --args
    #[arg(long, value_name = "HEX", conflicts_with_all = ["function", "value", "data", "abstain"])]
    pub call_data: Option<String>,

    /// Vote again for the payment in TX, under the id TX.2. Both ballots share one payment marker
    /// on the chain, so only one of them can be paid. The options above change the call
    #[arg(long, value_name = "TX", conflicts_with_all = ["value", "data", "abstain"], value_parser = parse_tx_id, allow_hyphen_values = true)]
    pub again: Option<TxId>,

    /// Print any warnings and vote anyway, without asking
    #[arg(long, short)]
    pub yes: bool,

    #[command(flatten)]
    pub(super) rpc: RpcArgs,
}

/// The parsed flags. Nothing in them has been checked against a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Typed {
    pub(super) to: Option<ChainAddress>,
    pub(super) amount: Option<Amount>,
    pub(super) data: Option<Vec<u8>>,
}

impl CallArgs {
    /// Whether a payment or a call is meant.
    pub fn is_given(&self) -> bool {
        let parts = [&self.call, &self.amount, &self.function, &self.call_data];
        self.again.is_some() || parts.iter().any(|part| part.is_some())
    }

    /// Parses the flags.
    ///
    /// # Errors
    /// Fails with a distinct reason for each flag whose value is not valid.
    pub(super) fn read(&self) -> Outcome<Typed> {
        let data = match (&self.function, &self.call_data) {
            (Some(function), _) => {
                let args = self.args.as_deref().unwrap_or_default();
                Some(call(function, args)?)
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
                Failure::named(
                    "BAD_AMOUNT",
                    format!("the amount {text:?} is not valid: {error}"),
                )
                .hint("give a number and a unit, as in --amount 0.1ether")
            })
        });
        Ok(Typed {
            to: self.call.as_deref().map(payee).transpose()?,
            amount: amount.transpose()?,
            data,
        })
    }
}

fn failure(mistake: Mistake) -> Failure {
    let failure = Failure::named(mistake.reason, mistake.message);
    mistake.hint.into_iter().fold(failure, Failure::hint)
}

/// Encodes a call of `function` with arguments that are separated by commas.
pub(super) fn call(function: &str, args: &str) -> Outcome<Vec<u8>> {
    encode_call(function, args).map_err(failure)
}

/// Parses an address that money is sent to. It must have its checksum, which reveals typing errors.
///
/// # Errors
/// `BAD_ADDRESS`, `ADDRESS_CHECKSUM`.
pub fn payee(text: &str) -> Outcome<ChainAddress> {
    checksummed(text).map_err(failure)
}
