//! Tracks the operator's direct messages until their recipients acknowledge them.

use std::collections::BTreeMap;

use crate::api::{CallId, StreamId};

/// The stream that carried a direct message, and the call that waits for its acknowledgement.
struct SentMessage {
    stream: StreamId,
    request: CallId,
}

/// The direct messages that have not been acknowledged.
#[derive(Default)]
pub(crate) struct Messages {
    last_token: u64,
    by_token: BTreeMap<u64, SentMessage>,
}

impl Messages {
    /// Returns the token that the acknowledgement must repeat.
    pub(crate) fn add(&mut self, stream: StreamId, request: CallId) -> u64 {
        self.last_token += 1;
        self.by_token
            .insert(self.last_token, SentMessage { stream, request });
        self.last_token
    }

    /// Returns the request to answer. Only the stream that carried a message can acknowledge it.
    pub(crate) fn acknowledge(&mut self, stream: StreamId, token: u64) -> Option<CallId> {
        if self.by_token.get(&token)?.stream != stream {
            return None;
        }
        self.by_token.remove(&token).map(|sent| sent.request)
    }

    /// Removes the messages on a closed stream, and returns their requests.
    pub(crate) fn lose(&mut self, stream: StreamId) -> Vec<CallId> {
        let lost = self
            .by_token
            .extract_if(.., |_, sent| sent.stream == stream);
        lost.map(|(_, sent)| sent.request).collect()
    }

    /// Forgets a message for whose acknowledgement nobody waits any more.
    pub(crate) fn abandon(&mut self, request: CallId) {
        self.by_token.retain(|_, sent| sent.request != request);
    }
}
