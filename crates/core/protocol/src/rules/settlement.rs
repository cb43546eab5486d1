//! Defines the pure part of a chain.
//!
//! Every chain takes the same three steps: t members approve the reservation with their decisions,
//! a node delivers it, and t members observe the result. Everything in which chains differ is a
//! method of [`ChainRules`] or [`Settlement`]. No method has a default, so the compiler lists what a
//! new chain has to decide.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use crate::chain_key::Curve;
use crate::choice::Value;
use crate::ids::{RulesDigest, TxId};
use crate::payment::PaymentFormat;
use crate::rules::attempt::AttemptRules;
use crate::rules::batches::BatchRules;
use crate::rules::{Rules, RulesError};
use crate::wire::{
    ChainKind, ChainTarget, DecisionProof, PayloadEncoding, Reservation, RulesDocument,
    SignedStatement,
};

/// The kinds of chain that a program knows. Rules that name any other kind are refused.
pub type Chains = &'static [&'static dyn ChainRules];

/// One kind of chain.
pub trait ChainRules: fmt::Debug + Sync {
    /// How a rules document names it.
    fn kind(&self) -> ChainKind;

    /// The curve of the chain key that every member must have. Without one, no member may have such
    /// a key.
    fn chain_keys(&self) -> Option<Curve>;

    /// Whether only the members' sign guards keep an id from being paid twice, so that any two
    /// groups of t members must overlap.
    fn needs_majority(&self) -> bool;

    /// Which of `chain.start` and the later fields of a [`ChainTarget`] may be set.
    fn own_fields(&self) -> &'static [&'static str];

    /// The most members that the paying account can have.
    fn most_members(&self) -> usize;

    /// Validates the chain's part of a rules document.
    ///
    /// # Errors
    /// [`RulesError::Field`], also for a field that belongs to another kind of chain.
    fn read(&self, target: &ChainTarget) -> Result<Arc<dyn Settlement>, RulesError>;

    /// The paying account, if it follows from the rest of the genesis. On a chain with attempts,
    /// it follows from the document of each epoch.
    fn derived_account(&self, genesis: &RulesDocument) -> Option<String>;

    /// Describes a payment or a call for a client that knows only its encoding. Returns `None` for
    /// any other value, and for the encodings of other chains.
    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String>;
}

/// Why a chain cannot use a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnusableValue(pub String);

