//! Builds the calls that change the owners of a Safe. A Safe keeps its owners in a linked list, and
//! a call that removes an owner must name the previous entry. This module therefore tracks the
//! order of the list from the genesis on.

use super::ChainAddress;
use super::abi::{self, Arg};

/// A Safe's owners, in its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owners(pub Vec<ChainAddress>);

impl Owners {
    /// Changes the list to `owners`, and returns the calls that the account must make to itself for
    /// the same change. The calls run in one transaction, so the intermediate threshold of 1 is
    /// never visible.
    pub fn change(&mut self, owners: &[ChainAddress], threshold: usize) -> Vec<Vec<u8>> {
        let one = abi::number(1_u8);
        let mut calls = Vec::new();
        for owner in owners {
            if !self.0.contains(owner) {
                self.0.insert(0, *owner);
                let args = [abi::address(owner), one].map(Arg::Word);
                calls.push(abi::call("addOwnerWithThreshold(address,uint256)", &args));
            }
        }
        while let Some(at) = self.0.iter().position(|owner| !owners.contains(owner)) {
            // The list begins at the address 1.
            let before = self.0[..at].last().map_or(one, abi::address);
            let args = [before, abi::address(&self.0.remove(at)), one].map(Arg::Word);
            calls.push(abi::call("removeOwner(address,address,uint256)", &args));
        }
        let threshold = Arg::Word(abi::number(threshold as u64));
        calls.push(abi::call("changeThreshold(uint256)", &[threshold]));
        calls
    }
}
