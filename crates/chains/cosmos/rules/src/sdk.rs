//! The protobuf messages of a transaction, with the Cosmos SDK's names and only the fields that
//! Quorate uses. The SDK's own crates would bring second versions of prost, k256 and tonic.
//!
//! Anybody can encode a signed transaction in another way. The messages that are read from blocks
//! therefore keep their parts as bytes, so that an odd part cannot hide the transaction's tag.

use prost::Message;
use quorate_protocol::wire::CosmosCoin;

/// The only mode in which a signature covers the fee, but not who else signs.
pub(crate) const SIGN_MODE_LEGACY_AMINO_JSON: i32 = 127;

/// `google.protobuf.Any`.
#[derive(Message)]
pub struct Any {
    /// The name of the message's type. It stays bytes, because a sender could repeat this field, and
    /// prost refuses invalid UTF-8 even in a value that a later one replaces.
    #[prost(bytes, tag = 1)]
    pub type_url: Vec<u8>,
    /// The encoded message.
    #[prost(bytes, tag = 2)]
    pub value: Vec<u8>,
}

impl Any {
    pub(crate) fn pack(type_url: &str, message: &impl Message) -> Self {
        Self {
            type_url: type_url.into(),
            value: message.encode_to_vec(),
        }
    }
}

/// `cosmos.tx.v1beta1.TxRaw`.
#[derive(Message)]
pub(crate) struct TxRaw {
    /// An encoded [`TxBody`].
    #[prost(bytes, tag = 1)]
    pub(crate) body_bytes: Vec<u8>,
    /// An encoded [`AuthInfo`].
    #[prost(bytes, tag = 2)]
    pub(crate) auth_info_bytes: Vec<u8>,
    /// The account is the only signer, so this has one encoded [`MultiSignature`].
    #[prost(bytes, repeated, tag = 3)]
    pub(crate) signatures: Vec<Vec<u8>>,
}

/// `cosmos.tx.v1beta1.TxBody`.
#[derive(Message)]
pub(crate) struct TxBody {
    /// Each is an encoded [`Any`].
    #[prost(bytes, repeated, tag = 1)]
    pub(crate) messages: Vec<Vec<u8>>,
    #[prost(bytes, tag = 2)]
    pub(crate) memo: Vec<u8>,
    #[prost(uint64, tag = 3)]
    pub(crate) timeout_height: u64,
}

/// `cosmos.bank.v1beta1.MsgSend`.
#[derive(Message)]
pub(crate) struct MsgSend {
    #[prost(string, tag = 1)]
    pub(crate) from_address: String,
    #[prost(string, tag = 2)]
    pub(crate) to_address: String,
    #[prost(message, repeated, tag = 3)]
    pub(crate) amount: Vec<CosmosCoin>,
}

/// `cosmos.tx.v1beta1.AuthInfo`.
#[derive(Message)]
pub(crate) struct AuthInfo {
    /// Each is an encoded [`SignerInfo`].
    #[prost(bytes, repeated, tag = 1)]
    pub(crate) signer_infos: Vec<Vec<u8>>,
    /// An encoded [`Fee`].
    #[prost(bytes, tag = 2)]
    pub(crate) fee: Vec<u8>,
}

/// `cosmos.tx.v1beta1.Fee`.
#[derive(Message)]
pub(crate) struct Fee {
    #[prost(message, repeated, tag = 1)]
    pub(crate) amount: Vec<CosmosCoin>,
    #[prost(uint64, tag = 2)]
    pub(crate) gas_limit: u64,
}

/// `cosmos.tx.v1beta1.SignerInfo`.
#[derive(Message)]
pub(crate) struct SignerInfo {
    #[prost(message, required, tag = 1)]
    pub(crate) public_key: Any,
    #[prost(message, required, tag = 2)]
    pub(crate) mode_info: ModeInfo,
    #[prost(uint64, tag = 3)]
    pub(crate) sequence: u64,
}

/// `cosmos.tx.v1beta1.ModeInfo`. Exactly one of its fields is set.
#[derive(Clone, Message)]
pub(crate) struct ModeInfo {
    #[prost(message, optional, tag = 1)]
    pub(crate) single: Option<Single>,
    #[prost(message, optional, tag = 2)]
    pub(crate) multi: Option<Multi>,
}

/// `cosmos.tx.v1beta1.ModeInfo.Single`.
#[derive(Clone, Message)]
pub(crate) struct Single {
    #[prost(int32, tag = 1)]
    pub(crate) mode: i32,
}

/// `cosmos.tx.v1beta1.ModeInfo.Multi`.
#[derive(Clone, Message)]
pub(crate) struct Multi {
    /// Which members have signed.
    #[prost(message, required, tag = 1)]
    pub(crate) bitarray: CompactBitArray,
    #[prost(message, repeated, tag = 2)]
    pub(crate) mode_infos: Vec<ModeInfo>,
}

/// `cosmos.crypto.multisig.v1beta1.CompactBitArray`.
#[derive(Clone, Message)]
pub(crate) struct CompactBitArray {
    /// How many bits of the last byte are used, or 0 if all are.
    #[prost(uint32, tag = 1)]
    pub(crate) extra_bits_stored: u32,
    #[prost(bytes, tag = 2)]
    pub(crate) elems: Vec<u8>,
}

/// `cosmos.crypto.multisig.v1beta1.MultiSignature`.
#[derive(Message)]
pub(crate) struct MultiSignature {
    #[prost(bytes, repeated, tag = 1)]
    pub(crate) signatures: Vec<Vec<u8>>,
}

/// `cosmos.crypto.multisig.LegacyAminoPubKey`.
#[derive(Message)]
pub(crate) struct LegacyAminoPubKey {
    #[prost(uint32, tag = 1)]
    pub(crate) threshold: u32,
    /// Each is an encoded [`Any`] in a transaction, and in Amino's encoding for the address.
    #[prost(bytes, repeated, tag = 2)]
    pub(crate) public_keys: Vec<Vec<u8>>,
}

/// `cosmos.crypto.secp256k1.PubKey`.
#[derive(Message)]
pub(crate) struct PubKey {
    #[prost(bytes, tag = 1)]
    pub(crate) key: Vec<u8>,
}
