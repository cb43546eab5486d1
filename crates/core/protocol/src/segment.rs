//! Encodes, decodes and hashes the segments of the replicated log. The [state](crate::state)
//! defines what a segment means.

mod without_endings;

use prost::Message;

use crate::ids::ClusterId;
pub use crate::ids::Head;
use crate::rules::Rules;
use crate::statement::{BatchBody, Signed, StatementError, open_field};
use crate::verifier::Verifier;
use crate::wire::{LogBatch, LogMessage, LogMessages, Segment, SegmentHeader};

/// The most messages in one batch.
pub const MAX_MESSAGES: usize = 4_096;

/// The most bytes of messages in a batch of notes or of one trustee's requests. Votes and proofs can
/// make a batch four times as large.
pub const MAX_BATCH_LEN: usize = 256 * 1_024;

/// The most batches in one segment.
pub const MAX_BATCHES: usize = 200;

/// The most bytes in one segment: etcd takes no value of more than 1.5 MiB.
pub const MAX_SEGMENT_LEN: usize = 1_280 * 1_024;

impl Head {
    /// The head of a log without a segment.
    pub fn first(cluster_id: ClusterId) -> Self {
        Self {
            number: 0,
            digest: cluster_id.0,
        }
    }

    /// The head of a log that continues an older log of entries, whose final digest is `entries`.
    pub fn behind(entries: &[u8; 32]) -> Self {
        Self {
            number: 0,
            digest: tagged(b"quorate.entries.v1\0", &[entries]),
        }
    }

    /// The head that a segment claims to follow. Nothing is verified.
    pub fn before(bytes: &[u8]) -> Option<Self> {
        let segment = Segment::decode(bytes).ok()?;
        let header = SegmentHeader::decode(&*segment.header).ok()?;
        Some(Self {
            number: header.number.checked_sub(1)?,
            digest: header.previous.try_into().ok()?,
        })
    }

    /// The head after appending these bytes, whatever they contain. This lets a node check a log
    /// before it knows the rules.
    #[must_use]
    pub fn next(&self, bytes: &[u8]) -> Self {
        unpack(bytes, self).map_or_else(|_| self.void(bytes), |unpacked| unpacked.head)
    }

    /// The head after appending bytes that are not a valid next segment.
    fn void(&self, bytes: &[u8]) -> Self {
        let bytes = blake3::hash(bytes);
        Self {
            number: self.number + 1,
            digest: tagged(b"quorate.void.v1\0", &[&self.digest, bytes.as_bytes()]),
        }
    }
}

/// Why a segment, or a batch of it, has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Void {
    /// The bytes are not a valid segment.
    #[error("it cannot be read: {0}")]
    Unreadable(String),
    /// It was made for another place in a log, or for another log.
    #[error("it does not follow the previous segment")]
    Elsewhere,
    /// The batch has no valid signature of a member.
    #[error("no member has signed it: {0}")]
    Unsigned(#[from] StatementError),
}

/// A decoded batch with a valid signature of a member.
#[derive(Clone, Debug, PartialEq)]
pub struct Read {
    /// Who put the batch together.
    pub taker: Signed<BatchBody>,
    /// What is in it, in its order.
    pub messages: Vec<LogMessage>,
}

/// A batch with a valid signature of a member, whose messages are still encoded.
#[derive(Clone, Debug, PartialEq)]
pub struct OpenedBatch {
    /// Who put the batch together.
    pub taker: Signed<BatchBody>,
    /// The encoded messages.
    pub messages: Vec<u8>,
}

/// A segment whose digests were checked.
pub(crate) struct Unpacked {
    /// The head of the log with this segment.
    pub(crate) head: Head,
    pub(crate) batches: Vec<Vec<u8>>,
}

fn tagged(tag: &[u8], parts: &[&[u8]]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new();
    hasher.update(tag);
    for part in parts {
        hasher.update(part);
    }
    *hasher.finalize().as_bytes()
}

