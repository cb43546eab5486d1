//! Reads Bitcoin's part of the rules, and says how decided values take effect.

use std::sync::{Arc, OnceLock};

use bitcoin::OutPoint;
use bitcoin::consensus::{deserialize, serialize};
use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptRules, Built, Draft, Exclusion, Work};
use quorate_protocol::chain_key::Curve;
use quorate_protocol::multisig::{Attempted, Multisig};
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::{RulesError, within, wrong};
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding, RulesDocument};
use quorate_protocol::{ChainRules, NodeId, Rules, Settlement, Value};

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

    fn chain_keys(&self) -> Option<Curve> {
        Some(Curve::Secp256k1)
    }

    fn needs_majority(&self) -> bool {
        false
    }

    fn own_fields(&self) -> &'static [&'static str] {
        &["chain.start", "chain.first_block"]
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
        within("chain.confirmations", chain.confirmations.into(), 1, 100)?;
        let root = chain.start.parse::<OutPoint>().ok();
        if root.map(|it| it.to_string()).unwrap_or_default() != chain.start {
            return wrong(
                "chain.start",
                "must be a coin, written as TXID:VOUT in lower case",
            );
        }
        let own = Bitcoin {
            payments,
            address: chain.account.clone(),
            root,
            account: OnceLock::new(),
        };
        Attempted::read(chain, PayloadEncoding::BitcoinPayment, own)
    }

    fn derived_account(&self, document: &RulesDocument) -> Option<String> {
        Some(Account::derive(document)?.address.to_string())
    }

    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String> {
        (encoding == PayloadEncoding::BitcoinPayment).then(|| payments::words(value))?
    }
}

#[derive(Debug)]
struct Bitcoin {
    payments: Payments,
    address: String,
    root: Option<OutPoint>,
    /// Recovering the keys is slow, so it is done once for each epoch.
    account: OnceLock<Option<Account>>,
}

impl Account {
    /// The account of an epoch, or `None` on another chain.
    pub fn of(rules: &Rules) -> Option<&Self> {
        let own = Attempted::<Bitcoin>::of(rules)?;
        let derive = || Self::derive(&RulesDocument::decode(rules.document()).ok()?);
        own.account.get_or_init(derive).as_ref()
    }
}

impl Multisig for Bitcoin {
    fn place(&self) -> &'static str {
        "on Bitcoin"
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

    fn payments(&self) -> Arc<dyn PaymentFormat> {
        Arc::new(self.payments.clone())
    }

    fn check(&self, value: &Value) -> Result<(), String> {
        self.payments.output(value)?;
        self.root.map(drop).ok_or_else(|| {
            format!(
                "the account has no root coin yet: send a deposit to {}, and name that coin in \
                 the rules with --start. `quorate info` shows the whole command",
                self.address
            )
        })
    }

    fn words(&self, value: &Value) -> Option<String> {
        payments::words(value)
    }
}

impl AttemptRules for Bitcoin {
    fn exclusion(&self) -> Exclusion {
        Exclusion::Anchor
    }

    fn proposer_pays(&self) -> bool {
        false
    }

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
