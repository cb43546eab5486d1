//! Settles decided values as transactions of the Safe that the trustees own.

use std::any::Any;
use std::sync::Arc;

use prost::Message as _;
use quorate_protocol::attempt::AttemptRules;
use quorate_protocol::chain_key::Curve;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::batches::BatchRules;
use quorate_protocol::rules::{FIRST_PROTOCOL, LEAST_NAMED_PROTOCOL};
use quorate_protocol::rules::{MAX_MEMBERS, RulesError, within, wrong};
use quorate_protocol::settlement::{Approved, Delivery, UnusableValue};
use quorate_protocol::statement::{DecisionBody, OperatorActBody, approvals};
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding, Reservation, RulesDocument};
use quorate_protocol::{ChainRules, Rules, RulesDigest, Settlement, TxId, Value};

use crate::{
    Batch, CALL_GAS, Call, CallError, ChainAddress, Creation, EvmPayments, Owners, Safe, Template,
};

/// Ethereum and the networks that are compatible with it.
#[derive(Debug)]
pub struct EthereumRules;

impl ChainRules for EthereumRules {
    fn kind(&self) -> ChainKind {
        ChainKind::Ethereum
    }

    fn chain_keys(&self) -> Option<Curve> {
        Some(Curve::Secp256k1)
    }

    fn needs_majority(&self) -> bool {
        false
    }

    fn own_fields(&self) -> &'static [&'static str] {
        &["chain.adopted"]
    }

    fn most_members(&self) -> usize {
        MAX_MEMBERS
    }

    fn read(&self, target: &ChainTarget) -> Result<Arc<dyn Settlement>, RulesError> {
        Ok(Arc::new(read_safe(target)?))
    }

    fn derived_account(&self, genesis: &RulesDocument) -> Option<String> {
        Some(Creation::of(genesis)?.address().to_lower())
    }

    fn words(&self, encoding: PayloadEncoding, value: &Value) -> Option<String> {
        let words = match Batch::read(value) {
            Some(batch) => batch.ok()?.to_string(),
            None => Call::read(value).ok()?.to_string(),
        };
        (encoding == PayloadEncoding::EvmCall).then_some(words)
    }
}

fn read_safe(chain: &ChainTarget) -> Result<Safe, RulesError> {
    let chain_id = chain.chain_id.parse::<u64>().ok();
    let chain_id = chain_id.filter(|id| id.to_string() == chain.chain_id && *id != 0);
    let Some(chain_id) = chain_id else {
        return wrong(
            "chain.chain_id",
            "must be a decimal number, such as 11155111",
        );
    };
    let account = chain.account.parse::<ChainAddress>().ok();
    let Some(account) = account.filter(|account| account.to_lower() == chain.account) else {
        return wrong("chain.account", "must be an address in lower case");
    };
    // An adoption takes one nonce for the owners' transaction, and one for the trustees' acceptance.
    let (least, most) = if chain.adopted {
        (2, u32::MAX.into())
    } else {
        (0, 0)
    };
    within("chain.first_nonce", chain.first_nonce, least, most)?;
    within("chain.confirmations", chain.confirmations.into(), 0, 0)?;
    within(
        "chain.ledger_assets",
        chain.ledger_assets.len() as u64,
        0,
        0,
    )?;
    let template = match chain.encoding() {
        PayloadEncoding::EvmCall if chain.destination.is_empty() && chain.function.is_empty() => {
            None
        }
        PayloadEncoding::EvmCall => {
            return wrong(
                "chain.destination",
                "must be empty, because each value names its own payee",
            );
        }
        PayloadEncoding::EvmTemplate => {
            let template = Template::new(&chain.destination, &chain.function);
            Some(template.or_else(|why| wrong("chain", why))?)
        }
        _ => return wrong("chain.encoding", "is not supported on this chain"),
    };
    Ok(Safe {
        chain_id,
        account,
        call_gas: within(
            "chain.call_gas",
            chain.call_gas,
            *CALL_GAS.start(),
            *CALL_GAS.end(),
        )?,
        template,
        adopted_at: chain.adopted.then_some(chain.first_nonce),
    })
}

impl Safe {
    /// The batch that a value is meant as, if this cluster votes on calls.
    fn batch(&self, value: &Value) -> Option<Result<Batch, CallError>> {
        if self.template.is_some() {
            return None;
        }
        Batch::read(value)
    }
}

impl Settlement for Safe {
    fn implied_protocol(&self) -> u32 {
        self.adopted_at
            .map_or(FIRST_PROTOCOL, |_| LEAST_NAMED_PROTOCOL)
    }

