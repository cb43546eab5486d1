//! A finished transaction never starts again, even after its ballot is collected (removed from the
//! log's state). A vote for a collected `tx_id` is answered with the final state and is not
//! recorded. Only the chain can reopen a ballot, by undoing its result.
//!
//! The log's entries are checked under the assumption `store`, and signatures always.

use std::collections::BTreeMap;

use quorate_engine::Effect;
use quorate_protocol::ballot::{is_aborted, is_final};
use quorate_protocol::statement::VoteBody;
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{Domain, TxId};

use super::parsed::parse;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// A finished transaction never starts again.
#[derive(Default)]
pub(super) struct Finished {
    /// By view and transaction: how it ended, and whether it was collected.
    ended: BTreeMap<(usize, String), (BallotState, bool)>,
}

impl Invariant for Finished {
    fn name(&self) -> &'static str {
        "finished"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Sign]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Entry { view, entry } => {
                // A store that was rolled back has lost segments, but its readers still have them.
                if world.store().views()[*view].is_forged() {
                    return Ok(());
                }
                for event in &entry.events {
                    self.in_log(*view, &event.tx_id, event.event.as_ref())?;
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: Domain::Vote,
                        statement,
                        ..
                    },
            } => signs(world, *place, statement),
            _ => Ok(()),
        }
    }
}

impl Finished {
    fn in_log(&mut self, view: usize, tx_id: &str, event: Option<&Event>) -> Result<(), String> {
        if tx_id.is_empty() {
            return Ok(());
        }
        let key = (view, tx_id.to_owned());
        let ended = self.ended.get(&key).copied();
        match (event, ended) {
            (
                Some(
                    Event::VoteRecorded(_)
                    | Event::StateChanged(_)
                    | Event::Reserved(_)
                    | Event::Expired(_),
                ),
                Some((state, true)),
            ) if !matches!(event, Some(Event::StateChanged(it)) if it.row == 13) => Err(format!(
                "{tx_id} ended as {state:?} and was collected, but is active again"
            )),
            (Some(Event::StateChanged(changed)), ended) => {
                let back = changed.row == 13 && changed.to() == BallotState::Submitted;
                match ended {
                    Some((state, _)) if is_aborted(state) || !back => Err(format!(
                        "{tx_id} ended as {state:?} and goes to {:?}",
                        changed.to()
                    )),
                    _ => {
                        if is_final(changed.to()) {
                            self.ended.insert(key, (changed.to(), false));
                        } else {
                            self.ended.remove(&key);
                        }
                        Ok(())
                    }
                }
            }
            (Some(Event::Collected(collected)), ended) => match ended {
                Some((state, _)) if state == collected.state() => {
                    self.ended.insert(key, (state, true));
                    Ok(())
                }
                _ => Err(format!(
                    "{tx_id} is collected as {:?} and ended as {ended:?}",
                    collected.state()
                )),
            },
            _ => Ok(()),
        }
    }
}

/// Checks that no engine signs a vote on a ballot that it knows is over: the ballot has ended and
/// its silent members were marked. Before that, a slow trustee's vote is recorded as late (row 14).
fn signs(world: &World, place: usize, statement: &[u8]) -> Result<(), String> {
    let parsed = parse::<VoteBody>(statement);
    let (_, body) = parsed.map_err(|error| format!("a vote: {error}"))?;
    let tx_id: &TxId = &body.tx_id;
    let place = &world.places()[place];
    let log_state = place.engine().map(|engine| engine.state());
    let state = log_state.and_then(|log_state| match log_state.ballot(tx_id) {
        Some(ballot) => Some(ballot.state).filter(|state| is_final(*state) && ballot.roll_called),
        None => log_state.collected(tx_id),
    });
    let noted = place.journal().entries.get(tx_id);
    // The log may have reopened a ballot that the journal lists as ended (row 13).
    let noted = noted
        .and_then(|entry| entry.ended)
        .filter(|_| log_state.is_none_or(|log_state| log_state.ballot(tx_id).is_none()));
    match state.or(noted) {
        None => Ok(()),
        Some(state) => Err(format!(
            "a vote for {tx_id} is signed, which ended as {state:?}"
        )),
    }
}