/// The statements with which t members have approved a transaction.
#[derive(Clone, Copy, Debug)]
pub enum Approved<'a> {
    /// The decisions in this proof approve the reserved payload.
    Payment(&'a DecisionProof),
    /// Their operators' acts have given the ballot up.
    Cancellation(&'a [SignedStatement]),
}

/// How the decided values of one epoch take effect.
pub trait Settlement: Any + fmt::Debug + Send + Sync {
    /// The protocol version that the cluster starts with if its genesis names none. A chain that
    /// older nodes cannot read has no reason to start with their protocol.
    fn implied_protocol(&self) -> u32;

    /// Where the cluster pays, as the end of a sentence such as "this cluster pays …".
    fn place(&self) -> &'static str;

    /// The address of the paying account as wallets show it, if money can be sent to it.
    fn account(&self) -> Option<String>;

    /// The labelled lines with which `quorate rules show` describes the chain.
    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)>;

    /// How payments are written, if this cluster votes on payments. Limits, signals and reviews
    /// count only what this format decodes.
    fn payments(&self) -> Option<Arc<dyn PaymentFormat>>;

    /// Checks that a value can be paid.
    ///
    /// # Errors
    /// [`UnusableValue`].
    fn check(&self, value: &Value) -> Result<(), UnusableValue>;

    /// Whether the tries of a request share one payment marker, so that the chain pays at most one
    /// of them. Otherwise only an abort proof allows another try.
    fn shares_markers(&self) -> bool;

    /// The value of a request's second or later try. Returns `None` if it would be too long.
    fn retried(&self, tx_id: &TxId, value: &Value) -> Option<Value>;

    /// What a value does on the chain, or `None` if the chain only records it. This text is part of
    /// a ballot's stored reason, so it must not change between versions.
    fn words(&self, value: &Value) -> Option<String>;

    /// What a review shows for a value that is neither a payment nor a call.
    fn describe_plain(&self, value: &Value) -> String;

    /// The bytes that are reserved for a decided value that is not a batch.
    fn payload(&self, rules: &Rules, tx_id: &TxId, value: &Value) -> Vec<u8>;

    /// The message that a member's chain key signs together with its decision, if any.
    fn approval(&self, reservation: &Reservation) -> Option<Vec<u8>>;

    /// The message that a member's chain key signs to cancel a nonce, if the chain has
    /// cancellations.
    fn cancellation(&self, nonce: u64) -> Option<Vec<u8>>;

    /// The nonce that the acts which give a ballot up must name, or `None` if no act can give it
    /// up.
    fn nonce_to_give_up(&self, reservation: Option<&Reservation>) -> Option<u64>;

    /// Assembles what t members of `rules` have approved, if there is anything to send for it.
    fn delivery(
        &self,
        rules: &Rules,
        reservation: &Reservation,
        approved: Approved<'_>,
    ) -> Option<Delivery>;

    /// Whether the members own the paying account. A change of rules is then a transaction that
    /// hands the account to the new members, approvals of earlier members are void after it, and
    /// the owners can also cancel a nonce outside Quorate.
    fn has_owners(&self) -> bool;

    /// The payload that hands the account from the previous epoch's members to those of `next`, if
    /// that takes a transaction.
    fn handover(&self, next: &Rules) -> Option<Vec<u8>>;

    /// Checks the reservation of a change of rules, as far as the new document's digest allows.
    ///
    /// # Errors
    /// A human-readable reason.
    fn check_handover(
        &self,
        epoch: u64,
        digest: &RulesDigest,
        reservation: Option<&Reservation>,
    ) -> Result<(), &'static str>;

    /// Whether a ballot ends only when t members have observed its result on a chain. Otherwise
    /// its decision certificate confirms it.
    fn is_observed(&self) -> bool;

    /// Whether a delivery is in a block as soon as the chain has accepted it. Nodes then deliver
    /// in turn, and look at the chain after a delivery. Otherwise every node hands the delivery to
    /// its own deliverer, which watches the chain and takes turns with the other deliverers.
    fn is_immediate(&self) -> bool;

    /// How attempts are built, if a decision cannot carry the chain's signature. A ballot then
    /// never gets a second nonce.
    fn attempts(&self) -> Option<&dyn AttemptRules>;

    /// How several calls are made as one, if the account can do that.
    fn batches(&self) -> Option<&dyn BatchRules>;
}

impl dyn Settlement {
    /// Whether operators can give a ballot up, so that a cancellation uses its nonce.
    pub fn has_cancellations(&self) -> bool {
        self.attempts().is_some() || self.cancellation(0).is_some()
    }

    /// Whether a decided value is the wanted one, or the value of a later try for it.
    pub fn does_the_same(&self, tx_id: &TxId, decided: &Value, wanted: &Value) -> bool {
        decided == wanted || self.retried(tx_id, wanted).as_ref() == Some(decided)
    }
}

/// An approved transaction of the paying account. Sending it more than once is harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The account's nonce.
    pub nonce: u64,
    /// What the account is called with. On the ledger this is the reserved payload.
    pub call: Vec<u8>,
    /// The signed gas. The sender measures what the call needs beside it.
    pub gas: u64,
    /// It changes the account's owners or its threshold.
    pub changes_owners: bool,
    /// It makes a batch of calls, so it may need much more gas and room than other deliveries.
    pub is_batch: bool,
}

/// The chain's transaction that carried one of the account's own transactions. Nobody signs
/// this: each node reads it from its endpoints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainTransaction {
    /// The account's own hash, which observations have as `tx_hash`.
    pub tx_hash: [u8; 32],
    /// The hash that block explorers know.
    pub chain_tx_hash: Vec<u8>,
    /// The height of its block.
    pub block_number: u64,
}

impl ChainTransaction {
    /// A transaction whose observed hash is the chain's own.
    pub fn direct(tx_hash: [u8; 32], block_number: u64) -> Self {
        let chain_tx_hash = tx_hash.into();
        Self {
            tx_hash,
            chain_tx_hash,
            block_number,
        }
    }
}
