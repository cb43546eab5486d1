//! Follows the rules on each branch of the replicated log, so that every happening is judged under
//! the rules of its own branch. A store that has forked also copies each change of the rules to the
//! other branch.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use quorate_protocol::segment::compose;
use quorate_protocol::state::{LogState, WITH_TRUE_RESULTS};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BoardEntry, LogBatch, Segment};
use quorate_protocol::{Rules, TxId};
use quorate_testkit::Cluster;

use super::World;
use super::happening::Happening;

/// The trustees as one log of the store has them.
#[derive(Clone)]
pub(super) struct Branch {
    pub(super) cluster: Arc<Cluster>,
    /// The trustees as they were when each ballot opened.
    opened: BTreeMap<String, Arc<Cluster>>,
}

impl Branch {
    pub(super) fn new(cluster: Arc<Cluster>) -> Self {
        Self {
            cluster,
            opened: BTreeMap::new(),
        }
    }

    /// Follows an entry. `latest` are the rules at the end of its log.
    pub(super) fn follow(&mut self, entry: &BoardEntry, latest: &Arc<Rules>) {
        for event in &entry.events {
            match &event.event {
                Some(Event::StateChanged(changed)) if changed.row == 1 => {
                    self.opened
                        .insert(event.tx_id.clone(), self.cluster.clone());
                }
                Some(Event::RulesChanged(changed)) => {
                    let rules = latest.history().find(|it| it.epoch() == changed.epoch);
                    self.cluster = Arc::new(self.cluster.under(rules.unwrap_or(latest)));
                }
                _ => {}
            }
        }
    }
}

/// Whose rules apply to the happening that is being judged.
#[derive(Clone, Copy)]
pub(super) enum Focus {
    /// The latest rules that any branch has enacted.
    Latest,
    /// Those of a log in the store.
    View(usize),
    /// Those of a machine, whose log the store may no longer have.
    Place(usize),
}

impl World {
    /// The rules in force.
    pub fn rules(&self) -> &Rules {
        match self.focus {
            Focus::View(view) => self.store.views[view].branch.cluster.rules(),
            _ => self
                .own_state()
                .map_or(self.cluster.rules(), LogState::rules)
                .as_ref(),
        }
    }

    /// The rules under which a ballot has opened.
    pub fn rules_of(&self, tx_id: &str) -> &Rules {
        let own = self
            .own_state()
            .and_then(|it| it.ballot(&TxId::new(tx_id).ok()?));
        own.map_or_else(|| self.cluster_of(tx_id).rules(), |it| &it.rules)
    }

    /// The protocol version at the end of the log that is being judged.
    pub fn protocol(&self) -> u32 {
        self.store.views[self.judged_view()].state.protocol()
    }

    /// Whether any branch has changed the rules before protocol 9.
    pub fn has_unheld_change(&self) -> bool {
        self.has_unheld_change
    }

    /// Whether a machine's log has the segment that began the epoch of its rules file.
    pub fn is_on_named_branch(&self, place: usize) -> bool {
        let (machine, named) = (&self.places[place], self.places[place].keys.rules());
        let found = machine
            .engine()
            .and_then(|it| it.state().rules().find(&named.digest()));
        found.is_some_and(|it| it.handover_segment() == named.handover_segment())
    }

    fn own_state(&self) -> Option<&LogState> {
        let Focus::Place(place) = self.focus else {
            return None;
        };
        Some(self.places[place].engine()?.state())
    }

    fn judged_view(&self) -> usize {
        match self.focus {
            Focus::View(view) => view,
            _ => 0,
        }
    }

    pub(super) fn cluster_of(&self, tx_id: &str) -> &Arc<Cluster> {
        let branch = &self.store.views[self.judged_view()].branch;
        branch.opened.get(tx_id).unwrap_or(&branch.cluster)
    }

    /// The log that most machines read.
    pub(super) fn largest_view(&self) -> usize {
        let others = self.places.iter().filter(|it| it.view > 0).count();
        usize::from(2 * others > self.places.len())
    }

    /// Follows the rules, and says under which of them a happening is judged.
    pub(super) fn follow_rules(&mut self, what: &Happening<'_>) -> Focus {
        match *what {
            Happening::Entry { view, entry } => {
                let log = &mut self.store.views[view];
                let epoch = log.branch.cluster.rules().epoch();
                log.branch.follow(entry, log.state.rules());
                let cluster = log.branch.cluster.clone();
                self.has_unheld_change |=
                    cluster.rules().epoch() > epoch && log.protocol_before < WITH_TRUE_RESULTS;
                if cluster.rules().epoch() > self.cluster.rules().epoch() {
                    self.adopt_rules(cluster);
                }
                Focus::View(view)
            }
            Happening::Lied { place, .. } => Focus::View(self.places[place].view),
            Happening::Effect { place, .. } if !self.store.is_honest() => Focus::Place(place),
            _ => Focus::Latest,
        }
    }

    /// Copies a log's last batch to the other branch, if it has advanced a change of the rules.
    pub(super) fn copy_change(&mut self, view: usize, entries_before: usize) -> Option<()> {
        let (from, to) = (&self.store.views[view], self.store.views.get(1 - view)?);
        let mut events = from
            .log
            .get(entries_before..)?
            .iter()
            .flat_map(|it| &it.events);
        events.find(|it| it.tx_id.starts_with("rules:"))?;
        let segment = Segment::decode(&**from.segments.last()?).ok()?;
        let batch = LogBatch::decode(&**segment.batches.first()?).ok()?;
        let head = to.state.head();
        self.log_append(1 - view, head.number + 1, compose(&head, &batch, 0));
        Some(())
    }
}
