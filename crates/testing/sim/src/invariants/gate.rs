//! Finds the effects in which an honest node supports a payment, for the invariants of its guards.

use prost::Message as _;
use quorate_engine::{Effect, Record};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{RequestBody, VoteBody};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{
    BallotState, LogMessages, RequestAct, SignedStatement, SilencePolicy, frame,
};
use quorate_protocol::{Domain, TxId, Value};

use super::parsed::parse;
use crate::world::World;
use crate::world::happening::Happening;

/// An approval, or a vote for a value, of an honest machine.
pub(super) struct Support<'a> {
    pub(super) place: usize,
    /// The machine's copy of the replicated log.
    pub(super) state: &'a LogState,
    /// The id of the request or the ballot.
    pub(super) tx_id: TxId,
    pub(super) value: Value,
}

impl Support<'_> {
    /// Whether the vote can still change its ballot.
    pub(super) fn is_collecting(&self) -> bool {
        let ballot = self.state.ballot(&self.tx_id);
        ballot.is_none_or(|ballot| ballot.state == BallotState::Collecting)
    }

    pub(super) fn is_decided(&self) -> bool {
        self.state
            .ballot(&self.tx_id)
            .is_some_and(Ballot::is_decided)
    }

    /// Whether one of the machine's clients has asked for a vote in this ballot.
    pub(super) fn is_by_client(&self, world: &World) -> bool {
        let mut clients = world.clients().iter();
        clients.any(|client| client.node == self.place && client.tx.id() == self.tx_id)
    }

    /// Whether an accepted vote leaves despite any stop, so that its trustee is not banned for silence.
    pub(super) fn must_leave(&self, world: &World) -> bool {
        self.state.rules().silence() == SilencePolicy::Ban && self.is_by_client(world)
    }
}

/// An effect of an honest machine.
struct Deed<'a> {
    place: usize,
    state: &'a LogState,
    effect: &'a Effect,
}

impl<'a> Deed<'a> {
    fn of(world: &'a World, what: &Happening<'a>) -> Option<Self> {
        let Happening::Effect { place, effect } = *what else {
            return None;
        };
        if world.is_liar(place) {
            return None;
        }
        let state = world.places()[place].engine()?.state();
        Some(Self {
            place,
            state,
            effect,
        })
    }

    /// A vote counts only while the machine's log lacks it.
    fn vote(&self, world: &World, tx_id: &TxId, value: Option<&Value>) -> Option<Support<'a>> {
        let ballot = self.state.ballot(tx_id);
        if ballot.is_some_and(|ballot| ballot.votes.contains_key(world.node_id(self.place))) {
            return None;
        }
        Some(Support {
            place: self.place,
            state: self.state,
            tx_id: tx_id.clone(),
            value: value?.clone(),
        })
    }
}

/// The approval that a machine is about to sign.
pub(super) fn approval<'a>(world: &'a World, what: &Happening<'a>) -> Option<Support<'a>> {
    let deed = Deed::of(world, what)?;
    let Effect::Sign {
        domain: Domain::Request,
        statement,
        ..
    } = deed.effect
    else {
        return None;
    };
    let (_, said) = parse::<RequestBody>(statement).ok()?;
    (said.act == RequestAct::Approve).then_some(Support {
        place: deed.place,
        state: deed.state,
        tx_id: said.tx_id,
        value: said.value,
    })
}

/// The vote for which a machine is about to write its sign guard for the first time.
pub(super) fn first_vote<'a>(world: &'a World, what: &Happening<'a>) -> Option<Support<'a>> {
    let deed = Deed::of(world, what)?;
    let Effect::Persist(Record::Guard { tx_id, choice, .. }) = deed.effect else {
        return None;
    };
    let entry = world.places()[deed.place].journal().entries.get(tx_id);
    if entry.is_some_and(|entry| entry.guard.is_some()) {
        return None;
    }
    deed.vote(world, tx_id, choice.value())
}

/// The machine's own unrecorded votes that it is about to send to a peer or to the store.
pub(super) fn sent_votes<'a>(world: &'a World, what: &Happening<'a>) -> Vec<Support<'a>> {
    let Some(deed) = Deed::of(world, what) else {
        return Vec::new();
    };
    let own = |signed: &SignedStatement| {
        let (header, vote) = parse::<VoteBody>(&signed.statement).ok()?;
        if header.node_id != *world.node_id(deed.place) {
            return None;
        }
        deed.vote(world, &vote.tx_id, vote.choice.value())
    };
    match deed.effect {
        Effect::Send { frame, .. } => {
            let Some(frame::Body::Batch(batch)) = &frame.body else {
                return Vec::new();
            };
            let votes = batch.votes.iter().filter_map(|traced| traced.vote.as_ref());
            votes.filter_map(own).collect()
        }
        Effect::Write { batch, .. } => {
            let all = LogMessages::decode(&batch.messages[..]).unwrap_or_default();
            let votes = all
                .messages
                .iter()
                .filter_map(|message| match &message.said {
                    Some(Said::Vote(signed)) => Some(signed),
                    _ => None,
                });
            votes.filter_map(own).collect()
        }
        _ => Vec::new(),
    }
}
