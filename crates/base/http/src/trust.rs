//! Verifies the TLS certificates of servers against a file of CAs, or against the system's CAs.

use std::path::Path;
use std::sync::Arc;

use quorate_crypto::pem;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Makes the checks of rustls, and also accepts a server that presents one of the file's CA
/// certificates as its own. `openssl req -x509` marks a self-signed certificate as a CA.
#[derive(Debug)]
pub(crate) struct Trust {
    roots: RootCertStore,
    in_file: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    setting: &'static str,
}

impl Trust {
    pub(crate) fn load(
        ca_path: Option<&Path>,
        setting: &'static str,
        provider: &CryptoProvider,
    ) -> Result<Arc<Self>, String> {
        let (mut roots, mut in_file) = (RootCertStore::empty(), Vec::new());
        if let Some(path) = ca_path {
            in_file = pem::certificates(path).map_err(|why| format!("{setting}: {why}"))?;
            let (_, invalid) = roots.add_parsable_certificates(in_file.clone());
            if invalid > 0 {
                return Err(format!(
                    "{setting}: {} is not a CA certificate",
                    path.display()
                ));
            }
        } else {
            // An empty store is not an error yet, because plain HTTP does not need it.
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Ok(Arc::new(Self {
            roots,
            in_file,
            algorithms: provider.signature_verification_algorithms,
            setting,
        }))
    }
}

/// webpki reports this only for a certificate whose dates it has accepted.
fn is_ca(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else {
        return false;
    };
    matches!(
        other.0.downcast_ref::<webpki::Error>(),
        Some(webpki::Error::CaUsedAsEndEntity)
    )
}

fn has_no_names(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }) =
        error
    else {
        return false;
    };
    presented.is_empty()
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let setting = self.setting;
        if self.roots.is_empty() {
            return Err(Error::General(format!(
                "this machine has no CA certificates, so no TLS certificate can be verified. \
                 Install the package ca-certificates and restart Quorate, or name the CA's \
                 certificate with {setting}"
            )));
        }
        let parsed = ParsedCertificate::try_from(presented)?;
        let is_in_file = self.in_file.iter().any(|it| it[..] == presented[..]);
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            chain,
            now,
            self.algorithms.all,
        ) {
            Err(error) if is_ca(&error) && is_in_file => {}
            Err(error) if is_ca(&error) => {
                return Err(Error::General(format!(
                    "its TLS certificate is self-signed or belongs to a CA. Get that certificate \
                     from the server's operator, and name it with {setting}"
                )));
            }
            other => other?,
        }
        match verify_server_name(&parsed, host) {
            Err(error) if is_in_file && has_no_names(&error) => {}
            other => other?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
