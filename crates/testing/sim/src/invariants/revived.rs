//! What was stopped needs a person. An honest node approves a request and votes for it only if one of
//! its own callers has approved it since any of these:
//!
//! - The same id and value were DECLINED when their request ended, or when the members or t changed.
//! - The requester was removed.
//! - At this node, somebody other than the requesting caller has cancelled it. A lost disk ends this.
//!
//! A node remembers a request as declined only if N − t + 1 trustees have declined it. All of this is
//! checked under the assumption `store`. `obeyed` checks that a caller's approval is then enough.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{CallId, Effect, Event, OperatorAct, Record};
use quorate_protocol::Rules;
use quorate_protocol::statement::{RequestBody, request_digest};
use quorate_protocol::wire::board_event::Event as LogEvent;
use quorate_protocol::wire::{BoardEntry, Request, RequestAct, RequestState, RulesChanged};

use super::gate::{Support, approval, first_vote};
use super::honest_store;
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

type Digest = Vec<u8>;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Revived {
    /// The trustees that decline each open request.
    decliners: BTreeMap<Digest, BTreeSet<String>>,
    /// The trustees that have ever declined each request.
    ever_declined: BTreeMap<Digest, BTreeSet<String>>,
    /// Each time that the declines of a request were erased.
    erased: BTreeMap<Digest, Vec<Erasure>>,
    callers: BTreeMap<(usize, Digest), Callers>,
    /// The cancellations of colleagues that a machine has yet to answer.
    unanswered: BTreeMap<CallId, Digest>,
    reached: BTreeSet<&'static str>,
}

struct Erasure {
    /// The revision of the log.
    revision: u64,
    /// [`World::events`] at that time.
    event: u64,
}

/// What one machine's callers have done with one request. The numbers are [`World::events`].
#[derive(Default)]
struct Callers {
    makers: BTreeSet<String>,
    last_approval: Option<u64>,
    cancelled_by_colleague: Option<u64>,
}

/// How many declines leave fewer than t trustees.
fn blocking(rules: &Rules) -> usize {
    rules.total() - rules.threshold() + 1
}

impl Invariant for Revived {
    fn name(&self) -> &'static str {
        "revived"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::Entry,
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::Died,
        ]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        if !honest_store(world) {
            return Ok(());
        }
        match *what {
            Happening::Entry { entry, .. } => self.recorded(world, entry),
            Happening::Event {
                place,
                event:
                    Event::Operate {
                        request,
                        act: OperatorAct::Request(said, caller),
                    },
            } => self.is_called(world, place, *request, said, &caller.name),
            Happening::Effect { place, effect } => self.does(world, place, effect)?,
            Happening::Died {
                place,
                disk: Disk::Lost | Disk::Restored,
            } => {
                for (_, callers) in self.callers.iter_mut().filter(|(key, _)| key.0 == place) {
                    callers.cancelled_by_colleague = None;
                }
            }
            _ => {}
        }
        if let Some(support) = approval(world, what) {
            let cluster_id = world.rules().cluster_id();
            let digest = request_digest(cluster_id, &support.tx_id, &support.value);
            return self.check(world, &support, &digest);
        }
        if let Some(vote) = first_vote(world, what)
            && let Some(release) = vote.state.release_of(&vote.tx_id)
            && vote.is_collecting()
            && !vote.is_by_client(world)
        {
            return self.check(world, &vote, &release.digest);
        }
        Ok(())
    }
}

impl Revived {
    fn recorded(&mut self, world: &World, entry: &BoardEntry) {
        for event in &entry.events {
            match &event.event {
                Some(LogEvent::RequestChanged(changed)) => {
                    if let Some(request) = &changed.request {
                        self.request_changed(world, entry, request);
                    }
                }
                Some(LogEvent::RulesChanged(changed)) => self.rules_changed(world, entry, changed),
                _ => {}
            }
        }
    }

