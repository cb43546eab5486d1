//! A submission is concluded only by t observations of the current round. After a reorganisation
//! undoes a result (row 13), the earlier observations no longer count.
//!
//! This is checked under the assumption `store`.

use std::collections::BTreeMap;

use quorate_protocol::statement::ObservationBody;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BoardEvent, ChainOutcome};

use super::honest_store;
use super::parsed::parse;
use super::reported::reporters;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Old observations conclude nothing.
#[derive(Default)]
pub(super) struct Rounds {
    /// How often each transaction was concluded or undone.
    concluded: BTreeMap<String, u32>,
}

impl Invariant for Rounds {
    fn name(&self) -> &'static str {
        "rounds"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Entry { entry, .. } = what else {
            return Ok(());
        };
        let Some(Op::Conclude(op)) = entry.op.as_ref().and_then(|op| op.op.as_ref()) else {
            return Ok(());
        };
        if !honest_store(world) {
            return Ok(());
        }
        let round = self.concluded.entry(op.tx_id.clone()).or_default();
        // The observation that a last nonce was taken names the following round.
        let is_taken = |it: &BoardEvent| matches!(&it.event, Some(Event::Concluded(it)) if it.outcome() == ChainOutcome::NonceTaken);
        let current = *round..=*round + u32::from(entry.events.iter().any(is_taken));
        if op.observations.is_empty() {
            let reporters = reporters(world, entry);
            let of = |round| reporters.iter().filter(|it| it.0 == round).count();
            if current.clone().map(of).max().unwrap_or(0) < world.rules_of(&op.tx_id).threshold() {
                return Err(format!(
                    "{} is concluded in round {round} by these reports: {reporters:?}",
                    op.tx_id
                ));
            }
        }
        for signed in &op.observations {
            let parsed = parse::<ObservationBody>(&signed.statement);
            let (header, body) = parsed.map_err(|error| format!("an observation: {error}"))?;
            if !current.contains(&body.round) {
                return Err(format!(
                    "{} is concluded in round {round} by what {} saw in round {}",
                    op.tx_id, header.node_id, body.round
                ));
            }
        }
        let concludes = |event: &Event| matches!(event, Event::Concluded(_));
        let mut events = entry.events.iter().filter_map(|event| event.event.as_ref());
        *round += u32::from(events.any(concludes));
        Ok(())
    }
}
