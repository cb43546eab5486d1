//! Negotiates the protocol version. Two nodes use the highest version that both name in their
//! hellos. Which kinds of statement they may use follows from the replicated log alone.

use quorate_protocol::NodeId;
use quorate_protocol::state::{FIRST_PROTOCOL, WITH_ENDINGS};
use quorate_protocol::statement::HelloBody;

use crate::api::Alert;
use crate::engine::{Engine, Signing};

/// The newest protocol version that this engine supports.
pub const PROTOCOL_VERSION: u32 = WITH_ENDINGS;

/// The lowest protocol version that this engine supports. Older versions use an incompatible log.
pub const PROTOCOL_MIN: u32 = FIRST_PROTOCOL;

/// The protocol versions from `least` up to and including `greatest`.
#[derive(Clone, Copy)]
pub(crate) struct VersionRange {
    pub(crate) least: u32,
    pub(crate) greatest: u32,
}

impl Engine {
    /// The protocol version that is spoken with a member, if there is a stream with it.
    pub fn version_with(&self, member: &NodeId) -> Option<u32> {
        let stream = self.peers.stream(self.peers.stream_to(member)?)?;
        Some(stream.version)
    }

    /// The lowest and the highest version that this node names in its hello. A node that does not
    /// support the version in force derives a different state, so it is refused.
    pub(crate) fn versions(&self) -> VersionRange {
        let least = *self.config.speaks.start();
        let greatest = *self.config.speaks.end();
        VersionRange {
            least: self.state.protocol().min(greatest).max(least),
            greatest,
        }
    }

    /// The greatest version that both ends speak.
    pub(crate) fn common_version(&self, hello: &HelloBody) -> Option<u32> {
        let VersionRange { least, greatest } = self.versions();
        let version = greatest.min(hello.protocol_max);
        (version >= least.max(hello.protocol_min)).then_some(version)
    }

    /// Stops signing if the cluster uses a version that this engine does not support. That happens
    /// to a new member that starts with old software.
    pub(crate) fn stop_if_outdated(&mut self) {
        let in_force = self.state.protocol();
        let greatest = *self.config.speaks.end();
        // This node derives a different state from such a log, so it could sign for a nonce or an
        // outcome that the other nodes do not have.
        if in_force > greatest.max(FIRST_PROTOCOL) {
            self.signing = Signing::Stopped(format!(
                "the cluster uses protocol version {in_force}, but this node supports only \
                 versions up to {greatest}: upgrade this node"
            ));
        }
    }

    /// Tells an operator, once until there is a stream with this peer.
    pub(crate) fn without_version(&mut self, peer: &NodeId, detail: String) {
        if self.peers.note_versionless(peer) {
            let node_id = peer.clone();
            self.alert(Alert::NoCommonVersion { node_id, detail });
        }
    }
}
