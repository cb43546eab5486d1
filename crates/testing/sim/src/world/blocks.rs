//! Tracks the heights and hashes of a simulated chain's blocks across reorganisations.

pub(super) use crate::plan::BLOCK_MS;

/// The blocks, each but a number.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    /// Height of the latest one.
    pub(super) head: u64,
    /// Counts reorganisations: a block of the same height is another block.
    fork: u32,
    /// From which height on blocks belong to which fork, ascending.
    forks: Vec<(u64, u32)>,
}

impl Blocks {
    pub(super) fn hash(&self, block: u64) -> Vec<u8> {
        let fork = self.forks.iter().rev().find(|(from, _)| *from <= block);
        let mut hash = block.to_be_bytes().to_vec();
        hash.extend(fork.map_or(0, |(_, fork)| *fork).to_be_bytes());
        hash
    }

    /// The height from which the last `depth` blocks are.
    pub(super) fn last(&self, depth: u32) -> u64 {
        (self.head + 1).saturating_sub(u64::from(depth)).max(1)
    }

    /// From this height on they are other blocks now.
    pub(super) fn undo(&mut self, from: u64) {
        self.fork += 1;
        self.forks.retain(|(start, _)| *start < from);
        self.forks.push((from, self.fork));
    }
}
