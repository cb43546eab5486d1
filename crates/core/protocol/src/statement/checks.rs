//! Validates the fields that several kinds of statement share.

use super::{Header, StatementError};
use crate::ids::NodeId;

/// The most bytes a hash of the chain may have.
const MAX_HASH_LEN: usize = 64;

pub(super) fn field<T, E: ToString>(
    field: &'static str,
    result: Result<T, E>,
) -> Result<T, StatementError> {
    result.map_err(|e| StatementError::Field {
        field,
        reason: e.to_string(),
    })
}

pub(super) fn header(cluster: &[u8], rules: &[u8], node: &str) -> Result<Header, StatementError> {
    Ok(Header {
        cluster_id: field("cluster_id", cluster.try_into())?,
        rules_digest: field("rules_digest", rules.try_into())?,
        node_id: field("node_id", NodeId::new(node))?,
    })
}

pub(super) fn read_hash(hash: &[u8]) -> Option<Vec<u8>> {
    if hash.len() > MAX_HASH_LEN {
        return None;
    }
    Some(hash.to_vec())
}

pub(super) fn read_enumeration<E: TryFrom<i32> + PartialEq + Default>(number: u64) -> Option<E> {
    let known = E::try_from(number.try_into().ok()?).ok()?;
    if known == E::default() {
        return None;
    }
    Some(known)
}

pub(super) fn digest(name: &'static str, bytes: &[u8]) -> Result<[u8; 32], StatementError> {
    field(name, bytes.try_into().map_err(|_| "must be 32 bytes"))
}

pub(super) fn hash(name: &'static str, bytes: Vec<u8>) -> Result<Vec<u8>, StatementError> {
    if bytes.len() > MAX_HASH_LEN {
        return field(name, Err("must be at most 64 bytes"));
    }
    Ok(bytes)
}

pub(super) fn enumeration<E: TryFrom<i32> + PartialEq + Default>(
    name: &'static str,
    number: i32,
) -> Result<E, StatementError> {
    match E::try_from(number) {
        Ok(known) if known != E::default() => Ok(known),
        _ => field(name, Err("unknown or unspecified")),
    }
}
