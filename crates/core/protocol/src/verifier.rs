//! The interface for signature verification. The pure crates use the [`Verifier`] trait and do not
//! link a signature algorithm.

use crate::chain_key::ChainAddress;
use crate::ids::PeerId;
use crate::wire::SignatureScheme;

/// The purpose of a signature. Its tag precedes the signed bytes, so a signature for one purpose is
/// invalid for any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Domain {
    /// A vote, by a vote key.
    Vote,
    /// A decision, by a node key.
    Decision,
    /// An abort, by a node key.
    Abort,
    /// A chain observation, by a node key.
    Observation,
    /// A report of several observations.
    Report,
    /// A request or an answer to one, by a node key.
    Request,
    /// A give-up of an id that has no nonce, or a promise never to decide it, by a node key.
    Ending,
    /// A proposed transaction, by a node key.
    Attempt,
    /// A member's chain signatures for that transaction, by a node key.
    AttemptSignature,
    /// An accusation, by a node key.
    Accusation,
    /// A boot generation, by a node key.
    Boot,
    /// A hello, by a node key.
    Hello,
    /// Where a node is reached, by a node key.
    Address,
    /// Up to where a node has the log, by a node key.
    Checkpoint,
    /// Who put a batch of the log together, by a node key.
    Batch,
    /// Up to where a node holds the log, by a node key.
    Head,
    /// A vote on the order of the log, by a node key.
    Pbft,
    /// The beginning of a stream of PBFT, by a node key.
    PbftHello,
    /// An operator's act, by a node key.
    Act,
    /// A member record, by both keys.
    Member,
    /// The digest of a rules document; nothing is signed in this domain.
    Rules,
}

impl Domain {
    /// The bytes that precede the statement, closing zero included.
    pub const fn tag(self) -> &'static [u8] {
        match self {
            Self::Vote => b"quorate.vote.v1\0",
            Self::Decision => b"quorate.decision.v1\0",
            Self::Abort => b"quorate.abort.v1\0",
            Self::Observation => b"quorate.observation.v1\0",
            Self::Report => b"quorate.report.v1\0",
            Self::Request => b"quorate.request.v1\0",
            Self::Ending => b"quorate.ending.v1\0",
            Self::Attempt => b"quorate.attempt.v1\0",
            Self::AttemptSignature => b"quorate.attempt-signature.v1\0",
            Self::Accusation => b"quorate.accusation.v1\0",
            Self::Boot => b"quorate.boot.v1\0",
            Self::Hello => b"quorate.hello.v1\0",
            Self::Address => b"quorate.address.v1\0",
            Self::Checkpoint => b"quorate.checkpoint.v1\0",
            Self::Batch => b"quorate.batch.v1\0",
            Self::Head => b"quorate.head.v1\0",
            Self::Pbft => b"quorate.pbft.vote.v1\0",
            Self::PbftHello => b"quorate.pbft.hello.v1\0",
            Self::Act => b"quorate.act.v1\0",
            Self::Member => b"quorate.member.v1\0",
            Self::Rules => b"quorate.rules.v1\0",
        }
    }
}

/// A public key with the scheme it belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey {
    /// How signatures by this key are made.
    pub scheme: SignatureScheme,
    /// The key as the scheme encodes it; Ed25519: 32 bytes.
    pub bytes: Box<[u8]>,
}

impl PublicKey {
    /// An Ed25519 key from its 32 bytes.
    pub fn ed25519(bytes: [u8; 32]) -> Self {
        Self {
            scheme: SignatureScheme::Ed25519,
            bytes: Box::new(bytes),
        }
    }

    /// BLAKE3-256 of the key's bytes.
    pub fn peer_id(&self) -> PeerId {
        PeerId(*blake3::hash(&self.bytes).as_bytes())
    }
}

/// Verifies signatures. All nodes must accept exactly the same signatures, because two nodes that
/// disagree about one signature derive different states.
pub trait Verifier: Send + Sync {
    /// Whether `signature` is `key`'s over `domain.tag() || statement`.
    fn verify(&self, key: &PublicKey, domain: Domain, statement: &[u8], signature: &[u8]) -> bool;

    /// Whether the key may be enrolled: well-formed, and not one of the weak keys
    /// under which a signature can fit many messages.
    fn is_sound_key(&self, key: &PublicKey) -> bool;

    /// Whether `signer`'s chain key has signed the Keccak-256 of `message`. The only accepted form
    /// is 65 bytes r, s, v, with s in the lower half and v 27 or 28.
    fn approves(&self, signer: &ChainAddress, message: &[u8], signature: &[u8]) -> bool;
}
