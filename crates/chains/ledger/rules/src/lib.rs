//! The pure part of the development ledger. It also serves clusters without a chain, which reserve
//! the same payload but send it nowhere.
//!
//! This crate defines the chain's addresses, values and signed bytes. A signed byte or a stored
//! text must never change, because existing proofs and stores depend on them.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod payments;

use std::sync::Arc;

use prost::Message as _;
use quorate_protocol::attempt::AttemptRules;
use quorate_protocol::chain_key::Curve;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::{FIRST_PROTOCOL, LEAST_NAMED_PROTOCOL};
use quorate_protocol::rules::{MAX_MEMBERS, RulesError, within, wrong};
use quorate_protocol::settlement::{Approved, Delivery, UnusableValue};
use quorate_protocol::wire::{
    ChainKind, ChainTarget, Payload, PayloadEncoding, Reservation, RulesDocument,
};
use quorate_protocol::{ChainRules, Rules, RulesDigest, Settlement, TxId, Value};

pub use payments::{Assets, LEDGER_WITH_0X};

/// The two kinds of chain that need no network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LedgerRules {
    /// The embedded ledger, to which any node with the ledger's key can send a transaction.
    Ledger,
    /// There is no chain. The decision certificate is the product, and others act on it.
    NoChain,
}

impl ChainRules for LedgerRules {
    fn kind(&self) -> ChainKind {
        match self {
            Self::Ledger => ChainKind::Ledger,
            Self::NoChain => ChainKind::None,
        }
    }

    fn chain_keys(&self) -> Option<Curve> {
        None
    }

    fn needs_majority(&self) -> bool {
        false
    }

    fn own_fields(&self) -> &'static [&'static str] {
        &[]
    }

    fn most_members(&self) -> usize {
        MAX_MEMBERS
    }

    fn read(&self, chain: &ChainTarget) -> Result<Arc<dyn Settlement>, RulesError> {
        match chain.encoding() {
            PayloadEncoding::QuorateV1 => {}
            PayloadEncoding::Unspecified => {
                return wrong("chain.encoding", "unknown or unspecified");
            }
            _ => return wrong("chain.encoding", "is not supported on this chain"),
        }
        within("chain.call_gas", chain.call_gas, 0, 0)?;
        within("chain.function", chain.function.len() as u64, 0, 0)?;
        within("chain.chain_id", chain.chain_id.len() as u64, 1, 64)?;
        within("chain.account", chain.account.len() as u64, 1, 128)?;
        within("chain.destination", chain.destination.len() as u64, 0, 128)?;
        let is_sent = *self == Self::Ledger;
        let count = chain.ledger_assets.len() as u64;
        let (least, most, assets) = if is_sent { (1, 1000, 16) } else { (0, 0, 0) };
        within(
            "chain.confirmations",
            chain.confirmations.into(),
            least,
            most,
        )?;
        within("chain.ledger_assets", count, 0, assets)?;
        let assets = Assets::of(chain).checked()?;
        let payments = (count > 0).then(|| Arc::new(assets));
        Ok(Arc::new(Ledger { is_sent, payments }))
    }

    fn derived_account(&self, _: &RulesDocument) -> Option<String> {
        None
    }

    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String> {
        match encoding {
            PayloadEncoding::QuorateV1 => payments::words(value),
            _ => None,
        }
    }
}

#[derive(Debug)]
struct Ledger {
    /// It is false in a cluster without a chain.
    is_sent: bool,
    payments: Option<Arc<Assets>>,
}

impl Settlement for Ledger {
    fn implied_protocol(&self) -> u32 {
        match self.payments {
            Some(_) => LEAST_NAMED_PROTOCOL,
            None => FIRST_PROTOCOL,
        }
    }

    fn place(&self) -> &'static str {
        match self.is_sent {
            true => "on the embedded ledger",
            false => "on no chain",
        }
    }

    fn account(&self) -> Option<String> {
        None
    }

    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)> {
        let chain = rules.chain();
        let line = match self.is_sent {
            true => format!(
                "{}, account {}, first nonce {}, final at depth {}",
                chain.chain_id, chain.account, chain.first_nonce, chain.confirmations
            ),
            false => "none: a ballot is CONFIRMED when it has its certificate".into(),
        };
        let assets = self
            .payments
            .iter()
            .map(|payments| ("assets", payments.summary()));
        [("chain", line)].into_iter().chain(assets).collect()
    }

    fn payments(&self) -> Option<Arc<dyn PaymentFormat>> {
        Some(self.payments.clone()?)
    }

    fn check(&self, _: &Value) -> Result<(), UnusableValue> {
        Ok(())
    }

    fn shares_markers(&self) -> bool {
        false
    }

    fn retried(&self, _: &TxId, value: &Value) -> Option<Value> {
        Some(value.clone())
    }

    fn words(&self, value: &Value) -> Option<String> {
        self.payments.as_ref()?.decode(value)?;
        payments::words(value)
    }

    fn describe_plain(&self, value: &Value) -> String {
        value.to_string()
    }

    fn payload(&self, rules: &Rules, tx_id: &TxId, value: &Value) -> Vec<u8> {
        let payload = Payload {
            cluster_id: rules.cluster_id().0.to_vec(),
            tx_id: tx_id.to_string(),
            destination: rules.chain().destination.clone(),
            value: Some(value.into()),
        };
        payload.encode_to_vec()
    }

    fn approval(&self, _: &Reservation) -> Option<Vec<u8>> {
        None
    }

    fn cancellation(&self, _: u64) -> Option<Vec<u8>> {
        None
    }

    fn nonce_to_give_up(&self, _: Option<&Reservation>) -> Option<u64> {
        self.is_sent.then_some(0)
    }

    fn delivery(
        &self,
        _: &Rules,
        reservation: &Reservation,
        approved: Approved<'_>,
    ) -> Option<Delivery> {
        let is_approved = matches!(approved, Approved::Payment(_));
        (self.is_sent && is_approved).then(|| Delivery {
            nonce: reservation.nonce,
            call: reservation.payload.clone(),
            gas: 0,
            changes_owners: false,
            is_batch: false,
        })
    }

    fn has_owners(&self) -> bool {
        false
    }

    fn handover(&self, _: &Rules) -> Option<Vec<u8>> {
        None
    }

    fn check_handover(
        &self,
        _: u64,
        _: &RulesDigest,
        reservation: Option<&Reservation>,
    ) -> Result<(), &'static str> {
        match reservation {
            Some(_) => Err("a change of rules on the ledger needs no reservation"),
            None => Ok(()),
        }
    }

    fn is_observed(&self) -> bool {
        self.is_sent
    }

    fn batches(&self) -> Option<&dyn quorate_protocol::rules::batches::BatchRules> {
        None
    }

    fn attempts(&self) -> Option<&dyn AttemptRules> {
        None
    }

    fn is_immediate(&self) -> bool {
        self.is_sent
    }
}
