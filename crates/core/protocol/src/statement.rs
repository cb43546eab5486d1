//! Parses and verifies signed statements.
//!
//! [`open`] turns bytes into a [`Signed`] body. It guarantees that the bytes are canonical, that
//! the signer is a member under the given rules, and that the signature is valid.

use prost::Message;
use prost::bytes::Bytes;

use crate::ids::{ClusterId, NodeId, RulesDigest, TxId};
use crate::rules::Rules;
use crate::rules::settlement::UnusableValue;
use crate::verifier::{Domain, Verifier};
use crate::wire::SignedStatement;
use fields::Fields;

mod address;
mod attempt;
mod bodies;
mod checkpoint;
mod checks;
mod ending;
mod fields;
mod log;
mod report;
mod request;

pub use address::AddressBody;
pub use attempt::{AttemptBody, AttemptSignatureBody};
pub use bodies::{
    AbortBody, AccusationBody, BootBody, DecisionBody, HelloBody, ObservationBody, OperatorActBody,
    VoteBody,
};
pub use checkpoint::CheckpointBody;
pub use ending::{EndingBody, check_ending_id};
pub use log::{BatchBody, HeadBody, PbftVoteBody};
pub use report::{MAX_REPORTED, ReportBody};
pub use request::{
    MAX_MEMO_LEN, RequestBody, check_memo, check_request_id, request_digest, to_memo,
};

/// The most bytes a statement may have: a payload of a value of 1 KiB fits well.
pub const MAX_STATEMENT_LEN: usize = 16 * 1024;

/// The most bytes a signature may have; the largest scheme foreseen, ML-DSA-87,
/// needs 4,627.
pub const MAX_SIGNATURE_LEN: usize = 8 * 1024;

/// Why a statement was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// No statement where one is needed.
    #[error("the signed statement is missing")]
    Missing,
    /// Statement or signature longer than allowed.
    #[error("a statement of {0} bytes is too large")]
    TooLarge(usize),
    /// Not the protobuf message it should be.
    #[error("the statement cannot be decoded: {0}")]
    Undecodable(String),
    /// Decodes, but is not what its own re-encoding gives.
    #[error(
        "the statement's bytes are not canonical: fields must be in order, and no field may be \
         unknown, repeated or encoded with its default value"
    )]
    NotCanonical,
    /// A field has an invalid value.
    #[error("field {field}: {reason}")]
    Field {
        /// The field's name in the .proto file.
        field: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// Signed for another cluster.
    #[error("the statement is for another cluster")]
    WrongCluster,
    /// Signed under other rules.
    #[error("the statement was signed under rules {found}, not {expected}")]
    WrongRules {
        /// The digest in the statement.
        found: RulesDigest,
        /// The digest of the rules that it was checked against.
        expected: RulesDigest,
    },
    /// The signer is not a member.
    #[error("{0} is not a member under these rules")]
    UnknownMember(NodeId),
    /// The signature does not verify.
    #[error("the signature of {0} does not verify")]
    BadSignature(NodeId),
    /// The value cannot be used on the chain that the rules name.
    #[error("this value cannot be sent to the chain: {0}")]
    NoPayload(#[from] UnusableValue),
    /// The chain approval is missing or invalid, or is attached to a statement that needs none.
    #[error(
        "the chain approval of {0} is missing, invalid, or attached to a statement that needs none"
    )]
    BadApproval(NodeId),
}

impl StatementError {
    /// A stable, upper-case reason for machines.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Missing => "STATEMENT_MISSING",
            Self::TooLarge(_) => "STATEMENT_TOO_LARGE",
            Self::Undecodable(_) => "STATEMENT_UNDECODABLE",
            Self::NotCanonical => "STATEMENT_NOT_CANONICAL",
            Self::Field { .. } => "STATEMENT_FIELD_INVALID",
            Self::WrongCluster => "WRONG_CLUSTER",
            Self::WrongRules { .. } => "WRONG_RULES",
            Self::UnknownMember(_) => "UNKNOWN_MEMBER",
            Self::BadSignature(_) => "BAD_SIGNATURE",
            Self::NoPayload(_) => "NO_PAYLOAD",
            Self::BadApproval(_) => "BAD_APPROVAL",
        }
    }

    /// Whether a peer that sends such a statement breaks the protocol. Only different rules are
    /// excused, because the peer may be in an epoch that this node has not seen.
    pub fn accuses_sender(&self) -> bool {
        !matches!(self, Self::WrongRules { .. })
    }
}

