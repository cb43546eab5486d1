//! The bodies of votes, decisions, aborts, observations, accusations, boots, hellos and operators'
//! acts, with the validation of their fields.

use super::checks::{digest, enumeration, field, hash, header, read_enumeration, read_hash};
use super::fields::Fields;
use super::{Body, Header, KeyRole, StatementError};
use crate::choice::{Choice, ChoiceError, Value};
use crate::ids::{NodeId, TxId};
use crate::rules::Rules;
use crate::verifier::Domain;
use crate::wire;

/// Reads the fields with which every statement about a transaction begins.
fn read_header(fields: &mut Fields<'_>) -> Option<(Header, TxId)> {
    let cluster_id = fields.bytes(1)?.try_into().ok()?;
    let rules_digest = fields.bytes(2)?.try_into().ok()?;
    let tx_id = TxId::new(fields.text(3)?).ok()?;
    let header = Header {
        cluster_id,
        rules_digest,
        node_id: NodeId::new(fields.text(4)?).ok()?,
    };
    Some((header, tx_id))
}

fn read_choice(mut fields: Fields<'_>) -> Option<Choice> {
    let choice = if let Some(number) = fields.chosen_number(1)? {
        Value::Number(number).into()
    } else if let Some(abstention) = fields.message(3)? {
        abstention.end()?;
        Choice::Abstention
    } else {
        Value::data(fields.bytes(2)?).ok()?.into()
    };
    fields.end()?;
    Some(choice)
}

fn read_reservation(mut fields: Fields<'_>) -> Option<wire::Reservation> {
    let reservation = wire::Reservation {
        account: fields.text(1)?.to_owned(),
        nonce: fields.number(2)?,
        payload: fields.bytes(3)?.to_vec(),
    };
    fields.end()?;
    Some(reservation)
}

fn choice(wire: &Option<wire::Choice>) -> Result<Choice, StatementError> {
    let wire = wire.as_ref().ok_or(ChoiceError::Missing);
    field("choice", wire.and_then(Choice::try_from))
}

/// What a vote says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoteBody {
    /// The transaction.
    pub tx_id: TxId,
    /// What its trustee says.
    pub choice: Choice,
    /// When it was signed: milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl Body for VoteBody {
    type Wire = wire::VoteStatement;
    const DOMAIN: Domain = Domain::Vote;
    const KEY: KeyRole = KeyRole::Vote;

    fn ballot(&self) -> Option<TxId> {
        Some(self.tx_id.clone())
    }

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let body = Self {
            tx_id: field("tx_id", TxId::new(&wire.tx_id))?,
            choice: choice(&wire.choice)?,
            time_ms: wire.time_ms,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::VoteStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            tx_id: self.tx_id.to_string(),
            node_id: header.node_id.to_string(),
            choice: Some((&self.choice).into()),
            time_ms: self.time_ms,
        }
    }

    fn read(fields: &mut Fields<'_>) -> Option<(Header, Self)> {
        let (header, tx_id) = read_header(fields)?;
        let body = Self {
            tx_id,
            choice: read_choice(fields.message(5)??)?,
            time_ms: fields.number(6)?,
        };
        Some((header, body))
    }

    fn approves(&self, rules: &Rules) -> Result<Option<Vec<u8>>, StatementError> {
        // A value that the chain cannot use would get a nonce that it can never pay.
        if let Choice::Value(value) = &self.choice
            && !self.tx_id.is_rules()
        {
            rules.settlement().check(value)?;
        }
        Ok(None)
    }

    fn is_about_batch(&self, rules: &Rules) -> bool {
        if self.tx_id.is_rules() {
            return false;
        }
        let value = self.choice.value();
        value.is_some_and(|value| rules.batch_rules(value).is_some())
    }
}

/// What a decision says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecisionBody {
    /// The transaction.
    pub tx_id: TxId,
    /// The value decided.
    pub value: Value,
    /// The reservation; none for a change of rules on the ledger.
    pub reservation: Option<wire::Reservation>,
}

impl Body for DecisionBody {
    type Wire = wire::DecisionStatement;
    const DOMAIN: Domain = Domain::Decision;
    const KEY: KeyRole = KeyRole::Node;

