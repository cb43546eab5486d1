//! Negotiates the protocol version. Two nodes use the highest version that both name in their
//! hellos.

use quorate_protocol::NodeId;
use quorate_protocol::statement::HelloBody;

use super::Engine;
use crate::api::Alert;

/// The greatest protocol version that this engine speaks; 3 brought the log of segments.
pub const PROTOCOL_VERSION: u32 = 3;

/// The lowest protocol version that this engine supports. Older versions use an incompatible log.
pub const PROTOCOL_MIN: u32 = 3;

impl Engine {
    /// Sets the range of supported protocol versions, to test older and newer engines against each
    /// other.
    #[must_use]
    pub fn speaking(mut self, least: u32, greatest: u32) -> Self {
        self.speaks = (least, greatest);
        self
    }

    /// The protocol version that is spoken with a member, if there is a stream with it.
    pub fn version_with(&self, member: &NodeId) -> Option<u32> {
        let stream = self.streams.get(self.peers.get(member)?)?;
        Some(stream.version)
    }

    /// The greatest version that both ends speak.
    pub(super) fn common_version(&self, hello: &HelloBody) -> Option<u32> {
        let version = self.speaks.1.min(hello.protocol_max);
        (version >= self.speaks.0.max(hello.protocol_min)).then_some(version)
    }

    /// Tells an operator, once until there is a stream with this peer.
    pub(super) fn without_version(&mut self, peer: &NodeId, detail: String) {
        if self.versionless.insert(peer.clone()) {
            let node_id = peer.clone();
            self.alert(Alert::NoCommonVersion { node_id, detail });
        }
    }
}
