//! Ends an id for good before it has a nonce.
//!
//! | step | what it takes | from then on |
//! |---|---|---|
//! | aborted | the give-ups of t members | The id's next ballot is aborted, and no try follows it. |
//! | ended | that ballot's abort proof, and the promises of t members | The id is used up, and its requests are FAILED. |
//!
//! An abort proof alone covers one ballot, so another branch of the log could pay the next try. A
//! promise covers all tries. The aborted ballot records the end, so it outlasts compaction and
//! changes of the members as any result does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::step::{Effect, OpContext};
use super::upgrade::WITH_ENDINGS;
use super::{LogState, Refusal};
use crate::ids::{NodeId, TxId};
use crate::request::{MAX_GIVE_UPS, RequestError};
use crate::statement::{EndingBody, open};
use crate::wire::board_event::Event;
use crate::wire::{EndingAct, EndingChanged, EndingStep, SignedStatement};

/// The ids that are on their way to their end.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Endings {
    /// Who has given each id up, while they are fewer than t.
    pub(super) give_ups: BTreeMap<TxId, BTreeSet<NodeId>>,
    /// How many of those give-ups each member has.
    pub(super) counts: BTreeMap<NodeId, usize>,
    pub(super) promising: BTreeMap<TxId, Promising>,
}

/// An id that t members have given up, and that still lacks their promises.
#[derive(Clone, Debug, PartialEq)]
pub struct Promising {
    /// The id's last ballot.
    pub ballot: TxId,
    /// The segment that has completed the give-ups.
    pub segment: u64,
    /// The members that have promised under the current rules.
    pub promised_by: BTreeSet<NodeId>,
}

impl Endings {
    /// Drops the give-ups of a member whose keys are no longer valid.
    pub(super) fn forget(&mut self, node_id: &NodeId) {
        self.counts.remove(node_id);
        self.give_ups.retain(|_, members| {
            members.remove(node_id);
            !members.is_empty()
        });
    }

    /// Only t promises under the same rules are sure to share a member with any t decisions.
    pub(super) fn restart_promises(&mut self) {
        for promising in self.promising.values_mut() {
            promising.promised_by.clear();
        }
    }

    fn drop_give_ups(&mut self, tx_id: &TxId) {
        for node_id in self.give_ups.remove(tx_id).unwrap_or_default() {
            self.counts.entry(node_id).and_modify(|count| *count -= 1);
        }
    }
}

fn changed<'a>(step: EndingStep, by: impl IntoIterator<Item = &'a NodeId>) -> Event {
    Event::EndingChanged(EndingChanged {
        step: step.into(),
        node_ids: by.into_iter().map(NodeId::to_string).collect(),
    })
}

impl LogState {
    /// The members whose give-ups of an id count, while they are fewer than t.
    pub fn giving_up(&self, tx_id: &TxId) -> impl Iterator<Item = &NodeId> {
        let members = self.endings.give_ups.get(tx_id).into_iter().flatten();
        members.filter(|member| !self.is_banned(member))
    }

    /// The ids that a member has given up, and that lack the give-ups of others.
    pub fn give_ups_of<'a>(&'a self, node_id: &'a NodeId) -> impl Iterator<Item = &'a TxId> {
        let all = self.endings.give_ups.iter();
        let own = all.filter(|(_, members)| members.contains(node_id));
        own.map(|(tx_id, _)| tx_id)
    }

    /// The ids that wait for promises.
    pub fn promising(&self) -> &BTreeMap<TxId, Promising> {
        &self.endings.promising
    }

    /// Whether t members have given an id up before it had a nonce.
    pub fn is_given_up_for_good(&self, tx_id: &TxId) -> bool {
        let Some(last) = self.ballots_of(tx_id).pop() else {
            return false;
        };
        match self.ballot(&last) {
            Some(ballot) => !ballot.given_up_by.is_empty(),
            None => {
                let view = self.ballots.last_view(&last);
                view.is_some_and(|view| !view.given_up_by.is_empty())
            }
        }
    }

