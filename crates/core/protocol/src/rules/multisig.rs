//! Implements [`Settlement`] once for all chains that pay through attempts.
//!
//! On such a chain a decision carries no chain signature, and the account follows from the members.
//! A chain implements [`Multisig`], and wraps itself in [`Attempted`].

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use prost::Message as _;

use super::attempt::{AttemptRules, Cause, Draft, Exclusion, Item, Task, Work};
use super::settlement::{Approved, Delivery, Settlement, UnusableValue};
use super::{LEAST_NAMED_PROTOCOL, Rules, RulesError, within, wrong};
use crate::choice::Value;
use crate::ids::{RulesDigest, TxId};
use crate::payment::PaymentFormat;
use crate::wire::{ChainTarget, Payload, PayloadEncoding, Reservation};

/// What is left to say about a chain that pays through attempts. Each method is that of
/// [`Settlement`] with the same name.
pub trait Multisig: AttemptRules + Any + fmt::Debug + Send + Sync {
    /// Where the cluster pays.
    fn place(&self) -> &'static str;

    /// The lines of `quorate rules show`.
    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)>;

    /// How payments are written.
    fn payments(&self) -> Arc<dyn PaymentFormat>;

    /// Checks that a value can be paid.
    ///
    /// # Errors
    /// A human-readable reason.
    fn check(&self, value: &Value) -> Result<(), String>;

    /// What a value pays.
    fn words(&self, value: &Value) -> Option<String>;
}

/// The settlement of one epoch on a chain that pays through attempts.
#[derive(Debug)]
pub struct Attempted<T> {
    chain: T,
    account: String,
}

impl<T: Multisig> Attempted<T> {
    /// Wraps a chain.
    ///
    /// # Errors
    /// [`RulesError::Field`] for another encoding, and for the fields that no such chain uses.
    pub fn read(
        target: &ChainTarget,
        encoding: PayloadEncoding,
        chain: T,
    ) -> Result<Arc<dyn Settlement>, RulesError> {
        if target.encoding() != encoding {
            return wrong("chain.encoding", "is not supported on this chain");
        }
        for (field, found) in [
            ("chain.first_nonce", target.first_nonce),
            ("chain.call_gas", target.call_gas),
            ("chain.destination", target.destination.len() as u64),
            ("chain.function", target.function.len() as u64),
            ("chain.ledger_assets", target.ledger_assets.len() as u64),
        ] {
            within(field, found, 0, 0)?;
        }
        if chain.exclusion() != Exclusion::Anchor {
            within("chain.confirmations", target.confirmations.into(), 1, 1)?;
            if start_number(&target.start).is_none() {
                return wrong("chain.start", "must be EPOCH/NUMBER, such as 1/0");
            }
            if !target.handover_assets.is_sorted_by(|one, next| one < next) {
                return wrong("chain.handover_assets", "must ascend without repetition");
            }
        }
        let account = target.account.clone();
        Ok(Arc::new(Self { chain, account }))
    }

    /// The chain of these rules, or `None` if they name another one.
    pub fn of(rules: &Rules) -> Option<&T> {
        let own: &Self = (rules.settlement() as &dyn Any).downcast_ref()?;
        Some(&own.chain)
    }
}

/// The starting point of a genesis, on a chain without an anchor.
pub const FIRST_START: &str = "1/0";

/// The number in a starting point of the form `EPOCH/NUMBER`. The epoch only makes it unique.
pub fn start_number(start: &str) -> Option<u64> {
    let (epoch, number) = start.split_once('/')?;
    let epoch: u64 = epoch.parse().ok()?;
    let number: u64 = number.parse().ok()?;
    // Starting points are compared as text, so each must have only one spelling.
    if format!("{epoch}/{number}") != start {
        return None;
    }
    Some(number)
}

/// Whether the work comes from the replicated log. [`Work::unknown`] says nothing about any nonce.
pub fn has_read_log(work: &Work) -> bool {
    work.next_nonce.is_some()
}

/// What a simulation was made for. A payment and its cancellation share a nonce, but the result for
/// one says nothing about the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimulationKey {
    /// The nonce.
    pub nonce: u64,
    /// Whether the transaction cancels that nonce.
    pub cancels: bool,
}

impl SimulationKey {
    /// The key for a nonce's task.
    pub fn new(nonce: u64, task: Task) -> Self {
        Self {
            nonce,
            cancels: task == Task::Cancel,
        }
    }
}

/// What one nonce waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The kind of wait.
    pub cause: Cause,
    /// A human-readable sentence, with the remedy if there is one.
    pub detail: String,
}

impl Wait {
    /// A wait with its sentence.
    pub fn new(cause: Cause, detail: impl Into<String>) -> Self {
        Self {
            cause,
            detail: detail.into(),
        }
    }
}

/// What a reserved payload asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// A payment.
    Pay {
        /// The id of its ballot.
        tx_id: TxId,
        /// The decided value.
        value: Value,
    },
    /// A handover.
    HandOver {
        /// The next epoch's account.
        to: String,
        /// What moves there.
        assets: Vec<String>,
    },
}

