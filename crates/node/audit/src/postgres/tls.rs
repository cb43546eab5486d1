//! Secures a connection to PostgreSQL as `sslmode` and `postgres_ca_path` say.
//!
//! | `postgres_ca_path` | `sslmode` | the connection |
//! |---|---|---|
//! | is set | `verify-ca` | has TLS, and that CA has signed the server's certificate |
//! | is set | any other | is the same, and the certificate also names the host |
//! | is not set | up to `require` | is as in libpq, which then verifies nothing |

use std::error::Error as _;
use std::path::Path;
use std::sync::Arc;

use deadpool_postgres::{ConfigConnectImpl, Connect as _};
use quorate_crypto::pem;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::task::JoinHandle;
use tokio_postgres::config::SslMode as Offer;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::url::SslMode;
use crate::error::AuditError;

/// Opens connections.
#[derive(Clone)]
pub(super) struct Connector {
    tls: MakeRustlsConnect,
    first: Offer,
    /// What is tried when the first attempt has failed.
    fallback: Option<Offer>,
}

/// The content of `postgres_ca_path`.
#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

#[derive(Debug)]
struct Verifier {
    /// Without it, any certificate passes.
    trusted: Option<Trusted>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

fn wrong_ca(why: impl std::fmt::Display) -> AuditError {
    AuditError::Settings(format!("postgres_ca_path: {why}"))
}

impl Trusted {
    fn read(path: &Path) -> Result<Self, AuditError> {
        let certificates = pem::certificates(path).map_err(wrong_ca)?;
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone()).map_err(wrong_ca)?;
        }
        Ok(Self {
            certificates,
            roots,
        })
    }
}

impl Connector {
    pub(super) fn new(mode: SslMode, ca_path: Option<&Path>) -> Result<Self, AuditError> {
        let trusted = ca_path.map(Trusted::read).transpose()?;
        let (first, fallback) = match mode {
            _ if trusted.is_some() => (Offer::Require, None),
            SslMode::Disable => (Offer::Disable, None),
            SslMode::Allow => (Offer::Disable, Some(Offer::Require)),
            SslMode::Prefer => (Offer::Prefer, Some(Offer::Disable)),
            SslMode::Require => (Offer::Require, None),
            SslMode::VerifyCa | SslMode::VerifyFull => {
                return Err(AuditError::Settings(
                    "postgres_url asks for a verified server, but no CA is configured: set \
                     postgres_ca_path to the PEM file of the CA that signed the server's certificate"
                        .to_owned(),
                ));
            }
        };
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let verifier = Verifier {
            trusted,
            checks_name: mode != SslMode::VerifyCa,
            algorithms: provider.signature_verification_algorithms,
        };
        let config = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(wrong_ca)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        Ok(Self {
            tls: MakeRustlsConnect::new(config),
            first,
            fallback,
        })
    }
}

/// A session, and the task that runs its connection.
pub(super) type Session = (Client, JoinHandle<()>);

impl Connector {
    pub(super) async fn connect(
        &self,
        mut config: Config,
    ) -> Result<Session, tokio_postgres::Error> {
        let inner = ConfigConnectImpl {
            tls: self.tls.clone(),
        };
        let first = inner.connect(config.ssl_mode(self.first)).await;
        let (Err(failure), Some(fallback)) = (&first, self.fallback) else {
            return first;
        };
        let has_server_answered = failure.code().is_some();
        match inner.connect(config.ssl_mode(fallback)).await {
            // A wrong password says more than a refusal of the fallback does.
            Err(_) if has_server_answered => first,
            second => second,
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(Trusted {
            certificates,
            roots,
        }) = &self.trusted
        else {
            return Ok(ServerCertVerified::assertion());
        };
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let is_listed = certificates
            .iter()
            .any(|listed| listed[..] == end_entity[..]);
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            roots,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            // OpenSSL marks a self-signed certificate as a CA, which rustls refuses for a server. An
            // expired certificate gets another error.
            Err(rustls::Error::InvalidCertificate(CertificateError::Other(_))) if is_listed => {}
            verified => verified?,
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// What to do if a connection has failed because of the server's certificate.
pub(super) fn remedy(error: &tokio_postgres::Error) -> Option<&'static str> {
    let failure = error.source()?.downcast_ref::<std::io::Error>()?;
    let rustls::Error::InvalidCertificate(fault) = failure.get_ref()?.downcast_ref()? else {
        return None;
    };
    Some(match fault {
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "use a host that is among the certificate's alternative names. If that CA signs only for \
             this server, you can add sslmode=verify-ca to the URL instead"
        }
        _ => "check that the server's certificate is valid, and that postgres_ca_path has its CA",
    })
}
