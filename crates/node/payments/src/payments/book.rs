//! Reads the trustee's address book, which names payees, tokens and contracts.
//!
//! The book is a file on the node's machine, so neither another trustee nor a stolen client
//! certificate can give an address a trusted name. People can only add further payees.

mod added;
mod arguments;
mod calls;
mod describe;
mod movements;
mod spaces;
mod units;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_chain::contracts::Signature;
use quorate_chains::CONTRACTS;
use quorate_node_driver::record::journal::Seen;
use quorate_protocol::payment::{Address, Denomination, PaymentFormat};
use quorate_protocol::wire::PayeeProposal;
use serde::Deserialize;
use tokio::sync::watch;

pub(super) use self::describe::spellings;
pub(super) use self::movements::burnt;
pub use self::spaces::with_plain_spaces;
pub(crate) use self::units::ListedToken;

/// The largest address book, in bytes.
const MOST_BYTES: u64 = 8 << 20;

/// 10^38 is the largest power of ten that an amount can hold.
const MOST_DECIMALS: u32 = 36;

/// The content of an address book. Names are compared without regard to letter case.
#[derive(Clone, Debug)]
pub struct Book {
    /// By name in lower case.
    payees: BTreeMap<String, Address>,
    names: BTreeMap<Address, String>,
    assets: Vec<Denomination>,
    /// The name of each contract, and the functions that the trustee knows it to have.
    contracts: BTreeMap<Address, (String, Vec<Signature>)>,
    /// The payees that share their address with others, and can tell payments apart only by a memo.
    pub(crate) needs_memo: BTreeSet<Address>,
    /// The addresses that a name in lower case had earlier, and the same the other way round.
    former: BTreeMap<String, BTreeSet<Address>>,
    former_names: BTreeMap<Address, String>,
    /// Every address that people have added, and whether their entry still applies.
    pub(crate) added: BTreeMap<Address, bool>,
    /// The book without those, if there are any.
    file: Option<Arc<Book>>,
    /// How the chain writes addresses and payments.
    pub format: Arc<dyn PaymentFormat>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    payees: BTreeMap<String, toml::Value>,
    #[serde(default)]
    tokens: BTreeMap<String, Token>,
    #[serde(default)]
    contracts: BTreeMap<String, Contract>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Contract {
    address: String,
    #[serde(default)]
    functions: Vec<String>,
    /// What each argument counts, by the names of its function and of itself.
    #[serde(default)]
    amounts: BTreeMap<String, BTreeMap<String, String>>,
}

/// The long form of a payee's entry.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Payee {
    address: String,
    #[serde(default)]
    requires_chain_memo: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Token {
    address: String,
    decimals: u32,
}

/// The address of each payee in the text of an address book, by name in lower case and with plain spaces.
///
/// # Errors
/// Says what is wrong with the text.
pub fn payees_in(
    text: &str,
    format: Arc<dyn PaymentFormat>,
) -> Result<BTreeMap<String, Address>, String> {
    let payees = Book::read(text, format, &mut Seen::new())?.payees;
    let plain = |(name, address): (String, _)| (with_plain_spaces(&name), address);
    Ok(payees.into_iter().map(plain).collect())
}

impl Book {
    pub(crate) fn empty(format: Arc<dyn PaymentFormat>) -> Self {
        Self {
            payees: BTreeMap::new(),
            names: BTreeMap::new(),
            assets: format.assets(),
            contracts: BTreeMap::new(),
            needs_memo: BTreeSet::new(),
            former: BTreeMap::new(),
            former_names: BTreeMap::new(),
            added: BTreeMap::new(),
            file: None,
            format,
        }
    }

    fn entry(&self, section: &str, name: &str, address: &str) -> Result<Address, String> {
        let is_plain = quorate_protocol::statement::check_memo(name).is_ok();
        let start = name.split_inclusive(':').next().unwrap_or_default();
        if !is_plain || name.is_empty() || name.trim() != name || self.format.is_address(start) {
            return Err(format!(
                "{section}: the name {name:?} must be one line without spaces around it, and cannot \
             begin like an address"
            ));
        }
        let address = match section {
            "tokens" => self.format.token(address),
            _ => self.format.address(address),
        };
        address.map_err(|error| format!("{section}.{name}: {error}"))
    }