/// Which of a member's two keys signs a kind of statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyRole {
    /// The vote key.
    Vote,
    /// The node key.
    Node,
}

/// The fields that every statement has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster it is for.
    pub cluster_id: ClusterId,
    /// The rules it was signed under.
    pub rules_digest: RulesDigest,
    /// Who signs.
    pub node_id: NodeId,
}

/// The body of one kind of statement.
pub trait Body: Sized {
    /// The protobuf message whose bytes are signed.
    type Wire: Message + Default;
    /// The domain it is signed in.
    const DOMAIN: Domain;
    /// The key that signs it.
    const KEY: KeyRole;

    /// Validates every field.
    ///
    /// # Errors
    /// [`StatementError::Field`] for the first invalid field.
    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError>;

    /// The message to sign.
    fn to_wire(&self, header: &Header) -> Self::Wire;

    /// The ballot whose rules apply to this statement, or `None` if the current rules apply.
    fn ballot(&self) -> Option<TxId> {
        None
    }

    /// A fast path for frequent kinds of statement, which reads canonical bytes directly. If it
    /// returns `None`, [`parse`] decodes the message normally and reports the error.
    fn read(_fields: &mut Fields<'_>) -> Option<(Header, Self)> {
        None
    }

    /// The message whose Keccak-256 the signer's chain key must also sign, if any. If the trustees
    /// own the paying account, a decision approves the payment in this way.
    ///
    /// # Errors
    /// [`StatementError::NoPayload`] for a value that the chain cannot use, or
    /// [`StatementError::Field`].
    fn approves(&self, _rules: &Rules) -> Result<Option<Vec<u8>>, StatementError> {
        Ok(None)
    }

    /// Whether it is about a batch of calls, which nodes before protocol 9 verify differently.
    fn is_about_batch(&self, _rules: &Rules) -> bool {
        false
    }
}

/// A statement that was opened: well-formed, by a member, and verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signed<B> {
    /// Who signed.
    pub node_id: NodeId,
    /// What it says.
    pub body: B,
    /// The bytes and signature as they came.
    pub signed: SignedStatement,
}

/// A verified vote.
pub type Vote = Signed<VoteBody>;
/// A verified decision.
pub type Decision = Signed<DecisionBody>;
/// A verified abort statement.
pub type Abort = Signed<AbortBody>;
/// A verified chain observation.
pub type Observation = Signed<ObservationBody>;
/// A verified accusation.
pub type Accusation = Signed<AccusationBody>;
/// A verified boot generation.
pub type Boot = Signed<BootBody>;
/// A verified hello.
pub type Hello = Signed<HelloBody>;
/// A verified address.
pub type SignedAddress = Signed<AddressBody>;
/// A verified head of the log.
pub type SignedHead = Signed<HeadBody>;
/// A verified operator's act.
pub type OperatorAct = Signed<OperatorActBody>;

/// The canonical bytes that `node_id` signs to say `body` under `rules`.
pub fn bytes_to_sign<B: Body>(rules: &Rules, node_id: &NodeId, body: &B) -> Vec<u8> {
    let header = Header {
        cluster_id: rules.cluster_id(),
        rules_digest: rules.digest(),
        node_id: node_id.clone(),
    };
    body.to_wire(&header).encode_to_vec()
}

/// Decodes a statement's bytes, insisting that they are canonical.
///
/// # Errors
/// [`StatementError`] when they are too many, no such message, or not canonical,
/// or a field is wrong. Nothing about the signer is checked yet.
pub fn parse<B: Body>(statement: &[u8]) -> Result<(Header, B), StatementError> {
    if statement.len() > MAX_STATEMENT_LEN {
        return Err(StatementError::TooLarge(statement.len()));
    }
    let mut fields = Fields::new(statement);
    if let Some((header, body)) = B::read(&mut fields)
        && fields.end().is_some()
    {
        // This is the definition of canonical. It makes tests and fuzzers catch a faulty fast path.
        debug_assert!(is_encoded_as(&body.to_wire(&header), statement));
        return Ok((header, body));
    }
    // Decode from one copy, which the fields can share.
    let wire = B::Wire::decode(Bytes::copy_from_slice(statement))
        .map_err(|e| StatementError::Undecodable(e.to_string()))?;
    // Otherwise two readers could find different meanings in one signed statement.
    if !is_encoded_as(&wire, statement) {
        return Err(StatementError::NotCanonical);
    }
    B::from_wire(wire)
}

