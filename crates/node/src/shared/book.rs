//! Reads the trustee's address book, which names payees and tokens.
//!
//! The book is a file on the node's machine, so neither another trustee nor a stolen client
//! certificate can give an address a trusted name.

pub(crate) mod amount;
mod describe;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use quorate_protocol::evm::ChainAddress;
use serde::Deserialize;

pub(crate) use describe::{Transfer, does_the_same, item_error, warning};

/// The largest address book, in bytes.
const MOST_BYTES: u64 = 8 << 20;

/// 10^38 is the largest power of ten that an amount can hold.
const MOST_DECIMALS: u32 = 36;

/// Ether or a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Asset {
    pub(crate) symbol: String,
    /// `None` for ether.
    pub(crate) token: Option<ChainAddress>,
    pub(crate) decimals: u32,
}

/// The content of an address book. Names are compared without regard to letter case.
#[derive(Debug, Default)]
pub(crate) struct Book {
    /// By name in lower case.
    payees: BTreeMap<String, ChainAddress>,
    names: BTreeMap<ChainAddress, String>,
    tokens: Vec<Asset>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    payees: BTreeMap<String, String>,
    #[serde(default)]
    tokens: BTreeMap<String, Token>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Token {
    address: String,
    decimals: u32,
}

fn entry(section: &str, name: &str, address: &str) -> Result<ChainAddress, String> {
    let is_plain = quorate_protocol::statement::check_memo(name).is_ok();
    if !is_plain || name.is_empty() || name.trim() != name || name.to_lowercase().starts_with("0x")
    {
        return Err(format!(
            "{section}: the name {name:?} must be one line without spaces around it, and cannot \
             begin with 0x"
        ));
    }
    let address = address.trim().parse();
    address.map_err(|error| format!("{section}.{name}: {error}"))
}

impl Book {
    fn read(text: &str) -> Result<Self, String> {
        let file: File = toml::from_str(text).map_err(|error| {
            let before = text.get(..error.span().map_or(0, |span| span.start));
            let line = before.map_or(0, |before| before.matches('\n').count()) + 1;
            format!("line {line}: {}", error.message())
        })?;
        let mut book = Self::default();
        for (name, address) in file.payees {
            let address = entry("payees", &name, &address)?;
            if book.payees.insert(name.to_lowercase(), address).is_some() {
                return Err(format!(
                    "payees.{name}: another name differs only in letter case"
                ));
            }
            book.names.entry(address).or_insert(name);
        }
        for (symbol, token) in file.tokens {
            let address = entry("tokens", &symbol, &token.address)?;
            if book.asset(&symbol).or(book.asset(&token.address)).is_some() {
                return Err(format!(
                    "tokens.{symbol}: this symbol or address is already taken"
                ));
            }
            if token.decimals > MOST_DECIMALS {
                return Err(format!(
                    "tokens.{symbol}: decimals must be 0 to {MOST_DECIMALS}"
                ));
            }
            book.tokens.push(Asset {
                symbol,
                token: Some(address),
                decimals: token.decimals,
            });
        }
        Ok(book)
    }

    /// The payees' names and addresses, sorted by name.
    pub(crate) fn payees(&self) -> Vec<(&str, ChainAddress)> {
        let mut all: Vec<_> = self.names.iter().map(|(it, name)| (&**name, *it)).collect();
        all.sort_unstable();
        all
    }

    /// The payees' addresses.
    pub(crate) fn addresses(&self) -> Vec<ChainAddress> {
        self.names.keys().copied().collect()
    }

    /// Ether, and then the tokens.
    pub(crate) fn assets(&self) -> impl Iterator<Item = Asset> {
        std::iter::once(self.asset_of(None)).chain(self.tokens.iter().cloned())
    }

    /// The asset with this symbol or address.
    pub(crate) fn asset(&self, text: &str) -> Option<Asset> {
        let text = if text.eq_ignore_ascii_case("ether") {
            "ETH"
        } else {
            text
        };
        let address = text.parse().ok();
        self.assets().find(|asset| {
            asset.symbol.eq_ignore_ascii_case(text) || address.is_some() && asset.token == address
        })
    }

    /// A token that the book does not have is named by its address and counted in its smallest
    /// unit, because a contract can claim any symbol and any number of decimals.
    pub(crate) fn asset_of(&self, token: Option<ChainAddress>) -> Asset {
        let known = self.tokens.iter().find(|asset| asset.token == token);
        known.cloned().unwrap_or_else(|| Asset {
            symbol: token.map_or_else(|| "ETH".to_owned(), |token| token.to_string()),
            token,
            decimals: if token.is_some() { 0 } else { 18 },
        })
    }
}

/// The file of the address book. A missing file is an empty book.
pub(crate) struct AddressBook {
    path: PathBuf,
    /// The file's bytes as they were read last, and their meaning.
    last: Mutex<(Vec<u8>, Arc<Book>)>,
}

impl AddressBook {
    pub(crate) fn new(path: PathBuf) -> Self {
        let last = Mutex::default();
        Self { path, last }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The book as the file has it now. A broken file is an error and does not leave the previous
    /// book in force, because the edit may have been meant to correct a wrong address.
    pub(crate) fn current(&self) -> Result<Arc<Book>, String> {
        let named = |why: String| format!("the address book {}: {why}", self.path.display());
        let bytes = match std::fs::metadata(&self.path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            Ok(file) if !file.is_file() || file.len() > MOST_BYTES => {
                return Err(named("it must be a file of at most 8 MiB".into()));
            }
            _ => std::fs::read(&self.path),
        };
        let bytes = bytes.map_err(|error| named(error.to_string()))?;
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.0 != bytes {
            let text = quorate_crypto::file::text(&bytes)
                .ok_or_else(|| named("save it as UTF-8".into()))?;
            let book = Book::read(&text).map_err(named)?;
            *last = (bytes, Arc::new(book));
        }
        Ok(last.1.clone())
    }
}

#[cfg(test)]
mod tests;
