//! Remembers every revocation that a node has seen, so that no lost or older list undoes one.
//!
//! A revocation belongs to the public key of the CA that signed it. It therefore stops mattering
//! when that CA is replaced, even by a CA with the same name and the same serial numbers.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_crypto::file;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use x509_parser::prelude::{CertificateRevocationList, ReasonCode, RevokedCertificate};

use crate::error::TlsError;
use crate::identity::{self, Serial, millis, serial};
use crate::trust::has_signed;

const HEADING: &str = "# The TLS certificates that this node has seen revoked. Each line has the \
    digest of the CA's key,\n# the serial number, and the time of the revocation in milliseconds.\n";

/// A certificate, named by the BLAKE3 digest of its CA's public key and by its serial number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Issued {
    ca_key_digest: [u8; 32],
    serial: Serial,
}

/// When each certificate was revoked, in milliseconds since the Unix epoch.
type Revocations = BTreeMap<Issued, u64>;

/// The revocations that a node has seen, and the file that keeps them across restarts.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    seen: Revocations,
    file: Option<PathBuf>,
    /// How many revocations the file has. None is ever removed, so the number shows what it lacks.
    stored: usize,
    /// Why the file could not be written the last time.
    failure: Option<String>,
}

/// A revocation that the node has seen, and that is missing from the lists in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRevocation {
    /// The subject of the CA that signed it.
    pub issuer: String,
    /// The certificate's serial number.
    pub serial: Serial,
    /// When it was revoked, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    ca_key: Vec<u8>,
}

/// The lost revocations of some CAs, which the verifiers apply besides the lists.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostRevocations(pub(crate) Vec<LostRevocation>);