    /// Whether a member's statement would change the state. A repeated one would not.
    ///
    /// # Errors
    /// [`RequestError`] if the statement is refused.
    pub fn takes_ending(&self, by: &NodeId, said: &EndingBody) -> Result<bool, RequestError> {
        if self.protocol < WITH_ENDINGS {
            return Err(RequestError::NoEndings);
        }
        if said.act == EndingAct::Promise {
            return Ok(self.awaits_promise(by, &said.tx_id));
        }
        let members = self.endings.give_ups.get(&said.tx_id);
        if self.is_given_up_for_good(&said.tx_id) {
            Ok(false)
        } else if self.is_used(&said.tx_id) {
            Err(RequestError::IdUsed(said.tx_id.clone()))
        } else if members.is_some_and(|members| members.contains(by)) {
            Ok(false)
        } else if self.is_banned(by) {
            Err(RequestError::Banned(by.clone()))
        } else if self.endings.counts.get(by) >= Some(&MAX_GIVE_UPS) {
            // A liar could otherwise fill every node's memory with ids that nobody else gives up.
            Err(RequestError::TooManyGiveUps)
        } else {
            Ok(true)
        }
    }

    /// The abort proof comes first, so that a promise has to cover only the later tries.
    fn awaits_promise(&self, by: &NodeId, tx_id: &TxId) -> bool {
        self.endings.promising.get(tx_id).is_some_and(|promising| {
            let ballot = self.ballot(&promising.ballot);
            !promising.promised_by.contains(by)
                && ballot.is_some_and(|ballot| !ballot.aborts.is_empty())
        })
    }

    pub(super) fn record_ending(
        &mut self,
        signed: &SignedStatement,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let said = open::<EndingBody>(signed, &self.rules, step.verifier)?;
        if !self.takes_ending(&said.node_id, &said.body)? {
            return Ok(Effect::None);
        }
        let tx_id = said.body.tx_id;
        let by = said.node_id;
        if said.body.act == EndingAct::Promise {
            self.record_promise(&tx_id, by, step);
            return Ok(Effect::Changed);
        }
        step.event(Some(&tx_id), changed(EndingStep::GiveUp, [&by]));
        *self.endings.counts.entry(by.clone()).or_default() += 1;
        let members = self.endings.give_ups.entry(tx_id.clone()).or_default();
        members.insert(by);
        // The ballot is aborted at once, because it could get its nonce at the end of this batch.
        self.follow_give_ups(&tx_id, step);
        Ok(Effect::Changed)
    }

    /// Aborts an id that t members have given up, or forgets give-ups that have come too late.
    pub(super) fn follow_give_ups(&mut self, tx_id: &TxId, step: &mut OpContext<'_>) -> Effect {
        if !self.endings.give_ups.contains_key(tx_id) {
            return Effect::None;
        }
        // The nodes of these members now sign the cancellation of the nonce instead.
        if self.is_used(tx_id) {
            self.endings.drop_give_ups(tx_id);
            return Effect::Changed;
        }
        let members = Vec::from_iter(self.giving_up(tx_id).cloned());
        if members.len() < self.rules.threshold() {
            return Effect::None;
        }
        self.endings.drop_give_ups(tx_id);
        let ballot_id = self.next_ballot_of(tx_id);
        self.abort_early(&ballot_id, "its id was given up", step);
        step.event(Some(&ballot_id), changed(EndingStep::Aborted, &members));
        if let Some(ballot) = self.ballots.get_mut(&ballot_id).map(Arc::make_mut) {
            ballot.given_up_by = members;
            ballot.revision = step.revision;
        }
        let promising = Promising {
            ballot: ballot_id,
            segment: self.head.number,
            promised_by: BTreeSet::new(),
        };
        self.endings.promising.insert(tx_id.clone(), promising);
        Effect::Changed
    }

    fn record_promise(&mut self, tx_id: &TxId, by: NodeId, step: &mut OpContext<'_>) {
        let Some(promising) = self.endings.promising.get_mut(tx_id) else {
            return;
        };
        let ballot_id = promising.ballot.clone();
        step.event(Some(&ballot_id), changed(EndingStep::Promise, [&by]));
        promising.promised_by.insert(by);
        if promising.promised_by.len() < self.rules.threshold() {
            return;
        }
        let members = Vec::from_iter(promising.promised_by.iter().cloned());
        self.endings.promising.remove(tx_id);
        step.event(Some(&ballot_id), changed(EndingStep::Ended, &members));
        if let Some(ballot) = self.ballots.get_mut(&ballot_id).map(Arc::make_mut) {
            ballot.promised_by = members;
            ballot.revision = step.revision;
        }
    }
}
