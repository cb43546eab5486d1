//! Reads the trustee's address book, which names payees and tokens.
//!
//! The book is a file on the node's machine, so neither another trustee nor a stolen client
//! certificate can give an address a trusted name.

mod describe;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use quorate_chain::ethereum::{address_prefix, network_name};
use quorate_invoice::quoted;
use quorate_protocol::evm::ChainAddress;
use serde::Deserialize;

pub(crate) use describe::{Transfer, does_the_same};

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
    /// The addresses that a name in lower case had earlier, and the same the other way round.
    former: BTreeMap<String, BTreeSet<ChainAddress>>,
    former_names: BTreeMap<ChainAddress, String>,
    /// The chain that the addresses are for, if that is known.
    chain_id: Option<u64>,
}

/// Every name of a payee with every address that it has had.
pub(crate) type Seen = BTreeSet<(String, ChainAddress)>;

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

/// The address of each payee in the text of an address book, by name in lower case.
///
/// # Errors
/// Says what is wrong with the text.
pub fn payees_in(text: &str, chain_id: u64) -> Result<BTreeMap<String, ChainAddress>, String> {
    Ok(Book::read(text, Some(chain_id), &mut Seen::new())?.payees)
}

impl Book {
    /// Reads an address, which may have this chain's prefix.
    fn address(&self, text: &str) -> Result<ChainAddress, String> {
        let (prefix, address) = text.trim().split_once(':').unzip();
        if let Some((prefix, chain_id)) = prefix.zip(self.chain_id)
            && !address_prefix(chain_id).is_some_and(|own| own.eq_ignore_ascii_case(prefix))
        {
            return Err(format!(
                "the address has the prefix {}, but this cluster pays on {}. Ask its owner for an \
                 address on that network, because money sent on the wrong one can be lost",
                quoted(prefix),
                network_name(chain_id)
            ));
        }
        address
            .unwrap_or(text.trim())
            .parse::<ChainAddress>()
            .map_err(|error| error.to_string())
    }

    fn entry(&self, section: &str, name: &str, address: &str) -> Result<ChainAddress, String> {
        let is_plain = quorate_protocol::statement::check_memo(name).is_ok();
        if !is_plain
            || name.is_empty()
            || name.trim() != name
            || name.to_lowercase().starts_with("0x")
        {
            return Err(format!(
                "{section}: the name {name:?} must be one line without spaces around it, and cannot \
             begin with 0x"
            ));
        }
        let address = self.address(address);
        address.map_err(|error| format!("{section}.{name}: {error}"))
    }

    /// Reads a book, and adds its payees to those that were seen before.
    fn read(text: &str, chain_id: Option<u64>, seen: &mut Seen) -> Result<Self, String> {
        let file: File = toml::from_str(text).map_err(|error| {
            let before = text.get(..error.span().map_or(0, |span| span.start));
            let line = before.map_or(0, |before| before.matches('\n').count()) + 1;
            format!("line {line}: {}", error.message())
        })?;
        let (mut book, mut listed) = (
            Self {
                chain_id,
                ..Self::default()
            },
            Vec::new(),
        );
        for (name, address) in file.payees {
            let address = book.entry("payees", &name, &address)?;
            if book.payees.insert(name.to_lowercase(), address).is_some() {
                return Err(format!(
                    "payees.{name}: another name differs only in letter case"
                ));
            }
            listed.push((name.clone(), address));
            book.names.entry(address).or_insert(name);
        }
        for (symbol, token) in file.tokens {
            let address = book.entry("tokens", &symbol, &token.address)?;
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
        seen.extend(listed);
        for (name, address) in &*seen {
            if book.payees.get(&name.to_lowercase()) != Some(address) {
                book.former
                    .entry(name.to_lowercase())
                    .or_default()
                    .insert(*address);
                book.former_names.insert(*address, name.clone());
            }
        }
        Ok(book)
    }

    /// The addresses that a name had earlier. A deleted payee has only those.
    pub(crate) fn former(&self, name: &str) -> BTreeSet<ChainAddress> {
        self.former
            .get(&name.to_lowercase())
            .cloned()
            .unwrap_or_default()
    }

    /// The other addresses, current or former, of the payee that has or had this address.
    pub(crate) fn other_addresses(&self, address: ChainAddress) -> BTreeSet<ChainAddress> {
        let mut all = BTreeSet::new();
        for name in [&self.names, &self.former_names]
            .into_iter()
            .filter_map(|it| it.get(&address))
        {
            all.extend(self.former(name));
            all.extend(self.payees.get(&name.to_lowercase()));
        }
        all.remove(&address);
        all
    }

    /// The former addresses of all payees, with their names.
    pub(crate) fn former_names(&self) -> &BTreeMap<ChainAddress, String> {
        &self.former_names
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
        let address = self.address(text).ok();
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
    chain_id: Option<u64>,
    last: Mutex<Last>,
}

#[derive(Default)]
struct Last {
    /// The file's bytes as they were read last.
    bytes: Option<Vec<u8>>,
    book: Arc<Book>,
    seen: Seen,
}

impl AddressBook {
    /// `seen` is what the journal remembers of earlier versions of the file.
    pub(crate) fn new(path: PathBuf, chain_id: Option<u64>, seen: Seen) -> Self {
        let last = Mutex::new(Last {
            seen,
            ..Last::default()
        });
        Self {
            path,
            chain_id,
            last,
        }
    }

    /// What the journal must remember.
    pub(crate) fn seen(&self) -> Seen {
        self.last
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .seen
            .clone()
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
        if last.bytes.as_ref() != Some(&bytes) {
            let text = quorate_crypto::file::text(&bytes)
                .ok_or_else(|| named("save it as UTF-8".into()))?;
            let book = Book::read(&text, self.chain_id, &mut last.seen).map_err(named)?;
            (last.bytes, last.book) = (Some(bytes), Arc::new(book));
        }
        Ok(last.book.clone())
    }
}

#[cfg(test)]
mod tests;
