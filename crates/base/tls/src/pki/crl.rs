//! Creates, extends and displays certificate revocation lists (CRLs).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use quorate_crypto::{file, pem};
use rcgen::{
    CertificateRevocationListParams, KeyIdMethod, RevocationReason, RevokedCertParams, SerialNumber,
};
use rustls::pki_types::CertificateRevocationListDer;
use x509_parser::prelude::CertificateRevocationList;

use super::authority::{Authority, read_certificate};
use super::{PkiError, Validity};
use crate::identity::{self, Serial, millis, serial};
use crate::trust::has_signed;

/// Days that a revocation list may be relied on.
pub const CRL_DAYS: u64 = 90;

/// What a revocation list is made from.
#[derive(Clone, Debug)]
pub struct MakeCrl {
    /// The CA's certificate.
    pub ca_cert: PathBuf,
    /// The CA's key.
    pub ca_key: PathBuf,
    /// All serial numbers that are revoked, with the time since when.
    pub revoked: Vec<(Serial, SystemTime)>,
    /// Grows with every list.
    pub number: u64,
    /// When the list was made, and until when it may be relied on: after that the CA's
    /// certificates are refused.
    pub validity: Validity,
    /// Where it goes (PEM); an older list is replaced.
    pub out: PathBuf,
}

/// Makes a revocation list.
///
/// # Errors
/// [`PkiError`].
pub fn make_crl(params: &MakeCrl) -> Result<(), PkiError> {
    let authority = Authority::load(&params.ca_cert, &params.ca_key)?;
    let list = sign(&authority, &params.revoked, params.number, params.validity)?;
    Ok(file::write_atomic(
        &params.out,
        list.pem()?.as_bytes(),
        file::PUBLIC,
    )?)
}

fn sign(
    authority: &Authority,
    revoked: &[(Serial, SystemTime)],
    number: u64,
    validity: Validity,
) -> Result<rcgen::CertificateRevocationList, PkiError> {
    let revoked = revoked.iter().map(|(serial, since)| RevokedCertParams {
        serial_number: SerialNumber::from_slice(serial.as_bytes()),
        revocation_time: (*since).into(),
        reason_code: Some(RevocationReason::Unspecified),
        invalidity_date: None,
    });
    let list = CertificateRevocationListParams {
        this_update: validity.not_before.into(),
        next_update: validity.not_after.into(),
        crl_number: number.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    }
    .signed_by(&authority.issuer)?;
    Ok(list)
}

/// What a revocation list says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrlFacts {
    /// The subject of the CA that made it.
    pub issuer: String,
    /// Its number, which grows with every list; 0 if it has none.
    pub number: u64,
    /// When it was made: milliseconds since the Unix epoch.
    pub this_update_ms: u64,
    /// Until when it may be relied on; none if it does not say.
    pub next_update_ms: Option<u64>,
    /// What is revoked, and since when: milliseconds since the Unix epoch.
    pub revoked: Vec<(Serial, u64)>,
}

/// `quorate certs crl`: what the lists of a file say. Nothing of it is verified.
///
/// # Errors
/// [`PkiError`].
pub fn show_crls(path: &Path) -> Result<Vec<CrlFacts>, PkiError> {
    let lists = pem::revocation_lists(path)?;
    lists
        .iter()
        .map(|list| Ok(facts(&parsed(list, path)?)))
        .collect()
}

/// `quorate certs revoke` and `quorate certs crl --renew`: what is added to a list.
#[derive(Clone, Debug)]
pub struct Revoke {
    /// The CA's certificate.
    pub ca_cert: PathBuf,
    /// The CA's key.
    pub ca_key: PathBuf,
    /// The serial numbers to add to the list. Leave empty to only sign the list again.
    pub serials: Vec<Serial>,
    /// The list; made if missing. The lists of other CAs in the file stay as they are.
    pub crl: PathBuf,
    /// When the new list is made, and until when it may be relied on.
    pub validity: Validity,
}

/// Adds to a CA's revocation list and signs it anew, under the next number. The list lasts at
/// least as long as before, because its expiry locks out every certificate of the CA.
///
/// # Errors
/// [`PkiError`]; then the old list is untouched.
pub fn revoke(params: &Revoke) -> Result<CrlFacts, PkiError> {
    sign_again(params, false)
}

