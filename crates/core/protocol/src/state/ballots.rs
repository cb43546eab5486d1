//! Stores the ballots of a state. Open and recently changed ballots are in memory. Finished ballots
//! may be moved to an [`Archive`], and are loaded again when they change or their alarm is due. The
//! state behaves the same whichever ballots are archived.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use elsa::sync::FrozenBTreeMap;

use super::collected::Remains;
use super::stored::unseal;
use crate::ballot::{Ballot, STATES, is_final};
use crate::ids::{TxId, TxMap};
use crate::rules::Rules;
use crate::wire::board_event::Event;
use crate::wire::{self, BallotState};

/// How many archive lookups may stay cached between two segments.
const MOST_REMEMBERED: usize = 1_024;

/// A ballot's position in a listing, which is ordered by opening time, newest first, and then by
/// id.
pub type ListCursor = (Reverse<u64>, TxId);

/// When a ballot is to be looked at again. Alarms are ordered by time, and then by id.
pub type Alarm = (u64, TxId);

/// Whether a ballot may be archived. A ballot with evidence may not, because that evidence may ban
/// a member again after an unban. This also decides which overdue ballots may wait, so it is a rule
/// of the log.
pub(super) fn rests(ballot: &Ballot) -> bool {
    let mut found = ballot.violations.iter();
    is_final(ballot.state)
        && ballot.is_proven()
        && !ballot.awaits_promises()
        && found.all(|violation| violation.misbehaviour.is_none())
}

/// A ballot that has left memory. Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archived {
    /// How it has ended.
    pub state: BallotState,
    /// When it opened.
    pub opened_ms: u64,
    /// When it is to be looked at again. A collected ballot has no alarm.
    pub alarm_ms: Option<u64>,
    /// The encoded ballot.
    pub bytes: Vec<u8>,
}

/// Returns exactly what [`Snapshot`](super::Snapshot)s have stored. An archive that cannot read its
/// data returns nothing, and its owner must then not act on any later result of the state.
pub trait Archive: Send + Sync {
    /// A ballot.
    fn ballot(&self, tx_id: &TxId) -> Option<Archived>;
    /// The transaction for which a nonce was reserved.
    fn reserved_for(&self, nonce: u64) -> Option<TxId>;
    /// The earliest alarm after a time.
    fn next_alarm_ms(&self, after_ms: u64) -> Option<u64>;
    /// The next `limit` alarms after `after`, in order, up to the time `until_ms`.
    fn alarms(&self, after: Option<&Alarm>, until_ms: u64, limit: usize) -> Vec<Alarm>;
    /// The next `limit` positions after `after`, among the ballots in `state`.
    fn list(&self, state: BallotState, after: Option<&ListCursor>, limit: usize)
    -> Vec<ListCursor>;
    /// Reports that the bytes returned for this ballot are damaged.
    fn is_damaged(&self, tx_id: &TxId);
}

/// When each ballot is to be looked at again.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Alarms {
    in_order: BTreeMap<u64, BTreeSet<TxId>>,
    pub(super) of: TxMap<u64>,
}

impl Alarms {
    pub(super) fn set(&mut self, tx_id: &TxId, at_ms: Option<u64>) {
        let before = match at_ms {
            Some(at_ms) => self.of.insert(tx_id.clone(), at_ms),
            None => self.of.remove(tx_id),
        };
        if before == at_ms {
            return;
        }
        if let Some(before) = before
            && let Some(all) = self.in_order.get_mut(&before)
        {
            all.remove(tx_id);
            if all.is_empty() {
                self.in_order.remove(&before);
            }
        }
        if let Some(at_ms) = at_ms {
            self.in_order
                .entry(at_ms)
                .or_default()
                .insert(tx_id.clone());
        }
    }

    /// The first alarm after a time.
    pub(super) fn after(&self, after_ms: u64) -> Option<u64> {
        let mut later = self.in_order.range(after_ms.saturating_add(1)..);
        later.next().map(|(at_ms, _)| *at_ms)
    }

