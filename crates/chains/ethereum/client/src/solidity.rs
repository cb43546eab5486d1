//! Offers the notation of Ethereum's contracts to the node, which knows no particular chain.

use alloy_dyn_abi::DynSolType;
use quorate_chain::ChainError;
use quorate_chain::contracts::{Argument, Contracts, Encoded, Parameter, Signature, Watch};
use quorate_chain::source::DepositSource;
use quorate_ethereum_rules::{ChainAddress, SafeRules as _, Word};
use quorate_invoice::warning::item_error;
use quorate_protocol::Rules;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::CallsOrder;
use quorate_protocol::wire::ItemError;

use crate::calls;
use crate::signature::{self, one_line};
use crate::source::Deposits;

/// The notation of Ethereum's contracts.
pub struct Solidity;

impl Contracts for Solidity {
    fn encode(&self, rules: &Rules, order: &CallsOrder) -> Result<Encoded, ItemError> {
        let safe = rules.safe().filter(|it| it.template.is_none());
        let why = "this cluster does not vote on the contract calls of a Safe";
        calls::encode(
            safe.ok_or_else(|| item_error("value", "NO_CALLS_HERE", why))?,
            order,
        )
    }

    fn built_in(&self) -> &'static [&'static str] {
        &[
            "transfer(address to, uint256 amount)",
            "approve(address spender, uint256 amount)",
            "transferFrom(address from, address to, uint256 amount)",
            "mint(address to, uint256 amount)",
        ]
    }

    fn arguments<'a>(&self, function: &Signature, data: &'a [u8]) -> Option<Vec<Argument<'a>>> {
        calls::decode(function, data)
    }

    fn function(&self, text: &str) -> Result<Signature, String> {
        signature::function(text)
    }

    fn event(&self, text: &str) -> Result<Signature, String> {
        signature::event(text)
    }

    fn address(&self, text: &str) -> Result<Address, String> {
        let address: ChainAddress = text.parse().map_err(one_line)?;
        Ok(Address::canonical(&address.to_string()))
    }

    fn word(&self, parameter: &Parameter, text: &str) -> Option<Word> {
        let kind = DynSolType::parse(&parameter.type_name).ok()?;
        Some(kind.coerce_str(text).ok()?.as_word()?.0)
    }

    fn watch(&self, watch: Watch) -> Result<Box<dyn DepositSource>, ChainError> {
        Ok(Box::new(Deposits::new(watch)?))
    }
}