    fn request_changed(&mut self, world: &World, entry: &BoardEntry, request: &Request) {
        let digest = request.digest.clone();
        let names = request.declines.iter().map(|decline| &decline.node_id);
        let names = BTreeSet::from_iter(names.cloned());
        let ever = self.ever_declined.entry(digest.clone()).or_default();
        ever.extend(names.iter().cloned());
        if !request.closed {
            self.decliners.insert(digest, names);
            return;
        }
        self.decliners.remove(&digest);
        let can_return = matches!(
            request.state(),
            RequestState::Declined | RequestState::Cancelled | RequestState::Expired
        );
        if can_return && names.len() >= blocking(world.rules()) {
            self.reached.insert("a declined request ends");
            self.erase(world, entry, digest);
        }
    }

    fn rules_changed(&mut self, world: &World, entry: &BoardEntry, changed: &RulesChanged) {
        let Some(before) = world.rules().previous() else {
            return;
        };
        let has_same_members = changed.left.is_empty() && changed.joined.is_empty();
        if has_same_members && before.threshold() == world.rules().threshold() {
            return;
        }
        for (digest, names) in self.decliners.clone() {
            if names.len() >= blocking(before) {
                self.reached.insert("new rules meet a declined request");
                self.erase(world, entry, digest);
            }
        }
        for names in self.decliners.values_mut() {
            names.retain(|name| !changed.left.contains(name));
        }
    }

    fn erase(&mut self, world: &World, entry: &BoardEntry, digest: Digest) {
        self.erased.entry(digest).or_default().push(Erasure {
            revision: entry.revision,
            event: world.events(),
        });
    }

    fn is_called(
        &mut self,
        world: &World,
        place: usize,
        call: CallId,
        said: &RequestBody,
        caller: &str,
    ) {
        let digest = request_digest(world.rules().cluster_id(), &said.tx_id, &said.value).to_vec();
        let callers = self.callers.entry((place, digest.clone())).or_default();
        match said.act {
            RequestAct::Request => drop(callers.makers.insert(caller.to_owned())),
            RequestAct::Approve => callers.last_approval = Some(world.events()),
            RequestAct::Cancel if !callers.makers.contains(caller) => {
                self.unanswered.insert(call, digest);
            }
            _ => {}
        }
    }

    fn does(&mut self, world: &World, place: usize, effect: &Effect) -> Result<(), String> {
        match effect {
            Effect::Operated { request, result } => {
                if let Some(digest) = self.unanswered.remove(request)
                    && result.is_ok()
                {
                    let callers = self.callers.entry((place, digest)).or_default();
                    callers.cancelled_by_colleague = Some(world.events());
                }
            }
            Effect::Persist(Record::Declined { digest, .. }) => {
                let count = self.ever_declined.get(digest).map_or(0, BTreeSet::len);
                let mut epochs = world.cluster().rules().history();
                if epochs.all(|rules| count < blocking(rules)) {
                    return Err(format!(
                        "{} remembers a request as DECLINED that only {count} trustees have declined",
                        world.node_id(place)
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check(&self, world: &World, support: &Support<'_>, digest: &[u8]) -> Result<(), String> {
        let callers = self.callers.get(&(support.place, digest.to_vec()));
        let approved = callers.and_then(|callers| callers.last_approval);
        let state = support.state;
        let mut erasures = self.erased.get(digest).into_iter().flatten();
        let erasure = erasures.rfind(|erasure| erasure.revision <= state.revision());
        let requested = state.requested(&support.tx_id.user_id());
        let request = requested.and_then(|requested| requested.of_digest(digest));
        let is_orphan = request.is_some_and(|request| !state.rules().is_member(&request.by));
        let why = if approved < erasure.map(|erasure| erasure.event) {
            "the trustees had declined it"
        } else if approved < callers.and_then(|callers| callers.cancelled_by_colleague) {
            "a colleague of its requester had cancelled it"
        } else if approved.is_none() && is_orphan {
            "its requester was removed"
        } else {
            return Ok(());
        };
        Err(format!(
            "{} supports {} without a caller's approval, although {why}",
            world.node_id(support.place),
            support.tx_id
        ))
    }
}
