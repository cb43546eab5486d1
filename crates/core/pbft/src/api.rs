//! The configuration and the outputs of a replica.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_protocol::segment::Head;
use quorate_protocol::wire::PbftPhase;
use quorate_protocol::{Domain, Rules, Verifier};

use crate::{Digest, Message, Record};

/// Signs with the node key.
pub type Signer = Arc<dyn Fn(Domain, &[u8]) -> Vec<u8> + Send + Sync>;

/// The configuration of one member in one PBFT instance.
#[derive(Clone)]
pub struct Config {
    /// The rules that name the members.
    pub rules: Arc<Rules>,
    /// The head after which this instance orders segments.
    pub base: Head,
    /// This member's index in the rules, from 0.
    pub own: usize,
    /// Its key.
    pub signer: Signer,
    /// Checks the others' signatures.
    pub verifier: Arc<dyn Verifier>,
    /// How long a batch may wait before the primary is replaced.
    pub view_timeout_ms: u64,
    /// Random, and new with every start.
    pub challenge: [u8; 32],
    /// The wall-clock time at which the replica's clock was 0. It is used only to date batches.
    pub started_ms: u64,
}

/// Who gets a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum To {
    /// All other members.
    All,
    /// One, by its place in the rules.
    Member(usize),
    /// Several, by their places in the rules.
    Members(BTreeSet<usize>),
}

impl To {
    /// Whether the member at this place gets the message, unless it is the sender.
    pub fn includes(&self, place: usize) -> bool {
        match self {
            Self::All => true,
            Self::Member(member) => *member == place,
            Self::Members(members) => members.contains(&place),
        }
    }
}

/// The actions that the host must carry out for a replica.
#[derive(Debug, Default)]
pub struct Output {
    /// Messages that promise nothing and may be sent immediately.
    pub at_once: Vec<(To, Message)>,
    /// Records that must be made durable atomically and in this order.
    pub records: Vec<Record>,
    /// Messages that may be sent only after these and all earlier records are durable.
    pub messages: Vec<(To, Message)>,
    /// Events to report once the records are durable.
    pub notices: Vec<Notice>,
}

/// An event for metrics or log output.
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
    /// A member has signed two conflicting votes. The evidence is written to the log.
    Equivocation(usize),
    /// This many requested bytes have arrived.
    Fetched(usize),
}

/// Why a view was left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The wait for a batch, or for the start of the view, timed out.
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
