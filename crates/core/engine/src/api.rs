//! The inputs and outputs of an engine. The driver, which is the node or the simulator, feeds it
//! [`Event`]s and carries out its [`Effect`]s in order. An [`Effect::Persist`] must be durable
//! before any later effect is carried out.

use std::collections::BTreeMap;

use quorate_protocol::segment::Head;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::{self, BoardEntry, Frame, SignedStatement};
use quorate_protocol::{Address, Domain, NodeId, RulesDigest, TxId};

mod clients;
mod clocks;
mod destination;
mod journal;
mod losses;
mod operator;
mod policy;
mod stops;
mod stores;
mod tokens;

pub use clients::{Answer, Handed, Reject, Submit, Wait};
pub use clocks::{ClockOff, ClockReadings, ClockVerdict, Stopwatch};
pub use destination::{Destination, Verification};
pub use journal::{
    Approval, Durable, GuardedOutcome, GuardedVote, JournalEntry, Record, Surcharge,
};
pub use losses::Loss;
pub use operator::{Accepted, MAX_MESSAGE, OperatorAct};
pub(crate) use policy::{Approver, Consent, is_program};
pub use policy::{
    Caller, Consents, Funding, LoadedPolicy, PolicyRecords, RequestApprovers, RequestMaker, Ruled,
    ScreenedRequest, Screening, Staff, Trust,
};
pub use quorate_protocol::settlement::Delivery;
pub(crate) use stops::KeptStop;
pub use stops::{IdDecline, IdDeclines, NODE_WITHDRAWAL, Veto};
pub use stores::{ChainAnswer, ChainAsk, Conclusion, LookHint, Sighting, Written};
pub use tokens::{AmountFunction, HeldToken};

/// The two clocks, read by the driver with each event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since the Unix epoch; may jump.
    pub wall_ms: u64,
    /// Milliseconds since some fixed moment of this process; never runs backwards.
    pub mono_ms: u64,
}

/// Identifies a request that an effect makes, so that its answer can be matched to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket {
    /// The boot generation that asked; answers to an earlier one are ignored.
    pub generation: u64,
    /// Counts the questions of this generation.
    pub number: u64,
}