    fn ballot(&self) -> Option<TxId> {
        Some(self.tx_id.clone())
    }

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let value = wire.value.as_ref().ok_or(ChoiceError::Missing);
        let body = Self {
            tx_id: field("tx_id", TxId::new(&wire.tx_id))?,
            value: field("value", value.and_then(Value::try_from))?,
            reservation: wire.reservation,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::DecisionStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            tx_id: self.tx_id.to_string(),
            node_id: header.node_id.to_string(),
            value: Some((&self.value).into()),
            reservation: self.reservation.clone(),
        }
    }

    fn read(fields: &mut Fields<'_>) -> Option<(Header, Self)> {
        let (header, tx_id) = read_header(fields)?;
        let Choice::Value(value) = read_choice(fields.message(5)??)? else {
            return None;
        };
        let reservation = match fields.message(6)? {
            Some(reservation) => Some(read_reservation(reservation)?),
            None => None,
        };
        let body = Self {
            tx_id,
            value,
            reservation,
        };
        Some((header, body))
    }

    fn approves(&self, rules: &Rules) -> Result<Option<Vec<u8>>, StatementError> {
        let reservation = self.reservation.as_ref();
        Ok(reservation.and_then(|reservation| rules.settlement().approval(reservation)))
    }

    fn is_about_batch(&self, rules: &Rules) -> bool {
        let both = rules.settlement().batches().zip(self.reservation.as_ref());
        both.is_some_and(|(batches, reservation)| batches.is_reserved_in(reservation))
    }
}

/// What an abort statement says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbortBody {
    /// The transaction.
    pub tx_id: TxId,
    /// Why the ballot was aborted.
    pub reason: wire::AbortReason,
}

impl Body for AbortBody {
    type Wire = wire::AbortStatement;
    const DOMAIN: Domain = Domain::Abort;
    const KEY: KeyRole = KeyRole::Node;

    fn ballot(&self) -> Option<TxId> {
        Some(self.tx_id.clone())
    }

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let body = Self {
            tx_id: field("tx_id", TxId::new(&wire.tx_id))?,
            reason: enumeration("reason", wire.reason)?,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::AbortStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            tx_id: self.tx_id.to_string(),
            node_id: header.node_id.to_string(),
            reason: self.reason.into(),
        }
    }

    fn read(fields: &mut Fields<'_>) -> Option<(Header, Self)> {
        let (header, tx_id) = read_header(fields)?;
        let reason = read_enumeration(fields.number(5)?)?;
        Some((header, Self { tx_id, reason }))
    }
}

/// What an observation says. Two observations agree when their bodies are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObservationBody {
    /// The transaction.
    pub tx_id: TxId,
    /// The reserved account.
    pub account: String,
    /// The reserved nonce.
    pub nonce: u64,
    /// What was seen, at the depth that the rules ask for.
    pub outcome: wire::ChainOutcome,
    /// Hash of the chain's transaction, at most 64 bytes.
    pub tx_hash: Vec<u8>,
    /// Height of its block.
    pub block_number: u64,
    /// Hash of its block, at most 64 bytes.
    pub block_hash: Vec<u8>,
    /// How often the state has concluded this submission before.
    pub round: u32,
}

impl Body for ObservationBody {
    type Wire = wire::ObservationStatement;
    const DOMAIN: Domain = Domain::Observation;
    const KEY: KeyRole = KeyRole::Node;

    fn ballot(&self) -> Option<TxId> {
        Some(self.tx_id.clone())
    }

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let tx_hash = hash("tx_hash", wire.tx_hash)?;
        let block_hash = hash("block_hash", wire.block_hash)?;
        let body = Self {
            tx_id: field("tx_id", TxId::new(&wire.tx_id))?,
            account: wire.account,
            nonce: wire.nonce,
            outcome: enumeration("outcome", wire.outcome)?,
            tx_hash,
            block_number: wire.block_number,
            block_hash,
            round: wire.round,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::ObservationStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            tx_id: self.tx_id.to_string(),
            node_id: header.node_id.to_string(),
            account: self.account.clone(),
            nonce: self.nonce,
            outcome: self.outcome.into(),
            tx_hash: self.tx_hash.clone(),
            block_number: self.block_number,
            block_hash: self.block_hash.clone(),
            round: self.round,
        }
    }

    fn read(fields: &mut Fields<'_>) -> Option<(Header, Self)> {
        let (header, tx_id) = read_header(fields)?;
        let body = Self {
            tx_id,
            account: fields.text(5)?.to_owned(),
            nonce: fields.number(6)?,
            outcome: read_enumeration(fields.number(7)?)?,
            tx_hash: read_hash(fields.bytes(8)?)?,
            block_number: fields.number(9)?,
            block_hash: read_hash(fields.bytes(10)?)?,
            round: fields.number(11)?.try_into().ok()?,
        };
        Some((header, body))
    }
}

