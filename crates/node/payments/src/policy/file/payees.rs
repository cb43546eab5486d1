//! Reads `[add_payees]`, and decides which rules cover the payees that people have added.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::policy::Rule;
use quorate_protocol::payment::Address;
use serde::Deserialize;

use super::rules::{RuleTable, is_name};
use super::values::duration_ms;
use super::{BOOK, List, Loaded, Payees, Read, Reader, Text, wrong};
use crate::payments::book::Book;

/// The list of the payees that people have added.
pub(super) const ADDED: &str = "added-payees";

const DAY_MS: u64 = 86_400_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AddingTable {
    people: List,
    delay: Option<Text>,
}

/// What a policy says about adding payees.
#[derive(Debug, Default)]
pub(crate) struct Adding {
    pub(crate) people: BTreeSet<String>,
    pub(crate) delay_ms: u64,
    /// The names of the policy's lists, and its addresses. No added payee may have one of them.
    pub(crate) names: Vec<String>,
    pub(crate) addresses: Vec<Address>,
}

impl Loaded {
    /// The people who may add payees, if the policy has that section.
    pub fn payee_adders(&self) -> Option<&BTreeSet<String>> {
        self.adding.as_ref().map(|adding| &adding.people)
    }

    /// The warning that applies if the node has no notification channel.
    pub fn without_channel(&self) -> Option<String> {
        let why = "nobody can add a payee despite [add_payees], because the node has no channel on \
                   which to announce it. Set notify.url_path, and restart the node";
        self.adding.as_ref().map(|_| why.to_owned())
    }
}

impl Reader<'_> {
    /// Defines the list of added payees, unless its name already means something else.
    pub(super) fn define_added(&mut self, whole: &Book, table: Option<&AddingTable>) -> Read<()> {
        let (ever, mut wide) = (|| whole.added.keys().cloned(), self.lists[BOOK].clone());
        self.wide_book = (!whole.added.is_empty()).then(|| {
            Arc::make_mut(&mut wide.current).extend(ever());
            wide
        });
        if self.lists.contains_key(ADDED)
            || self.book.callee(ADDED).is_ok()
            || !self.book.former(ADDED).is_empty()
        {
            let why =
                "[add_payees] needs the name added-payees, which a list or the address book uses";
            return table.map_or(Ok(()), |it| wrong(&it.people, why));
        }
        // The operator has verified a payee that the file has now.
        let unverified = ever().filter(|it| self.book.name(it).is_none());
        let (current, former): (BTreeSet<_>, _) = unverified.partition(|it| whole.is_added(it));
        let (current, former) = (current.into(), former.into());
        self.lists
            .insert(ADDED.to_owned(), Payees { current, former });
        self.has_added = true;
        Ok(())
    }

    /// A list as the rule or limit that is being read means it.
    pub(super) fn list(&mut self, name: &str) -> Option<Payees> {
        self.names_added |= name == ADDED && !self.widens;
        let wide = self
            .wide_book
            .as_ref()
            .filter(|_| self.widens && name == BOOK);
        wide.or(self.lists.get(name)).cloned()
    }

    /// Reads a rule. A refusal over the address book includes the added payees. Any other rule over
    /// it has them only in [`Rule::wider`].
    pub(super) fn rule_with_added(&mut self, table: &RuleTable) -> Read<Vec<Rule>> {
        self.widens = table.result.as_ref() == "refuse";
        let mut rules = self.rule(table)?;
        if !std::mem::replace(&mut self.widens, true)
            && self.wide_book.is_some()
            && let Some(rule) = rules.last_mut()
        {
            self.names.remove(&rule.name);
            rule.wider = self
                .rule(table)?
                .pop()
                .filter(|it| it != rule)
                .map(Box::new);
        }
        Ok(rules)
    }

    /// Reads the section, after everything that can name an address.
    pub(super) fn adding(&mut self, table: &AddingTable) -> Read<Arc<Adding>> {
        let people =
            BTreeSet::from_iter(table.people.as_ref().iter().map(|it| it.as_ref().clone()));
        let different = BTreeSet::from_iter(people.iter().map(|it| it.to_lowercase()));
        if different.len() < 2 || !people.iter().all(|it| is_name(it)) {
            let why = "give the names of at least two people, because one proposes a payee and \
                       another confirms it";
            return wrong(&table.people, why);
        }
        let delay = table.delay.as_ref();
        let unused =
            "people can add payees, but no rule that permits payments names the list added-payees";
        self.warnings
            .extend((!self.names_added).then(|| unused.to_owned()));
        Ok(Arc::new(Adding {
            people,
            delay_ms: delay.map_or(Ok(DAY_MS), |it| duration_ms(it, 30 * DAY_MS))?,
            names: self.lists.keys().cloned().collect(),
            addresses: self.known.clone(),
        }))
    }
}
