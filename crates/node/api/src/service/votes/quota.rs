//! Limits how many unstarted ballots one client may keep open. A ballot is unstarted while
//! too few other trustees have voted on it.
//!
//! The replicated log allows each trustee 10,000 unstarted ballots. Without a limit per
//! client, one faulty client could use all of them, and its trustee could not vote on
//! anything new until they expire.
//!
//! The quota counts only the votes that this node has accepted since it started. The limit
//! of the replicated log also holds across restarts.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_engine::Engine;
use quorate_node_common::shared::status::{ApiError, QUOTA_RETRY};
use quorate_node_driver::driver::Listener;
use quorate_protocol::TxId;
use quorate_protocol::wire::BoardEntry;
use quorate_tls::Identity;

use crate::service::Api;

/// How long a vote may still reach the log after its call ended without an answer. The vote
/// counts against the quota for this time.
const UNDERWAY: Duration = Duration::from_secs(30);

/// What each client keeps open.
pub struct Quota {
    most: usize,
    clients: Arc<Clients>,
}

/// The ballots of each client.
type Clients = Mutex<HashMap<Identity, BTreeMap<TxId, Standing>>>;

/// What is known about a vote.
#[derive(Clone, Copy, Debug)]
enum Standing {
    /// Its call has not ended.
    Called,
    /// The log has it, and will tell when the ballot starts or ends.
    Recorded,
    /// Its call ended without an answer. The log may show it until then.
    Unanswered(Instant),
}

/// Why a client is at its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Full {
    /// All of its ballots wait for other trustees.
    Unstarted,
    /// Some of its votes still wait for this node, so a retry may soon find room.
    Queued,
}

/// A ballot that is counted for as long as its call lasts, and then as its end says.
#[must_use]
#[derive(Debug)]
pub(super) struct Entered {
    clients: Arc<Clients>,
    client: Identity,
    tx_id: TxId,
}

impl Quota {
    /// Lets each client keep `most` unstarted ballots open.
    pub fn new(most: NonZeroU32) -> Self {
        Self {
            most: usize::try_from(most.get()).unwrap_or(usize::MAX),
            clients: Arc::default(),
        }
    }

    /// The most ballots of one client.
    pub(super) fn most(&self) -> usize {
        self.most
    }

    /// Counts a ballot. Returns `None` if it is already counted.
    pub(super) fn enter(&self, client: &Identity, tx_id: &TxId) -> Result<Option<Entered>, Full> {
        let mut clients = self.clients.lock();
        let open = clients.entry(client.clone()).or_default();
        if open.contains_key(tx_id) {
            return Ok(None);
        }
        if open.len() >= self.most {
            let now = Instant::now();
            open.retain(|_, vote| !matches!(vote, Standing::Unanswered(until) if *until <= now));
        }
        if open.len() >= self.most {
            let are_recorded = open.values().all(|vote| matches!(vote, Standing::Recorded));
            return Err(if are_recorded {
                Full::Unstarted
            } else {
                Full::Queued
            });
        }
        open.insert(tx_id.clone(), Standing::Called);
        Ok(Some(Entered {
            clients: self.clients.clone(),
            client: client.clone(),
            tx_id: tx_id.clone(),
        }))
    }

    fn told(&self, tx_id: &TxId, counts: bool) {
        self.clients.lock().retain(|_, open| {
            match open.get_mut(tx_id) {
                Some(vote) if counts => *vote = Standing::Recorded,
                Some(_) => drop(open.remove(tx_id)),
                None => {}
            }
            !open.is_empty()
        });
    }
}

impl Listener for Quota {
    /// Processes applied entries: ballots that have started or ended no longer count.
    fn applied(&self, engine: &Engine, entries: &[BoardEntry]) {
        let events = entries.iter().flat_map(|entry| &entry.events);
        // Each vote is an event, but its ballot needs only one look.
        let tx_ids: HashSet<&str> = events.map(|event| event.tx_id.as_str()).collect();
        for tx_id in tx_ids.into_iter().filter_map(|tx_id| TxId::new(tx_id).ok()) {
            self.told(&tx_id, counts(engine, &tx_id));
        }
    }
}

impl Entered {
    /// The vote is recorded.
    pub(super) fn recorded(self) {
        self.stands(Standing::Recorded);
    }

    /// The vote leaves no ballot open that waits for others: it was refused for good, or
    /// the ballot has started.
    pub(super) fn opened_none(self) {
        if let Some(open) = self.clients.lock().get_mut(&self.client) {
            open.remove(&self.tx_id);
        }
    }