/// What an accusation says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccusationBody {
    /// Who is accused.
    pub accused: NodeId,
    /// Of what.
    pub kind: wire::AccusationKind,
    /// The transaction it was about, if any.
    pub tx_id: Option<TxId>,
    /// BLAKE3-256 of the offending bytes.
    pub subject_digest: [u8; 32],
    /// When: milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl Body for AccusationBody {
    type Wire = wire::AccusationStatement;
    const DOMAIN: Domain = Domain::Accusation;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let tx_id = match wire.tx_id.as_str() {
            "" => None,
            text => Some(field("tx_id", TxId::new(text))?),
        };
        let body = Self {
            accused: field("accused", NodeId::new(&wire.accused))?,
            kind: enumeration("kind", wire.kind)?,
            tx_id,
            subject_digest: digest("subject_digest", &wire.subject_digest)?,
            time_ms: wire.time_ms,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::AccusationStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            accused: self.accused.to_string(),
            kind: self.kind.into(),
            tx_id: self.tx_id.as_ref().map(TxId::to_string).unwrap_or_default(),
            subject_digest: self.subject_digest.to_vec(),
            time_ms: self.time_ms,
        }
    }
}

/// What a boot statement says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootBody {
    /// The boot generation; 1 is the first.
    pub generation: u64,
    /// When: milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl Body for BootBody {
    type Wire = wire::BootStatement;
    const DOMAIN: Domain = Domain::Boot;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        if wire.generation == 0 {
            return field("generation", Err("must be at least 1"));
        }
        let body = Self {
            generation: wire.generation,
            time_ms: wire.time_ms,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::BootStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            generation: self.generation,
            time_ms: self.time_ms,
        }
    }
}

/// What a hello says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HelloBody {
    /// The sender's boot generation.
    pub generation: u64,
    /// Least protocol version it speaks.
    pub protocol_min: u32,
    /// Greatest protocol version it speaks.
    pub protocol_max: u32,
    /// BLAKE3-256 of the sender's certificate.
    pub own_certificate: [u8; 32],
    /// BLAKE3-256 of the receiver's certificate.
    pub peer_certificate: [u8; 32],
    /// The receiver's challenge.
    pub challenge: [u8; 32],
}

impl Body for HelloBody {
    type Wire = wire::HelloStatement;
    const DOMAIN: Domain = Domain::Hello;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        if wire.protocol_min > wire.protocol_max {
            return field("protocol_min", Err("must not exceed protocol_max"));
        }
        let body = Self {
            generation: wire.generation,
            protocol_min: wire.protocol_min,
            protocol_max: wire.protocol_max,
            own_certificate: digest("own_certificate", &wire.own_certificate)?,
            peer_certificate: digest("peer_certificate", &wire.peer_certificate)?,
            challenge: digest("challenge", &wire.challenge)?,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::HelloStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            generation: self.generation,
            protocol_min: self.protocol_min,
            protocol_max: self.protocol_max,
            own_certificate: self.own_certificate.to_vec(),
            peer_certificate: self.peer_certificate.to_vec(),
            challenge: self.challenge.to_vec(),
        }
    }
}

/// What an operator's act says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorActBody {
    /// What is done.
    pub kind: wire::OperatorActKind,
    /// The member or transaction it is about.
    pub subject: String,
    /// BLAKE3-256 of each ban proof that is pardoned, ascending.
    pub pardoned: Vec<[u8; 32]>,
    /// When: milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The reserved nonce, if the act gives up a payment from the trustees' account. Otherwise 0.
    pub nonce: u64,
}

impl Body for OperatorActBody {
    type Wire = wire::OperatorActStatement;
    const DOMAIN: Domain = Domain::Act;
    const KEY: KeyRole = KeyRole::Node;

    fn ballot(&self) -> Option<TxId> {
        if self.kind != wire::OperatorActKind::GiveUp {
            return None;
        }
        TxId::new(&self.subject).ok()
    }

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let pardoned = wire
            .pardoned
            .iter()
            .map(|bytes| digest("pardoned", bytes))
            .collect::<Result<Vec<_>, _>>()?;
        if !pardoned.is_sorted_by(|a, b| a < b) {
            return field(
                "pardoned",
                Err("must be in ascending order without repetition"),
            );
        }
        let body = Self {
            kind: enumeration("kind", wire.kind)?,
            subject: wire.subject,
            pardoned,
            time_ms: wire.time_ms,
            nonce: wire.nonce,
        };
        Ok((
            header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?,
            body,
        ))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::OperatorActStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            node_id: header.node_id.to_string(),
            kind: self.kind.into(),
            subject: self.subject.clone(),
            pardoned: self.pardoned.iter().map(|digest| digest.to_vec()).collect(),
            time_ms: self.time_ms,
            nonce: self.nonce,
        }
    }

    fn approves(&self, rules: &Rules) -> Result<Option<Vec<u8>>, StatementError> {
        match (self.kind, rules.settlement().cancellation(self.nonce)) {
            (wire::OperatorActKind::GiveUp, Some(message)) => Ok(Some(message)),
            (wire::OperatorActKind::GiveUp, None) if rules.settlement().has_cancellations() => {
                Ok(None)
            }
            _ if self.nonce != 0 => field(
                "nonce",
                Err("must be 0 unless the act gives up a payment that can be cancelled"),
            ),
            _ => Ok(None),
        }
    }
}
