//! Loads our own certificate and key, and builds the TLS configuration for connecting to nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use quorate_crypto::pem;
use rustls::ClientConfig;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime};
use rustls::version::TLS13;

use crate::error::TlsError;
use crate::identity::{self, Identity, IdentityError, Serial, millis, serial};
use crate::revocations::LostRevocations;
use crate::trust::{issued_by, provider, roots};
use crate::verifier::ServerVerifier;

/// HTTP/2, as ALPN names it.
pub(crate) const H2: &[u8] = b"h2";

/// What our own certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnCertificate {
    /// The identity in the certificate.
    pub identity: Identity,
    /// BLAKE3-256 of its DER form.
    pub digest: [u8; 32],
    /// Its serial number.
    pub serial: Serial,
    /// Valid until: milliseconds since the Unix epoch.
    pub not_after_ms: u64,
}

/// Our own certificate chain with its key.
pub(crate) struct OwnLeaf {
    pub(crate) chain: Vec<CertificateDer<'static>>,
    pub(crate) key: PrivateKeyDer<'static>,
    pub(crate) own: OwnCertificate,
}

impl OwnLeaf {
    pub(crate) fn read(cert_path: &Path, key_path: &Path) -> Result<Self, TlsError> {
        let chain = pem::certificates(cert_path)?;
        let key = pem::private_key(key_path)?;
        let refuse = |source| TlsError::Identity {
            path: cert_path.to_owned(),
            source,
        };
        let leaf = chain
            .first()
            .ok_or_else(|| refuse(IdentityError::Unreadable))?;
        let parsed = identity::parse(leaf).map_err(refuse)?;
        let own = OwnCertificate {
            identity: Identity::of_parsed(&parsed).map_err(refuse)?,
            digest: *blake3::hash(leaf).as_bytes(),
            serial: serial(&parsed),
            not_after_ms: millis(parsed.validity().not_after.timestamp()),
        };
        rustls::sign::CertifiedKey::from_der(chain.clone(), key.clone_key(), &provider()).map_err(
            |_| TlsError::OtherKey {
                key: key_path.to_owned(),
                cert: cert_path.to_owned(),
            },
        )?;
        Ok(Self { chain, key, own })
    }

    pub(crate) fn parts(&self) -> (&CertificateDer<'static>, &[CertificateDer<'static>]) {
        // `read` refuses an empty chain.
        (&self.chain[0], &self.chain[1..])
    }
}

/// What to dial with: trusts nodes certified by these CAs.
pub(crate) fn client_side(
    cluster_cas: &[CertificateDer<'_>],
    crls: &[CertificateRevocationListDer<'static>],
    lost: LostRevocations,
    leaf: &OwnLeaf,
    own_revoked: bool,
) -> Result<ClientTls, TlsError> {
    let mut builder = WebPkiServerVerifier::builder_with_provider(roots(cluster_cas)?, provider());
    let crls = issued_by(crls, cluster_cas);
    if !crls.is_empty() {
        builder = builder
            .with_crls(crls)
            .allow_unknown_revocation_status()
            .enforce_revocation_expiration();
    }
    let chain = builder
        .build()
        .map_err(|e| TlsError::Rustls(e.to_string()))?;
    let verifier = ServerVerifier::new(leaf.own.identity.cluster.clone(), chain, lost);
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_auth_cert(leaf.chain.clone(), leaf.key.clone_key())?;
    config.alpn_protocols = vec![H2.to_vec()];
    config.resumption = Resumption::disabled();
    let current = ArcSwap::from_pointee(Side {
        config: Arc::new(config),
        own: leaf.own.clone(),
        revoked: own_revoked,
    });
    Ok(ClientTls { current })
}

/// `--cacert --cert --key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientPaths {
    /// The cluster CA's certificate.
    pub ca_cert: PathBuf,
    /// Our certificate.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// The TLS configuration for connecting to nodes. Each new connection uses the latest version.
pub struct ClientTls {
    pub(crate) current: ArcSwap<Side>,
}

pub(crate) struct Side {
    pub(crate) config: Arc<ClientConfig>,
    pub(crate) own: OwnCertificate,
    /// Our own certificate is revoked, so we do not try to connect with it.
    pub(crate) revoked: bool,
}

impl ClientTls {
    /// Loads a client's or operator's certificate. An expired certificate is rejected here, where
    /// the error can be clearer than a failed handshake. A node uses
    /// [`TlsMaterial::client`](crate::TlsMaterial::client) instead.
    ///
    /// # Errors
    /// [`TlsError`], naming the file.
    pub fn load(paths: &ClientPaths) -> Result<Arc<Self>, TlsError> {
        let cas = quorate_crypto::pem::certificates(&paths.ca_cert)?;
        let leaf = OwnLeaf::read(&paths.cert, &paths.key)?;
        if leaf.own.not_after_ms < UnixTime::now().as_secs().saturating_mul(1000) {
            return Err(TlsError::OwnCertificate {
                path: paths.cert.clone(),
                reason: "it has expired".into(),
            });
        }
        let lost = LostRevocations::default();
        Ok(Arc::new(client_side(&cas, &[], lost, &leaf, false)?))
    }

    pub(crate) fn replace(&self, with: Self) {
        self.current.store(with.current.load_full());
    }

    /// What our own certificate says.
    pub fn own(&self) -> OwnCertificate {
        self.current.load().own.clone()
    }
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientTls")
            .field("own", &self.own())
            .finish_non_exhaustive()
    }
}
