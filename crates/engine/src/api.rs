//! What goes into an engine and what comes out of it. The driver (the node, or the
//! simulator) feeds [`Event`]s and carries out [`Effect`]s in the order given;
//! everything up to and including an [`Effect::Persist`] must be durable before any
//! effect after it is carried out.

use quorate_protocol::segment::Head;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::{self, BoardEntry, Frame, SignedStatement};
use quorate_protocol::{Address, Domain, NodeId, TxId};

mod clients;
mod journal;
mod operator;
mod stores;

pub use clients::{Answer, Handed, Reject, Submit, Wait};
pub use journal::{Durable, JournalEntry, Record};
pub use operator::{MAX_MESSAGE, OperatorAct};
pub use stores::{
    AuditAnswer, AuditAsk, ChainAnswer, ChainAsk, Delivery, LookHint, Prepared, SendOutcome,
    Sighting, Written,
};

/// The two clocks, read by the driver with each event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Milliseconds since the Unix epoch; may jump.
    pub wall_ms: u64,
    /// Milliseconds since some fixed moment of this process; never runs backwards.
    pub mono_ms: u64,
}

/// Names a question that an effect asks, so that its answer finds its way.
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

/// Names a client's request; the driver never gives the same number twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);
/// What happened.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// Time passed: the moment that [`crate::Engine::next_wake`] named has come.
    Tick,
    /// A client submits.
    Submit {
        /// Names the request.
        request: RequestId,
        /// What it asks.
        submit: Submit,
    },
    /// The client went away or its deadline passed; no answer is wanted any more.
    Abandon {
        /// Names the request.
        request: RequestId,
    },
    /// This node's operator acts; answered by [`Effect::Operated`].
    Operate {
        /// Names the request.
        request: RequestId,
        /// What is done.
        act: OperatorAct,
    },
    /// A stream to a node stands; mutual TLS says that it is this node's.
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
    /// Bytes came in that are no frame, or too many.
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
    /// What this node has kept, in order: first the entries of the log that earlier versions
    /// kept, then segments. [`Event::Start`] comes behind the last of it.
    Kept {
        /// Entries that this node has believed; from the store, if nothing else has them.
        entries: Vec<BoardEntry>,
        /// Segments.
        segments: Vec<Vec<u8>>,
    },
    /// All that was kept was fed: the engine goes on from there.
    Start,
    /// The next segments of the log, in order.
    Segments {
        /// The first one's number.
        from: u64,
        /// Their bytes.
        segments: Vec<Vec<u8>>,
    },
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
    /// Answer to [`Effect::Audit`].
    Audit {
        /// Names the question.
        ticket: Ticket,
        /// The answer.
        answer: AuditAnswer,
    },
}

/// Something an operator must hear of.
#[derive(Clone, Debug, PartialEq)]
pub enum Alert {
    /// A trustee was caught; the log or this node has the details.
    Misbehaviour {
        /// Whose.
        node_id: NodeId,
        /// Which.
        kind: wire::ViolationType,
        /// For people.
        detail: String,
    },
    /// A segment that has no effect, or something else in the store that no node writes.
    StoreTampering {
        /// For people.
        detail: String,
    },
    /// The store is older than what this node has seen, and gets that back.
    StoreRollback {
        /// For people.
        detail: String,
    },
    /// A process with this trustee's keys started after this one: this one signs
    /// nothing any more.
    NewerSelf {
        /// The other's boot generation.
        generation: u64,
    },
    /// This node's journal was lost or is old: it signs nothing until this wall
    /// time.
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
        /// For people.
        detail: String,
    },
    /// A peer speaks no version of the protocol that this node speaks: there is no
    /// stream with it.
    NoCommonVersion {
        /// The peer.
        node_id: NodeId,
        /// For people.
        detail: String,
    },
    /// Two clocks are further apart than the skew.
    Clock {
        /// For people.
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
        /// What the chain key signs the Keccak-256 of beside it, where it approves something.
        approves: Option<Vec<u8>>,
    },
    /// Put a batch behind the log's head; answered by [`Event::Written`].
    Write {
        /// Names the question.
        ticket: Ticket,
        /// The head that it is to stand behind.
        head: Head,
        /// The batch.
        batch: wire::LogBatch,
        /// Its time: milliseconds since the Unix epoch.
        time_ms: u64,
    },
    /// The store lacks segments that this node holds, or has others in their place: put them
    /// back.
    PutBack {
        /// Up to this number t members hold the same: what else stands there is written over.
        held: u64,
    },
    /// t others hold another log than this node: forget all segments after this one, and
    /// start again.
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
    /// Ask the audit store; answered by [`Event::Audit`].
    Audit {
        /// Names the question.
        ticket: Ticket,
        /// The question.
        ask: AuditAsk,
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
        /// Whether it is welcome.
        welcome: bool,
    },
    /// From now on this member is reached there; replaces what was learned before.
    Reach {
        /// The member.
        node_id: NodeId,
        /// Where.
        address: Address,
    },
    /// Answer a client.
    Answer {
        /// Names the request.
        request: RequestId,
        /// The answer.
        result: Box<Result<Answer, Reject>>,
    },
    /// Answer an operator: the act was begun (a message: it was acknowledged), or why
    /// not.
    Operated {
        /// Names the request.
        request: RequestId,
        /// The answer.
        result: Result<(), Reject>,
    },
    /// Show a direct message to whoever watches; it is kept nowhere.
    Message {
        /// Whose node sent it.
        from: NodeId,
        /// What it says.
        data: Vec<u8>,
    },
    /// Entries that this engine's own mirror of the log has derived and believes:
    /// for watchers and logs.
    Believed {
        /// The entries, in order.
        entries: Vec<BoardEntry>,
        /// True if the entries come from this node's own files at its start, so that an earlier
        /// run has reported them already.
        replayed: bool,
    },
    /// Tell an operator.
    Alert(Alert),
}
