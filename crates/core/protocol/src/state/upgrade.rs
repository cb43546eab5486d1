//! Switches the cluster to a newer protocol version, at the same point of the log on every node.
//!
//! A node announces the newest version that it supports in the batch that holds its boot. The
//! version in force rises when all members have announced it, and never falls. Announcements take
//! no revision, and versions before them skip them, so old and new nodes derive the same entries
//! until the switch.

use super::LogState;
use crate::ids::NodeId;
use crate::wire::Supports;

/// The version from which members sign reports instead of single observations.
pub const WITH_REPORTS: u32 = 4;

/// The version from which the log accepts requests.
pub const WITH_REQUESTS: u32 = 5;

/// The version from which a change of rules can replace timeouts, policies and `call_gas`.
pub const WITH_SETTINGS: u32 = 6;

/// The version from which the current members observe the ballots of earlier epochs too.
pub const WITH_CURRENT_OBSERVERS: u32 = 7;

/// The version from which a batch processes only a limited number of overdue finished ballots.
pub const WITH_STEPS: u32 = 7;

/// The version from which new rules wait until the log shows that t members hold their decision.
pub const WITH_HELD_CHANGES: u32 = 8;

/// The version from which clients request a workbook's rows under the ids that its cells show.
pub const WITH_SHOWN_IDS: u32 = 9;

/// The version from which a request can have an attachment, such as the calls of a batch.
pub const WITH_ATTACHMENTS: u32 = 9;

/// The version from which a member can cancel its own request.
pub const WITH_CANCELLATIONS: u32 = 9;

/// The version from which t members sign every failure, and a result of any age can be undone.
pub const WITH_TRUE_RESULTS: u32 = 9;

/// The version from which the writer passes the members' heads on.
pub const WITH_RELAYS: u32 = 9;

/// The version from which an id can be given up before its nonce, and a released request be cancelled.
pub const WITH_ENDINGS: u32 = 10;

impl LogState {
    /// The protocol version in force.
    pub fn protocol(&self) -> u32 {
        self.protocol
    }

    /// The members whose nodes have not announced `version`, and so keep it from taking effect.
    pub fn holding_back(&self, version: u32) -> impl Iterator<Item = &NodeId> {
        // The state can have an entry for a removed member, if an old ballot counted its vote after
        // it left. Versions before 7 wait for that entry too, so such a cluster must skip them.
        let skips = self.protocol < version && self.members.len() > self.rules.total();
        let version = version.max(if skips { WITH_CURRENT_OBSERVERS } else { 0 });
        let members = self
            .members
            .iter()
            .filter(|(id, _)| self.rules.is_member(id));
        let older = members.filter(move |(_, member)| member.protocol.max(self.protocol) < version);
        older.map(|(node_id, _)| node_id)
    }

    /// Notes what the writer of a batch supports. Anybody can repeat an old batch, so the
    /// announcement counts only for the boot that it names.
    pub(super) fn take_supports(&mut self, writer: &NodeId, supports: &Supports) {
        let member = self.members.get_mut(writer);
        if let Some(member) = member.filter(|member| member.generation == supports.generation) {
            member.protocol = supports.protocol;
        }
    }

    /// Raises the version in force to the one that all members support.
    pub(super) fn upgrade(&mut self) {
        let members = self
            .members
            .iter()
            .filter(|(id, _)| self.rules.is_member(id));
        if let Some(common) = members.map(|(_, member)| member.protocol).min()
            && common > self.protocol
            && self.holding_back(common).next().is_none()
        {
            self.protocol = common;
            self.mark_last_nonces();
        }
    }
}