impl Memory {
    /// Reads the file, which need not exist.
    pub(crate) fn read(path: PathBuf) -> Result<Self, TlsError> {
        let unreadable = |reason: String| TlsError::UnreadableMemory {
            path: path.clone(),
            reason,
        };
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                String::new()
            }
            Err(error) => return Err(unreadable(error.to_string())),
        };
        let mut seen = Revocations::new();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            if line.trim().is_empty() || line.starts_with('#') {
                continue;
            }
            let damaged = || unreadable(format!("line {} is damaged", index + 1));
            let (issued, since_ms) = parse_line(line).ok_or_else(damaged)?;
            seen.insert(issued, since_ms);
        }
        Ok(Self {
            stored: seen.len(),
            seen,
            file: Some(path),
            failure: None,
        })
    }

    /// The same memory, which never writes its file.
    pub(crate) fn without_file(self) -> Self {
        Self { file: None, ..self }
    }

    /// Returns what these CAs are known to have revoked, and their lists no longer say.
    pub(crate) fn lost(
        &self,
        cas: &[CertificateDer<'_>],
        lists: &[CertificateRevocationListDer<'_>],
    ) -> LostRevocations {
        let listed = listed(cas, lists);
        let mut lost = Vec::new();
        for ca in cas.iter().filter_map(|ca| identity::parse(ca).ok()) {
            let ca_key = &*ca.public_key().subject_public_key.data;
            let ca_key_digest = *blake3::hash(ca_key).as_bytes();
            for (issued, since_ms) in &self.seen {
                if issued.ca_key_digest == ca_key_digest && !listed.contains_key(issued) {
                    lost.push(LostRevocation {
                        issuer: ca.subject().to_string(),
                        serial: issued.serial.clone(),
                        since_ms: *since_ms,
                        ca_key: ca_key.to_vec(),
                    });
                }
            }
        }
        LostRevocations(lost)
    }

    /// Whether the CA with this public key is known to have revoked this certificate.
    pub(crate) fn has(&self, ca_key: &[u8], serial: &Serial) -> bool {
        self.seen.contains_key(&Issued {
            ca_key_digest: *blake3::hash(ca_key).as_bytes(),
            serial: serial.clone(),
        })
    }

    /// Adds what these CAs have signed in these lists.
    pub(crate) fn learn(
        &mut self,
        cas: &[CertificateDer<'_>],
        lists: &[CertificateRevocationListDer<'_>],
    ) {
        for (issued, since_ms) in listed(cas, lists) {
            self.seen.entry(issued).or_insert(since_ms);
        }
    }

    /// Writes the file if it lacks a revocation. A failure is kept for [`Self::failure`], because
    /// a full disk must not keep a new list from taking effect.
    pub(crate) fn store(&mut self) {
        let Some(path) = &self.file else { return };
        if self.seen.is_empty() || (self.stored == self.seen.len() && path.exists()) {
            return;
        }
        self.failure = write(path, &self.seen).err();
        if self.failure.is_none() {
            self.stored = self.seen.len();
        }
    }

    /// Why some revocation is not on the disk.
    pub(crate) fn failure(&self) -> Option<String> {
        self.failure.clone()
    }
}

impl LostRevocations {
    /// Whether a certificate of this chain is one of them.
    pub(crate) fn refuse(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> bool {
        self.contain(leaf) || intermediates.iter().any(|issuer| self.contain(issuer))
    }

    fn contain(&self, certificate: &CertificateDer<'_>) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let Ok(certificate) = identity::parse(certificate) else {
            return false;
        };
        let number = serial(&certificate);
        let content = certificate.tbs_certificate.as_ref();
        let signature = &certificate.signature_value.data;
        self.0
            .iter()
            .any(|lost| lost.serial == number && has_signed(&lost.ca_key, content, signature))
    }
}

/// The revocations in those lists that one of these CAs has signed. A forged list must not lock
/// anybody out for good.
fn listed(cas: &[CertificateDer<'_>], lists: &[CertificateRevocationListDer<'_>]) -> Revocations {
    let mut found = Revocations::new();
    for (_, list) in lists
        .iter()
        .flat_map(|der| x509_parser::parse_x509_crl(der))
    {
        let Some(ca_key_digest) = signer(&list, cas) else {
            continue;
        };
        for entry in list
            .iter_revoked_certificates()
            .filter(|entry| is_final(entry))
        {
            let issued = Issued {
                ca_key_digest,
                serial: Serial::new(entry.raw_serial()),
            };
            found.insert(issued, millis(entry.revocation_date.timestamp()));
        }
    }
    found
}

fn signer(list: &CertificateRevocationList<'_>, cas: &[CertificateDer<'_>]) -> Option<[u8; 32]> {
    let content = list.tbs_cert_list.as_ref();
    cas.iter().find_map(|ca| {
        let ca = identity::parse(ca).ok()?;
        let key = &ca.public_key().subject_public_key.data;
        let is_signer =
            ca.subject() == list.issuer() && has_signed(key, content, &list.signature_value.data);
        is_signer.then(|| *blake3::hash(key).as_bytes())
    })
}

/// RFC 5280, section 5.3.1, lets a CA suspend a certificate and release it again.
fn is_final(entry: &RevokedCertificate<'_>) -> bool {
    let reason = entry.reason_code().map(|(_, reason)| reason);
    reason != Some(ReasonCode::CertificateHold) && reason != Some(ReasonCode::RemoveFromCRL)
}

fn parse_line(line: &str) -> Option<(Issued, u64)> {
    let words = Vec::from_iter(line.split_whitespace());
    let [ca_key_digest, serial, since_ms] = words[..] else {
        return None;
    };
    let issued = Issued {
        ca_key_digest: *blake3::Hash::from_hex(ca_key_digest).ok()?.as_bytes(),
        serial: Serial::from_hex(serial)?,
    };
    Some((issued, since_ms.parse().ok()?))
}

fn write(path: &Path, revocations: &Revocations) -> Result<(), String> {
    let mut text = HEADING.to_owned();
    for (issued, since_ms) in revocations {
        let digest = blake3::Hash::from(issued.ca_key_digest);
        // The serial number zero has no digits of its own.
        let serial = format!("{:0>2}", issued.serial.to_string());
        text.push_str(&format!("{digest} {serial} {since_ms}\n"));
    }
    // At a node's first start, the journal has not created the directory yet.
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    }
    file::write_atomic(path, text.as_bytes(), file::PUBLIC).map_err(|error| error.to_string())
}
