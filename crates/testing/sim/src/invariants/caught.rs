//! Provable misbehaviour is detected and leads to a ban with evidence. Two different choices by one
//! trustee prove DOUBLE_VOTING (row 2), and an abstention counts as a choice. A vote against t
//! equal votes proves MINORITY_VOTE.
//!
//! Three things are checked. First, a double vote is detected if one choice is in the replicated
//! log and an honest engine received the other choice and survived to the end. The engine must have
//! received it in time, or have known the first choice already. Second, dissent in the log is
//! detected. Third, a convicted member is banned.
//!
//! The tally behind this check needs the assumptions `store` and `clocks`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Effect, Event, StreamId};
use quorate_protocol::detector::{bans, contradict};
use quorate_protocol::statement::VoteBody;
use quorate_protocol::wire::board_event::Event as Happened;
use quorate_protocol::wire::{Batch, ViolationType, frame, misbehaviour};
use quorate_protocol::{Choice, NodeId, TxId};
use quorate_testkit::NOW;

use super::liveness::is_asked;
use super::verified;
use crate::plan::Act;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The longest time from the end of the faults until evidence is in the log.
const MARGIN_MS: u64 = 4_000;

/// A ban takes so long at most.
const BAN_MS: u64 = 15_000;

/// Every provable lie that reached an honest node is recorded with its evidence.
#[derive(Default)]
pub(super) struct Caught {
    /// Streams of each machine that it has not closed.
    open: BTreeSet<(usize, StreamId)>,
    /// Those whose other end said hello.
    heard: BTreeSet<(usize, StreamId)>,
    /// Machines that are in service.
    serving: BTreeSet<usize>,
    /// Votes of liars that a machine was given in time.
    given: BTreeMap<(TxId, NodeId), Vec<(usize, VoteBody)>>,
    /// What each machine has heard of them, in time or not.
    heard_of: BTreeMap<(TxId, NodeId), Vec<(usize, Choice)>>,
    jumpers: Option<BTreeSet<usize>>,
    banned: BTreeSet<String>,
    removed: BTreeSet<String>,
}

