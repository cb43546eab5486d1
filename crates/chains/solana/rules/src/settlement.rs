//! Reads Solana's part of the rules, and builds the transaction of an attempt.

use std::sync::{Arc, OnceLock};

use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptRules, Built, Draft, Exclusion, Item, Task, Work};
use quorate_protocol::chain_key::Curve;
use quorate_protocol::multisig::{Attempted, Multisig, Order, read_single};
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::{RulesError, wrong};
use quorate_protocol::wire::{
    ChainKind, ChainTarget, PayloadEncoding, RulesDocument, SolanaAttempt,
};
use quorate_protocol::{ChainRules, NodeId, Rules, Settlement, Value};

use crate::account::{Account, MAX_KEYS};
use crate::address::{Pubkey, TOKEN};
use crate::message::Message;
use crate::payments::{Payment, Payments, SOL};
use crate::steps::Steps;
use crate::stored::Marker;

/// The most tokens that one handover moves. Their accounts at the new multisig must exist.
pub const MAX_TOKENS: usize = 12;

/// The compute limits of a payment and of a handover. They are not parameters, because nothing is
/// charged for them.
pub(crate) const PAYMENT_UNITS: u32 = 300_000;
const HANDOVER_UNITS: u32 = 1_400_000;

/// The fee for each signature, in lamports.
pub(crate) const SIGNATURE_FEE: u64 = 5_000;

/// Solana and its test networks.
#[derive(Debug)]
pub struct SolanaRules;

impl ChainRules for SolanaRules {
    fn kind(&self) -> ChainKind {
        ChainKind::Solana
    }

    fn chain_keys(&self) -> Option<Curve> {
        Some(Curve::Ed25519)
    }

    fn needs_majority(&self) -> bool {
        false
    }

    fn own_fields(&self) -> &'static [&'static str] {
        &["chain.start", "chain.handover_assets"]
    }

    fn most_members(&self) -> usize {
        MAX_KEYS
    }

    fn read(&self, chain: &ChainTarget) -> Result<Arc<dyn Settlement>, RulesError> {
        if chain.chain_id.parse::<Pubkey>().is_err() {
            return wrong("chain.chain_id", "must be a genesis hash in Base58");
        }
        let payments = Payments(chain.chain_id.clone());
        let assets = &chain.handover_assets;
        let is_mint = |asset: &&String| {
            payments
                .token(asset)
                .is_ok_and(|mint| mint.as_str() == *asset)
        };
        let mints = assets.iter().filter(is_mint).count();
        if !assets.is_empty()
            && (mints > MAX_TOKENS || mints + 1 != assets.len() || !assets.contains(&SOL.into()))
        {
            return wrong(
                "chain.handover_assets",
                format!("must be SOL and at most {MAX_TOKENS} mints"),
            );
        }
        let own = Solana {
            payments,
            account: OnceLock::new(),
        };
        Attempted::read(chain, PayloadEncoding::SolanaPayment, own)
    }

    fn derived_account(&self, document: &RulesDocument) -> Option<String> {
        Some(Account::derive(document)?.address.to_string())
    }

    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String> {
        (encoding == PayloadEncoding::SolanaPayment).then(|| Payment::words(value))?
    }
}

#[derive(Debug)]
struct Solana {
    payments: Payments,
    account: OnceLock<Option<Account>>,
}

impl Account {
    /// The account of an epoch, or `None` on another chain.
    pub fn of(rules: &Rules) -> Option<&Self> {
        let derive = || Self::derive(&RulesDocument::decode(rules.document()).ok()?);
        Attempted::<Solana>::of(rules)?
            .account
            .get_or_init(derive)
            .as_ref()
    }
}

impl Multisig for Solana {
    fn place(&self) -> &'static str {
        "on Solana"
    }

    /// The address is left out, because money that arrives before the multisig exists can be stolen.
    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)> {
        let t = rules.threshold();
        let n = rules.total();
        vec![
            (
                "chain",
                format!(
                    "Solana (experimental), with the genesis hash {}",
                    self.payments.0
                ),
            ),
            (
                "account",
                format!(
                    "a multisig of {t} of {n} trustees. `quorate chain check --config FILE` verifies it and shows its address"
                ),
            ),
            (
                "markers",
                format!("the mint {}", Account::marker_mint_address(rules)),
            ),
        ]
    }

    fn payments(&self) -> Arc<dyn PaymentFormat> {
        Arc::new(self.payments.clone())
    }

    fn check(&self, value: &Value) -> Result<(), String> {
        self.payments.payment(value).map(drop)
    }

    fn words(&self, value: &Value) -> Option<String> {
        Payment::words(value)
    }
}

