//! Tells of view changes, catching up and handovers in PBFT.

use quorate_pbft::{Notice, Record};
use quorate_protocol::Rules;

use super::Story;
use crate::world::World;

impl Story {
    pub(super) fn stepped(
        &mut self,
        world: &World,
        place: usize,
        rules: &Rules,
        records: &[Record],
        notices: &[Notice],
    ) {
        let promises = records.iter().filter_map(|record| match record {
            Record::Promises(it) if it.quiet_until > 0 => Some(("is quiet in", it.view)),
            Record::Promises(it) if it.changing => Some(("asks for", it.view)),
            Record::Promises(it) => Some(("works in", it.view)),
            _ => None,
        });
        for (does, view) in promises {
            let said = format!("{does} PBFT view {view} of epoch {}", rules.epoch());
            if self.views.insert(place, said.clone()).as_ref() != Some(&said) {
                self.does(world, place, &said);
            }
        }
        let has_goal = records.iter().any(|it| matches!(it, Record::Goal(_)));
        if has_goal && notices.iter().any(|it| matches!(it, Notice::Fetched(_))) {
            self.does(world, place, "fetches committed segments from a peer");
        }
        for notice in notices {
            if let Notice::Equivocation(index) = notice
                && let Some(liar) = rules.members().nth(*index)
            {
                self.does(
                    world,
                    place,
                    &format!("finds conflicting PBFT votes of {}", liar.node_id),
                );
            }
        }
    }
}
