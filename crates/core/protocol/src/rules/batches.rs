//! Defines batches: several calls that the account makes in order, and all or none of them.
//!
//! A batch can be far larger than a value or a signed statement. Its value and its reservation
//! therefore hold hashes, and the calls travel once with the request and once in the certificate.

use super::Rules;
use super::settlement::UnusableValue;
use crate::choice::Value;
use crate::ids::TxId;
use crate::payment::{Action, Movement};
use crate::wire::{Attachment, Reservation};

/// The calls in an attachment. They are empty unless it belongs to a batch.
pub fn calls_of(attachment: Option<&Attachment>) -> &[u8] {
    attachment.map_or(&[], |attached| &attached.calls)
}

/// What a chain with batches decides. `calls` are the bytes of `Attachment.calls`.
pub trait BatchRules: Sync {
    /// The value for a batch with this much gas.
    ///
    /// # Errors
    /// [`UnusableValue`] if a batch cannot have that gas.
    fn value(&self, calls: &[u8], gas: u64) -> Result<Value, UnusableValue>;

    /// Whether a value is a batch.
    fn is_batch(&self, value: &Value) -> bool;

    /// Whether a reservation has the form that it has for a batch.
    fn is_reserved_in(&self, reservation: &Reservation) -> bool;

    /// Checks that the value names these calls, and that the account may make each of them.
    ///
    /// # Errors
    /// [`UnusableValue`], which names the first call that is wrong.
    fn check(&self, value: &Value, calls: &[u8]) -> Result<(), UnusableValue>;

    /// The bytes that are reserved for a batch that has passed [`Self::check`].
    fn payload(&self, tx_id: &TxId, value: &Value, calls: &[u8]) -> Vec<u8>;
}

impl Rules {
    /// The chain's rules for batches, if this value is one.
    pub fn batch_rules(&self, value: &Value) -> Option<&dyn BatchRules> {
        self.settlement
            .batches()
            .filter(|batches| batches.is_batch(value))
    }

    /// Checks that a batch comes with its valid calls, and that any other value comes with none.
    ///
    /// # Errors
    /// [`UnusableValue`].
    pub fn check_calls(&self, value: &Value, calls: &[u8]) -> Result<(), UnusableValue> {
        match self.batch_rules(value) {
            Some(batches) => batches.check(value, calls),
            None if calls.is_empty() => Ok(()),
            None => Err(UnusableValue(
                "the value comes with calls, but is not a batch".into(),
            )),
        }
    }

    /// [`Self::payload`] for a value that may be a batch of these calls.
    pub fn payload_with(&self, tx_id: &TxId, value: &Value, calls: &[u8]) -> Vec<u8> {
        match self.batch_rules(value) {
            Some(batches) => batches.payload(tx_id, value, calls),
            None => self.payload(tx_id, value),
        }
    }

    /// Completes the action of a batch with the calls that are attached to its value.
    pub fn add_calls(&self, action: &mut Action, attachment: Option<&Attachment>) {
        if let Some((batch, format)) = action.batch.as_mut().zip(self.settlement.payments()) {
            batch.calls = format.decode_calls(calls_of(attachment));
        }
    }

    /// What an action takes from the account, whether it is a payment, a contract call or a batch.
    pub fn movements(&self, action: &Action) -> Vec<Movement> {
        let chain = &self.settlement;
        let mut all = Vec::new();
        for (number, part) in (1..).zip(action.parts()) {
            let call = if action.batch.is_some() {
                Some(number)
            } else {
                None
            };
            let plain = part.transfer();
            let is_plain = plain.is_some();
            let others = || Some(chain.payments()?.debits(part, chain.account().as_deref()));
            let debits = plain
                .map(|transfer| vec![transfer])
                .or_else(others)
                .unwrap_or_default();
            all.extend(debits.into_iter().map(|transfer| Movement {
                call,
                transfer,
                is_plain,
            }));
        }
        all
    }

    /// [`Self::payment`] with the calls of a batch.
    pub fn payment_with(&self, value: &Value, attachment: Option<&Attachment>) -> Option<Action> {
        let mut action = self.payment(value)?;
        self.add_calls(&mut action, attachment);
        Some(action)
    }
}
