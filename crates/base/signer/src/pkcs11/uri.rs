//! Parses the `pkcs11:` URIs of RFC 7512. No error repeats any part of a URI, because a mistyped
//! URI could hold a PIN anywhere.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use cryptoki::slot::{Slot, TokenInfo};
use cryptoki::types::AuthPin;
use percent_encoding::percent_decode_str;
use quorate_crypto::file;

const PATH: [&str; 8] = [
    "token",
    "serial",
    "manufacturer",
    "model",
    "slot-id",
    "object",
    "id",
    "type",
];
const QUERY: [&str; 2] = ["module-path", "pin-source"];

/// A module, a token in it, a key in that token, and the file with the token's PIN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenUri {
    text: String,
    attributes: BTreeMap<&'static str, Vec<u8>>,
    pub(super) module: PathBuf,
    pub(crate) pin_file: PathBuf,
}

fn attributes(
    part: &str,
    separator: char,
    known: &[&'static str],
) -> Result<BTreeMap<&'static str, Vec<u8>>, String> {
    let mut found = BTreeMap::new();
    for pair in part.split(separator).filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or_default();
        let name = known.iter().find(|it| **it == name.trim()).ok_or_else(|| {
            format!(
                "the URI has an unknown attribute. Before the `?` it may have {}, separated by \
                 `;`. After the `?` it must have module-path and pin-source, separated by `&`",
                PATH.join(", ")
            )
        })?;
        if found
            .insert(*name, percent_decode_str(value).collect())
            .is_some()
        {
            return Err(format!("the URI has the attribute {name} twice"));
        }
    }
    Ok(found)
}

impl FromStr for TokenUri {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.to_ascii_lowercase().contains("pin-value") {
            return Err(
                "pin-value is not accepted, because URIs appear in messages: put the PIN \
                 into a file of mode 0600, and write pin-source=/path/to/that/file"
                    .into(),
            );
        }
        let rest = text
            .strip_prefix("pkcs11:")
            .ok_or("a token's URI must begin with pkcs11:")?;
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (attributes, query) = (
            attributes(path, ';', &PATH)?,
            attributes(query, '&', &QUERY)?,
        );
        let file = |name| {
            let value = query
                .get(name)
                .map(|it| String::from_utf8_lossy(it))
                .unwrap_or_default();
            let path = PathBuf::from(
                value
                    .trim_start_matches("file://")
                    .trim_start_matches("file:"),
            );
            Some(path).filter(|path| path.is_absolute()).ok_or_else(|| {
                format!(
                    "the URI needs {name} with an absolute path, as in \
                     pkcs11:token=T;object=K?module-path=/usr/lib/M.so&pin-source=/etc/quorate/pin"
                )
            })
        };
        Ok(Self {
            text: text.into(),
            attributes,
            module: file("module-path")?,
            pin_file: file("pin-source")?,
        })
    }
}

impl fmt::Display for TokenUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl TokenUri {
    /// The URI of the key with this label in the same token.
    ///
    /// # Errors
    /// Fails if this URI already names a key.
    pub fn with_object(&self, label: &str) -> Result<Self, String> {
        if self.get("object").or(self.get("id")).is_some() {
            return Err("the URI must name only a token: remove its object and its id".into());
        }
        let (name, query) = self.text.split_at(self.name().len());
        let separator = if name.ends_with([':', ';']) { "" } else { ";" };
        format!("{name}{separator}object={label}{query}").parse()
    }

    /// The part that names the token and the key.
    pub(super) fn name(&self) -> &str {
        self.text.split('?').next().unwrap_or_default()
    }

    pub(super) fn get(&self, attribute: &str) -> Option<&[u8]> {
        self.attributes.get(attribute).map(Vec::as_slice)
    }

    pub(super) fn matches(&self, slot: Slot, token: &TokenInfo) -> bool {
        let slot = slot.id().to_string();
        let found = [
            ("token", token.label()),
            ("serial", token.serial_number()),
            ("manufacturer", token.manufacturer_id()),
            ("model", token.model()),
            ("slot-id", &slot),
        ];
        found
            .iter()
            .all(|(name, value)| self.get(name).is_none_or(|it| it == value.as_bytes()))
    }

    /// Reads the PIN, which is the first line of its file.
    pub(super) fn pin(&self) -> Result<AuthPin, String> {
        let text =
            file::read_secret_text(&self.pin_file).map_err(|e| format!("pin-source: {e}"))?;
        match text.split(['\r', '\n']).next() {
            Some(pin) if !pin.is_empty() => Ok(pin.into()),
            _ => Err(format!(
                "pin-source: the first line of {} must be the PIN",
                self.pin_file.display()
            )),
        }
    }
}
