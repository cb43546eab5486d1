//! Reads frames as raw bytes. The node must see bytes that are not valid protobuf, so that
//! it can accuse their sender.

use bytes::Bytes;
use prost::Message as _;
use quorate_protocol::wire::{self, Frame};
use tonic::{Code, Status};

/// Bytes that are not a valid frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BadBytes {
    /// BLAKE3-256 of the bytes, or, where the library threw them away, of what it
    /// said about them.
    pub(crate) digest: [u8; 32],
    /// What is wrong with them.
    pub(crate) why: String,
}

/// Decodes a frame.
pub(crate) fn decode(bytes: &Bytes) -> Result<Frame, BadBytes> {
    match wire::ExchangeRequest::decode(bytes.clone()) {
        Ok(request) => Ok(request.frame.unwrap_or_default()),
        Err(error) => Err(BadBytes {
            digest: *blake3::hash(bytes).as_bytes(),
            why: format!("not a frame: {error}"),
        }),
    }
}

/// Whether a stream's error is about the other end's bytes, and not the connection's
/// end: too large a message, or one framed as gRPC does not frame.
pub(crate) fn bad_bytes(status: &Status) -> Option<BadBytes> {
    let framing = status.code() == Code::Internal && status.message().starts_with("protocol error");
    (status.code() == Code::OutOfRange || framing).then(|| BadBytes {
        digest: *blake3::hash(status.message().as_bytes()).as_bytes(),
        why: status.message().to_owned(),
    })
}