/// The digest by which a header names a batch.
pub fn batch_digest(batch: &[u8]) -> [u8; 32] {
    tagged(b"quorate.log-batch.v1\0", &[batch])
}

/// The digest of the segment that has this header.
pub fn header_digest(header: &[u8]) -> [u8; 32] {
    tagged(b"quorate.segment.v1\0", &[header])
}

/// Encodes messages for a batch. Returns the bytes and the digest that the node signs.
pub fn pack(messages: Vec<LogMessage>) -> (Vec<u8>, [u8; 32]) {
    let messages = LogMessages { messages }.encode_to_vec();
    let digest = *blake3::hash(&messages).as_bytes();
    (messages, digest)
}

/// Builds the segment that follows `head` and contains this batch. `time_ms` is the writer's clock.
pub fn compose(head: &Head, batch: &LogBatch, time_ms: u64) -> Vec<u8> {
    let batch = batch.encode_to_vec();
    let header = SegmentHeader {
        number: head.number + 1,
        previous: head.digest.to_vec(),
        time_ms,
        batches: vec![batch_digest(&batch).to_vec()],
    };
    let segment = Segment {
        header: header.encode_to_vec(),
        batches: vec![batch],
    };
    segment.encode_to_vec()
}

/// Verifies a batch's signature. Returns the signed statement and the encoded messages.
///
/// # Errors
/// The first [`Void`] that applies. Every reader gets the same error.
pub fn open_batch(
    batch: &[u8],
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<OpenedBatch, Void> {
    let batch = LogBatch::decode(batch).map_err(unreadable)?;
    let taker = open_field::<BatchBody>(&batch.taker, rules, verifier)?;
    if taker.body.messages_digest != *blake3::hash(&batch.messages).as_bytes() {
        return Err(unreadable("the messages do not match the signed digest"));
    }
    Ok(OpenedBatch {
        taker,
        messages: batch.messages,
    })
}

/// Verifies and decodes a batch. `with_endings` says whether protocol 10 is in force.
pub(crate) fn read(
    batch: &[u8],
    rules: &Rules,
    with_endings: bool,
    verifier: &dyn Verifier,
) -> Result<Read, Void> {
    let OpenedBatch { taker, messages } = open_batch(batch, rules, verifier)?;
    let messages = match with_endings {
        true => LogMessages::decode(&*messages),
        false => without_endings::decode(&messages),
    };
    let messages = messages.map_err(unreadable)?;
    if messages.messages.len() > MAX_MESSAGES {
        return Err(unreadable("there are too many messages"));
    }
    Ok(Read {
        taker,
        messages: messages.messages,
    })
}

fn unreadable(why: impl ToString) -> Void {
    Void::Unreadable(why.to_string())
}

/// Checks a segment's digests, and returns the new head and the batches.
pub(crate) fn unpack(bytes: &[u8], head: &Head) -> Result<Unpacked, Void> {
    if bytes.len() > MAX_SEGMENT_LEN {
        return Err(unreadable("it is too large"));
    }
    let segment = Segment::decode(bytes).map_err(unreadable)?;
    // The digest covers only header and batches, so any extra bytes must be rejected.
    if segment.encode_to_vec() != bytes {
        return Err(unreadable("it is not canonical"));
    }
    let header = SegmentHeader::decode(&*segment.header).map_err(unreadable)?;
    // One digest must stand for one log. Otherwise the heads of t members would not show that they
    // hold the same reservations.
    if header.number != head.number + 1 || header.previous != head.digest {
        return Err(Void::Elsewhere);
    }
    if !(1..=MAX_BATCHES).contains(&segment.batches.len()) {
        return Err(unreadable("it has no batch, or too many"));
    }
    let digests = segment.batches.iter().map(|batch| batch_digest(batch));
    if !header.batches.into_iter().eq(digests) {
        return Err(unreadable("the batches do not match the header"));
    }
    let head = Head {
        number: header.number,
        digest: header_digest(&segment.header),
    };
    Ok(Unpacked {
        head,
        batches: segment.batches,
    })
}