    /// The alarms from one time up to another, in order.
    pub(super) fn between(
        &self,
        from_ms: u64,
        until_ms: u64,
    ) -> impl Iterator<Item = (u64, &TxId)> {
        let times = self.in_order.range(from_ms..);
        let times = times.take_while(move |(at_ms, _)| **at_ms <= until_ms);
        times.flat_map(|(at_ms, all)| all.iter().map(|tx_id| (*at_ms, tx_id)))
    }

    /// The ballots whose alarm is due, earliest first.
    pub(super) fn rung(&self, now_ms: u64) -> Vec<TxId> {
        let rung = self.in_order.range(..=now_ms);
        rung.flat_map(|(_, all)| all).cloned().collect()
    }
}

/// A ballot that [`rests`], and when it is to be looked at again.
pub(super) struct RestingBallot<'a> {
    pub(super) ballot: &'a Ballot,
    pub(super) alarm_ms: u64,
}

/// What the archive has of a transaction.
enum ArchiveEntry {
    Nothing,
    Collected(Arc<Remains>),
    Whole { ballot: Arc<Ballot>, alarm_ms: u64 },
}

/// An archive with a cache of its recent answers.
struct Reader {
    archive: Arc<dyn Archive>,
    rules: Arc<Rules>,
    ballots: FrozenBTreeMap<TxId, Box<ArchiveEntry>>,
    nonces: FrozenBTreeMap<u64, Box<Option<TxId>>>,
    /// The archived ballots up to this alarm are already loaded.
    loaded: Option<Alarm>,
    /// No alarm after `loaded` is earlier than this time.
    next_alarm_ms: Option<u64>,
}

impl Reader {
    fn find(&self, tx_id: &TxId) -> &ArchiveEntry {
        if let Some(found) = self.ballots.get(tx_id) {
            return found;
        }
        let found = self
            .archive
            .ballot(tx_id)
            .map_or(Some(ArchiveEntry::Nothing), |archived| {
                Some(match archived.alarm_ms {
                    Some(alarm_ms) => ArchiveEntry::Whole {
                        ballot: unseal(&archived.bytes, &self.rules)?,
                        alarm_ms,
                    },
                    None => {
                        ArchiveEntry::Collected(Arc::new(unseal(&archived.bytes, &self.rules)?))
                    }
                })
            });
        let found = found.unwrap_or_else(|| {
            self.archive.is_damaged(tx_id);
            ArchiveEntry::Nothing
        });
        self.ballots.insert(tx_id.clone(), Box::new(found))
    }
}

/// A clone starts with an empty cache. It is valid until the archive stores the next snapshot.
impl Clone for Reader {
    fn clone(&self) -> Self {
        Self {
            archive: self.archive.clone(),
            rules: self.rules.clone(),
            ballots: FrozenBTreeMap::new(),
            nonces: FrozenBTreeMap::new(),
            loaded: self.loaded.clone(),
            next_alarm_ms: self.next_alarm_ms,
        }
    }
}

impl PartialEq for Reader {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.archive, &other.archive)
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an archive")
    }
}

/// The ballots in memory, and access to those in the archive.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Ballots {
    /// The ballots in memory. They are shared, so that a reader can keep one while the state
    /// changes.
    pub(super) resident: TxMap<Arc<Ballot>>,
    /// The ballots that have not ended. They are all resident.
    pub(super) unfinished: BTreeSet<TxId>,
    /// The alarms of the resident ballots.
    pub(super) alarms: Alarms,
    /// The ballots that were collected since the last snapshot.
    pub(super) collected: BTreeMap<TxId, Arc<Remains>>,
    /// Who got which nonce since the last snapshot. A nonce stays used when an unexpected
    /// transaction took it.
    pub(super) reserved: BTreeMap<u64, TxId>,
    /// The ballots that were loaded since the last snapshot. The archive's copies are out of date.
    pub(super) recalled: BTreeSet<TxId>,
    /// How many whole ballots only the archive has.
    pub(super) archived: BTreeMap<BallotState, u64>,
    reader: Option<Box<Reader>>,
}

