//! What goes into a replica and what comes out.

use std::sync::Arc;

use quorate_protocol::segment::Head;
use quorate_protocol::wire::PbftPhase;
use quorate_protocol::{Domain, Rules, Verifier};

use crate::{Digest, Message, Record};

/// Signs with the node key.
pub type Signer = Arc<dyn Fn(Domain, &[u8]) -> Vec<u8> + Send + Sync>;

/// One member of one instance.
#[derive(Clone)]
pub struct Config {
    /// Name the members.
    pub rules: Arc<Rules>,
    /// What it orders stands behind this.
    pub base: Head,
    /// This member's place in the rules, from 0.
    pub own: usize,
    /// Its key.
    pub signer: Signer,
    /// Checks the others' signatures.
    pub verifier: Arc<dyn Verifier>,
    /// How long a batch may wait before the primary is replaced.
    pub view_timeout_ms: u64,
    /// Random, and new with every start.
    pub challenge: [u8; 32],
    /// The wall clock when the replica's own was 0; only to date batches.
    pub started_ms: u64,
}

/// Who gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// All other members.
    All,
    /// One, by its place in the rules.
    Member(usize),
}

/// What a replica wants done.
#[derive(Debug, Default)]
pub struct Output {
    /// Messages that promise nothing, and may leave at once.
    pub at_once: Vec<(To, Message)>,
    /// To be made durable in this order, and all or none of them.
    pub records: Vec<Record>,
    /// Messages that leave only when these and all earlier records are durable.
    pub messages: Vec<(To, Message)>,
    /// What has happened by then.
    pub notices: Vec<Notice>,
}

/// Something to count or to tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// It has proposed a segment.
    Proposed,
    /// It has voted.
    Voted(PbftPhase),
    /// It has delivered a segment.
    Delivered,
    /// One of its own batches is in the log.
    Ordered {
        /// The batch.
        batch: Digest,
        /// The segment.
        number: u64,
        /// Milliseconds until its PREPARE, from there to its COMMIT, and from there to now.
        phases_ms: [u64; 3],
    },
    /// It has left its view.
    Left(Cause),
    /// A member has signed two things in one place; the evidence goes into the log.
    Equivocation(usize),
    /// So many bytes came that it had asked for.
    Fetched(usize),
}

/// Why a view was left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A batch, or the view's beginning, was waited for in vain.
    Slow,
    /// The primary has had its turn.
    Turn,
    /// The primary has lied, or is banned.
    Lie,
    /// Others have left it.
    Followed,
}

impl Cause {
    /// For metrics and logs.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::Turn => "turn",
            Self::Lie => "lie",
            Self::Followed => "followed",
        }
    }
}