/// Names a stream to a peer; the driver never gives the same number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// Names a client's call. The driver never gives the same number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);
/// An input to the engine.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The time returned by [`crate::Engine::next_wake`] has come.
    Tick,
    /// A client submits.
    Submit {
        /// Names the request.
        request: CallId,
        /// What it asks.
        submit: Submit,
    },
    /// The deadline of a vote's call is near. If the vote still waits for its turn, it is turned away.
    DeadlineNear {
        /// Names the request.
        request: CallId,
    },
    /// The client went away or its deadline passed; no answer is wanted any more.
    Abandon {
        /// Names the request.
        request: CallId,
    },
    /// This node's operator acts; answered by [`Effect::Operated`].
    Operate {
        /// Names the request.
        request: CallId,
        /// What is done.
        act: OperatorAct,
    },
    /// The node has read a peer's clock. These are all its readings.
    Clocks(ClockReadings),
    /// The health checks have found whether this node can sign. The engine only tells its peers.
    Ability(quorate_protocol::wire::Ability),
    /// The trustee's policy or address book has changed.
    LoadedPolicy(LoadedPolicy),
    /// The CAs of the trustee's clients, or their revocation lists, have been read again.
    Trust(Trust),
    /// The numbers of the active passkeys of the trustee's people have changed.
    Passkeys(std::collections::BTreeSet<u64>),
    /// The result of [`crate::Demands::allot`], by the id of each try.
    Funding(BTreeMap<TxId, Funding>),
    /// The node has checked one of [`crate::Engine::destinations`] on the chain.
    Destination(Destination, Verification),
    /// The node has tried proposed rules on its present state.
    RulesTried {
        /// The digest of the rules.
        digest: RulesDigest,
        /// The consequences that no operator has accepted, if there are any.
        objection: Option<String>,
        /// The digests of the stopped requests whose payment an operator has accepted.
        released: std::collections::BTreeSet<[u8; 32]>,
    },
    /// The node has assessed these requests. See [`crate::Engine::unscreened`].
    Screened(Vec<ScreenedRequest>),
    /// A stream to a peer was opened. Mutual TLS has authenticated the peer's node id.
    StreamUp {
        /// Names the stream.
        stream: StreamId,
        /// The node id in the other end's certificate.
        peer: NodeId,
        /// BLAKE3-256 of this end's certificate.
        own_certificate: [u8; 32],
        /// BLAKE3-256 of the other end's certificate.
        peer_certificate: [u8; 32],
        /// 32 fresh random bytes to challenge the other end with.
        challenge: [u8; 32],
    },
    /// A frame came in.
    Frame {
        /// On which stream.
        stream: StreamId,
        /// The frame.
        frame: Frame,
    },
    /// A peer sent bytes that are not a valid frame, or a frame that is too large.
    BadFrame {
        /// On which stream.
        stream: StreamId,
        /// BLAKE3-256 of the bytes, as far as they were read.
        subject_digest: [u8; 32],
        /// What is wrong with them.
        why: String,
    },
    /// The stream ended.
    StreamDown {
        /// Names the stream.
        stream: StreamId,
    },
    /// The stream's queue is full: frames sent from now on are lost until
    /// [`Event::Drained`].
    QueueFull {
        /// Names the stream.
        stream: StreamId,
    },
    /// The stream's queue has room again.
    Drained {
        /// Names the stream.
        stream: StreamId,
    },
    /// Answer to [`Effect::Sign`].
    Signed {
        /// Names the question.
        ticket: Ticket,
        /// The signed statement, or why there is none.
        result: Result<SignedStatement, String>,
    },
    /// The log that this node has stored, in order: first the entries from earlier versions, then
    /// segments. [`Event::Start`] follows the last of these events. The engine may read only some
    /// of the segments, as with [`Event::Segments`].
    Kept {
        /// Entries that this node has applied. They come from the store if no other copy exists.
        entries: Vec<BoardEntry>,
        /// Segments.
        segments: Vec<Vec<u8>>,
    },
    /// The whole stored log has been fed, and the engine can start.
    Start,
    /// The next segments of the log, in order. The engine may read only some of them, so the caller
    /// continues after [`Engine::position`](crate::Engine::position).
    Segments {
        /// The first one's number.
        from: u64,
        /// Their bytes.
        segments: Vec<Vec<u8>>,
    },
    /// The primary of PBFT as this node's replica knows it, or `None` with any other store. It
    /// affects only how fast the log is written.
    Primary(Option<NodeId>),
    /// Answer to [`Effect::Write`].
    Written {
        /// Names the question.
        ticket: Ticket,
        /// What became of the batch, or why the store could not be asked.
        result: Result<Written, String>,
    },
    /// Answer to [`Effect::ReadHead`]: a linearizable read of the log's head.
    Head {
        /// Names the question.
        ticket: Ticket,
        /// The number of the store's last segment.
        result: Result<u64, String>,
    },
    /// Answer to [`Effect::Lookup`].
    Found {
        /// Names the question.
        ticket: Ticket,
        /// What the journal holds.
        entry: JournalEntry,
    },
    /// Answer to [`Effect::Chain`].
    Chain {
        /// Names the question.
        ticket: Ticket,
        /// The answer.
        answer: ChainAnswer,
    },
}

