//! Reads the Cosmos part of the rules, and says how decided values take effect.

use std::sync::{Arc, OnceLock};

use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptRules, Built, Draft, Exclusion, Work};
use quorate_protocol::chain_key::Curve;
use quorate_protocol::multisig::{Attempted, Multisig, read_single, start_number};
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::{RulesError, within, wrong};
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding, RulesDocument};
use quorate_protocol::{ChainRules, NodeId, Rules, Settlement, Value};

use crate::account::{Account, MAX_KEYS};
use crate::payments::{self, Payments, is_denom};
use crate::transaction::Transaction;

/// The most denominations that one handover or recovery moves.
pub const MAX_DENOMS: usize = 32;

/// Cosmos SDK chains.
#[derive(Debug)]
pub struct CosmosRules;

fn consists_of(text: &str, most: usize, test: fn(char) -> bool) -> bool {
    (1..=most).contains(&text.len()) && text.chars().all(test)
}

impl ChainRules for CosmosRules {
    fn kind(&self) -> ChainKind {
        ChainKind::Cosmos
    }

    fn chain_keys(&self) -> Option<Curve> {
        Some(Curve::Secp256k1)
    }

    fn needs_majority(&self) -> bool {
        true
    }

    fn own_fields(&self) -> &'static [&'static str] {
        &["chain.start", "chain.handover_assets", "chain.cosmos"]
    }

    fn most_members(&self) -> usize {
        MAX_KEYS
    }

    fn read(&self, chain: &ChainTarget) -> Result<Arc<dyn Settlement>, RulesError> {
        let payments = Payments::of(chain);
        let assets = &chain.handover_assets;
        let network = &payments.network;
        if !consists_of(&chain.chain_id, 50, |letter| {
            letter.is_ascii_alphanumeric() || "._-".contains(letter)
        }) {
            return wrong(
                "chain.chain_id",
                "must be 1 to 50 letters, digits, points, underscores or hyphens",
            );
        }
        if !consists_of(&network.prefix, 20, payments::is_in_prefix) {
            return wrong(
                "chain.cosmos.prefix",
                "must be 1 to 20 characters from a-z 0-9 : @ _ -",
            );
        }
        if !is_denom(&network.denom) {
            return wrong("chain.cosmos.denom", "is not a valid denomination");
        }
        if !consists_of(&network.symbol, 12, |letter| letter.is_ascii_alphabetic()) {
            return wrong("chain.cosmos.symbol", "must be 1 to 12 letters");
        }
        within("chain.cosmos.decimals", network.decimals.into(), 0, 18)?;
        let has_native = assets.is_empty() || assets.contains(&network.denom);
        if !has_native || assets.len() > MAX_DENOMS || !assets.iter().all(|denom| is_denom(denom)) {
            let why = format!(
                "must be at most {MAX_DENOMS} denominations, including {}",
                network.denom
            );
            return wrong("chain.handover_assets", why);
        }
        let own = Cosmos {
            payments,
            account: OnceLock::new(),
        };
        Attempted::read(chain, PayloadEncoding::CosmosPayment, own)
    }

    fn derived_account(&self, document: &RulesDocument) -> Option<String> {
        Some(Account::derive(document)?.address)
    }

    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String> {
        (encoding == PayloadEncoding::CosmosPayment).then(|| payments::words(value, None))?
    }
}

#[derive(Debug)]
struct Cosmos {
    payments: Payments,
    /// Recovering the keys is slow, so it is done once for each epoch.
    account: OnceLock<Option<Account>>,
}

impl Account {
    /// The account of an epoch, or `None` on another chain.
    pub fn of(rules: &Rules) -> Option<&Self> {
        let derive = || Self::derive(&RulesDocument::decode(rules.document()).ok()?);
        Attempted::<Cosmos>::of(rules)?
            .account
            .get_or_init(derive)
            .as_ref()
    }
}

impl Multisig for Cosmos {
    fn place(&self) -> &'static str {
        "on Cosmos"
    }

    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)> {
        let t = rules.threshold();
        let n = rules.total();
        let chain = rules.chain();
        let network = &self.payments.network;
        let first = start_number(&chain.start).unwrap_or(0);
        let keys = Account::of(rules)
            .into_iter()
            .flat_map(|account| &account.keys);
        vec![
            (
                "chain",
                format!(
                    "Cosmos SDK chain {}, with fees in {} ({})",
                    chain.chain_id, network.symbol, network.denom
                ),
            ),
            (
                "account",
                format!(
                    "{}, a multisig of {t} of {n} trustees, from sequence {first}",
                    chain.account
                ),
            ),
            (
                "public keys",
                Vec::from_iter(keys.map(|member| member.key.to_string())).join(" "),
            ),
        ]
    }

    fn payments(&self) -> Arc<dyn PaymentFormat> {
        Arc::new(self.payments.clone())
    }

    fn check(&self, value: &Value) -> Result<(), String> {
        self.payments.transfer(value).map(drop)
    }

    fn words(&self, value: &Value) -> Option<String> {
        payments::words(value, Some(&self.payments))
    }
}

impl AttemptRules for Cosmos {
    fn exclusion(&self) -> Exclusion {
        Exclusion::Sequence
    }

    fn proposer_pays(&self) -> bool {
        false
    }

    /// A transaction has one memo, and one bad payment would fail all others.
    fn most_nonces(&self) -> u64 {
        1
    }

    fn build(&self, draft: &Draft, work: &Work) -> Result<Built, String> {
        let (item, parameters) = read_single(draft, work)?;
        let tx = Transaction::of(work, draft.nonces.start, item, parameters)?;
        Ok(Built {
            id: tx.digest(&work.rules),
            parent: None,
            fee: tx.fee,
            transaction: tx.encode_to_vec(),
        })
    }

    fn verifies(&self, attempt: &Attempt, by: &NodeId, signature: &[u8]) -> bool {
        Account::of(&attempt.rules)
            .is_some_and(|account| account.verifies(by, attempt.built.id, signature))
    }

    fn assemble(&self, attempt: &Attempt) -> Option<Vec<u8>> {
        let tx = Transaction::decode(&*attempt.built.transaction).ok()?;
        tx.signed(&attempt.rules, &attempt.signatures)
    }
}