    /// Reads a book, and adds its payees to those that were seen before.
    fn read(text: &str, format: Arc<dyn PaymentFormat>, seen: &mut Seen) -> Result<Self, String> {
        let file: File = toml::from_str(text).map_err(|error| {
            let before = text.get(..error.span().map_or(0, |span| span.start));
            let line = before.map_or(0, |before| before.matches('\n').count()) + 1;
            format!("line {line}: {}", error.message())
        })?;
        let (mut book, mut listed) = (Self::empty(format), Vec::new());
        for (name, entry) in file.payees {
            let entry = match entry {
                toml::Value::String(address) => Payee {
                    address,
                    requires_chain_memo: false,
                },
                table => table.try_into().map_err(|error: toml::de::Error| {
                    format!(
                        "payees.{name}: the entry must be an address in quotes, or a table with one: {}",
                        error.message()
                    )
                })?,
            };
            let address = book.entry("payees", &name, &entry.address)?;
            if entry.requires_chain_memo {
                book.format
                    .check_memo("")
                    .map_err(|why| format!("payees.{name}: {why}"))?;
                book.needs_memo.insert(address.clone());
            }
            if book
                .payees
                .insert(name.to_lowercase(), address.clone())
                .is_some()
            {
                return Err(format!(
                    "payees.{name}: another name differs only in letter case"
                ));
            }
            listed.push((name.clone(), address.clone()));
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
            listed.push((format!(" {symbol}"), address.clone()));
            book.assets.push(Denomination {
                symbol,
                alias: None,
                token: Some(address),
                decimals: token.decimals,
            });
        }
        for (name, contract) in file.contracts {
            let address = book.entry("contracts", &name, &contract.address)?;
            if book.contracts.contains_key(&address)
                || book.callee(&name).is_ok_and(|it| it != address)
            {
                return Err(format!(
                    "contracts.{name}: this name or address is already taken"
                ));
            }
            let functions = contract.functions.iter().map(|it| {
                CONTRACTS.function(it).map_err(|why| {
                    format!("contracts.{name}: the function {it:?} is not valid: {why}")
                })
            });
            let mut functions: Vec<_> = functions.collect::<Result<_, _>>()?;
            for (function, units) in &contract.amounts {
                book.set_units(&mut functions, function, units)
                    .map_err(|why| format!("contracts.{name}.amounts.{function}: {why}"))?;
            }
            listed.push((format!(" {name}"), address.clone()));
            book.contracts.insert(address, (name, functions));
        }
        seen.extend(listed);
        for (name, address) in seen.iter().filter(|it| !it.0.starts_with(' ')) {
            if book.payees.get(&name.to_lowercase()) != Some(address) {
                book.former
                    .entry(name.to_lowercase())
                    .or_default()
                    .insert(address.clone());
                book.former_names.insert(address.clone(), name.clone());
            }
        }
        Ok(book)
    }

    /// The addresses that a name had earlier. A deleted payee has only those.
    pub fn former(&self, name: &str) -> BTreeSet<Address> {
        let name = name.to_lowercase();
        let same = self
            .former
            .iter()
            .filter(|(other, _)| spaces::has_same_words(other, &name));
        let mut all = BTreeSet::from_iter(same.flat_map(|(_, addresses)| addresses).cloned());
        // An entry whose spaces were corrected has kept its address.
        if !all.is_empty()
            && let Some(current) = self.address_of(&name)
        {
            all.remove(current);
        }
        all
    }

    /// The other addresses, current or former, of the payee that has or had this address.
    pub(crate) fn other_addresses(&self, address: &Address) -> BTreeSet<Address> {
        let mut all = BTreeSet::new();
        for name in [&self.names, &self.former_names]
            .into_iter()
            .filter_map(|it| it.get(address))
        {
            all.extend(self.former(name));
            all.extend(self.payees.get(&name.to_lowercase()).cloned());
        }
        all.remove(address);
        all
    }

    /// The former addresses of all payees, with their names.
    pub fn former_names(&self) -> &BTreeMap<Address, String> {
        &self.former_names
    }

    /// Every name in lower case, with each address that it has or had.
    pub fn all_names(&self) -> impl Iterator<Item = (&String, &Address)> {
        let former = self.former.iter();
        let former = former.flat_map(|(name, all)| all.iter().map(move |it| (name, it)));
        self.payees.iter().chain(former)
    }

    /// Every name in lower case, with the address that it has now.
    pub(crate) fn current_names(&self) -> impl Iterator<Item = (&str, &Address)> {
        self.payees.iter().map(|(name, address)| (&**name, address))
    }

