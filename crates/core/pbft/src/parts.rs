//! Holds the headers and batches that have not been delivered yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message as _;
use prost::bytes::Bytes;
use quorate_protocol::segment::{Head, MAX_BATCHES, MAX_SEGMENT_LEN, header_digest};
use quorate_protocol::wire::{PbftPart, SegmentHeader};

use crate::committee::digest;
use crate::{Digest, Record};

/// The most bytes of batches in a segment; the rest is for its header.
pub const MAX_PAYLOAD: usize = MAX_SEGMENT_LEN - 16 * 1024;

/// The most batches and bytes that may wait for one member. The quota applies to the sender and not
/// to the signer. Otherwise a faulty signer could fill its quota at the primary alone, and get the
/// primary replaced.
const SHARE: (usize, usize) = (64, 4 << 20);

/// How many delivered batches are remembered in order to detect duplicates.
const RECENT: usize = 2_048;

#[derive(Clone)]
pub(crate) struct Header {
    pub(crate) head: Head,
    pub(crate) previous: Head,
    pub(crate) batches: Vec<Digest>,
    pub(crate) bytes: Bytes,
    written: bool,
    pub(crate) prepared_ms: Option<u64>,
    pub(crate) locked_ms: Option<u64>,
}

impl Header {
    pub(crate) fn compose(previous: Head, batches: &[Digest]) -> Bytes {
        let header = SegmentHeader {
            number: previous.number + 1,
            previous: previous.digest.to_vec(),
            time_ms: 0,
            batches: batches.iter().map(|digest| digest.to_vec()).collect(),
        };
        header.encode_to_vec().into()
    }

    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let header = SegmentHeader::decode(bytes).ok()?;
        if !(1..=MAX_BATCHES).contains(&header.batches.len()) {
            return None;
        }
        let previous = Head {
            number: header.number.checked_sub(1)?,
            digest: digest(&header.previous),
        };
        let batches: Vec<_> = header.batches.iter().map(|it| digest(it)).collect();
        let canonical = Self::compose(previous, &batches);
        (canonical == bytes).then(|| Self {
            head: Head {
                number: header.number,
                digest: header_digest(bytes),
            },
            previous,
            batches,
            bytes: canonical,
            written: false,
            prepared_ms: None,
            locked_ms: None,
        })
    }
}

struct Batch {
    bytes: Bytes,
    written: bool,
}

/// A signed batch that the primary must still put into a segment.
pub(crate) struct Waiting {
    pub(crate) digest: Digest,
    pub(crate) bytes: Bytes,
    pub(crate) from: usize,
    pub(crate) since_ms: u64,
    /// It is not sent again before this time, because the last copy may still be on its way.
    pub(crate) resend_ms: u64,
}

#[derive(Default)]
pub(crate) struct Parts {
    pub(crate) headers: BTreeMap<Head, Header>,
    batches: BTreeMap<Digest, Batch>,
    /// The oldest first.
    pub(crate) waiting: Vec<Waiting>,
    pub(crate) recent: VecDeque<Digest>,
    is_recent: BTreeSet<Digest>,
}

fn part(digest: &Digest, content: &Bytes) -> PbftPart {
    PbftPart {
        digest: Bytes::copy_from_slice(digest),
        content: content.clone(),
    }
}

impl Parts {
    pub(crate) fn batch(&self, digest: &Digest) -> Option<&Bytes> {
        self.batches.get(digest).map(|batch| &batch.bytes)
    }

    /// Whether a batch is here, or was delivered lately.
    pub(crate) fn knows(&self, digest: &Digest) -> bool {
        self.batches.contains_key(digest) || self.is_recent.contains(digest)
    }

    pub(crate) fn add_batch(&mut self, digest: Digest, bytes: Bytes, written: bool) {
        self.batches
            .entry(digest)
            .or_insert(Batch { bytes, written });
    }

    pub(crate) fn add_header(&mut self, header: Header, written: bool) {
        self.headers
            .entry(header.head)
            .or_insert(Header { written, ..header });
    }

