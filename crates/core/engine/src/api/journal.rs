//! The records of the journal, which is a node's own durable storage.

use quorate_protocol::wire::{BallotState, Paused, SignedStatement};
use quorate_protocol::{Choice, Domain, NodeId, TxId};

use super::{Consents, IdDeclines, Loss, Stopwatch, Veto};

/// A journal entry. Each kind has one slot per key; a later one replaces the
/// earlier.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// The boot generation in use, and the last one that the log acknowledged.
    /// One slot.
    Generation {
        /// In use.
        generation: u64,
        /// Acknowledged by the log; 0 for none. A value above `generation` marks the journal as
        /// old, so that the next start begins with a quarantine.
        acknowledged: u64,
    },
    /// The sign guard: a vote that is about to be signed, or that was adopted from the log. There
    /// is one slot per transaction. It is never overwritten with another choice and never pruned.
    Guard {
        /// The transaction.
        tx_id: TxId,
        /// The choice.
        choice: Choice,
        /// The statement's canonical bytes.
        statement: Vec<u8>,
    },
    /// The decision or abort that is about to be signed: never both for one
    /// transaction. One slot per transaction.
    Outcome {
        /// The transaction.
        tx_id: TxId,
        /// [`Domain::Decision`] or [`Domain::Abort`].
        domain: Domain,
        /// The statement's canonical bytes.
        statement: Vec<u8>,
    },
    /// The node is about to sign that a ballot has lost its last nonce, and must then never sign a
    /// decision for another nonce. There is one permanent slot per transaction.
    LastNonce {
        /// The transaction.
        tx_id: TxId,
        /// The nonce.
        nonce: u64,
    },
    /// The final state of a ballot. There is one permanent slot per transaction.
    Final {
        /// The transaction.
        tx_id: TxId,
        /// The state.
        state: BallotState,
    },
    /// The request that this trustee approves. There is one slot per transaction.
    Approval {
        /// The transaction.
        tx_id: TxId,
        /// The approval. `None` empties the slot.
        approval: Option<Approval>,
    },
    /// What this trustee's clients have said about requests. There is one slot per transaction.
    Consents {
        /// The transaction.
        tx_id: TxId,
        /// The record. `None` empties the slot.
        consents: Option<Consents>,
    },
    /// A person's veto whose request has ended. There is one slot per digest, which is never pruned.
    Veto {
        /// The digest of the request, which covers its id and its value.
        digest: Vec<u8>,
        /// The veto. `None` empties the slot.
        veto: Option<Veto>,
    },
    /// A request has ended unpaid. There is one slot per digest, which is never pruned.
    Ended {
        /// The digest of the request.
        digest: Vec<u8>,
        /// How many losses had been marked. After a further one, the same request needs a person.
        marks: u64,
    },
    /// The last loss of the journal. There is one slot.
    Loss(Loss),
    /// The boot generation in use during a quarantine, which tells a restart from another loss.
    /// There is one slot, which `None` empties. A backup must leave it out.
    Quarantine(Option<u64>),
    /// The time by which delays are measured. There is one slot.
    Stopwatch(Stopwatch),
    /// The operator's wish to give a payment up. There is one slot per transaction.
    GiveUp {
        /// The transaction.
        tx_id: TxId,
        /// False empties the slot.
        stands: bool,
    },
    /// The operator's wish to end an id for good, which is published before the id has a nonce. It
    /// stands beside a [`Record::GiveUp`]. There is one slot per transaction.
    GiveUpForGood {
        /// The transaction.
        tx_id: TxId,
        /// False empties the slot.
        stands: bool,
    },
    /// The node is about to promise that it decides no try of an id. There is one permanent slot per
    /// id.
    Promise {
        /// The id.
        tx_id: TxId,
    },
    /// A request was DECLINED when it ended, or when the members or the threshold changed. There is
    /// one slot per digest, which is never pruned.
    Declined {
        /// The digest of the request.
        digest: Vec<u8>,
        /// The revision of the log at which that last happened.
        revision: u64,
    },
    /// The declines of this trustee's clients under an id. There is one slot per id.
    IdDeclines {
        /// The id.
        tx_id: TxId,
        /// The declines. An empty list empties the slot.
        declines: IdDeclines,
    },
    /// The trustee's pause. There is one slot, which `None` empties.
    Pause(Option<Paused>),
    /// When this node learned of a payment under a rolling limit, if the replicated log dates that
    /// payment much earlier. There is one slot per nonce.
    Learned {
        /// The payment's nonce.
        nonce: u64,
        /// Milliseconds since the Unix epoch. `None` empties the slot.
        time_ms: Option<u64>,
    },
    /// What replacements have added to a transaction's fee. There is one slot per key.
    Surcharge {
        /// The first nonce and the parent of the attempts.
        key: Vec<u8>,
        /// `None` empties the slot.
        surcharge: Option<Surcharge>,
    },
    /// The address that a member has signed. There is one slot per member.
    Address {
        /// The member.
        node_id: NodeId,
        /// An `AddressStatement`.
        signed: SignedStatement,
    },
    /// A segment of the log. One slot per number, for good.
    Segment {
        /// Its number.
        number: u64,
        /// The digest of the log before it.
        previous: [u8; 32],
        /// When this node read it: milliseconds since the Unix epoch.
        time_ms: u64,
        /// Its bytes.
        segment: Vec<u8>,
    },
}

/// What counts towards the tenth of the daily ceiling that small fees may use. The journal stores it
/// in protobuf's encoding.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Surcharge {
    /// The first nonce of the attempts.
    #[prost(uint64, tag = "1")]
    pub(crate) nonce: u64,
    /// Their parent, or nothing.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) parent: Vec<u8>,
    /// By how much the dearest of them exceeds the cheapest complete one.
    #[prost(uint64, tag = "3")]
    pub(crate) amount: u64,
    /// The time of the latest of them, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub(crate) time_ms: u64,
}

/// This trustee's own record of an approval. A node votes only if this record and the replicated
/// log agree, so that neither a forked log nor an old disk can revive a withdrawn approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Approval {
    /// The digest of the request.
    pub digest: [u8; 32],
    /// When the request expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// The counter of the signed approval.
    pub counter: u64,
}

/// The only choice that this trustee may sign for a transaction. See [`Record::Guard`].
#[derive(Clone, Debug, PartialEq)]
pub struct GuardedVote {
    /// The choice.
    pub choice: Choice,
    /// The statement's canonical bytes.
    pub statement: Vec<u8>,
}

/// The decision or abort that this node may have signed. See [`Record::Outcome`].
#[derive(Clone, Debug, PartialEq)]
pub struct GuardedOutcome {
    /// [`Domain::Decision`] or [`Domain::Abort`].
    pub domain: Domain,
    /// The statement's canonical bytes.
    pub statement: Vec<u8>,
}

/// What the journal holds about one transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JournalEntry {
    /// From [`Record::Guard`].
    pub guard: Option<GuardedVote>,
    /// From [`Record::Outcome`].
    pub outcome: Option<GuardedOutcome>,
    /// From [`Record::LastNonce`].
    pub last_nonce: Option<u64>,
    /// Whether there is a [`Record::Promise`] for the id of which this transaction is a try.
    pub has_promised: bool,
    /// The final state.
    pub ended: Option<BallotState>,
}

/// The journal data that an engine needs at its start, apart from the records of transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durable {
    /// From [`Record::Generation`]; 0 when there is no journal.
    pub generation: u64,
    /// From [`Record::Generation`].
    pub acknowledged: u64,
}