impl Invariant for Caught {
    fn name(&self) -> &'static str {
        "caught"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::Entry,
            Sort::Frame,
            Sort::Stream,
            Sort::Believed,
            Sort::OtherEffect,
            Sort::Died,
        ]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event { place, event } if !world.plan().liars.is_empty() => match event {
                Event::StreamUp { stream, .. } => {
                    self.open.insert((*place, *stream));
                }
                Event::StreamDown { stream } => self.close((*place, *stream)),
                Event::Frame { stream, frame } => match &frame.body {
                    // What was on its way may arrive after the engine has closed it.
                    Some(frame::Body::Hello(_)) if self.open.contains(&(*place, *stream)) => {
                        self.heard.insert((*place, *stream));
                    }
                    Some(frame::Body::Batch(batch)) => self.hears(world, *place, *stream, batch),
                    _ => {}
                },
                _ => {}
            },
            Happening::Effect { place, effect } => match effect {
                Effect::Close { stream, .. } => self.close((*place, *stream)),
                Effect::Believed { .. } => {
                    let engine = world.places()[*place].engine();
                    if engine.is_some_and(|engine| engine.is_in_service()) {
                        self.serving.insert(*place);
                    }
                }
                _ => {}
            },
            Happening::Died { place, .. } => {
                self.serving.remove(place);
                for given in self.given.values_mut() {
                    given.retain(|(machine, _)| machine != place);
                }
                for heard in self.heard_of.values_mut() {
                    heard.retain(|(machine, _)| machine != place);
                }
            }
            Happening::Entry { entry, .. } => {
                for event in &entry.events {
                    match &event.event {
                        Some(Happened::Banned(banned)) => {
                            self.banned.insert(banned.node_id.clone());
                        }
                        Some(Happened::Expired(_) | Happened::Collected(_)) => {
                            self.removed.insert(event.tx_id.clone());
                        }
                        _ => {}
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        if !is_asked(world) {
            return Ok(());
        }
        self.doubles(world)?;
        self.minorities(world)?;
        self.convicted(world)
    }
}

impl Caught {
    fn close(&mut self, stream: (usize, StreamId)) {
        self.open.remove(&stream);
        self.heard.remove(&stream);
    }

    /// A machine is given statements by a peer.
    fn hears(&mut self, world: &World, place: usize, stream: StreamId, batch: &Batch) {
        let taken = self.serving.contains(&place)
            && self.heard.contains(&(place, stream))
            && !world.is_liar(place)
            && !self
                .jumpers(world)
                .contains(&world.places()[place].member());
        if !taken {
            return;
        }
        let doubles = batch.evidence.iter().filter_map(|lie| match &lie.kind {
            Some(misbehaviour::Kind::DoubleVote(double)) => Some(double),
            _ => None,
        });
        let shown = doubles.flat_map(|double| [&double.first, &double.second]);
        let votes = batch.votes.iter().map(|traced| &traced.vote);
        let mut good = Vec::new();
        for signed in votes.chain(shown).flatten() {
            match verified::<VoteBody>(world, signed) {
                Ok(vote) => good.push(vote),
                // An engine reads nothing after an invalid statement.
                Err(_) => break,
            }
        }
        for (by, body) in good {
            if !world.is_liar_id(&by) {
                continue;
            }
            let (wall, skew) = (world.wall(place), world.rules().clock_skew_ms());
            let calm = NOW + world.plan().calm_ms;
            let rules = world.rules_of(body.tx_id.as_str());
            let lifetime = rules.vote_lifetime_ms();
            if body.time_ms > wall + skew / 2 {
                continue;
            }
            let heard = self.heard_of.entry((body.tx_id.clone(), by.clone()));
            let heard = heard.or_default();
            let is_new = !heard.contains(&(place, body.choice.clone()));
            if is_new {
                heard.push((place, body.choice.clone()));
            }
            // A second choice proves a lie however late it reaches a node that has the first
            // choice. But a vote that was useless when it arrived is treated as a duplicate for a
            // while.
            let engine = world.places()[place].engine();
            let ballot = engine.and_then(|engine| engine.state().ballot(&body.tx_id));
            let first = ballot.and_then(|ballot| ballot.votes.get(&by));
            let is_lie =
                is_new && first.is_some_and(|first| contradict(&first.vote.body, &body, rules));
            if is_lie || body.time_ms + lifetime >= calm + MARGIN_MS {
                let given = self.given.entry((body.tx_id.clone(), by));
                given.or_default().push((place, body));
            }
        }
    }

    /// The members whose clocks jump so far that they reject timely votes as too old.
    fn jumpers(&mut self, world: &World) -> &BTreeSet<usize> {
        self.jumpers.get_or_insert_with(|| {
            let skew = world.rules().clock_skew_ms();
            let jumps = world.plan().steps.iter().filter_map(|step| match step.act {
                Act::Clock { node, by_ms, .. } if by_ms.unsigned_abs() > skew => Some(node),
                _ => None,
            });
            jumps.collect()
        })
    }

    fn doubles(&self, world: &World) -> Result<(), String> {
        let state = world.store().views()[0].state();
        for ((tx_id, node_id), given) in &self.given {
            if self.banned.contains(node_id.as_str()) || self.removed.contains(tx_id.as_str()) {
                continue;
            }
            let Some(ballot) = state
                .ballot(tx_id)
                .filter(|it| !world.has_lost_members(it) && !tx_id.is_rules())
            else {
                continue;
            };
            let Some(first) = ballot.votes.get(node_id) else {
                continue;
            };
            // The log of a try takes no vote for another value than the request's, not even as
            // evidence. Such a vote cannot count either.
            let is_taken = |body: &VoteBody| match (&ballot.requested, body.choice.value()) {
                (Some(requested), Some(value)) => requested == value,
                _ => true,
            };
            let other = given.iter().find(|(_, body)| {
                is_taken(body) && contradict(&first.vote.body, body, &ballot.rules)
            });
            let caught = ballot.violations.iter().any(|violation| {
                violation.kind == ViolationType::DoubleVoting && violation.node_id == *node_id
            });
            if let (Some((place, other)), false) = (other, caught) {
                return Err(format!(
                    "{node_id} voted {} on {tx_id} and sent {} to {}, but the double \
                     vote was not detected",
                    first.vote.body.choice,
                    other.choice,
                    world.node_id(*place)
                ));
            }
        }
        Ok(())
    }

    fn minorities(&self, world: &World) -> Result<(), String> {
        for ballot in world.store().views()[0].state().ballots() {
            let t = ballot.rules.threshold();
            for (node_id, recorded) in &ballot.votes {
                let Some(own) = recorded.vote.body.choice.value() else {
                    continue;
                };
                let against = ballot.votes.values().find(|other| {
                    let value = other.vote.body.choice.value();
                    let same = |vote: &&quorate_protocol::ballot::RecordedVote| {
                        vote.vote.body.choice.value() == value
                    };
                    value.is_some_and(|value| value != own)
                        && ballot.votes.values().filter(same).count() >= t
                });
                let found = ballot.violations.iter().any(|violation| {
                    violation.kind == ViolationType::MinorityVote && violation.node_id == *node_id
                });
                if against.is_some()
                    && !found
                    && !world.has_left(ballot.tx_id.as_str(), node_id.as_str())
                    && !self.banned.contains(node_id.as_str())
                {
                    return Err(format!(
                        "{node_id} voted against {t} in {}, but the dissent was not detected",
                        ballot.tx_id
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that every convicted member is banned, or was banned and then pardoned.
    fn convicted(&self, world: &World) -> Result<(), String> {
        for ballot in world.store().views()[0].state().ballots() {
            for violation in &ballot.violations {
                let old = violation.detected_ms + BAN_MS < world.true_wall();
                let calm = world.now_ms() > world.plan().calm_ms + BAN_MS;
                if old
                    && calm
                    && bans(violation.kind, &ballot.rules)
                    && !self.banned.contains(violation.node_id.as_str())
                {
                    return Err(format!(
                        "{} is convicted of {:?} and not banned",
                        violation.node_id, violation.kind
                    ));
                }
            }
        }
        Ok(())
    }
}
