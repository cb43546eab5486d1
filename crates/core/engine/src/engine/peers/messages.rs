//! Tracks the operator's direct messages until their recipients acknowledge them.

use std::collections::BTreeMap;

use crate::api::{CallId, StreamId};

/// The direct messages that have not been acknowledged.
#[derive(Default)]
pub(crate) struct Messages {
    last_token: u64,
    by_token: BTreeMap<u64, (StreamId, CallId)>,
}

impl Messages {
    /// Returns the token that the acknowledgement must repeat.
    pub(crate) fn add(&mut self, stream: StreamId, request: CallId) -> u64 {
        self.last_token += 1;
        self.by_token.insert(self.last_token, (stream, request));
        self.last_token
    }

    /// Returns the request to answer. Only the stream that carried a message can acknowledge it.
    pub(crate) fn acknowledge(&mut self, stream: StreamId, token: u64) -> Option<CallId> {
        self.by_token.get(&token).filter(|(on, _)| *on == stream)?;
        self.by_token.remove(&token).map(|(_, request)| request)
    }

    /// Removes the messages on a closed stream, and returns their requests.
    pub(crate) fn lose(&mut self, stream: StreamId) -> Vec<CallId> {
        let lost = self.by_token.extract_if(.., |_, (on, _)| *on == stream);
        lost.map(|(_, (_, request))| request).collect()
    }

    /// Forgets a message for whose acknowledgement nobody waits any more.
    pub(crate) fn abandon(&mut self, request: CallId) {
        self.by_token.retain(|_, (_, of)| *of != request);
    }
}
