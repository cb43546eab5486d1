//! Defines the errors of loading and reloading TLS certificates.

use std::path::PathBuf;

use quorate_crypto::FileError;

use crate::identity::{Identity, IdentityError};

/// The reason why TLS certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file.
    #[error(transparent)]
    File(#[from] FileError),
    /// A PEM block is labelled as a revocation list but cannot be parsed.
    #[error("{} holds a certificate revocation list that cannot be read", .0.display())]
    UnreadableCrl(PathBuf),
    /// The file in which a node remembers revocations.
    #[error(
        "cannot read the revocations that this node has seen, in {}: {reason}. Correct the file, \
         or restore it from a backup. Without it, the node knows only the revocations that are in \
         mtls.crl_path now",
        path.display()
    )]
    UnreadableMemory {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// Two lists by one CA, and nothing says which is the newer one.
    #[error(
        "{} holds two revocation lists from {issuer} with the same number: to merge them, run \
         {} with that CA's directory, and add --node-id if it is a trustee's own CA",
        path.display(),
        quorate_protocol::command!("quorate certs crl --renew --crl {} --dir DIR", path)
    )]
    TwoCrls {
        /// The file.
        path: PathBuf,
        /// The issuing CA.
        issuer: String,
    },
    /// Our own certificate has no valid identity.
    #[error("{}: {source}", path.display())]
    Identity {
        /// The certificate's file.
        path: PathBuf,
        /// Why.
        source: IdentityError,
    },
    /// A node needs a node's certificate.
    #[error("{} is a certificate for {identity}, but a node needs a node certificate \
             (spiffe://CLUSTER/node/NODE_ID)", path.display())]
    NotNode {
        /// The certificate's file.
        path: PathBuf,
        /// The identity in the certificate.
        identity: Identity,
    },
    /// Our own certificate would be refused by everybody.
    #[error("{} would be refused: {reason}", path.display())]
    OwnCertificate {
        /// The certificate's file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// Our own certificate is on its CA's revocation list.
    #[error(
        "{} is revoked, so this node cannot use it: create a request with a new key ({}) and \
         have the cluster CA sign it",
        .0.display(),
        quorate_protocol::command!("quorate certs renew {} --new-key", .0)
    )]
    OwnRevoked(PathBuf),
    /// Several CAs bear the name of a revocation list's issuer.
    #[error(
        "several CAs have the name {0}, so it is unclear which CA the revocation list belongs to: \
         create the new CA with `certs init`, which gives each CA a unique name"
    )]
    SameName(String),
    /// Key and certificate do not belong together.
    #[error("{} is not the key of {}", key.display(), cert.display())]
    OtherKey {
        /// The key's file.
        key: PathBuf,
        /// The certificate's file.
        cert: PathBuf,
    },
    /// A CA file holds the wrong kind of CA.
    #[error("{} must hold {wanted}", path.display())]
    Authority {
        /// The file.
        path: PathBuf,
        /// What it must hold.
        wanted: String,
    },
    /// A revocation list by a CA that is not trusted here.
    #[error("{} holds a revocation list from {issuer}, which is not among the CAs that this node \
             is configured to trust", path.display())]
    StrayCrl {
        /// The file.
        path: PathBuf,
        /// The issuing CA.
        issuer: String,
    },
    /// A reload found a certificate for a different identity.
    #[error(
        "the certificate now names {found}, but this node runs as {expected}: changing the \
         identity requires a restart"
    )]
    OtherIdentity {
        /// Whom it names now.
        found: Box<Identity>,
        /// Whom it named at the start.
        expected: Box<Identity>,
    },
    /// Refused by the TLS library.
    #[error("the certificates cannot be used: {0}")]
    Rustls(String),
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> Self {
        Self::Rustls(error.to_string())
    }
}
