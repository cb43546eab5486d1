//! The statement with which a member makes a request, or approves, declines or withdraws.

use std::sync::Arc;

use prost::Message as _;

use super::checks::{enumeration, field, header};
use super::{Body, Header, KeyRole, StatementError};
use crate::choice::{ChoiceError, Value};
use crate::ids::{ClusterId, TxId};
use crate::verifier::Domain;
use crate::wire::{self, RequestAct};

/// The most bytes in a memo.
pub const MAX_MEMO_LEN: usize = 256;

/// The longest id of a request. The id of a try adds a prefix and must still be a valid id.
const MAX_ID_LEN: usize = 110;

/// What a request statement says. `request.proto` describes the fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestBody {
    /// The transaction.
    pub tx_id: TxId,
    /// What the member says.
    pub act: RequestAct,
    /// The requested value.
    pub value: Value,
    /// When the request expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// Orders the member's answers for this transaction.
    pub counter: u64,
    /// The memo of a request, or the reason of a decline.
    pub memo: String,
    /// Whether the approving trustee cannot vote under `tx_id`, because it has voted otherwise.
    pub voted_otherwise: bool,
    /// What travels beside a new request. It is not part of the signed bytes.
    pub attachment: Option<Arc<wire::Attachment>>,
}

impl RequestBody {
    /// Whether it approves, declines or withdraws. Only such a statement has a counter.
    pub fn is_answer(&self) -> bool {
        !matches!(self.act, RequestAct::Request | RequestAct::Cancel)
    }

    /// A statement without a counter and without a memo.
    pub fn new(act: RequestAct, tx_id: TxId, value: Value, expires_ms: u64) -> Self {
        Self {
            tx_id,
            act,
            value,
            expires_ms,
            counter: 0,
            memo: String::new(),
            voted_otherwise: false,
            attachment: None,
        }
    }
}

/// Identifies a request. Trustees who derive a request independently get the same digest.
pub fn request_digest(cluster_id: ClusterId, tx_id: &TxId, value: &Value) -> [u8; 32] {
    let value = wire::Choice::from(value).encode_to_vec();
    let tag = b"quorate.request-id.v1\0";
    let parts = [
        tag,
        &cluster_id.0[..],
        tx_id.as_str().as_bytes(),
        &[0],
        &value,
    ];
    *blake3::hash(&parts.concat()).as_bytes()
}

/// Checks that an id can be used for a request.
///
/// # Errors
/// A human-readable reason.
pub fn check_request_id(tx_id: &TxId) -> Result<(), String> {
    // Such a request would share its ballots with a change of rules, or with the tries of another
    // request.
    if tx_id.is_rules() || tx_id.as_str().starts_with("request-try:") {
        return Err("the id of a request cannot begin with rules: or request-try:".into());
    }
    match tx_id.as_str().len() {
        ..=MAX_ID_LEN => Ok(()),
        len => Err(format!(
            "the id of a request may have {MAX_ID_LEN} characters, not {len}"
        )),
    }
}

/// Checks that a memo is one short line. Characters that control a terminal or change the direction
/// of text are refused, because they could disguise the amount or the payee next to the memo.
///
/// # Errors
/// A human-readable reason.
pub fn check_memo(memo: &str) -> Result<(), String> {
    if memo.len() > MAX_MEMO_LEN {
        let len = memo.len();
        return Err(format!("a memo may have {MAX_MEMO_LEN} bytes, not {len}"));
    }
    match memo.chars().find(|letter| is_control(*letter)) {
        None => Ok(()),
        Some(found) => Err(format!(
            "a memo cannot contain the control character U+{:04X}",
            u32::from(found)
        )),
    }
}

/// Makes a valid memo of any text, because a stop must not fail for how its reason is written.
pub fn to_memo(text: &str) -> String {
    let parts = text.split(is_control).filter(|part| !part.is_empty());
    let mut line = Vec::from_iter(parts).join(" ");
    line.truncate(line.floor_char_boundary(MAX_MEMO_LEN));
    line
}

/// Whether a character can break a line, or change the order in which text is shown.
fn is_control(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

impl Body for RequestBody {
    type Wire = wire::RequestStatement;
    const DOMAIN: Domain = Domain::Request;
    const KEY: KeyRole = KeyRole::Node;

    fn from_wire(wire: Self::Wire) -> Result<(Header, Self), StatementError> {
        let tx_id = field("tx_id", TxId::new(&wire.tx_id))?;
        field("tx_id", check_request_id(&tx_id))?;
        field("memo", check_memo(&wire.memo))?;
        let value = wire.value.as_ref().ok_or(ChoiceError::Missing);
        let body = Self {
            tx_id,
            act: enumeration("act", wire.act)?,
            value: field("value", value.and_then(Value::try_from))?,
            expires_ms: wire.expires_ms,
            counter: wire.counter,
            memo: wire.memo,
            voted_otherwise: wire.voted_otherwise,
            attachment: None,
        };
        let header = header(&wire.cluster_id, &wire.rules_digest, &wire.node_id)?;
        Ok((header, body))
    }

    fn to_wire(&self, header: &Header) -> Self::Wire {
        wire::RequestStatement {
            cluster_id: header.cluster_id.0.to_vec(),
            rules_digest: header.rules_digest.0.to_vec(),
            tx_id: self.tx_id.to_string(),
            node_id: header.node_id.to_string(),
            act: self.act.into(),
            value: Some((&self.value).into()),
            expires_ms: self.expires_ms,
            counter: self.counter,
            memo: self.memo.clone(),
            voted_otherwise: self.voted_otherwise,
        }
    }
}