impl Ballots {
    /// Starts to read from this archive, with an empty cache.
    pub(super) fn attach(&mut self, archive: Arc<dyn Archive>, rules: Arc<Rules>) {
        self.reader = Some(Box::new(Reader {
            loaded: None,
            next_alarm_ms: archive.next_alarm_ms(0),
            archive,
            rules,
            ballots: FrozenBTreeMap::new(),
            nonces: FrozenBTreeMap::new(),
        }));
    }

    /// Keeps `unfinished` up to date.
    pub(super) fn note(&mut self, event: &wire::BoardEvent) {
        let lasts = |state| state != BallotState::Unspecified && !is_final(state);
        let begins = match &event.event {
            Some(Event::StateChanged(changed)) if lasts(changed.from()) != lasts(changed.to()) => {
                lasts(changed.to())
            }
            Some(Event::Expired(_)) => false,
            _ => return,
        };
        if let Ok(tx_id) = TxId::new(&event.tx_id) {
            match begins {
                true => self.unfinished.insert(tx_id),
                false => self.unfinished.remove(&tx_id),
            };
        }
    }

    /// Forgets the archive's answers when they are many.
    pub(super) fn tidy(&mut self) {
        if let Some(reader) = &mut self.reader
            && reader.ballots.len() + reader.nonces.len() > MOST_REMEMBERED
        {
            reader.ballots = FrozenBTreeMap::new();
            reader.nonces = FrozenBTreeMap::new();
        }
    }

    /// Looks up a non-resident ballot in the archive.
    fn find(&self, tx_id: &TxId) -> &ArchiveEntry {
        match &self.reader {
            Some(reader) if !self.recalled.contains(tx_id) => reader.find(tx_id),
            _ => &ArchiveEntry::Nothing,
        }
    }

    #[inline]
    pub(super) fn get(&self, tx_id: &TxId) -> Option<&Arc<Ballot>> {
        self.resident.get(tx_id).or_else(|| match self.find(tx_id) {
            ArchiveEntry::Whole { ballot, .. } => Some(ballot),
            _ => None,
        })
    }

    pub(super) fn get_mut(&mut self, tx_id: &TxId) -> Option<&mut Arc<Ballot>> {
        self.recall(tx_id);
        self.resident.get_mut(tx_id)
    }

    pub(super) fn remove(&mut self, tx_id: &TxId) -> Option<Arc<Ballot>> {
        self.recall(tx_id);
        self.resident.remove(tx_id)
    }

    /// Makes a ballot resident, if there is one.
    pub(super) fn recall(&mut self, tx_id: &TxId) {
        if self.reader.is_some()
            && !self.resident.contains_key(tx_id)
            && let ArchiveEntry::Whole { ballot, alarm_ms } = self.find(tx_id)
        {
            let ballot = ballot.clone();
            let alarm_ms = *alarm_ms;
            let count = self.archived.entry(ballot.state).or_default();
            *count = count.saturating_sub(1);
            self.alarms.set(tx_id, Some(alarm_ms));
            self.recalled.insert(tx_id.clone());
            self.resident.insert(tx_id.clone(), ballot);
            self.tidy();
        }
    }

    /// Makes the ballots with the `most` earliest alarms up to this time resident.
    pub(super) fn recall_until(&mut self, until_ms: u64, most: usize) {
        while let Some(reader) = &mut self.reader
            && reader.next_alarm_ms.is_some_and(|at_ms| at_ms <= until_ms)
        {
            let loaded = reader.loaded.as_ref();
            let last = loaded.map(|(at_ms, tx_id)| (*at_ms, tx_id));
            let earliest = self.alarms.between(0, until_ms).take(most);
            let missing = most - earliest.take_while(|alarm| Some(*alarm) <= last).count();
            if missing == 0 {
                return;
            }
            let page = reader.archive.alarms(loaded, until_ms, missing);
            reader.next_alarm_ms = match page.get(missing - 1) {
                Some((at_ms, _)) => Some(*at_ms),
                None => reader.archive.next_alarm_ms(until_ms),
            };
            reader.loaded = page.last().or(loaded).cloned();
            for (_, tx_id) in &page {
                self.recall(tx_id);
            }
        }
    }

