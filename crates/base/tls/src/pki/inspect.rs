//! Shows the contents of a certificate, and verifies a certificate against a CA.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::SystemTime;

use quorate_crypto::pem;
use rustls::CertificateError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;

use super::PkiError;
use super::authority::{AuthorityKind, AuthorityName, read_certificate};
use crate::identity::{self, Identity, IdentityError, Role, Serial, millis, serial};
use crate::trust::{chain_verifier, provider, read_crls};

/// What a certificate says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertFacts {
    /// The certificate's identity, or why it has none. A CA certificate has none.
    pub identity: Result<Identity, IdentityError>,
    /// Its subject.
    pub subject: String,
    /// Its issuer's subject.
    pub issuer: String,
    /// Its serial number.
    pub serial: Serial,
    /// Valid from: milliseconds since the Unix epoch.
    pub not_before_ms: u64,
    /// Valid until: milliseconds since the Unix epoch.
    pub not_after_ms: u64,
    /// URI names.
    pub uris: Vec<String>,
    /// Host names.
    pub dns: Vec<String>,
    /// Addresses.
    pub ips: Vec<IpAddr>,
    /// Whether it may certify others.
    pub is_ca: bool,
    /// Whether it may be used by a server.
    pub server_auth: bool,
    /// Whether it may be used by a client.
    pub client_auth: bool,
    /// BLAKE3-256 of its DER form: what hellos are bound to.
    pub digest: [u8; 32],
}

/// `quorate certs show`: what the first certificate in this PEM text says. Nothing of
/// it is verified.
///
/// # Errors
/// [`IdentityError::Unreadable`].
pub fn show(pem: &[u8]) -> Result<CertFacts, IdentityError> {
    let der = CertificateDer::from_pem_slice(pem).map_err(|_| IdentityError::Unreadable)?;
    facts(&der)
}

/// Whether the contents of a PEM file have at least one certificate that can be read.
pub fn has_certificates(contents: &[u8]) -> bool {
    let all = pem::parse::<CertificateDer<'static>>(contents);
    all.iter().any(|der| identity::parse(der).is_ok())
}

/// Whether a private key belongs to one of some certificates. Both are the contents of PEM files.
pub fn is_key_of(key: &[u8], certificates: &[u8]) -> bool {
    let keys = pem::parse::<PrivateKeyDer<'static>>(key);
    let Some(key) = keys.first() else {
        return false;
    };
    pem::parse(certificates).into_iter().any(|certificate| {
        CertifiedKey::from_der(vec![certificate], key.clone_key(), &provider()).is_ok()
    })
}

pub(super) fn facts(der: &[u8]) -> Result<CertFacts, IdentityError> {
    let certificate = identity::parse(der)?;
    let (mut dns, mut ips) = (Vec::new(), Vec::new());
    for name in identity::names(&certificate)? {
        match name {
            GeneralName::DNSName(name) => dns.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => ips.extend(ip(bytes)),
            _ => {}
        }
    }
    let usage = certificate
        .extended_key_usage()
        .map_err(|_| IdentityError::Unreadable)?
        .map(|extension| extension.value);
    let validity = certificate.validity();
    Ok(CertFacts {
        identity: Identity::of_parsed(&certificate),
        subject: certificate.subject().to_string(),
        issuer: certificate.issuer().to_string(),
        serial: serial(&certificate),
        not_before_ms: millis(validity.not_before.timestamp()),
        not_after_ms: millis(validity.not_after.timestamp()),
        uris: identity::uris(&certificate)?
            .into_iter()
            .map(str::to_owned)
            .collect(),
        dns,
        ips,
        is_ca: certificate.is_ca(),
        server_auth: usage.is_some_and(|u| u.server_auth),
        client_auth: usage.is_some_and(|u| u.client_auth),
        digest: *blake3::hash(der).as_bytes(),
    })
}

/// The parameters of `quorate certs verify`.
#[derive(Clone, Debug)]
pub struct Verify {
    /// The certificate.
    pub cert: PathBuf,
    /// The CA, or several in one file.
    pub ca: PathBuf,
    /// A revocation list, or several in one file.
    pub crl: Option<PathBuf>,
    /// At what time.
    pub now: SystemTime,
}

/// Why a certificate does not verify.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// A file.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// The chain, the time, or the revocation list.
    #[error("the certificate {}", crate::refused::words(.0))]
    Chain(CertificateError),
    /// The CA is for something else.
    #[error("a {role} certificate must be issued by {wanted}, but a different CA was given")]
    Authority {
        /// The role that the certificate claims.
        role: Role,
        /// Which CA certifies that role.
        wanted: String,
    },
    /// Something else that TLS would refuse.
    #[error("{0}")]
    Tls(String),
}

/// Verifies a node's, client's or operator's certificate as a node would.
///
/// # Errors
/// [`VerifyError`].
pub fn verify(params: &Verify) -> Result<CertFacts, VerifyError> {
    let der = read_certificate(&params.cert)?;
    let refuse = |source| PkiError::Identity {
        path: params.cert.clone(),
        source,
    };
    let facts = facts(&der).map_err(refuse)?;
    let identity = facts.identity.clone().map_err(refuse)?;

    let tls = |e: crate::TlsError| VerifyError::Tls(e.to_string());
    let ca_ders = quorate_crypto::pem::certificates(&params.ca).map_err(PkiError::from)?;
    let crls = read_crls(params.crl.as_deref()).map_err(tls)?;
    let wanted = AuthorityName::issuer_of(&identity);
    // A CA that was not made by us carries no name of ours to compare.
    let fitting: Vec<_> = ca_ders
        .into_iter()
        .filter(|ca| AuthorityName::of_certificate(ca).is_none_or(|name| name == wanted))
        .collect();
    if fitting.is_empty() {
        return Err(VerifyError::Authority {
            role: identity.role,
            wanted: match wanted.kind {
                AuthorityKind::Cluster => format!("the cluster CA of {}", wanted.cluster),
                AuthorityKind::Clients(node_id) => format!("the clients' CA of {node_id}"),
            },
        });
    }
    let since = params
        .now
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    chain_verifier(&fitting, &crls)
        .map_err(tls)?
        .verify_client_cert(&der, &[], UnixTime::since_unix_epoch(since))
        .map_err(|error| match error {
            rustls::Error::InvalidCertificate(error) => VerifyError::Chain(error),
            other => VerifyError::Tls(other.to_string()),
        })?;
    Ok(facts)
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(v4) = <[u8; 4]>::try_from(bytes) {
        return Some(v4.into());
    }
    <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from)
}
