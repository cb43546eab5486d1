//! Says how a decided ballot is settled on each kind of chain.
//!
//! Every chain takes the same three steps: t members approve the reservation with their decisions,
//! a node delivers it, and t members observe the result. Everything in which chains differ is a
//! method of [`Settlement`]. The methods match every variant by name, so the compiler lists what a
//! new kind of chain has to decide.

use prost::Message as _;

use crate::choice::Value;
use crate::evm::{Call, CallError, Safe};
use crate::ids::{ClusterId, TxId};
use crate::wire::{self, Reservation};

/// How a cluster's decided values take effect.
#[derive(Clone, Debug)]
pub enum Settlement {
    /// A transaction on the embedded ledger, which any node with the ledger's key can send.
    Ledger,
    /// A transaction of the Safe that the trustees own, which checks t approvals.
    Ethereum(Safe),
    /// There is no chain. The decision certificate is the product, and others act on it.
    Certificate,
}

impl Settlement {
    /// Where the cluster pays, as the end of a sentence such as "this cluster pays …".
    pub fn place(&self) -> &'static str {
        match self {
            Self::Ledger => "on the embedded ledger",
            Self::Ethereum(_) => "on Ethereum",
            Self::Certificate => "on no chain",
        }
    }

    /// Checks that a value can be paid.
    ///
    /// # Errors
    /// [`CallError`] if the chain cannot use the value.
    pub fn check(&self, value: &Value) -> Result<(), CallError> {
        match self {
            Self::Ledger | Self::Certificate => Ok(()),
            Self::Ethereum(safe) => safe.call(value).map(drop),
        }
    }

    /// Whether the tries of a request share one payment marker, so that the chain pays at most one
    /// of them. Otherwise only an abort proof allows another try.
    pub fn shares_markers(&self) -> bool {
        match self {
            Self::Ethereum(safe) => safe.template.is_none(),
            Self::Ledger | Self::Certificate => false,
        }
    }

    /// The value of a request's second or later try. Returns `None` if it would be too long.
    pub(crate) fn retried(&self, tx_id: &TxId, value: &Value) -> Option<Value> {
        if !self.shares_markers() {
            return Some(value.clone());
        }
        let mut call = Call::read(value).ok()?;
        call.again.get_or_insert_with(|| tx_id.clone());
        Value::data(&call.to_value()).ok()
    }

    /// A human-readable form of a value. A call is described by what it does.
    pub(crate) fn words(&self, value: &Value) -> String {
        let call = match self {
            Self::Ledger | Self::Certificate => None,
            Self::Ethereum(safe) => safe.call(value).ok(),
        };
        call.map_or_else(|| value.to_string(), |call| call.to_string())
    }

    /// The bytes that are reserved for a decided value.
    pub(crate) fn payload(
        &self,
        cluster_id: ClusterId,
        destination: &str,
        tx_id: &TxId,
        value: &Value,
    ) -> Vec<u8> {
        match self {
            Self::Ethereum(safe) => safe.payload(tx_id, value).unwrap_or_default(),
            Self::Ledger | Self::Certificate => wire::Payload {
                cluster_id: cluster_id.0.to_vec(),
                tx_id: tx_id.to_string(),
                destination: destination.to_owned(),
                value: Some(value.into()),
            }
            .encode_to_vec(),
        }
    }

    /// The message that a member's chain key signs together with its decision, if any.
    pub(crate) fn approval(&self, reservation: &Reservation) -> Option<Vec<u8>> {
        match self {
            Self::Ledger | Self::Certificate => None,
            Self::Ethereum(safe) => Some(safe.approval(reservation)),
        }
    }

    /// The message that a member's chain key signs to cancel a nonce, if the chain has
    /// cancellations.
    pub fn cancellation(&self, nonce: u64) -> Option<Vec<u8>> {
        match self {
            Self::Ledger | Self::Certificate => None,
            Self::Ethereum(safe) => Some(safe.message(&safe.cancellation(nonce))),
        }
    }

    /// The nonce that the acts which give a ballot up must name, or `None` if no act can give it
    /// up.
    pub(crate) fn nonce_to_give_up(&self, reservation: Option<&Reservation>) -> Option<u64> {
        match self {
            Self::Ledger => Some(0),
            Self::Ethereum(_) => Some(reservation.map_or(0, |reservation| reservation.nonce)),
            Self::Certificate => None,
        }
    }

    /// Whether the members own the paying account. A change of rules is then a transaction that
    /// hands the account to the new members, approvals of earlier members are void after it, and
    /// the owners can also cancel a nonce outside Quorate.
    pub fn has_owners(&self) -> bool {
        match self {
            Self::Ethereum(_) => true,
            Self::Ledger | Self::Certificate => false,
        }
    }

    /// Whether a ballot ends only when t members have observed its result on a chain. Otherwise
    /// its decision certificate confirms it.
    pub fn is_observed(&self) -> bool {
        match self {
            Self::Ledger | Self::Ethereum(_) => true,
            Self::Certificate => false,
        }
    }

    /// Whether a delivery is in a block as soon as the chain has accepted it. Nodes then deliver
    /// in turn, and look at the chain after a delivery. Otherwise every node hands the delivery to
    /// its own deliverer, which watches the chain and takes turns with the other deliverers.
    pub fn is_immediate(&self) -> bool {
        match self {
            Self::Ledger => true,
            Self::Ethereum(_) | Self::Certificate => false,
        }
    }
}