/// Like [`revoke`], but with `may_shorten` the list can end earlier than before.
///
/// # Errors
/// As [`revoke`].
pub fn sign_again(params: &Revoke, may_shorten: bool) -> Result<CrlFacts, PkiError> {
    let authority = Authority::load(&params.ca_cert, &params.ca_key)?;
    let lists = match params.crl.exists() {
        true => pem::revocation_lists(&params.crl)?,
        false => Vec::new(),
    };
    let (mut others, mut number, mut revoked) = (String::new(), 0, BTreeMap::new());
    let mut validity = params.validity;
    for list in &lists {
        let parsed = parsed(list, &params.crl)?;
        let signature = &parsed.signature_value.data;
        if !authority.has_signed(parsed.tbs_cert_list.as_ref(), signature) {
            others.push_str(&::pem::encode(&::pem::Pem::new("X509 CRL", list.to_vec())));
            continue;
        }
        // Merge all lists from this CA into one.
        let own = facts(&parsed);
        number = own.number.max(number);
        if let Some(until) = own.next_update_ms.filter(|_| !may_shorten) {
            let until = SystemTime::UNIX_EPOCH + Duration::from_millis(until);
            validity.not_after = validity.not_after.max(until);
        }
        for (serial, since) in own.revoked {
            let since = SystemTime::UNIX_EPOCH + Duration::from_millis(since);
            revoked.entry(serial).or_insert(since);
        }
    }
    let now = SystemTime::now();
    for serial in &params.serials {
        revoked.entry(serial.clone()).or_insert(now);
    }
    let revoked: Vec<_> = revoked.into_iter().collect();
    let number = number.saturating_add(1);
    let made = sign(&authority, &revoked, number, validity)?;
    let file = format!("{}{others}", made.pem()?);
    file::write_atomic(&params.crl, file.as_bytes(), file::PUBLIC)?;
    Ok(facts(&parsed(made.der(), &params.crl)?))
}

/// Copies a CA's list from the file `from` into the file `into`, whose lists of other CAs stay.
/// A newer list of the same CA stays too, because an old list would restore a revoked certificate.
///
/// # Errors
/// [`PkiError::OtherIssuer`] if `from` has no list of this CA.
pub fn adopt_crl(from: &Path, ca_cert: &Path, into: &Path) -> Result<(), PkiError> {
    let ca = read_certificate(ca_cert)?;
    let ca = identity::parse(&ca)?;
    let number = |list: &CertificateRevocationListDer<'_>| {
        let list = parsed(list, from)
            .ok()
            .filter(|it| it.issuer() == ca.subject())?;
        let key = &ca.public_key().subject_public_key.data;
        has_signed(key, list.tbs_cert_list.as_ref(), &list.signature_value.data)
            .then(|| facts(&list).number)
    };
    let offered = pem::revocation_lists(from)?
        .into_iter()
        .find(|it| number(it).is_some());
    let offered = offered.ok_or_else(|| PkiError::OtherIssuer {
        cert: from.to_owned(),
        ca: ca_cert.to_owned(),
    })?;
    let (known, mut lists): (Vec<_>, Vec<_>) = pem::revocation_lists(into)?
        .into_iter()
        .partition(|it| number(it).is_some());
    lists.extend(
        [offered]
            .into_iter()
            .chain(known)
            .max_by_key(|it| number(it)),
    );
    let text: String = lists
        .iter()
        .map(|it| ::pem::encode(&::pem::Pem::new("X509 CRL", it.to_vec())))
        .collect();
    Ok(file::write_atomic(into, text.as_bytes(), file::PUBLIC)?)
}

/// The serial number of a certificate that this CA has made.
///
/// # Errors
/// [`PkiError::OtherIssuer`] when another CA made it.
pub fn serial_issued_by(cert: &Path, ca_cert: &Path) -> Result<Serial, PkiError> {
    let (der, ca) = (read_certificate(cert)?, read_certificate(ca_cert)?);
    let holds = |path: &Path| PkiError::Holds {
        path: path.to_owned(),
        wanted: "certificate",
    };
    let parsed = identity::parse(&der).map_err(|_| holds(cert))?;
    let ca = identity::parse(&ca).map_err(|_| holds(ca_cert))?;
    let key = &ca.public_key().subject_public_key.data;
    let signature = &parsed.signature_value.data;
    match has_signed(key, parsed.tbs_certificate.as_ref(), signature) {
        true => Ok(serial(&parsed)),
        false => Err(PkiError::OtherIssuer {
            cert: cert.to_owned(),
            ca: ca_cert.to_owned(),
        }),
    }
}

fn parsed<'a>(
    list: &'a CertificateRevocationListDer<'_>,
    path: &Path,
) -> Result<CertificateRevocationList<'a>, PkiError> {
    match x509_parser::parse_x509_crl(list) {
        Ok((_, list)) => Ok(list),
        Err(_) => Err(PkiError::Holds {
            path: path.to_owned(),
            wanted: "certificate revocation list in PEM",
        }),
    }
}

fn facts(list: &CertificateRevocationList<'_>) -> CrlFacts {
    CrlFacts {
        issuer: list.issuer().to_string(),
        number: list
            .crl_number()
            .and_then(|number| number.to_string().parse().ok())
            .unwrap_or(0),
        this_update_ms: millis(list.last_update().timestamp()),
        next_update_ms: list.next_update().map(|time| millis(time.timestamp())),
        revoked: revoked(list),
    }
}

/// The serial numbers on a list, each with the time of its revocation.
pub(crate) fn revoked(
    list: &x509_parser::prelude::CertificateRevocationList<'_>,
) -> Vec<(Serial, u64)> {
    let all = list.iter_revoked_certificates();
    all.map(|it| {
        (
            Serial::new(it.raw_serial()),
            millis(it.revocation_date.timestamp()),
        )
    })
    .collect()
}
