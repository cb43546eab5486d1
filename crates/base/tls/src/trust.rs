//! Builds the verifiers that check a certificate chain against the trusted CAs and their revocation
//! lists.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use quorate_crypto::pem;
use rustls::RootCertStore;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;

use crate::error::TlsError;
use crate::identity;

/// Returns the cryptography for every connection: the TLS 1.3 cipher suites, and a post-quantum key
/// exchange if the other end supports it.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        kx_groups: vec![
            aws_lc_rs::kx_group::X25519MLKEM768,
            aws_lc_rs::kx_group::X25519,
            // TLS 1.3 requires this group, and some clients may use only NIST curves.
            aws_lc_rs::kx_group::SECP256R1,
        ],
        ..aws_lc_rs::default_provider()
    })
}

/// Whether this key signed these bytes, with any algorithm that TLS accepts.
pub(crate) fn has_signed(public_key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let algorithms = provider().signature_verification_algorithms.all;
    algorithms.iter().any(|algorithm| {
        let verified = algorithm.verify_signature(public_key, message, signature);
        verified.is_ok()
    })
}

/// Verifies chains to exactly these CAs.
pub(crate) fn chain_verifier(
    cas: &[CertificateDer<'_>],
    crls: &[CertificateRevocationListDer<'static>],
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let mut builder = WebPkiClientVerifier::builder_with_provider(roots(cas)?, provider());
    let crls = issued_by(crls, cas);
    if !crls.is_empty() {
        builder = builder
            .with_crls(crls)
            .allow_unknown_revocation_status()
            .enforce_revocation_expiration();
    }
    builder.build().map_err(|e| TlsError::Rustls(e.to_string()))
}

pub(crate) fn roots(cas: &[CertificateDer<'_>]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut roots = RootCertStore::empty();
    for ca in cas {
        roots.add(ca.clone())?;
    }
    Ok(Arc::new(roots))
}

/// The revocation lists of a file, the newest of each CA: TLS asks only one. None without
/// a file.
pub(crate) fn read_crls(
    path: Option<&Path>,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    let Some(path) = path else {
        return Ok(Vec::new());
    };
    let mut newest = BTreeMap::new();
    for list in pem::revocation_lists(path)? {
        let unreadable = |_| TlsError::UnreadableCrl(path.to_owned());
        let (_, parsed) = x509_parser::parse_x509_crl(&list).map_err(unreadable)?;
        let issuer = parsed.issuer().as_raw().to_vec();
        let number = parsed.crl_number().cloned();
        match newest.get(&issuer) {
            Some((known, other)) if *known == number && *other != list => {
                return Err(TlsError::TwoCrls {
                    path: path.to_owned(),
                    issuer: parsed.issuer().to_string(),
                });
            }
            Some((known, _)) if *known >= number => {}
            _ => drop(newest.insert(issuer, (number, list.clone()))),
        }
    }
    Ok(newest.into_values().map(|(_, list)| list).collect())
}

/// Whether one of these CAs bears the name of the list's issuer; its signature is
/// checked where it is used.
fn names_issuer(list: &CertificateRevocationListDer<'_>, cas: &[CertificateDer<'_>]) -> bool {
    let Ok((_, list)) = x509_parser::parse_x509_crl(list) else {
        return false;
    };
    cas.iter().any(|ca| {
        identity::parse(ca).is_ok_and(|ca| ca.subject().as_raw() == list.issuer().as_raw())
    })
}

pub(crate) fn issued_by(
    crls: &[CertificateRevocationListDer<'static>],
    cas: &[CertificateDer<'_>],
) -> Vec<CertificateRevocationListDer<'static>> {
    crls.iter()
        .filter(|list| names_issuer(list, cas))
        .cloned()
        .collect()
}

/// Returns the name of a list's issuer if several CAs with different keys have that name. TLS finds
/// a list by its issuer's name, and would apply the list to all of those CAs.
pub(crate) fn ambiguous(
    crls: &[CertificateRevocationListDer<'static>],
    cas: &[CertificateDer<'_>],
) -> Option<String> {
    let named: Vec<_> = cas
        .iter()
        .filter_map(|ca| identity::parse(ca).ok())
        .collect();
    let of = |raw: &[u8]| {
        let bear = named.iter().filter(|ca| ca.subject().as_raw() == raw);
        let keys: Vec<_> = bear.map(|ca| ca.public_key().raw).collect();
        keys.iter().any(|key| *key != keys[0])
    };
    crls.iter().find_map(|list| {
        let (_, list) = x509_parser::parse_x509_crl(list).ok()?;
        of(list.issuer().as_raw()).then(|| list.issuer().to_string())
    })
}

/// The issuer of a list that none of these CAs made.
pub(crate) fn stray(
    crls: &[CertificateRevocationListDer<'static>],
    cas: &[&[CertificateDer<'_>]],
) -> Option<String> {
    let list = crls
        .iter()
        .find(|list| !cas.iter().any(|cas| names_issuer(list, cas)))?;
    match x509_parser::parse_x509_crl(list) {
        Ok((_, list)) => Some(list.issuer().to_string()),
        Err(_) => Some("an unreadable issuer".into()),
    }
}