    /// The name of an address.
    pub fn name(&self, address: &Address) -> Option<&str> {
        self.names.get(address).map(String::as_str)
    }

    /// The payees' names and addresses, sorted by name.
    pub fn payees(&self) -> Vec<(&str, Address)> {
        let mut all: Vec<_> = self
            .names
            .iter()
            .map(|(it, name)| (&**name, it.clone()))
            .collect();
        all.sort_unstable();
        all
    }

    /// The payees' addresses.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        self.names.keys().cloned().collect()
    }

    /// The chain's own assets, and then the book's tokens.
    pub fn assets(&self) -> impl Iterator<Item = Denomination> {
        self.assets.iter().cloned()
    }

    /// The asset with this symbol or address.
    pub fn asset(&self, text: &str) -> Option<Denomination> {
        let address = self.format.token(text).ok();
        let is_named = |name: &str| name.eq_ignore_ascii_case(text);
        self.assets().find(|it| {
            is_named(&it.symbol)
                || it.alias.is_some_and(is_named)
                || address.is_some() && it.token == address
        })
    }

    /// A token that the book does not have is named by its address and counted in its smallest
    /// unit, because a contract can claim any symbol and any number of decimals.
    pub fn asset_of(&self, token: &Option<Address>) -> Denomination {
        let known = self.assets.iter().find(|asset| asset.token == *token);
        known.cloned().unwrap_or_else(|| Denomination {
            symbol: token.iter().map(Address::as_str).collect(),
            alias: None,
            token: token.clone(),
            decimals: 0,
        })
    }
}

/// The file of the address book. A missing file is an empty book.
pub struct AddressBook {
    path: PathBuf,
    format: Arc<dyn PaymentFormat>,
    last: Mutex<Last>,
    /// See [`Self::set_added`].
    pub(crate) added: watch::Sender<Vec<PayeeProposal>>,
}

struct Last {
    /// The file's bytes as they were read last.
    bytes: Option<Vec<u8>>,
    book: Arc<Book>,
    seen: Seen,
}

impl AddressBook {
    /// `seen` is what the journal remembers of earlier versions of the file.
    pub(crate) fn new(path: PathBuf, format: Arc<dyn PaymentFormat>, seen: Seen) -> Self {
        let last = Mutex::new(Last {
            seen,
            bytes: None,
            book: Arc::new(Book::empty(format.clone())),
        });
        Self {
            path,
            format,
            last,
            added: watch::Sender::default(),
        }
    }

    /// What the journal must remember.
    pub(crate) fn seen(&self) -> Seen {
        self.last.lock().seen.clone()
    }

    /// The tokens that any version of the file has had. On Ethereum, this includes the contracts.
    pub(crate) fn tokens_seen(&self) -> Vec<Address> {
        let last = self.last.lock();
        let tokens = last.seen.iter().filter(|(name, _)| name.starts_with(' '));
        tokens.map(|(_, address)| address.clone()).collect()
    }

    /// The file that the book is read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The book, or an empty one if the file is broken. Health checks report that.
    pub fn current_or_empty(&self) -> Arc<Book> {
        self.current()
            .unwrap_or_else(|_| Arc::new(Book::empty(self.format.clone())))
    }

    /// The book as the file has it now. A broken file is an error and does not leave the previous
    /// book in force, because the edit may have been meant to correct a wrong address.
    pub fn current(&self) -> Result<Arc<Book>, String> {
        let named = |why: String| format!("the address book {}: {why}", self.path.display());
        let bytes = match std::fs::metadata(&self.path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            Ok(file) if !file.is_file() || file.len() > MOST_BYTES => {
                return Err(named("it must be a file of at most 8 MiB".into()));
            }
            _ => std::fs::read(&self.path),
        };
        let bytes = bytes.map_err(|error| named(error.to_string()))?;
        let mut last = self.last.lock();
        if last.bytes.as_ref() != Some(&bytes) {
            let text = quorate_crypto::file::text(&bytes)
                .ok_or_else(|| named("save it as UTF-8".into()))?;
            let book = Book::read(&text, self.format.clone(), &mut last.seen).map_err(named)?;
            let book = book.with_added(&self.added.borrow(), &last.seen);
            (last.bytes, last.book) = (Some(bytes), Arc::new(book));
        }
        Ok(last.book.clone())
    }
}

#[cfg(test)]
mod tests;
