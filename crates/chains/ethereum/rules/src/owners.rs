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
        let mut calls = Vec::new();
        for owner in owners {
            if !self.0.contains(owner) {
                calls.push(self.add(owner));
            }
        }
        while let Some(at) = self.0.iter().position(|owner| !owners.contains(owner)) {
            calls.push(self.remove(at));
        }
        let threshold = Arg::Word(abi::number(threshold as u64));
        calls.push(abi::call("changeThreshold(uint256)", &[threshold]));
        calls
    }

    /// Like [`Self::change`], but the list also gets the order of `wanted`.
    pub fn arrange(&mut self, wanted: &Self, threshold: usize) -> Vec<Vec<u8>> {
        // A Safe adds owners at the front, so the longest tail that is already in order can stay.
        let mut present = self.0.iter().rev();
        let tail = wanted.0.iter().rev();
        let kept = tail
            .take_while(|owner| present.any(|it| it == *owner))
            .count();
        let mut calls = Vec::new();
        for owner in wanted.0.iter().rev().skip(kept) {
            if let Some(at) = self.0.iter().position(|it| it == owner) {
                calls.push(self.remove(at));
            }
            calls.push(self.add(owner));
        }
        calls.extend(self.change(&wanted.0, threshold));
        calls
    }

    fn add(&mut self, owner: &ChainAddress) -> Vec<u8> {
        self.0.insert(0, *owner);
        let args = [abi::address(owner), abi::number(1_u8)].map(Arg::Word);
        abi::call("addOwnerWithThreshold(address,uint256)", &args)
    }

    fn remove(&mut self, at: usize) -> Vec<u8> {
        let one = abi::number(1_u8);
        // The list begins at the address 1.
        let before = self.0[..at].last().map_or(one, abi::address);
        let args = [before, abi::address(&self.0.remove(at)), one].map(Arg::Word);
        abi::call("removeOwner(address,address,uint256)", &args)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn owners() -> impl Strategy<Value = Owners> {
        let all: Vec<_> = (2..8).map(|it| ChainAddress([it; 20])).collect();
        proptest::sample::subsequence(all, 1..=6)
            .prop_shuffle()
            .prop_map(Owners)
    }

    proptest! {
        #[test]
        fn any_list_can_be_arranged_into_any_other(mut list in owners(), wanted in owners()) {
            list.arrange(&wanted, 1);
            prop_assert_eq!(&list, &wanted);
            prop_assert_eq!(list.arrange(&wanted, 1).len(), 1, "only the threshold is set");
        }
    }
}
