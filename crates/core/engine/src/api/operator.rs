//! The actions that an operator can take through their own node.

use quorate_protocol::state::StoreKind;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{Paused, PolicyRuling, SignedStatement, Stop};
use quorate_protocol::{NodeId, RulesDigest, TxId};

use super::policy::Caller;

/// The most bytes that a direct message may have.
pub const MAX_MESSAGE: usize = 64 * 1024;

/// An act of this node's operator.
#[derive(Clone, Debug, PartialEq)]
pub enum OperatorAct {
    /// Ask to move the replicated log to another store.
    Move {
        /// Which.
        store: StoreKind,
    },
    /// Refuse a trustee's node from now on, and accuse it.
    Ban {
        /// Whom.
        node_id: NodeId,
    },
    /// Sign this trustee's request to lift a ban.
    Unban {
        /// Whose.
        node_id: NodeId,
        /// Digests of the ban proofs that are pardoned; empty for that of the ban in
        /// force.
        pardoned: Vec<[u8; 32]>,
        /// Acts that other trustees signed and that the operator brought here manually.
        acts: Vec<SignedStatement>,
    },
    /// Keep acts that other trustees signed to lift a ban. This trustee signs nothing.
    KeepUnbans {
        /// The signed acts. Their signatures are checked.
        acts: Vec<SignedStatement>,
    },
    /// Sign this trustee's request to give up a submission.
    GiveUp {
        /// Which.
        tx_id: TxId,
    },
    /// Give an id up at any stage. Before its nonce, t trustees end it for good in this way.
    GiveUpForGood {
        /// The id under which users know the payment.
        tx_id: TxId,
    },
    /// End this trustee's give-up of a payment, unless t trustees have given it up.
    OverruleGiveUp {
        /// Which.
        tx_id: TxId,
    },
    /// Give a submission up, and choose what becomes of [related payments](crate::Engine::related).
    ResolveRelated {
        /// The submission.
        tx_id: TxId,
        /// The payments to give up too.
        give_up: Vec<TxId>,
        /// The related payments that this node may send and replace during its pause.
        let_pay: Vec<TxId>,
    },
    /// Let one proposed change of the rules through the current pause.
    LetThrough {
        /// The digest of the proposed rules.
        digest: RulesDigest,
        /// The [payments before it](crate::Engine::payments_before_change) that may be paid.
        let_pay: Vec<TxId>,
    },
    /// Put rules for the next epoch up for a vote.
    Propose {
        /// Their document.
        document: Vec<u8>,
    },
    /// Make a request, or answer one, for a client. The engine sets the counter.
    Request(RequestBody, Caller),
    /// Decline or withdraw from a request that this node does not know as open, because it has just
    /// ended or has not arrived yet.
    StopUnseen {
        /// The request's id.
        tx_id: TxId,
        /// The request's digest.
        digest: [u8; 32],
        /// The caller, the act and the reason. The engine sets the id.
        stop: Stop,
    },
    /// Let the policy judge a request from before a loss of the journal as usual. This ends no stop.
    ContinueAfterLoss {
        /// The request's id.
        tx_id: TxId,
        /// The request's digest.
        digest: [u8; 32],
    },
    /// Write bytes to the replicated log that have no effect on its state. Every node that reads them
    /// reports them as [`Effect::Note`](crate::Effect::Note). A restart can lose an unwritten note.
    Note(Vec<u8>),
    /// Pause the trustee, or resume with `None`.
    Pause(Option<Paused>),
    /// Hand a message to another trustee's node.
    Send {
        /// Whose node.
        node_id: NodeId,
        /// 1 to [`MAX_MESSAGE`] bytes.
        data: Vec<u8>,
    },
}

/// What has become of an act that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// The engine carries it out.
    Done,
    /// A client's approval is stored, but the trustee does not approve yet, for this reason.
    Held(Box<PolicyRuling>),
}
