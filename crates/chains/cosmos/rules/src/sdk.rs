//! The few protobuf messages of the Cosmos SDK that a payment needs. Messages of the same shape
//! share a type. The SDK's own crates would bring second versions of prost, k256 and tonic.

use prost::Message;
use quorate_protocol::wire::CosmosCoin;

/// Any message with one length-delimited field, such as a public key or a query for an address.
#[derive(Clone, PartialEq, Message)]
pub struct One {
    /// Field 1.
    #[prost(bytes, tag = 1)]
    pub value: Vec<u8>,
}

/// Any message that begins with two length-delimited fields, such as `Any` and `TxRaw`.
#[derive(Clone, PartialEq, Message)]
pub struct Two {
    /// Field 1.
    #[prost(bytes, tag = 1)]
    pub first: Vec<u8>,
    /// Field 2.
    #[prost(bytes, tag = 2)]
    pub second: Vec<u8>,
}

/// Any message whose field 1 is a list, such as `MultiSignature`.
#[derive(Clone, PartialEq, Message)]
pub struct List {
    /// Field 1.
    #[prost(bytes, repeated, tag = 1)]
    pub items: Vec<Vec<u8>>,
}

/// Any message with a number and a list, such as `LegacyAminoPubKey` and `CompactBitArray`.
#[derive(Clone, PartialEq, Message)]
pub struct Counted {
    /// Field 1.
    #[prost(uint64, tag = 1)]
    pub count: u64,
    /// Field 2.
    #[prost(bytes, repeated, tag = 2)]
    pub items: Vec<Vec<u8>>,
}

#[derive(Message)]
pub(crate) struct MsgSend {
    #[prost(string, tag = 1)]
    pub(crate) from: String,
    #[prost(string, tag = 2)]
    pub(crate) to: String,
    #[prost(message, repeated, tag = 3)]
    pub(crate) amount: Vec<CosmosCoin>,
}

#[derive(Message)]
pub(crate) struct TxBody {
    #[prost(bytes, repeated, tag = 1)]
    pub(crate) messages: Vec<Vec<u8>>,
    #[prost(bytes, tag = 2)]
    pub(crate) memo: Vec<u8>,
    #[prost(uint64, tag = 3)]
    pub(crate) timeout_height: u64,
}

/// `ModeInfo` and `ModeInfo.Multi`.
#[derive(Message)]
pub(crate) struct Modes {
    #[prost(bytes, tag = 1)]
    pub(crate) first: Vec<u8>,
    #[prost(bytes, repeated, tag = 2)]
    pub(crate) nested: Vec<Vec<u8>>,
}

#[derive(Message)]
pub(crate) struct SignerInfo {
    #[prost(bytes, tag = 1)]
    pub(crate) public_key: Vec<u8>,
    #[prost(bytes, tag = 2)]
    pub(crate) mode_info: Vec<u8>,
    #[prost(uint64, tag = 3)]
    pub(crate) sequence: u64,
}

#[derive(Message)]
pub(crate) struct Fee {
    #[prost(message, repeated, tag = 1)]
    pub(crate) amount: Vec<CosmosCoin>,
    #[prost(uint64, tag = 2)]
    pub(crate) gas_limit: u64,
}

#[derive(Message)]
pub(crate) struct TxRaw {
    #[prost(bytes, tag = 1)]
    pub(crate) body: Vec<u8>,
    #[prost(bytes, tag = 2)]
    pub(crate) auth_info: Vec<u8>,
    #[prost(bytes, tag = 3)]
    pub(crate) signature: Vec<u8>,
}

/// Encodes a [`One`].
pub fn one(value: impl Into<Vec<u8>>) -> Vec<u8> {
    let value = value.into();
    One { value }.encode_to_vec()
}

/// Encodes a [`Two`].
pub fn two(first: impl Into<Vec<u8>>, second: impl Into<Vec<u8>>) -> Vec<u8> {
    let (first, second) = (first.into(), second.into());
    Two { first, second }.encode_to_vec()
}