    fn place(&self) -> &'static str {
        "on Ethereum"
    }

    fn account(&self) -> Option<String> {
        Some(self.account.to_string())
    }

    fn summary(&self, rules: &Rules) -> Vec<(&'static str, String)> {
        let (t, n, function) = (rules.threshold(), rules.total(), &rules.chain().function);
        let what = match rules.chain().destination.parse::<ChainAddress>() {
            Ok(contract) => format!("numbers, which are passed to {function} of {contract}"),
            Err(_) => "payments and calls".to_owned(),
        };
        let holds = match self.adopted_at {
            Some(nonce) => format!(
                "adopt when its owners hand it over with the nonce {}",
                nonce - 2
            ),
            None => "own".into(),
        };
        let owned =
            format!("a Safe that the trustees {holds}: {t} of {n} must approve each payment");
        let gas = self.call_gas;
        vec![
            ("chain", format!("Ethereum, chain id {}", self.chain_id)),
            ("account", format!("{}, {owned}", self.account)),
            ("votes", format!("for {what}; each call gets {gas} gas")),
        ]
    }

    fn payments(&self) -> Option<Arc<dyn PaymentFormat>> {
        let chain_id = Some(self.chain_id);
        self.template
            .is_none()
            .then(|| Arc::new(EvmPayments { chain_id }) as _)
    }

    fn check(&self, value: &Value) -> Result<(), UnusableValue> {
        Ok(match self.batch(value) {
            Some(batch) => batch.map(drop),
            None => self.call(value).map(drop),
        }?)
    }

    fn shares_markers(&self) -> bool {
        self.template.is_none()
    }

    fn retried(&self, tx_id: &TxId, value: &Value) -> Option<Value> {
        if !self.shares_markers() {
            return Some(value.clone());
        }
        if let Some(batch) = self.batch(value) {
            let mut batch = batch.ok()?;
            batch.again.get_or_insert_with(|| tx_id.clone());
            return Value::data(&batch.to_value()).ok();
        }
        let mut call = Call::read(value).ok()?;
        call.again.get_or_insert_with(|| tx_id.clone());
        Value::data(&call.to_value()).ok()
    }

    fn words(&self, value: &Value) -> Option<String> {
        Some(match self.batch(value) {
            Some(batch) => batch.ok()?.to_string(),
            None => self.call(value).ok()?.to_string(),
        })
    }

    fn describe_plain(&self, value: &Value) -> String {
        match self.call(value) {
            Ok(call) => format!("{value}, passed to {}", call.to),
            Err(_) => value.to_string(),
        }
    }

    fn payload(&self, _: &Rules, tx_id: &TxId, value: &Value) -> Vec<u8> {
        self.payload(tx_id, value).unwrap_or_default()
    }

    fn approval(&self, reservation: &Reservation) -> Option<Vec<u8>> {
        Some(self.approval(reservation))
    }

    fn cancellation(&self, nonce: u64) -> Option<Vec<u8>> {
        Some(self.message(&self.cancellation(nonce)))
    }

    fn nonce_to_give_up(&self, reservation: Option<&Reservation>) -> Option<u64> {
        Some(reservation.map_or(0, |reservation| reservation.nonce))
    }

    fn delivery(
        &self,
        rules: &Rules,
        reservation: &Reservation,
        approved: Approved<'_>,
    ) -> Option<Delivery> {
        Some(match approved {
            Approved::Payment(proof) => {
                let signed = approvals::<DecisionBody>(&proof.decisions, rules);
                self.approved_payment(reservation, &proof.calls, &signed)
            }
            Approved::Cancellation(by) => {
                let signed = approvals::<OperatorActBody>(by, rules);
                self.approved(&self.cancellation(reservation.nonce), &signed)
            }
        })
    }

    fn has_owners(&self) -> bool {
        true
    }

    fn handover(&self, next: &Rules) -> Option<Vec<u8>> {
        let mut owners = next.previous()?.owners();
        let calls = owners.change(&addresses(next), next.threshold());
        Some(self.handover(next.epoch(), &next.digest().0, &calls))
    }

    fn check_handover(
        &self,
        epoch: u64,
        digest: &RulesDigest,
        reservation: Option<&Reservation>,
    ) -> Result<(), &'static str> {
        // The calls can only be checked against the document, which the marker names.
        let marker = self.handover(epoch, &digest.0, &[]);
        let account = self.account.to_lower();
        match reservation {
            Some(reserved)
                if reserved.account == account && reserved.payload.starts_with(&marker) =>
            {
                Ok(())
            }
            _ => Err("a change of rules on Ethereum must hand over the paying account"),
        }
    }

    fn is_observed(&self) -> bool {
        true
    }

    fn attempts(&self) -> Option<&dyn AttemptRules> {
        None
    }

    fn batches(&self) -> Option<&dyn BatchRules> {
        self.template.is_none().then_some(self)
    }

    fn is_immediate(&self) -> bool {
        false
    }
}

fn addresses(rules: &Rules) -> Vec<ChainAddress> {
    rules.members().filter_map(|it| it.chain_address).collect()
}

/// What the rules say about the Safe, for code that works on Ethereum alone.
pub trait SafeRules {
    /// The Safe, or `None` on any other chain.
    fn safe(&self) -> Option<&Safe>;

    /// The parameters from which the Safe is created, unless it is adopted.
    fn account(&self) -> Option<Creation>;

    /// The members' chain addresses, in the order in which the Safe stores them in this epoch.
    fn owners(&self) -> Owners;
}

impl SafeRules for Rules {
    fn safe(&self) -> Option<&Safe> {
        (self.settlement() as &dyn Any).downcast_ref()
    }

    fn account(&self) -> Option<Creation> {
        let genesis = self.previous().map_or(self, |previous| previous.first());
        Creation::of(&RulesDocument::decode(genesis.document()).ok()?)
    }

    fn owners(&self) -> Owners {
        let earlier = self.previous().into_iter().flat_map(Self::history);
        let earlier: Vec<&Self> = earlier.map(Arc::as_ref).collect();
        let mut owners = Owners(addresses(earlier.last().unwrap_or(&self)));
        for rules in earlier.into_iter().rev().chain([self]) {
            owners.change(&addresses(rules), rules.threshold());
        }
        owners
    }
}
