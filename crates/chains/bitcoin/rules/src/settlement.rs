//! Reads Bitcoin's part of the rules, and says how decided values take effect.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use bitcoin::OutPoint;
use bitcoin::consensus::{deserialize, serialize};
use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptRules, Built, Draft, Work};
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::proof::rules_value;
use quorate_protocol::rules::{LEAST_NAMED_PROTOCOL, RulesError, within, wrong};
use quorate_protocol::settlement::{Approved, Delivery, UnusableValue};
use quorate_protocol::wire::{
    ChainKind, ChainTarget, Payload, PayloadEncoding, Reservation, RulesDocument,
};
use quorate_protocol::{ChainRules, NodeId, Rules, RulesDigest, Settlement, TxId, Value};

use crate::account::{Account, MAX_KEYS};
use crate::payments::{self, Payments};
use crate::transaction::{self, MAX_NONCES};

/// Bitcoin and its test networks.
#[derive(Debug)]
pub struct BitcoinRules;

impl ChainRules for BitcoinRules {
    fn kind(&self) -> ChainKind {
        ChainKind::Bitcoin
    }

    fn needs_chain_keys(&self) -> bool {
        true
    }

    fn most_members(&self) -> usize {
        MAX_KEYS
    }

    fn read(&self, chain: &ChainTarget) -> Result<Arc<dyn Settlement>, RulesError> {
        let Some(payments) = Payments::on(&chain.chain_id) else {
            return wrong(
                "chain.chain_id",
                "must be bitcoin, testnet4, signet or regtest",
            );
        };
        if chain.encoding() != PayloadEncoding::BitcoinPayment {
            return wrong("chain.encoding", "is not supported on this chain");
        }
        within("chain.confirmations", chain.confirmations.into(), 1, 100)?;
        within("chain.first_nonce", chain.first_nonce, 0, 0)?;
        within("chain.call_gas", chain.call_gas, 0, 0)?;
        within("chain.destination", chain.destination.len() as u64, 0, 0)?;
        within("chain.function", chain.function.len() as u64, 0, 0)?;
        within(
            "chain.ledger_assets",
            chain.ledger_assets.len() as u64,
            0,
            0,
        )?;
        let root = chain.start.parse::<OutPoint>().ok();
        if root.map(|it| it.to_string()).unwrap_or_default() != chain.start {
            return wrong(
                "chain.start",
                "must be a coin, written as TXID:VOUT in lower case",
            );
        }
        Ok(Arc::new(Multisig {
            payments,
            address: chain.account.clone(),
            root,
            account: OnceLock::new(),
        }))
    }

    fn derived_account(&self, document: &RulesDocument) -> Option<String> {
        Some(Account::derive(document)?.address.to_string())
    }

    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String> {
        (encoding == PayloadEncoding::BitcoinPayment).then(|| payments::words(value))?
    }
}

#[derive(Debug)]
struct Multisig {
    payments: Payments,
    address: String,
    root: Option<OutPoint>,
    /// Recovering the keys is slow, so it is done once for each epoch.
    account: OnceLock<Option<Account>>,
}

impl Account {
    /// The account of an epoch, or `None` on another chain.
    pub fn of(rules: &Rules) -> Option<&Self> {
        let own: &Multisig = (rules.settlement() as &dyn Any).downcast_ref()?;
        let derive = || Self::derive(&RulesDocument::decode(rules.document()).ok()?);
        own.account.get_or_init(derive).as_ref()
    }
}

fn payload(rules: &Rules, tx_id: &str, destination: &str, value: &Value) -> Vec<u8> {
    let payload = Payload {
        cluster_id: rules.cluster_id().0.to_vec(),
        tx_id: tx_id.into(),
        destination: destination.into(),
        value: Some(value.into()),
    };
    payload.encode_to_vec()
}

impl Settlement for Multisig {
    fn implied_protocol(&self) -> u32 {
        LEAST_NAMED_PROTOCOL
    }

    fn place(&self) -> &'static str {
        "on Bitcoin"
    }

    fn account(&self) -> Option<String> {
        Some(self.address.clone())
    }

    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)> {
        let (t, n, chain) = (rules.threshold(), rules.total(), rules.chain());
        let (network, depth, first) = (&chain.chain_id, chain.confirmations, chain.first_block);
        vec![
            (
                "chain",
                format!("Bitcoin, network {network}, from block {first}, final at depth {depth}"),
            ),
            (
                "account",
                format!("{}, a multisig of {t} of {n} trustees", self.address),
            ),
            (
                "root",
                self.root
                    .map_or("none yet, so nothing can be paid".into(), |it| {
                        it.to_string()
                    }),
            ),
        ]
    }

    fn payments(&self) -> Option<Arc<dyn PaymentFormat>> {
        Some(Arc::new(self.payments.clone()))
    }

    fn check(&self, value: &Value) -> Result<(), UnusableValue> {
        self.payments.output(value).map_err(UnusableValue)?;
        self.root.map(drop).ok_or_else(|| {
            UnusableValue(format!(
                "the account has no root coin yet: send a deposit to {}, and name that coin with \
             `quorate rules propose --no-handover --start TXID:VOUT`",
                self.address
            ))
        })
    }

    fn shares_markers(&self) -> bool {
        false
    }

    fn retried(&self, _: &TxId, value: &Value) -> Option<Value> {
        Some(value.clone())
    }

    fn words(&self, value: &Value) -> Option<String> {
        payments::words(value)
    }

    fn describe_plain(&self, value: &Value) -> String {
        value.to_string()
    }

    fn payload(&self, rules: &Rules, tx_id: &TxId, value: &Value) -> Vec<u8> {
        payload(rules, tx_id.as_str(), "", value)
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
        let moves = next.previous()?.chain().account != self.address;
        (moves && self.root.is_some() && !next.starts_afresh())
            .then(|| payload(next, "", &self.address, &rules_value(next.digest())))
    }

    fn check_handover(
        &self,
        _: u64,
        digest: &RulesDigest,
        reservation: Option<&Reservation>,
    ) -> Result<(), &'static str> {
        // Only the document says whether there is a handover, and to which address.
        let names_rules =
            |it: &Reservation| it.account == self.address && it.payload.ends_with(&digest.0);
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

    fn attempts(&self) -> Option<&dyn AttemptRules> {
        Some(self)
    }
}

impl AttemptRules for Multisig {
    fn most_nonces(&self) -> u64 {
        MAX_NONCES
    }

    fn build(&self, draft: &Draft, work: &Work) -> Result<Built, String> {
        transaction::build(draft, work)
    }

    fn verifies(&self, attempt: &Attempt, by: &NodeId, signatures: &[u8]) -> bool {
        let signed = Account::of(&attempt.rules).zip(transaction::digests(attempt));
        signed.is_some_and(|(account, digests)| account.verifies(by, &digests, signatures))
    }

    fn assemble(&self, attempt: &Attempt) -> Option<Vec<u8>> {
        let unsigned = deserialize(&attempt.built.transaction).ok()?;
        Some(serialize(
            &Account::of(&attempt.rules)?.complete(unsigned, &attempt.signatures)?,
        ))
    }
}