    /// Whether a batch is new, and its sender has room for it.
    pub(crate) fn may_wait(&self, digest: &Digest, len: usize, from: usize) -> bool {
        let theirs = self.waiting.iter().filter(|it| it.from == from);
        let (count, bytes) = theirs.fold((1, len), |sum, it| (sum.0 + 1, sum.1 + it.bytes.len()));
        len <= MAX_PAYLOAD
            && count <= SHARE.0
            && bytes <= SHARE.1
            && !self.is_recent.contains(digest)
            && self.waiting.iter().all(|it| it.digest != *digest)
    }

    pub(crate) fn wait(&mut self, batch: Waiting) {
        self.add_batch(batch.digest, batch.bytes.clone(), false);
        self.waiting.push(batch);
    }

    /// The missing batches of a segment. Returns `None` if the segment is already too large.
    pub(crate) fn lacks<'a>(
        &'a self,
        header: &'a Header,
    ) -> Option<impl Iterator<Item = &'a Digest>> {
        let here = header.batches.iter().filter_map(|it| self.batch(it));
        let fits = here.map(Bytes::len).sum::<usize>() <= MAX_PAYLOAD;
        fits.then(|| header.batches.iter().filter(|it| self.batch(it).is_none()))
    }

    pub(crate) fn is_whole(&self, head: &Head) -> bool {
        let lacks = self.headers.get(head).and_then(|header| self.lacks(header));
        lacks.is_some_and(|mut lacks| lacks.next().is_none())
    }

    /// The segments after `from` up to `to`. The error is the latest segment whose header is
    /// missing.
    pub(crate) fn path(&self, from: Head, mut to: Head) -> Result<VecDeque<Head>, Head> {
        let mut path = VecDeque::new();
        while to != from {
            path.push_front(to);
            to = self.headers.get(&to).ok_or(to)?.previous;
        }
        Ok(path)
    }

    /// Adds records for the available parts of a segment that are not on disk yet.
    pub(crate) fn write(&mut self, head: &Head, records: &mut Vec<Record>) {
        let Some(header) = self.headers.get_mut(head) else {
            return;
        };
        if !std::mem::replace(&mut header.written, true) {
            records.push(Record::Header(part(&head.digest, &header.bytes)));
        }
        for digest in &header.batches {
            if let Some(batch) = self.batches.get_mut(digest)
                && !std::mem::replace(&mut batch.written, true)
            {
                records.push(Record::Batch(part(digest, &batch.bytes)));
            }
        }
    }

    /// All that was written and is still needed.
    pub(crate) fn written(&self) -> impl Iterator<Item = Record> {
        let headers = self.headers.values().filter(|it| it.written);
        let batches = self.batches.iter().filter(|(_, it)| it.written);
        headers
            .map(|it| Record::Header(part(&it.head.digest, &it.bytes)))
            .chain(batches.map(|(digest, it)| Record::Batch(part(digest, &it.bytes))))
    }

    /// A segment is in the log.
    pub(crate) fn delivered(&mut self, number: u64, batches: &[Digest]) {
        self.waiting.retain(|it| !batches.contains(&it.digest));
        self.recent
            .extend(batches.iter().filter(|it| self.is_recent.insert(**it)));
        for old in self
            .recent
            .drain(..self.recent.len().saturating_sub(RECENT))
        {
            self.is_recent.remove(&old);
        }
        self.keep(|header| header.head.number > number);
    }

    /// Forgets proposals. What was prepared stays: others may hold a certificate for it.
    pub(crate) fn keep_written_and(&mut self, others: &BTreeSet<Head>) {
        self.keep(|header| header.written || others.contains(&header.head));
    }

    fn keep(&mut self, stays: impl Fn(&Header) -> bool) {
        self.headers.retain(|_, header| stays(header));
        let named = self.headers.values().flat_map(|header| &header.batches);
        let needed: BTreeSet<_> = named
            .chain(self.waiting.iter().map(|it| &it.digest))
            .collect();
        self.batches.retain(|digest, _| needed.contains(digest));
        // A replay restores only the batches that a written header names.
        let written = self.headers.values().filter(|header| header.written);
        let kept: BTreeSet<_> = written.flat_map(|header| &header.batches).collect();
        self.batches
            .iter_mut()
            .for_each(|(digest, batch)| batch.written &= kept.contains(digest));
    }

    pub(crate) fn count(&self) -> usize {
        self.headers.len() + self.batches.len()
    }
}
