//! Creates, writes and reads member records. A member record contains a trustee's id and public
//! keys, and is signed by all of those keys.

use std::path::{Path, PathBuf};

use prost::Message;
use quorate_protocol::chain_key::ChainKey;
use quorate_protocol::ids::{NameError, check_cluster_name};
use quorate_protocol::rules::{self, Member, RulesError};
use quorate_protocol::wire::{MemberRecord, SignedMemberRecord};
use quorate_protocol::{Domain, NodeId, PublicKey};

use crate::ethereum::EthereumKey;
use crate::file::{self, FileError};
use crate::key::SigningKey;
use crate::verify::Ed25519Verifier;

/// The file name's end.
pub const EXTENSION: &str = "member";

/// Why a member record could not be made, read or written.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The cluster's name.
    #[error("cluster name: {0}")]
    ClusterName(#[from] NameError),
    /// One key for two purposes.
    #[error("the vote key and the node key of {0} are the same: generate a separate key for each")]
    SameKey(NodeId),
    /// The record.
    #[error("{}: {source}", path.display())]
    Record {
        /// Where it was read from.
        path: PathBuf,
        /// What is wrong with it.
        source: RulesError,
    },
    /// The file.
    #[error(transparent)]
    File(#[from] FileError),
}

/// Makes a member record, signed by all keys. One with a chain key is for a cluster that
/// pays on Ethereum: it makes the trustee an owner of the paying account.
///
/// # Errors
/// [`MemberError::ClusterName`] or [`MemberError::SameKey`].
pub fn make_member_record(
    cluster_name: &str,
    node_id: &NodeId,
    vote_key: &SigningKey,
    node_key: &SigningKey,
    chain_key: Option<&EthereumKey>,
) -> Result<SignedMemberRecord, MemberError> {
    let address = chain_key.map(|it| it.address().into());
    let (vote, node) = (vote_key.public_key(), node_key.public_key());
    let record = unsigned_record(cluster_name, node_id, vote, node, address)?;
    Ok(SignedMemberRecord {
        vote_signature: vote_key.sign(Domain::Member, &record),
        node_signature: node_key.sign(Domain::Member, &record),
        chain_signature: chain_key
            .map_or_else(Vec::new, |key| key.sign(&chain_message(&record)).into()),
        record,
    })
}

/// Like [`make_member_record`], with an Ed25519 chain key.
///
/// # Errors
/// As [`make_member_record`].
pub fn make_ed25519_record(
    cluster_name: &str,
    node_id: &NodeId,
    [vote_key, node_key, chain_key]: [&SigningKey; 3],
) -> Result<SignedMemberRecord, MemberError> {
    let chain = chain_key.public_key().bytes[..]
        .try_into()
        .ok()
        .map(ChainKey::Ed25519);
    let (vote, node) = (vote_key.public_key(), node_key.public_key());
    let record = unsigned_record(cluster_name, node_id, vote, node, chain)?;
    Ok(SignedMemberRecord {
        vote_signature: vote_key.sign(Domain::Member, &record),
        node_signature: node_key.sign(Domain::Member, &record),
        chain_signature: chain_key.sign(Domain::Member, &record),
        record,
    })
}

/// The bytes of a member record, for keys that are held elsewhere. The vote key and the node key
/// must sign these bytes, and the chain key must sign their [`chain_message`].
///
/// # Errors
/// As [`make_member_record`].
pub fn unsigned_record(
    cluster_name: &str,
    node_id: &NodeId,
    vote: PublicKey,
    node: PublicKey,
    chain_key: Option<ChainKey>,
) -> Result<Vec<u8>, MemberError> {
    check_cluster_name(cluster_name)?;
    if vote == node {
        return Err(MemberError::SameKey(node_id.clone()));
    }
    let record = MemberRecord {
        cluster_name: cluster_name.to_owned(),
        node_id: node_id.to_string(),
        scheme: vote.scheme.into(),
        vote_key: vote.bytes.into(),
        node_key: node.bytes.into(),
        chain_address: chain_key.map_or_else(Vec::new, |it| it.as_bytes().into()),
    };
    Ok(record.encode_to_vec())
}

/// The message whose Keccak-256 the chain key signs to prove that it owns the record's address.
pub fn chain_message(record: &[u8]) -> Vec<u8> {
    [Domain::Member.tag(), record].concat()
}

/// `<dir>/<node_id>.member`.
pub fn member_path(dir: &Path, node_id: &NodeId) -> PathBuf {
    dir.join(format!("{node_id}.{EXTENSION}"))
}

/// Writes a record to a new file, [`member_path`].
///
/// # Errors
/// [`FileError::Exists`] or another [`FileError`].
pub fn write_member(
    dir: &Path,
    node_id: &NodeId,
    record: &SignedMemberRecord,
) -> Result<PathBuf, MemberError> {
    let path = member_path(dir, node_id);
    file::write_new(&path, &record.encode_to_vec(), file::PUBLIC)?;
    Ok(path)
}

/// Reads a record and checks its encoding, keys and signatures. The cluster name is taken from the
/// record itself and is not compared with anything.
///
/// # Errors
/// [`MemberError::Record`] or [`MemberError::File`].
pub fn read_member(path: &Path) -> Result<(SignedMemberRecord, Member), MemberError> {
    let bytes = file::read(path)?;
    let refuse = |source| MemberError::Record {
        path: path.to_owned(),
        source,
    };
    let undecodable = |e: prost::DecodeError| refuse(RulesError::Undecodable(e.to_string()));
    let signed = SignedMemberRecord::decode(&*bytes).map_err(undecodable)?;
    let record = MemberRecord::decode(&*signed.record).map_err(undecodable)?;
    let member =
        rules::open_member(&signed, &record.cluster_name, &Ed25519Verifier).map_err(refuse)?;
    Ok((signed, member))
}

/// The record files of a directory, in the order of their names.
///
/// # Errors
/// [`MemberError::File`] when the directory cannot be read.
pub fn member_files(dir: &Path) -> Result<Vec<PathBuf>, MemberError> {
    let failed = |source| FileError::Io {
        action: "list",
        path: dir.to_owned(),
        source,
    };
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.extension().is_some_and(|e| e == EXTENSION) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests;
