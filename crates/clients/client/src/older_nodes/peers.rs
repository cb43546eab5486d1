//! Reads the cause of a failed handshake from the sentences of version 0.3.0.

use quorate_protocol::wire::PeerNode;
use quorate_tls::{DialCause, Stage};

const SENTENCES: [(&str, DialCause); 3] = [
    ("but the handshake did not finish", DialCause::Stalled),
    (" failed: the server is ", DialCause::OtherNode),
    ("the certificate is for another host", DialCause::OtherHost),
];

/// Fills `last_error_cause` if the node is too old to send it. A current node sends a cause with
/// each of these errors.
pub(super) fn complete(peer: &mut PeerNode) {
    if !peer.last_error_cause.is_empty() || peer.last_error_stage != Stage::Handshake.name() {
        return;
    }
    let found = SENTENCES
        .iter()
        .find(|(words, _)| peer.last_error.contains(words));
    if let Some((_, cause)) = found {
        peer.last_error_cause = cause.name().into();
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::PeersResponse;

    use super::*;
    use crate::older_nodes::completed;

    const STALLED: &str = "the TLS handshake with bob:1 failed: TCP connected, but the handshake \
                           did not finish within 5 s";

    fn cause_of(stage: &str, error: &str, sent: &str) -> String {
        let peer = PeerNode {
            last_error: error.into(),
            last_error_stage: stage.into(),
            last_error_cause: sent.into(),
            ..PeerNode::default()
        };
        let response = PeersResponse {
            peers: vec![peer],
            ..PeersResponse::default()
        };
        completed(response).peers.remove(0).last_error_cause
    }

    #[test]
    fn the_sentences_of_an_older_node_become_a_peers_cause() {
        let other_node = "the TLS identity check for bob:1 failed: the server is \
                          spiffe://club/node/carol, but bob was expected";
        let other_host = "the TLS handshake with bob:1 failed: the certificate is for another \
                          host: certificate not valid for name \"bob\"";
        let expired = "the TLS handshake with bob:1 failed: the certificate has expired";
        assert_eq!(cause_of("handshake", STALLED, ""), "stalled");
        assert_eq!(cause_of("handshake", other_node, ""), "other_node");
        assert_eq!(cause_of("handshake", other_host, ""), "other_host");
        assert_eq!(cause_of("handshake", expired, ""), "");
        // A peer chooses the text of a stream's error.
        assert_eq!(cause_of("stream", STALLED, ""), "");
    }

    #[test]
    fn a_peers_cause_from_a_current_node_is_kept() {
        assert_eq!(cause_of("handshake", STALLED, "other_host"), "other_host");
    }
}