/// Whether these bytes are a message's own encoding.
fn is_encoded_as(wire: &impl Message, bytes: &[u8]) -> bool {
    // Every statement but those with a large payload fits here, and nothing is allocated.
    let mut few = [0; 512];
    match few.get_mut(..bytes.len()) {
        Some(few) => {
            let mut left = &mut *few;
            wire.encode(&mut left).is_ok() && left.is_empty() && *few == *bytes
        }
        None => wire.encoded_len() == bytes.len() && wire.encode_to_vec() == bytes,
    }
}

/// Opens a statement under `rules`: parses it, finds its signer among the members,
/// and verifies the signature with the key that this kind of statement needs.
///
/// # Errors
/// [`StatementError`], the first that applies.
pub fn open<B: Body>(
    signed: &SignedStatement,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Signed<B>, StatementError> {
    let (header, body) = parse::<B>(&signed.statement)?;
    open_parsed(signed, header, body, rules, verifier)
}

/// [`open`] for a statement whose `header` and `body` [`parse`] has just given.
///
/// # Errors
/// [`StatementError`], the first that applies.
pub fn open_parsed<B: Body>(
    signed: &SignedStatement,
    header: Header,
    body: B,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Signed<B>, StatementError> {
    if signed.signature.len() > MAX_SIGNATURE_LEN {
        return Err(StatementError::TooLarge(signed.signature.len()));
    }
    // The same keys may serve another cluster, whose statements must not move this account's money.
    if header.cluster_id != rules.cluster_id() {
        return Err(StatementError::WrongCluster);
    }
    // A member signs under one t and one set of members, and has agreed to no others.
    if header.rules_digest != rules.digest() {
        return Err(StatementError::WrongRules {
            found: header.rules_digest,
            expected: rules.digest(),
        });
    }
    let Some(member) = rules.member(&header.node_id) else {
        return Err(StatementError::UnknownMember(header.node_id));
    };
    let key = match B::KEY {
        KeyRole::Vote => &member.vote_key,
        KeyRole::Node => &member.node_key,
    };
    if !verifier.verify(key, B::DOMAIN, &signed.statement, &signed.signature) {
        return Err(StatementError::BadSignature(header.node_id));
    }
    // A certificate has exactly t decisions, so one invalid approval would make the account refuse
    // the payment and block its nonce.
    let approved = match body.approves(rules)? {
        Some(message) => member
            .chain_address
            .is_some_and(|signer| verifier.approves(&signer, &message, &signed.approval)),
        None => signed.approval.is_empty(),
    };
    if !approved {
        return Err(StatementError::BadApproval(header.node_id));
    }
    Ok(Signed {
        node_id: header.node_id,
        body,
        signed: signed.clone(),
    })
}

/// The chain approvals of these statements, in ascending order of the signer's address, as the
/// paying account requires. The signers are read from the statements without verification.
pub fn approvals<B: Body>(signed: &[SignedStatement], rules: &Rules) -> Vec<u8> {
    let mut all: Vec<_> = signed
        .iter()
        .filter_map(|signed| {
            let (header, _) = parse::<B>(&signed.statement).ok()?;
            Some((
                rules.member(&header.node_id)?.chain_address?,
                &signed.approval,
            ))
        })
        .collect();
    all.sort_unstable();
    all.into_iter()
        .flat_map(|(_, approval)| approval)
        .copied()
        .collect()
}

/// [`open`] for a field that may be absent.
///
/// # Errors
/// [`StatementError::Missing`], or what [`open`] says.
pub fn open_field<B: Body>(
    signed: &Option<SignedStatement>,
    rules: &Rules,
    verifier: &dyn Verifier,
) -> Result<Signed<B>, StatementError> {
    let signed = signed.as_ref().ok_or(StatementError::Missing)?;
    open(signed, rules, verifier)
}
