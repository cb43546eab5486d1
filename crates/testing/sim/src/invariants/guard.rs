//! The sign guard works: an honest node never signs two choices for one transaction.
//!
//! A node that lost its sign guard signs nothing for one vote lifetime (vote timeout + 2 × skew).
//! Two choices prove DOUBLE_VOTING only if they were signed within one vote lifetime, so a trustee
//! that lost its disk cannot be convicted.
//!
//! A plain copy of a disk can hide that it is old. A vote that was on its way when such a copy was
//! restored can therefore contradict one that the node signs before it has read the first in the
//! log. That is why operators must use `quorate backup`.
//!
//! A lost disk beside a lying store falls under the assumption `trustees`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::Effect;
use quorate_protocol::statement::VoteBody;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{RecordVoteOp, SignedStatement, frame};
use quorate_protocol::{Choice, Domain, NodeId, Rules, TxId};

use super::honest_store;
use super::parsed::parse;
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// One choice that left an honest trustee's node.
struct Uttered {
    statement: Vec<u8>,
    choice: Choice,
    time_ms: u64,
    /// A log of the store took it.
    recorded: bool,
}

/// An honest trustee never signs two choices close enough in time to prove double voting.
#[derive(Default)]
pub(super) struct Guard {
    uttered: BTreeMap<(NodeId, TxId), Vec<Uttered>>,
    /// The votes that each machine has signed.
    signed: BTreeMap<usize, Vec<Vec<u8>>>,
    /// Those that were signed before a plain copy of the disk was restored.
    before_plain_copy: BTreeSet<Vec<u8>>,
    /// Those of them that reached the log only afterwards.
    recorded_after_copy: BTreeSet<Vec<u8>>,
    /// The votes that a node has signed while its own log had no vote of its trustee in the ballot.
    signed_unaware: BTreeSet<Vec<u8>>,
    /// Until when a machine that lost its disk must sign nothing, in milliseconds from the start,
    /// and the rules that name its keys. The wait is vote timeout + 2 × skew, and applies if the
    /// log or the peers already know the node.
    quiet_until: BTreeMap<usize, (u64, Arc<Rules>)>,
}

impl Invariant for Guard {
    fn name(&self) -> &'static str {
        "guard"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Sign, Sort::Send, Sort::Died]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        self.follow_plain_copies(world, what);
        match what {
            Happening::Died {
                place,
                disk: disk @ (Disk::Lost | Disk::Restored),
            } => {
                let machine = &world.places()[*place];
                let state = world.store().views()[machine.view()].state();
                let known = state.member(world.node_id(*place));
                // A restored backup is a disk again, and its boot generation shows how old it is.
                self.quiet_until.remove(place);
                if *disk == Disk::Lost && known.is_some_and(|member| member.generation > 0) {
                    // Every ballot that the log still has can record a vote of its members.
                    let own = state
                        .ballots()
                        .filter(|it| !state.has_left(it, world.node_id(*place)));
                    let lifetimes = own.map(|it| it.rules.vote_lifetime_ms());
                    let until =
                        world.now_ms() + lifetimes.fold(world.rules().vote_lifetime_ms(), u64::max);
                    self.quiet_until
                        .insert(*place, (until, state.rules().clone()));
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: domain @ (Domain::Vote | Domain::Decision | Domain::Abort),
                        ..
                    },
            } => match self.quiet_until.get(place) {
                Some((until, then))
                    if *until > world.now_ms()
                        && honest_store(world)
                        && world.rules().keeps(then, world.node_id(*place)) =>
                {
                    Err(format!(
                        "{} signs a {domain:?} although its disk was lost a moment ago",
                        world.node_id(*place)
                    ))
                }
                _ => Ok(()),
            },
            Happening::Effect {
                effect: Effect::Send { frame, .. },
                ..
            } => match &frame.body {
                Some(frame::Body::Batch(batch)) => {
                    let mut votes = batch.votes.iter().filter_map(|traced| traced.vote.as_ref());
                    votes.try_for_each(|vote| self.utters(world, vote, false))
                }
                _ => Ok(()),
            },
            Happening::Entry { entry, .. } => match entry.op.as_ref().and_then(|op| op.op.as_ref())
            {
                Some(Op::RecordVote(RecordVoteOp {
                    vote: Some(vote), ..
                })) => self.utters(world, vote, true),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// Whether a machine's own log has a vote of its trustee in the ballot of this statement.
fn has_read_own_vote(world: &World, place: usize, statement: &[u8]) -> bool {
    let Ok((header, body)) = parse::<VoteBody>(statement) else {
        return false;
    };
    let engine = world.places()[place].engine();
    let ballot = engine.and_then(|engine| engine.state().ballot(&body.tx_id));
    ballot.is_some_and(|ballot| ballot.votes.contains_key(&header.node_id))
}

impl Guard {
    fn follow_plain_copies(&mut self, world: &World, what: &Happening<'_>) {
        match what {
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: Domain::Vote,
                        statement,
                        ..
                    },
            } => {
                let signed = self.signed.entry(*place).or_default();
                signed.push(statement.clone());
                if !self.before_plain_copy.is_empty()
                    && !has_read_own_vote(world, *place, statement)
                {
                    self.signed_unaware.insert(statement.clone());
                }
            }
            Happening::Died {
                place,
                disk: Disk::Restored,
            } if world.places()[*place].has_plain_copy() => {
                let signed = self.signed.remove(place).unwrap_or_default();
                self.before_plain_copy.extend(signed);
            }
            _ => {}
        }
    }

    fn utters(
        &mut self,
        world: &World,
        vote: &SignedStatement,
        recorded: bool,
    ) -> Result<(), String> {
        let Ok((header, body)) = parse::<VoteBody>(&vote.statement) else {
            return Ok(());
        };
        let member = world.cluster().index(&header.node_id);
        let forgot = member.is_some_and(|member| world.has_forgotten(member));
        if world.is_liar_id(&header.node_id) || (forgot && !honest_store(world)) {
            return Ok(());
        }
        let rules = world.cluster().rules();
        let window = rules
            .find(&header.rules_digest)
            .unwrap_or(rules)
            .vote_lifetime_ms();
        let key = (header.node_id, body.tx_id);
        let uttered = self.uttered.entry(key.clone()).or_default();
        let is_old = |statement: &[u8]| self.before_plain_copy.contains(statement);
        if recorded && is_old(&vote.statement) {
            self.recorded_after_copy.insert(vote.statement.to_vec());
        }
        let other = uttered.iter().find(|before| {
            let was_overtaken = is_old(&vote.statement) && !is_old(&before.statement);
            let was_unread = self.recorded_after_copy.contains(&before.statement)
                && self.signed_unaware.contains(&vote.statement[..]);
            before.choice != body.choice
                && !was_overtaken
                && !was_unread
                && before.time_ms.abs_diff(body.time_ms) <= window
                && (before.recorded || !forgot)
        });
        if let Some(before) = other {
            return Err(format!(
                "{} signs {} and, {} ms later, {} on {}",
                key.0,
                before.choice,
                body.time_ms.saturating_sub(before.time_ms),
                body.choice,
                key.1
            ));
        }
        let same =
            |known: &&mut Uttered| known.choice == body.choice && known.time_ms == body.time_ms;
        match uttered.iter_mut().find(same) {
            Some(known) => known.recorded |= recorded,
            None => uttered.push(Uttered {
                statement: vote.statement.to_vec(),
                choice: body.choice,
                time_ms: body.time_ms,
                recorded,
            }),
        }
        Ok(())
    }
}
