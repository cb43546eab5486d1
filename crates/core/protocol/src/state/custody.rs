//! Tracks which store keeps the replicated log, and from which segment on. A move to another store
//! is recorded in the log itself, so all nodes switch at the same segment.

use std::fmt;
use std::str::FromStr;

use super::LogState;
use crate::ids::NodeId;
use crate::segment::Head;
use crate::statement::{OperatorActBody, open};
use crate::verifier::Verifier;
use crate::wire::{OperatorActKind, SignedStatement};

/// The kinds of store that can keep the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// A file that the nodes of one machine share.
    Embedded,
    /// An etcd cluster.
    Etcd,
    /// The members' own nodes.
    Pbft,
}

impl StoreKind {
    /// As `storage.coordinator` names it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Embedded => "embedded",
            Self::Etcd => "etcd",
            Self::Pbft => "pbft",
        }
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for StoreKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let mut all = [Self::Embedded, Self::Etcd, Self::Pbft].into_iter();
        all.find(|kind| kind.name() == name)
            .ok_or_else(|| r#"must be "embedded", "etcd" or "pbft""#.to_owned())
    }
}

/// The source of the next segment. Anything after `base` in an earlier store, or in the PBFT
/// instance of earlier members, is not part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Custody {
    /// The store, or `None` if the log has never moved and each node's configuration decides.
    pub store: Option<StoreKind>,
    /// The segment that last changed the store or the rules; at first the log's beginning.
    pub base: Head,
}

/// A member's request to move the log to a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wish {
    /// When it was signed.
    pub(super) time_ms: u64,
    pub(super) store: StoreKind,
}

impl LogState {
    /// Where the next segment comes from.
    pub fn custody(&self) -> Custody {
        self.custody
    }

    /// The members whose latest request is to move the log to this store.
    pub fn wishing(&self, store: StoreKind) -> impl Iterator<Item = &NodeId> {
        let wishes = self.wishes.iter();
        wishes
            .filter(move |(_, wish)| wish.store == store)
            .map(|(by, _)| by)
    }

    /// The act with which a member asks to move the log to a store.
    pub fn wish(&self, by: &NodeId, store: StoreKind, now_ms: u64) -> OperatorActBody {
        let last = self.wishes.get(by);
        OperatorActBody {
            kind: OperatorActKind::Move,
            subject: format!("{store}:{}", self.custody.base.number),
            pardoned: Vec::new(),
            time_ms: now_ms.max(last.map_or(0, |wish| wish.time_ms.saturating_add(1))),
            nonce: 0,
        }
    }

    /// The store that an act asks for, or `None` if the act is a replay or does not count.
    pub(super) fn new_wish(&self, by: &NodeId, act: &OperatorActBody) -> Option<StoreKind> {
        let store = act.subject.split(':').next()?.parse().ok()?;
        if *act != self.wish(by, store, act.time_ms) || self.is_banned(by) {
            return None;
        }
        Some(store)
    }

    pub(super) fn take_wish(&mut self, act: &SignedStatement, verifier: &dyn Verifier) {
        if let Ok(act) = open::<OperatorActBody>(act, &self.rules, verifier)
            && let Some(store) = self.new_wish(&act.node_id, &act.body)
        {
            let time_ms = act.body.time_ms;
            self.wishes.insert(act.node_id, Wish { time_ms, store });
            if self.wishing(store).count() >= self.rules.threshold()
                && self.custody.store != Some(store)
            {
                self.hand_over(Some(store));
            }
        }
    }

    pub(super) fn hand_over(&mut self, store: Option<StoreKind>) {
        self.custody = Custody {
            store,
            base: self.head,
        };
        self.wishes.clear();
    }
}
