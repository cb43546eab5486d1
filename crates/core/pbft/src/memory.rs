//! Keeps the records of one instance in memory. Simulations use it in place of the files.

use std::collections::BTreeMap;

use prost::Message as _;
use prost::bytes::Bytes;
use quorate_protocol::wire::{PbftDelivered, PbftVotes, Segment};

use crate::{Archive, Digest, Record, Replica};

/// An image replaces the records when there are more than this, so that restarts use both forms.
const MOST_RECORDS: usize = 100;

/// What one member has made durable in one instance.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    records: Vec<Record>,
    parts: BTreeMap<Bytes, Bytes>,
    commits: BTreeMap<u64, PbftVotes>,
    delivered: BTreeMap<u64, PbftDelivered>,
}

impl MemoryDisk {
    /// Stores the records of the replica's last step.
    pub fn write(&mut self, records: &[Record], replica: &Replica) {
        for record in records {
            match record {
                Record::Batch(part) | Record::Header(part) => {
                    self.parts.insert(part.digest.clone(), part.content.clone());
                }
                Record::Goal(it) => drop(self.commits.insert(it.number, it.clone())),
                Record::Delivered(it) => drop(self.delivered.insert(it.number, it.clone())),
                _ => {}
            }
        }
        self.records.extend_from_slice(records);
        if self.records.len() > MOST_RECORDS {
            self.records = replica.image();
        }
    }

    /// The records for [`Replica::replay`].
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// The number of the last delivered segment that has a COMMIT certificate.
    pub fn proven(&self) -> Option<u64> {
        let (head, _) = self.delivered.last_key_value()?;
        Some(*self.commits.range(..=head).next_back()?.0)
    }

    /// A delivered segment, encoded as in the replicated log.
    pub fn segment(&self, number: u64) -> Option<Vec<u8>> {
        let delivered = self.delivered.get(&number)?;
        let part = |digest: &Bytes| Some(self.parts.get(digest)?.to_vec());
        let segment = Segment {
            header: part(&delivered.digest)?,
            batches: delivered.batches.iter().map(part).collect::<Option<_>>()?,
        };
        Some(segment.encode_to_vec())
    }
}

impl Archive for MemoryDisk {
    fn header(&mut self, number: u64) -> Option<Bytes> {
        self.parts
            .get(&self.delivered.get(&number)?.digest)
            .cloned()
    }

    fn batch(&mut self, _: u64, digest: &Digest) -> Option<Bytes> {
        self.parts.get(&digest[..]).cloned()
    }

    fn commits(&mut self, number: u64) -> Option<PbftVotes> {
        self.commits.get(&number).cloned()
    }
}
