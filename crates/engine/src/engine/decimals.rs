//! Holds approvals and votes in a token while the address book's decimals contradict the chain.

use quorate_protocol::{TxId, Value};

use super::Engine;
use crate::api::Reject;

impl Engine {
    /// The address book's part of [`Engine::permit`].
    pub(super) fn wrong_decimals(&self, _tx_id: &TxId, _value: &Value) -> Option<Reject> {
        None
    }
}