impl Order {
    /// Reads the payload of a reservation.
    pub fn read(payload: &[u8]) -> Option<Self> {
        let payload = Payload::decode(payload).ok()?;
        // A handover has no id. Its destination lists the next account and then the assets.
        if payload.tx_id.is_empty() {
            let mut words = payload.destination.split(' ').map(str::to_owned);
            let to = words.next()?;
            return Some(Self::HandOver {
                to,
                assets: words.collect(),
            });
        }
        Some(Self::Pay {
            tx_id: TxId::new(&payload.tx_id).ok()?,
            value: payload.value.as_ref()?.try_into().ok()?,
        })
    }
}

/// Reads a draft on a chain whose attempts cover one nonce, and returns its item and its parameters.
///
/// # Errors
/// A human-readable reason.
pub fn read_single<'a, P: prost::Message + Default>(
    draft: &Draft,
    work: &'a Work,
) -> Result<(&'a Item, P), String> {
    let why = "an attempt must cover one nonce, and have canonical parameters";
    let item = work.items.get(&draft.nonces.start).ok_or(why)?;
    let parameters = P::decode(&*draft.parameters).map_err(|_| why)?;
    // Decoding skips unknown fields, so only encoding again shows that all bytes were understood.
    if draft.nonces.clone().count() != 1 || parameters.encode_to_vec() != draft.parameters {
        return Err(why.into());
    }
    Ok((item, parameters))
}

/// Reads a value that consists of a message's canonical bytes.
pub fn read_value<M: prost::Message + Default>(value: &Value) -> Option<M> {
    let Value::Data(bytes) = value else {
        return None;
    };
    let message = M::decode(&bytes[..]).ok();
    message.filter(|message| message.encode_to_vec() == bytes[..])
}

fn payload(rules: &Rules, tx_id: &str, destination: String, value: &Value) -> Vec<u8> {
    let payload = Payload {
        cluster_id: rules.cluster_id().0.to_vec(),
        tx_id: tx_id.into(),
        destination,
        value: Some(value.into()),
    };
    payload.encode_to_vec()
}

impl<T: Multisig> Settlement for Attempted<T> {
    fn implied_protocol(&self) -> u32 {
        LEAST_NAMED_PROTOCOL
    }

    fn place(&self) -> &'static str {
        self.chain.place()
    }

    fn account(&self) -> Option<String> {
        Some(self.account.clone())
    }

    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)> {
        self.chain.summary(rules)
    }

    fn payments(&self) -> Option<Arc<dyn PaymentFormat>> {
        Some(self.chain.payments())
    }

    fn check(&self, value: &Value) -> Result<(), UnusableValue> {
        self.chain.check(value).map_err(UnusableValue)
    }

    fn shares_markers(&self) -> bool {
        false
    }

    fn retried(&self, _: &TxId, value: &Value) -> Option<Value> {
        Some(value.clone())
    }

    fn words(&self, value: &Value) -> Option<String> {
        self.chain.words(value)
    }

    fn describe_plain(&self, value: &Value) -> String {
        value.to_string()
    }

    fn payload(&self, rules: &Rules, tx_id: &TxId, value: &Value) -> Vec<u8> {
        payload(rules, tx_id.as_str(), String::new(), value)
    }

    fn approval(&self, _: &Reservation) -> Option<Vec<u8>> {
        None
    }

    fn cancellation(&self, _: u64) -> Option<Vec<u8>> {
        None
    }

    fn nonce_to_give_up(&self, reservation: Option<&Reservation>) -> Option<u64> {
        Some(reservation?.nonce)
    }

    fn delivery(&self, _: &Rules, _: &Reservation, _: Approved<'_>) -> Option<Delivery> {
        None
    }

    fn has_owners(&self) -> bool {
        true
    }

    fn handover(&self, next: &Rules) -> Option<Vec<u8>> {
        let old = next.previous()?.chain();
        let new = next.chain();
        let moves = match self.chain.exclusion() {
            Exclusion::Anchor => {
                old.account != new.account && !new.start.is_empty() && old.start == new.start
            }
            Exclusion::Sequence | Exclusion::Marker => !new.handover_assets.is_empty(),
        };
        let words = [std::slice::from_ref(&new.account), &new.handover_assets].concat();
        if !moves {
            return None;
        }
        let digest = Value::Data(Box::new(next.digest().0));
        Some(payload(next, "", words.join(" "), &digest))
    }

    fn check_handover(
        &self,
        _: u64,
        digest: &RulesDigest,
        reservation: Option<&Reservation>,
    ) -> Result<(), &'static str> {
        // Only the document says whether there is a handover, and to which address.
        let names_rules = |reservation: &Reservation| {
            reservation.account == self.account && reservation.payload.ends_with(&digest.0)
        };
        match reservation.is_none_or(names_rules) {
            true => Ok(()),
            false => Err("the handover is not for this account and these rules"),
        }
    }

    fn is_observed(&self) -> bool {
        true
    }

    fn is_immediate(&self) -> bool {
        false
    }

    fn batches(&self) -> Option<&dyn super::batches::BatchRules> {
        None
    }

    fn attempts(&self) -> Option<&dyn AttemptRules> {
        Some(&self.chain)
    }
}
