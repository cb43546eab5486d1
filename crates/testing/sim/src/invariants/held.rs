//! New rules take effect only on a branch that t of the old members hold, up to the last result of
//! their epoch. A node with an empty journal goes into service only on the branch that its rules
//! file names. The first part needs the assumption `upgraded`.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_engine::Effect;
use quorate_protocol::Domain;
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::wire::board_event::Event;

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// No epoch begins on a losing branch.
#[derive(Default)]
pub(super) struct Held {
    /// The members that have read each entry for which [`is_milestone`] holds.
    readers: BTreeMap<Vec<u8>, BTreeSet<usize>>,
    /// The machines that have started with an empty journal.
    empty: BTreeSet<usize>,
}

/// Whether an entry decides a change of rules, or concludes it on the chain.
fn is_milestone(entry: &&BoardEntry) -> bool {
    entry.events.iter().any(|event| {
        event.tx_id.starts_with("rules:")
            && matches!(&event.event, Some(Event::StateChanged(it)) if (10..=13).contains(&it.row))
    })
}

impl Invariant for Held {
    fn name(&self) -> &'static str {
        "held"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Believed, Sort::Entry, Sort::Started, Sort::Sign]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match *what {
            Happening::Effect {
                place,
                effect: Effect::Believed { entries, .. },
            } => {
                for entry in entries.iter().filter(is_milestone) {
                    let readers = self.readers.entry(entry.encode_to_vec()).or_default();
                    readers.insert(world.places()[place].member());
                }
            }
            Happening::Started { place } => {
                match world.places()[place].journal().durable.generation {
                    0 => self.empty.insert(place),
                    _ => self.empty.remove(&place),
                };
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: Domain::Boot,
                        ..
                    },
            } if self.empty.contains(&place) && !world.is_on_named_branch(place) => {
                let name = world.node_id(place);
                return Err(format!(
                    "{name} starts on a branch that its rules file does not name"
                ));
            }
            Happening::Entry { view, entry } if !world.has_unheld_change() => {
                if let Some(lacking) = self.lacking(world, view, entry) {
                    return Err(format!(
                        "an epoch begins on a branch that {lacking} old members have not read"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Held {
    /// How many members lack the change that this entry enacts, if they are too many.
    fn lacking(&self, world: &World, view: usize, entry: &BoardEntry) -> Option<usize> {
        entry
            .events
            .iter()
            .find(|it| matches!(it.event, Some(Event::RulesChanged(_))))?;
        let before = &world.store().views()[view].log()[..entry.revision as usize];
        let readers = self
            .readers
            .get(&before.iter().rfind(is_milestone)?.encode_to_vec());
        let old = world.rules().previous()?;
        let members = old
            .members()
            .filter_map(|it| world.cluster().index(&it.node_id));
        let honest = members.filter(|it| !world.is_liar_member(*it));
        let lacking = honest
            .filter(|it| readers.is_none_or(|all| !all.contains(it)))
            .count();
        (lacking >= old.starters()).then_some(lacking)
    }
}
