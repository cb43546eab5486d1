//! The calls that wait to open a ballot. Clients take turns, so that one client's flood does not keep
//! the others' votes waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use quorate_protocol::TxId;

use crate::api::CallId;

/// A call that waits for its turn to open a ballot.
pub(super) struct QueuedCall {
    pub(super) since_mono: u64,
    pub(super) tx_id: TxId,
    pub(super) client: String,
}

#[derive(Default)]
pub(super) struct Line {
    calls: BTreeMap<CallId, QueuedCall>,
    /// Each client's calls in the order of their ids, which is the order of their arrival.
    of_clients: BTreeMap<String, BTreeSet<CallId>>,
    /// The client that had the last turn.
    served: String,
}

impl Line {
    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn insert(&mut self, request: CallId, call: QueuedCall) {
        let of_client = self.of_clients.entry(call.client.clone()).or_default();
        of_client.insert(request);
        self.calls.insert(request, call);
    }

    pub(super) fn remove(&mut self, request: CallId) -> Option<QueuedCall> {
        let call = self.calls.remove(&request)?;
        let of_client = self.of_clients.get_mut(&call.client)?;
        of_client.remove(&request);
        if of_client.is_empty() {
            self.of_clients.remove(&call.client);
        }
        Some(call)
    }

    /// Since when the oldest call waits.
    pub(super) fn since_mono(&self) -> Option<u64> {
        self.calls.values().next().map(|call| call.since_mono)
    }

    /// Gives the turn to the next client, and returns its oldest call.
    pub(super) fn next_turn(&mut self) -> Option<CallId> {
        let after = (Excluded(self.served.as_str()), Unbounded);
        let later = self.of_clients.range::<str, _>(after);
        let (client, calls) = later.chain(&self.of_clients).next()?;
        self.served.clone_from(client);
        calls.first().copied()
    }

    /// The call that makes room in a full line, which is the newest of the client with the most.
    pub(super) fn surplus(&self) -> Option<CallId> {
        let longest = self.of_clients.values().max_by_key(|calls| calls.len())?;
        longest.last().copied()
    }
}