    fn stands(&self, known: Standing) {
        if let Some(open) = self.clients.lock().get_mut(&self.client)
            && let Some(standing @ Standing::Called) = open.get_mut(&self.tx_id)
        {
            *standing = known;
        }
    }
}

/// A call that ended without an answer, or whose caller went away.
impl Drop for Entered {
    fn drop(&mut self) {
        self.stands(Standing::Unanswered(Instant::now() + UNDERWAY));
    }
}

impl Api {
    /// Counts the ballot against this client's quota, or fails if the quota is used up. Returns
    /// `None` if the ballot need not be counted.
    pub(super) async fn enter(
        &self,
        client: &Identity,
        tx_id: &TxId,
    ) -> Result<Option<Entered>, ApiError> {
        match self.quota.enter(client, tx_id) {
            Ok(entered) => Ok(entered),
            Err(full) => {
                let wanted = tx_id.clone();
                match self
                    .look(move |engine| would_count(engine, &wanted))
                    .await?
                {
                    false => Ok(None),
                    true => Err(self.over_quota(client, full)),
                }
            }
        }
    }

    fn over_quota(&self, client: &Identity, full: Full) -> ApiError {
        self.node.meter.rate_limited.of(["unstarted"]).inc();
        if full == Full::Queued {
            return ApiError::Unavailable {
                reason: "OVERLOADED",
                why: format!(
                    "{client} already has {} votes that wait for this node or for other trustees. \
                     The node has not kept this vote, so repeat it",
                    self.quota.most()
                ),
                retry: QUOTA_RETRY,
            };
        }
        ApiError::ClientQuota {
            caller: client.to_string(),
            most: self.quota.most(),
        }
    }
}

/// Whether a ballot counts: it is open, and not started yet.
fn counts(engine: &Engine, tx_id: &TxId) -> bool {
    let ballot = engine.state().ballot(tx_id);
    ballot.is_some_and(|ballot| ballot.is_open() && !ballot.is_started())
}

/// Whether a vote on it would leave a ballot that counts.
fn would_count(engine: &Engine, tx_id: &TxId) -> bool {
    let state = engine.state();
    match state.ballot(tx_id) {
        None => state.collected(tx_id).is_none(),
        Some(ballot) => {
            let starts = ballot.votes.len() + 1 >= ballot.rules.starters();
            ballot.is_open() && !ballot.is_started() && !starts
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::NodeId;
    use quorate_tls::identity::PersonRole;

    use super::*;

    fn client(name: &str) -> Identity {
        let node = NodeId::new("node1").unwrap();
        Identity::person("c", PersonRole::Client, node, name).unwrap()
    }

    fn tx(name: &str) -> TxId {
        TxId::new(name).unwrap()
    }

    #[test]
    fn each_client_has_a_share_of_its_own_and_gets_room_back() {
        let quota = Quota::new(NonZeroU32::new(2).unwrap());
        let (alice, bob) = (client("alice"), client("bob"));
        for name in ["a", "b"] {
            let entered = quota.enter(&alice, &tx(name)).unwrap();
            entered.expect("it is new").recorded();
        }
        assert!(quota.enter(&alice, &tx("b")).unwrap().is_none());
        assert_eq!(quota.enter(&alice, &tx("c")).err(), Some(Full::Unstarted));
        assert!(quota.enter(&bob, &tx("c")).unwrap().is_some());
        quota.told(&tx("a"), true);
        assert_eq!(quota.enter(&alice, &tx("c")).err(), Some(Full::Unstarted));
        // At once, however many calls come together.
        quota.told(&tx("a"), false);
        quota.told(&tx("b"), false);
        let entered = ["c", "d"].map(|name| quota.enter(&alice, &tx(name)).unwrap());
        assert!(entered.iter().all(Option::is_some));
    }

    #[test]
    fn a_vote_that_may_still_be_recorded_counts() {
        let quota = Quota::new(NonZeroU32::new(3).unwrap());
        let alice = client("alice");
        let called = quota.enter(&alice, &tx("called")).unwrap();
        drop(quota.enter(&alice, &tx("unanswered")).unwrap());
        let refused = quota.enter(&alice, &tx("refused")).unwrap();
        assert_eq!(quota.enter(&alice, &tx("d")).err(), Some(Full::Queued));
        refused.expect("it is new").opened_none();
        let last = quota.enter(&alice, &tx("d")).unwrap().expect("it is new");
        assert_eq!(quota.enter(&alice, &tx("e")).err(), Some(Full::Queued));
        // The ballot started before its vote was answered.
        quota.told(&tx("d"), false);
        last.recorded();
        assert!(quota.enter(&alice, &tx("e")).unwrap().is_some());
        drop(called);
    }
}
