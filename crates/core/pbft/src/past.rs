//! Decides whether a node that has no votes of an instance has lost them, or has never cast any.
//!
//! Peers cannot always tell. They may have lost their disks too, and a sole member has no peers.

/// What a node's own disk and configuration say about its earlier PBFT votes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Past {
    /// The *first-start record*, which is stored with the votes and lost with them. The disk has
    /// every vote of each instance whose base is this segment or a later one. Set-up records 0.
    pub complete_from: Option<u64>,
    /// The configuration says that the disk had such a record.
    pub was_recorded: bool,
    /// The journal's boot generation when the process started, or 0 without a journal.
    pub generation: u64,
}

impl Past {
    /// Notes that the log has this process's boot at or before `position`. No earlier process can
    /// have voted in an instance that begins there or later. Returns whether the record is new.
    pub fn booted(&mut self, position: u64) -> bool {
        let is_new = self.complete_from.is_none();
        self.complete_from.get_or_insert(position);
        is_new
    }

    /// Whether the node may have voted with another disk in the instance after segment `base`.
    /// `in_log` is the member's boot generation in the log.
    pub fn may_have_voted(&self, base: u64, in_log: u64) -> bool {
        match self.complete_from {
            Some(first) => base < first,
            None => self.was_recorded || in_log > self.generation,
        }
    }
}
