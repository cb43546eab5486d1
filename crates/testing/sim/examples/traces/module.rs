//! Assembles the TLA+ module `Recorded`. Each distinct term is written once, in a table, because
//! TLC parses large modules slowly.

use std::collections::BTreeMap;
use std::fmt;

/// Numbers distinct terms from 1, as TLA+ numbers the elements of a sequence.
#[derive(Default)]
pub(crate) struct Table(BTreeMap<String, usize>);

impl Table {
    pub(crate) fn index(&mut self, term: String) -> usize {
        let next = self.0.len() + 1;
        *self.0.entry(term).or_insert(next)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terms: BTreeMap<_, _> = self.0.iter().map(|(term, index)| (index, term)).collect();
        write!(
            f,
            "<<{}>>",
            list(terms.values().map(|term| format!("\n{term}")))
        )
    }
}

/// Joins terms with commas.
pub(crate) fn list(terms: impl IntoIterator<Item = impl ToString>) -> String {
    let terms: Vec<_> = terms.into_iter().map(|term| term.to_string()).collect();
    terms.join(", ")
}

#[derive(Default)]
pub(crate) struct Module {
    pub(crate) entries: Table,
    pub(crate) statements: Table,
    pub(crate) views: Table,
    steps: Table,
    runs: Table,
    current: Vec<usize>,
}

impl Module {
    pub(crate) fn step(&mut self, act: &str, fields: &str) {
        self.current
            .push(self.steps.index(format!("[act |-> {act:?}, {fields}]")));
    }

    pub(crate) fn end_run(&mut self, name: &str, cluster: &str) {
        let steps = list(self.current.drain(..));
        self.runs.index(format!(
            "[name |-> {name:?}, cluster |-> {cluster}, steps |-> <<{steps}>>]"
        ));
    }
}

impl fmt::Display for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "---- MODULE Recorded ----\nEXTENDS Quorate")?;
        writeln!(f, "Entries == {}", self.entries)?;
        writeln!(f, "Statements == {}", self.statements)?;
        writeln!(f, "Views == {}", self.views)?;
        writeln!(f, "Steps == {}", self.steps)?;
        writeln!(f, "Runs == {}\n====", self.runs)
    }
}