pub(crate) fn units_of(task: Task) -> u32 {
    if task == Task::HandOver {
        HANDOVER_UNITS
    } else {
        PAYMENT_UNITS
    }
}

/// The message that does an item's task with these parameters.
///
/// # Errors
/// A human-readable reason why the parameters are not valid.
pub fn message_of(
    rules: &Rules,
    nonce: u64,
    item: &Item,
    parameters: &SolanaAttempt,
) -> Result<Message, String> {
    let account = Account::of(rules).ok_or("the rules name no Solana account")?;
    let signers = account
        .signers(&parameters.signers)
        .ok_or("an attempt must name t members in order")?;
    // A chain key that signs as the payer would lose its own lamports.
    let payer = Pubkey::read(&parameters.payer).filter(|payer| account.member(*payer).is_none());
    let payer = payer.ok_or("the payer must be an address, and cannot be a chain key")?;
    let blockhash =
        Pubkey::read(&parameters.blockhash).ok_or("the blockhash must have 32 bytes")?;
    let tokens = &*parameters.tokens;
    let cancels = item.task == Task::Cancel;
    if parameters.cancels != cancels || tokens.iter().any(|token| token.decimals > 255) {
        return Err("an attempt must say whether it cancels, and name valid decimals".into());
    }
    let mut steps = Steps {
        multisig: account.address,
        signers,
        payer,
        all: Vec::new(),
    };
    let mint = Account::marker_mint_address(rules);
    // A transaction is atomic, so nothing is paid if the marker is frozen already.
    let marker = if cancels {
        Marker::Cancelled
    } else {
        Marker::Paid(nonce)
    };
    steps.mark(
        (mint, TOKEN),
        Account::marker_owner(rules, &item.payload),
        marker.units(),
    );
    let wrong = "the tokens of an attempt must be those of its payment or its handover";
    match Order::read(&item.payload).ok_or("the payload cannot be read")? {
        _ if cancels => tokens.is_empty().then_some(()).ok_or(wrong)?,
        Order::Pay { value, .. } => {
            let payment = Payments(rules.chain().chain_id.clone()).payment(&value)?;
            match (payment.mint, tokens) {
                (None, []) => steps.pay_sol(payment.payee, Some(payment.amount)),
                // The proposer supplies only the program and the decimals, which the chain checks.
                (Some(mint), [token]) if token.mint == mint.0 && token.amount == payment.amount => {
                    steps.pay_token(payment.payee, token);
                }
                _ => return Err(wrong.into()),
            }
        }
        Order::HandOver { to, assets } => {
            let is_listed = |mint: &[u8]| {
                Pubkey::read(mint).is_some_and(|mint| assets.contains(&mint.to_string()))
            };
            if !tokens.is_sorted_by(|one, next| one.mint < next.mint)
                || !tokens.iter().all(|token| is_listed(&token.mint))
            {
                return Err(wrong.into());
            }
            steps.hand_over(mint, to.parse()?, tokens);
        }
    }
    Message::new(
        payer,
        &steps.all,
        blockhash,
        (parameters.priority_fee, units_of(item.task)),
    )
}

impl AttemptRules for Solana {
    fn exclusion(&self) -> Exclusion {
        Exclusion::Marker
    }

    fn proposer_pays(&self) -> bool {
        true
    }

    /// Only a few payments would fit, and one failure would undo all.
    fn most_nonces(&self) -> u64 {
        1
    }

    fn build(&self, draft: &Draft, work: &Work) -> Result<Built, String> {
        let (item, parameters) = read_single::<SolanaAttempt>(draft, work)?;
        let Message(transaction) = message_of(&work.rules, draft.nonces.start, item, &parameters)?;
        // The payer signs too.
        let signatures = SIGNATURE_FEE * (parameters.signers.len() as u64 + 1);
        Ok(Built {
            id: blake3::hash(&transaction).into(),
            parent: None,
            fee: signatures
                .saturating_add(parameters.priority_fee)
                .saturating_add(parameters.rent),
            transaction,
        })
    }

    fn verifies(&self, attempt: &Attempt, by: &NodeId, signature: &[u8]) -> bool {
        let key = Account::of(&attempt.rules).and_then(|account| account.key(by));
        key.is_some_and(|key| Message(attempt.built.transaction.clone()).verifies(key, signature))
    }

    /// The payer's signature is left blank for the proposer's client.
    fn assemble(&self, attempt: &Attempt) -> Option<Vec<u8>> {
        if !attempt.is_complete() {
            return None;
        }
        let account = Account::of(&attempt.rules)?;
        let signature = |key| Some(attempt.signatures.get(account.member(key)?)?.as_slice());
        Some(Message(attempt.built.transaction.clone()).signed(signature))
    }
}
