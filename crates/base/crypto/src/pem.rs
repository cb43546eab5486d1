//! Reads TLS certificates, revocation lists and keys from PEM files. It accepts common defects,
//! such as a missing newline between blocks, indentation and a byte-order mark. A file with a block
//! that cannot be read is refused, because skipping a revocation list would admit the certificates
//! that it revokes.

use std::path::Path;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use zeroize::Zeroizing;

use crate::file::{self, FileError};

const BEGIN: &str = "-----BEGIN ";
const CERTIFICATE: &str = "CERTIFICATE";
const LIST: &str = "X509 CRL";

/// All certificates of a file, at least one.
///
/// # Errors
/// [`FileError::Pem`] when it holds none, or something that would be passed over.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    all(path, &blocks(path, CERTIFICATE)?, "certificate")
}

/// All revocation lists of a file, at least one.
///
/// # Errors
/// [`FileError::Pem`] when it holds none, or something that would be passed over.
pub fn revocation_lists(
    path: &Path,
) -> Result<Vec<CertificateRevocationListDer<'static>>, FileError> {
    all(path, &blocks(path, LIST)?, "certificate revocation list")
}

/// The first private key of a file.
///
/// # Errors
/// [`FileError::Pem`] when it holds none.
pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, FileError> {
    let text = Zeroizing::new(lines(&file::read_secret_text(path)?));
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| holds_no(path, "private key"))
}

/// The blocks of one kind in the contents of a file, or none if any of them is damaged.
pub fn parse<T: PemObject>(contents: &[u8]) -> Vec<T> {
    let text = Zeroizing::new(file::text(contents).unwrap_or_default());
    let text = Zeroizing::new(lines(&text));
    let found: Result<Vec<T>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    found.unwrap_or_default()
}

fn all<T: PemObject>(path: &Path, text: &str, wanted: &str) -> Result<Vec<T>, FileError> {
    let found: Result<Vec<T>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| holds_no(path, wanted))
}

fn holds_no(path: &Path, wanted: &str) -> FileError {
    FileError::Pem {
        path: path.to_owned(),
        reason: format!("contains no {wanted} in PEM format"),
    }
}

/// Reads a file and checks that every block is of the wanted kind or is safe to skip. Keys may
/// appear next to certificates, and certificates next to revocation lists.
fn blocks(path: &Path, wanted: &str) -> Result<String, FileError> {
    let text = lines(&file::read_text(path)?);
    let labels = text.lines().filter_map(|line| line.strip_prefix(BEGIN));
    let labels = labels.map(|label| label.trim_end_matches('-'));
    let is_read = |label: &str| {
        label == wanted
            || label.ends_with("KEY")
            || label.ends_with("PARAMETERS")
            || (wanted == LIST && label == CERTIFICATE)
    };
    match { labels }.find(|label| !is_read(label)) {
        None => Ok(text),
        Some(label) => Err(FileError::Pem {
            path: path.to_owned(),
            reason: format!(
                "contains a PEM block {label:?}, but only {wanted:?} is expected in this file"
            ),
        }),
    }
}

/// Starts each block on a new line and trims every line.
fn lines(text: &str) -> String {
    let text = Zeroizing::new(text.replace(BEGIN, &format!("\n{BEGIN}")));
    let mut lines = String::with_capacity(text.len() + 1);
    for line in text.split(['\n', '\r']).map(str::trim) {
        lines.push_str(line);
        lines.push('\n');
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(label: &str) -> String {
        format!("-----BEGIN {label}-----\nMAA=\n-----END {label}-----")
    }

    fn counted(content: &[u8]) -> Result<usize, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let lists = revocation_lists(file.path()).map_err(|error| error.to_string())?;
        Ok(lists.len())
    }

    #[test]
    fn what_people_join_is_read_whole() {
        let list = block("X509 CRL");
        let utf16 = |text: &str| {
            let units = std::iter::once(0xfeff).chain(text.encode_utf16());
            units.flat_map(u16::to_le_bytes).collect::<Vec<_>>()
        };
        for (lists, content) in [
            (1, list.clone().into_bytes()),
            (2, format!("{list}{list}").into_bytes()),
            (2, format!("\u{feff}{list}\n{list}").into_bytes()),
            (
                2,
                format!("{list}\n  {}", list.replace('\n', "\n  ")).into_bytes(),
            ),
            (
                2,
                format!("{list}\n{list}").replace('\n', "\r\n").into_bytes(),
            ),
            (
                2,
                format!("{list}\n{list}").replace('\n', "\r").into_bytes(),
            ),
            (2, utf16(&format!("{list}\r\n{list}"))),
            (1, format!("{}{list}", block("CERTIFICATE")).into_bytes()),
        ] {
            let text = String::from_utf8_lossy(&content).into_owned();
            assert_eq!(counted(&content), Ok(lists), "{text:?}");
        }
    }

    #[test]
    fn what_would_be_passed_over_is_refused_by_name() {
        let list = block("X509 CRL");
        for (content, named) in [
            (format!("{list}\n{}", block("CRL")), "\"CRL\""),
            (
                format!("{list}\n-----BEGIN X509 CRL-----\nMAA="),
                "contains no",
            ),
            (
                block("CERTIFICATE"),
                "contains no certificate revocation list",
            ),
            (String::new(), "contains no"),
        ] {
            let error = counted(content.as_bytes()).unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }
}
