//! Describes the tokens whose amounts the trustee's files may give wrongly.

use quorate_protocol::payment::{Action, Address, Asset, ContractCall};

/// A token whose decimals in the address book the chain has not confirmed.
#[derive(Clone, Debug, PartialEq)]
pub struct HeldToken {
    /// The token.
    pub address: Address,
    /// The functions that take an amount of it, according to the policy or the address book.
    pub functions: Vec<AmountFunction>,
    /// Whether only the chain's answer is missing, so that a client should try again.
    pub awaits_chain: bool,
    /// A human-readable reason, with what ends the hold.
    pub why: String,
}

/// A contract function with an argument that counts a token.
#[derive(Clone, Debug, PartialEq)]
pub struct AmountFunction {
    /// The contract. `None` stands for every contract.
    pub contract: Option<Address>,
    /// The first four bytes of the call data.
    pub selector: [u8; 4],
}

impl HeldToken {
    /// Whether an action has an amount of this token. A batch with unknown calls may have one.
    pub fn covers(&self, action: &Action) -> bool {
        let asset = Some(Asset::Money(Some(self.address.clone())));
        let has_amount = |part: &Action| {
            part.asset == asset || part.call.iter().any(|call| self.covers_call(call))
        };
        action.parts().is_empty() || action.parts().iter().any(has_amount)
    }

    fn covers_call(&self, call: &ContractCall) -> bool {
        let is_called = |function: &AmountFunction| {
            let contract = function.contract.as_ref();
            contract.is_none_or(|contract| *contract == call.to)
                && call.data.starts_with(&function.selector)
        };
        call.to == self.address || self.functions.iter().any(is_called)
    }
}