/// A condition that an operator must be told about.
#[derive(Clone, Debug, PartialEq)]
pub enum Alert {
    /// A trustee misbehaved. The details are in the replicated log or at this node.
    Misbehaviour {
        /// The trustee.
        node_id: NodeId,
        /// The kind of misbehaviour.
        kind: wire::ViolationType,
        /// A human-readable description.
        detail: String,
    },
    /// The store contains a segment that has no effect, or other data that no node would write.
    StoreTampering {
        /// A human-readable description.
        detail: String,
    },
    /// The store is older than the log that this node has seen. The node restores the missing
    /// segments.
    StoreRollback {
        /// A human-readable description.
        detail: String,
    },
    /// Another process started later with this trustee's keys, so this process has stopped signing.
    NewerSelf {
        /// The other's boot generation.
        generation: u64,
    },
    /// This node's journal was lost or is out of date. The node signs no votes or outcomes until
    /// this wall-clock time.
    Quarantine {
        /// Milliseconds since the Unix epoch.
        until_ms: u64,
    },
    /// Somebody else's transaction took a reserved nonce.
    NonceTaken {
        /// The transaction.
        tx_id: TxId,
        /// The nonce.
        nonce: u64,
    },
    /// A submission failed, or a confirmed one was undone by the chain.
    Submission {
        /// The transaction.
        tx_id: TxId,
        /// A human-readable description.
        detail: String,
    },
    /// A peer has no protocol version in common with this node, so the two cannot connect.
    NoCommonVersion {
        /// The peer.
        node_id: NodeId,
        /// A human-readable description.
        detail: String,
    },
    /// Two clocks are further apart than the skew.
    Clock {
        /// A human-readable description.
        detail: String,
    },
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Make durable before anything that follows.
    Persist(Record),
    /// Look a transaction up in the journal; answered by [`Event::Found`].
    Lookup {
        /// Names the question.
        ticket: Ticket,
        /// The transaction.
        tx_id: TxId,
    },
    /// Sign; answered by [`Event::Signed`].
    Sign {
        /// Names the question.
        ticket: Ticket,
        /// By which key.
        key: KeyRole,
        /// In which domain.
        domain: Domain,
        /// The statement's bytes.
        statement: Vec<u8>,
        /// The message whose Keccak-256 the chain key must also sign, if the statement carries an
        /// approval.
        approves: Option<Vec<u8>>,
    },
    /// Append a batch after the log's head. Answered by [`Event::Written`].
    Write {
        /// Names the question.
        ticket: Ticket,
        /// The head that the batch must follow.
        head: Head,
        /// The batch.
        batch: wire::LogBatch,
        /// Its time: milliseconds since the Unix epoch.
        time_ms: u64,
    },
    /// Restore this node's segments to the store, which has lost them or has different ones.
    PutBack {
        /// t members hold the same log up to this segment. Different segments up to here are
        /// overwritten.
        held: u64,
    },
    /// t other members hold a different log. Discard all segments after this one, and restart.
    Leave {
        /// The last segment that stays.
        after: u64,
    },
    /// Read the log's head linearizably; answered by [`Event::Head`].
    ReadHead {
        /// Names the question.
        ticket: Ticket,
    },
    /// Ask the chain; answered by [`Event::Chain`].
    Chain {
        /// Names the question.
        ticket: Ticket,
        /// The question.
        ask: ChainAsk,
    },
    /// Send a frame.
    Send {
        /// On which stream.
        stream: StreamId,
        /// The frame.
        frame: Frame,
    },
    /// Send a goodbye if there is one, then close the stream.
    Close {
        /// Names the stream.
        stream: StreamId,
        /// Why.
        goodbye: wire::Goodbye,
    },
    /// From now on accept (or refuse) connections of this node and dial it (or not).
    Admit {
        /// The node.
        node_id: NodeId,
        /// Whether connections with the node are allowed.
        welcome: bool,
    },
    /// Use this address for the member from now on, instead of any that was learned before.
    Reach {
        /// The member.
        node_id: NodeId,
        /// Where.
        address: Address,
    },
    /// Answer a client.
    Answer {
        /// Names the request.
        request: CallId,
        /// The answer.
        result: Box<Result<Answer, Reject>>,
    },
    /// Answer an operator. Success means that the act has begun, or that a direct message was
    /// acknowledged.
    Operated {
        /// Names the request.
        request: CallId,
        /// The answer.
        result: Result<Accepted, Reject>,
    },
    /// Show a direct message to watchers. The message is not stored.
    Message {
        /// Whose node sent it.
        from: NodeId,
        /// What it says.
        data: Vec<u8>,
    },
    /// A member has written a [note](OperatorAct::Note) to the replicated log. A start repeats the
    /// notes of the segments that it reads again.
    Note {
        /// The member that has signed the note's batch.
        from: NodeId,
        /// What it says.
        data: Vec<u8>,
    },
    /// Entries that this engine has derived from the replicated log and applied, for watchers and
    /// log output.
    Believed {
        /// The entries, in order.
        entries: Vec<BoardEntry>,
        /// True if the entries come from this node's own files at its start, so that an earlier
        /// run has reported them already.
        replayed: bool,
    },
    /// Send nothing more for any earlier [`ChainAsk::Deliver`], wherever it waits. The engine repeats
    /// the deliveries that it still wants.
    RecallSends,
    /// Record a result of the policy.
    Ruled(Box<Ruled>),
    /// Tell an operator.
    Alert(Alert),
}
