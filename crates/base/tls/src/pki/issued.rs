//! Keeps a CA's record of the certificates that it has issued, so that a revocation finds every
//! certificate of a key.
//!
//! The record is a text file beside the CA's key, to which lines are only appended. A line has the
//! serial number, the key's digest, the expiry, the holder, and whether the key was new. Any other
//! line marks a gap: until then, the CA may have issued certificates that the record lacks.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use quorate_crypto::FileError;

use super::PkiError;
use super::authority::read_certificate;
use crate::identity::{self, Serial, millis, serial};

/// The extension of the record's file.
pub const ISSUED_EXTENSION: &str = "issued";

/// The text that marks a gap. A copy of the record must end with it, because the CA goes on issuing.
pub const ISSUED_GAP: &str = "\ngap\n";

/// A certificate that a CA has issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// Its serial number.
    pub serial: Serial,
    /// Its identity, as a URI.
    pub holder: String,
    /// When it expires, in milliseconds since the Unix epoch.
    pub not_after_ms: u64,
    key: String,
    is_first_of_key: bool,
}

impl Issued {
    pub(super) fn of(der: &[u8], is_first_of_key: bool) -> Result<Self, PkiError> {
        let parsed = identity::parse(der)?;
        Ok(Self {
            serial: serial(&parsed),
            holder: identity::uris(&parsed)?.concat(),
            not_after_ms: millis(parsed.validity().not_after.timestamp()),
            key: blake3::hash(&parsed.public_key().subject_public_key.data).to_string(),
            is_first_of_key,
        })
    }

    fn parse(line: &str) -> Option<Self> {
        let words: Vec<_> = line.split(' ').collect();
        let [serial, key, until, holder, age @ ("new" | "known")] = words[..] else {
            return None;
        };
        Some(Self {
            serial: Serial::from_hex(serial)?,
            holder: holder.to_owned(),
            not_after_ms: until.parse().ok()?,
            key: key.to_owned(),
            is_first_of_key: age == "new",
        })
    }
}

/// What the revocation of some certificates covers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cover {
    /// These certificates, followed by the earlier unexpired certificates of their keys.
    pub serials: Vec<Serial>,
    /// The later certificates of their keys. They stay valid, because operators also revoke a
    /// certificate merely because its renewal has replaced it.
    pub renewals: Vec<Issued>,
    /// The certificates whose keys may have further certificates that the record lacks.
    pub uncertain: Vec<Serial>,
    /// The unexpired certificates that the same holders have for other keys.
    pub other_keys: Vec<Issued>,
}

/// The record of one CA.
#[derive(Clone, Debug)]
pub struct IssuedRecord(PathBuf);

impl IssuedRecord {
    /// The record of the CA with this key file.
    pub fn beside(ca_key: &Path) -> Self {
        Self(ca_key.with_extension(ISSUED_EXTENSION))
    }

    fn failed(&self, action: &'static str, source: io::Error) -> PkiError {
        let path = self.0.clone();
        PkiError::File(FileError::Io {
            action,
            path,
            source,
        })
    }

    /// Starts the record of a new CA, which has no gap.
    pub(super) fn begin(&self) -> Result<(), PkiError> {
        self.append("")
    }

    fn append(&self, text: &str) -> Result<(), PkiError> {
        let file = OpenOptions::new().create(true).append(true).open(&self.0);
        file.and_then(|mut file| {
            file.write_all(text.as_bytes())
                .and_then(|()| file.sync_all())
        })
        .map_err(|error| self.failed("write", error))
    }

    /// The lines, with `None` for a gap.
    ///
    /// # Errors
    /// [`PkiError`] if the record cannot be read.
    pub fn lines(&self) -> Result<Vec<Option<Issued>>, PkiError> {
        match fs::read(&self.0) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes)
                .lines()
                .map(Issued::parse)
                .collect()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(vec![None]),
            Err(error) => Err(self.failed("read", error)),
        }
    }

    pub(super) fn add(&self, it: &Issued) -> Result<(), PkiError> {
        let gap = if self.0.exists() { "" } else { ISSUED_GAP };
        let age = if it.is_first_of_key { "new" } else { "known" };
        let Issued {
            serial,
            key,
            not_after_ms,
            holder,
            ..
        } = it;
        self.append(&format!(
            "{gap}{serial} {key} {not_after_ms} {holder} {age}\n"
        ))
    }

    /// Adds a certificate of this CA if the record lacks it, which also shows that there is a gap.
    ///
    /// # Errors
    /// [`PkiError`] if the certificate cannot be read, or the record cannot be read or written.
    pub fn learn(&self, cert: &Path) -> Result<(), PkiError> {
        let found = Issued::of(&read_certificate(cert)?, false)?;
        if self
            .lines()?
            .iter()
            .flatten()
            .any(|it| it.serial == found.serial)
        {
            return Ok(());
        }
        self.append(ISSUED_GAP)?;
        self.add(&found)
    }

    /// Finds what must be revoked together with these certificates.
    ///
    /// # Errors
    /// [`PkiError`] if the record cannot be read.
    pub fn cover(&self, serials: &[Serial], now_ms: u64) -> Result<Cover, PkiError> {
        let lines = self.lines()?;
        let all = || lines.iter().flatten();
        let named: Vec<_> = all().filter(|it| serials.contains(&it.serial)).collect();
        let last_gap = lines.iter().rposition(Option::is_none);
        let is_whole = |key: &str| {
            last_gap.is_none_or(|gap| {
                let mut since = lines[gap..].iter().flatten();
                since.any(|it| it.is_first_of_key && it.key == key)
            })
        };
        let mut cover = Cover::default();
        for serial in serials {
            cover.serials.push(serial.clone());
            if !named
                .iter()
                .any(|it| it.serial == *serial && is_whole(&it.key))
            {
                cover.uncertain.push(serial.clone());
            }
        }
        // The keys whose named certificates come later in the record.
        let mut later = Vec::new();
        for other in all().rev() {
            if serials.contains(&other.serial) {
                later.push(&other.key);
            } else if other.not_after_ms < now_ms {
                continue;
            } else if later.contains(&&other.key) {
                cover.serials.push(other.serial.clone());
            } else if named.iter().any(|it| it.key == other.key) {
                cover.renewals.push(other.clone());
            } else if named.iter().any(|it| it.holder == other.holder) {
                cover.other_keys.push(other.clone());
            }
        }
        Ok(cover)
    }
}