    /// A ballot that [`rests`], with the time of its alarm. It does not become resident.
    pub(super) fn resting(&self, tx_id: &TxId) -> Option<RestingBallot<'_>> {
        match self.resident.get(tx_id) {
            Some(ballot) if rests(ballot) => Some(RestingBallot {
                ballot,
                alarm_ms: *self.alarms.of.get(tx_id)?,
            }),
            Some(_) => None,
            None => match self.find(tx_id) {
                ArchiveEntry::Whole { ballot, alarm_ms } => Some(RestingBallot {
                    ballot,
                    alarm_ms: *alarm_ms,
                }),
                _ => None,
            },
        }
    }

    /// The next alarm after a time. Occasionally this is the old alarm of a ballot that has since
    /// been loaded.
    pub(super) fn next_alarm_ms(&self, after_ms: u64) -> Option<u64> {
        let archived = self
            .reader
            .as_ref()
            .and_then(|reader| match reader.next_alarm_ms? {
                first_ms if first_ms > after_ms => Some(first_ms),
                _ => reader.archive.next_alarm_ms(after_ms),
            });
        self.alarms
            .after(after_ms)
            .into_iter()
            .chain(archived)
            .min()
    }

    pub(super) fn collected(&self, tx_id: &TxId) -> Option<BallotState> {
        self.last_view(tx_id).map(|view| view.state())
    }

    pub(super) fn last_view(&self, tx_id: &TxId) -> Option<&wire::Ballot> {
        Some(&self.remains(tx_id)?.view)
    }

    /// Makes a collected ballot resident again, if it was kept.
    pub(super) fn revive(&mut self, tx_id: &TxId) {
        if let Some(ballot) = self
            .remains(tx_id)
            .and_then(|remains| remains.ballot.clone())
        {
            self.collected.remove(tx_id);
            self.recalled.insert(tx_id.clone());
            self.resident.insert(tx_id.clone(), ballot);
        }
    }

    pub(super) fn remains(&self, tx_id: &TxId) -> Option<&Arc<Remains>> {
        if self.reader.is_some()
            && !self.resident.contains_key(tx_id)
            && let ArchiveEntry::Collected(remains) = self.find(tx_id)
        {
            return Some(remains);
        }
        self.collected.get(tx_id)
    }

    pub(super) fn reserved_for(&self, nonce: u64) -> Option<&TxId> {
        self.reserved.get(&nonce).or_else(|| {
            let Reader {
                nonces, archive, ..
            } = self.reader.as_deref()?;
            let read = || nonces.insert(nonce, Box::new(archive.reserved_for(nonce)));
            nonces.get(&nonce).unwrap_or_else(read).as_ref()
        })
    }

    /// See [`super::LogState::list`].
    pub(super) fn list(
        &self,
        states: &[BallotState],
        after: Option<&ListCursor>,
        limit: usize,
    ) -> Vec<ListCursor> {
        let wanted = |state: &BallotState| states.is_empty() || states.contains(state);
        let resident = self
            .resident
            .values()
            .filter(|ballot| wanted(&ballot.state));
        let places = resident.map(|ballot| (Reverse(ballot.opened_ms), ballot.tx_id.clone()));
        let collected = self
            .collected
            .iter()
            .map(|(id, remains)| (id, &remains.view));
        let collected = collected.filter(|(_, view)| wanted(&view.state()));
        let places =
            places.chain(collected.map(|(id, view)| (Reverse(view.opened_ms), id.clone())));
        let mut places: Vec<ListCursor> = places.filter(|place| Some(place) > after).collect();
        if let Some(reader) = &self.reader {
            let most = limit.saturating_add(self.recalled.len());
            for state in STATES
                .into_iter()
                .filter(|state| is_final(*state) && wanted(state))
            {
                let archived = reader.archive.list(state, after, most).into_iter();
                places.extend(archived.filter(|(_, tx_id)| !self.recalled.contains(tx_id)));
            }
        }
        places.sort_unstable();
        places.truncate(limit);
        places
    }
}
