//! Joins the payees that people have added to those of the file.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_node_driver::record::journal::{Proposal, Seen};
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{PayeeProposal, PayeeState};

use super::{AddressBook, Book, with_plain_spaces};

impl Book {
    /// The file wins if it has ever had the name or the address, so that deleting its entry does not
    /// bring the added payee back.
    pub(super) fn with_added(mut self, all: &[PayeeProposal], seen: &Seen) -> Self {
        if all.is_empty() {
            return self;
        }
        self.file = Some(Arc::new(self.clone()));
        let (names, addresses): (BTreeSet<_>, BTreeSet<_>) = seen
            .iter()
            .map(|(name, it)| (with_plain_spaces(name).to_lowercase(), it))
            .unzip();
        for it in all {
            let (key, address) = (it.name.to_lowercase(), Address::canonical(&it.address));
            let is_current = it.state() == PayeeState::Added
                && !names.contains(&key)
                && !addresses.contains(&address);
            self.added.insert(address.clone(), is_current);
            if is_current {
                self.payees.insert(key, address.clone());
                self.names.insert(address, it.name.clone());
            } else if self.payees.get(&key) != Some(&address) {
                self.former.entry(key).or_default().insert(address.clone());
                self.former_names.entry(address).or_insert(it.name.clone());
            }
        }
        self
    }

    /// The book without the payees that people have added.
    pub(crate) fn of_file(self: &Arc<Self>) -> &Arc<Self> {
        self.file.as_ref().unwrap_or(self)
    }

    /// Whether the address is in the book because people have added it.
    pub fn is_added(&self, address: &Address) -> bool {
        self.added.get(address) == Some(&true)
    }
}

impl AddressBook {
    /// An earlier book without the added payees that were removed since, if there are any.
    pub(crate) fn after_removals(&self, earlier: &Arc<Book>) -> Option<Arc<Book>> {
        let all = self.added.borrow().clone();
        let is_removed = |it: &PayeeProposal| {
            it.state() != PayeeState::Added && earlier.is_added(&Address::canonical(&it.address))
        };
        let rebuild = || Arc::new(Book::clone(earlier.of_file()).with_added(&all, &self.seen()));
        all.iter().any(is_removed).then(rebuild)
    }

    /// Replaces the payees that people have added, including those that were removed since.
    pub(crate) fn set_added(&self, all: Vec<PayeeProposal>) {
        let mut last = self.last.lock();
        last.bytes = None;
        self.added.send_replace(all);
    }

    /// The same from the journal's proposals.
    pub(crate) fn follow(&self, all: Vec<Proposal>) {
        self.set_added(
            all.into_iter()
                .filter(|it| it.was_added)
                .map(|it| it.view)
                .collect(),
        );
    }
}
