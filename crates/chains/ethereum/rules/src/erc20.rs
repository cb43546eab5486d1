//! Lists the token functions that Quorate understands.

use quorate_protocol::payment::Kind;

use crate::Word;

/// A token function. It takes some addresses, of which the last is the payee, and then an amount.
#[derive(Debug, PartialEq, Eq)]
pub struct TokenFunction {
    /// Its name.
    pub name: &'static str,
    /// The first four bytes of its call data.
    pub selector: [u8; 4],
    /// What it does.
    pub kind: Kind,
    addresses: usize,
}

const fn function(
    name: &'static str,
    selector: u32,
    kind: Kind,
    addresses: usize,
) -> TokenFunction {
    let selector = selector.to_be_bytes();
    TokenFunction {
        name,
        selector,
        kind,
        addresses,
    }
}

/// Pays tokens from the caller's balance.
pub const TRANSFER: TokenFunction = function("transfer", 0xa905_9cbb, Kind::Payment, 1);

/// Pays tokens from the balance of its first argument.
pub const TRANSFER_FROM: TokenFunction = function("transferFrom", 0x23b8_72dd, Kind::Call, 2);

/// Creates tokens. Many tokens have this function, although it is not part of ERC-20.
pub const MINT: TokenFunction = function("mint", 0x40c1_0f19, Kind::Call, 1);

/// The functions of ERC-20 that spend. Some tokens report their failure by returning `false`.
pub const STANDARD: &[TokenFunction] = &[
    TRANSFER,
    function("approve", 0x095e_a7b3, Kind::Allowance, 1),
    TRANSFER_FROM,
];

impl TokenFunction {
    /// The addresses and the amount, if `data` calls this function and has exactly its length.
    pub fn arguments<'a>(&self, data: &'a [u8]) -> Option<(&'a [Word], &'a Word)> {
        match data.strip_prefix(&self.selector)?.as_chunks() {
            ([addresses @ .., amount], []) if addresses.len() == self.addresses => {
                Some((addresses, amount))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_selector_is_the_hash_of_its_signature() {
        for it in STANDARD.iter().chain([&MINT]) {
            let signature = format!("{}({}uint256)", it.name, "address,".repeat(it.addresses));
            assert_eq!(it.selector, crate::abi::selector(&signature));
        }
    }
}
