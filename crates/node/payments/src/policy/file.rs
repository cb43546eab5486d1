//! Reads a policy file. Unknown keys and contradictory settings are errors, because a condition that
//! was silently ignored would allow more than its author meant.
//!
//! `rules` reads rules and limits, `programs` reads watchers and callbacks, and `values` reads the
//! addresses, amounts and times in them. `unworkable` finds what is valid but cannot work.

mod payees;
mod programs;
mod rules;
mod sentences;
#[cfg(test)]
mod tests;
mod unworkable;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_engine::policy::Policy;
use quorate_node_driver::record::journal::Seen;
use quorate_protocol::payment::{Address, PaymentFormat};
use quorate_protocol::wire::DescribePolicyResponse;
use quorate_protocol::wire::PayeeProposal;
use serde::Deserialize;
use toml::Spanned;

use super::callback::Callback;
use super::watcher::Watcher;
use crate::payments::book::{AddressBook, Book, ListedToken};

pub(crate) use self::payees::Adding;
pub(super) use self::sentences::sentence;

/// The list that holds all payees of the address book.
const BOOK: &str = "address-book";

/// The most rules and limits together.
const MOST_RULES: usize = 1_000;

/// A mistake in a policy file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{}: {cause}", path.display(), line.map(|it| format!(", line {it}")).unwrap_or_default())]
pub struct PolicyError {
    /// The file.
    pub path: PathBuf,
    /// The line, unless the whole file is at fault.
    pub line: Option<usize>,
    /// What is wrong.
    pub cause: String,
}

/// A policy file that has no mistake.
pub struct Loaded {
    /// The rules and limits.
    pub policy: Arc<Policy>,
    /// Identifies the file's text.
    pub fingerprint: String,
    /// What is valid, but may not be what the author wants.
    pub warnings: Vec<String>,
    /// The addresses in the file and in the address book.
    pub known: Vec<Address>,
    /// The payees that it names, and that have been deleted from the address book.
    pub(super) deleted: BTreeSet<String>,
    pub(super) text: String,
    /// The address book with which it was read.
    book: Arc<Book>,
    /// The tokens with whose decimals its amounts were converted.
    pub(super) tokens: Vec<ListedToken>,
    /// The token that each watcher pays, by the watcher's name.
    pub(super) paid_tokens: BTreeMap<String, Address>,
    pub(super) sentences: DescribePolicyResponse,
    pub(super) adding: Option<Arc<Adding>>,
    /// Its watchers, which are not running.
    pub watchers: Vec<Watcher>,
    pub(super) callbacks: Vec<Callback>,
    /// The other files that it names.
    pub(super) files: Vec<PathBuf>,
}

impl Loaded {
    /// The decimals with which it was read, by the address of each token.
    pub fn decimals(&self) -> BTreeMap<String, u32> {
        let all = self.tokens.iter();
        all.map(|token| (token.address.to_string(), token.decimals))
            .collect()
    }
}

type Text = Spanned<String>;
type Any = Spanned<toml::Value>;
type List = Spanned<Vec<Text>>;

/// The offset of a mistake in the text, and its cause.
type Read<T> = Result<T, (usize, String)>;

fn wrong<T, V>(at: &Spanned<V>, cause: impl ToString) -> Read<T> {
    Err((at.span().start, cause.to_string()))
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Mode {
    #[default]
    Enforce,
    Report,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    mode: Mode,
    add_payees: Option<payees::AddingTable>,
    lists: BTreeMap<Text, Vec<Text>>,
    limit: Vec<rules::LimitTable>,
    rule: Vec<rules::RuleTable>,
    watcher: BTreeMap<Text, programs::WatcherTable>,
    callback: BTreeMap<Text, programs::CallbackTable>,
}

/// The addresses of some payees.
#[derive(Clone, Default)]
struct Payees {
    current: Arc<BTreeSet<Address>>,
    /// What the address book had for them earlier. A policy still restricts payments to these
    /// addresses, but no longer allows any.
    former: Arc<BTreeSet<Address>>,
}

/// What the parts of a file refer to, and what has been found in them so far.
struct Reader<'a> {
    /// It lacks the added payees, so that people cannot give a meaning to a name in the policy.
    book: &'a Book,
    /// The address book with all addresses that people have ever added, if there are any.
    wide_book: Option<Payees>,
    /// The policy's own lists that have a payee's name.
    lists_with_names: BTreeSet<String>,
    /// Whether `address-book` means that list in what is being read.
    widens: bool,
    /// Whether a rule that permits payments names the list of added payees.
    names_added: bool,
    /// Whether `added-payees` means the built-in list, and not a list or a payee of the operator.
    has_added: bool,
    /// The directory that relative paths start from.
    dir: &'a Path,
    lists: BTreeMap<String, Payees>,
    /// Whether the rule that is being read refuses or holds.
    restricts: bool,
    deleted: BTreeSet<String>,
    warnings: BTreeSet<String>,
    /// The names of the watchers and callbacks as clients.
    programs: BTreeSet<String>,
    names: BTreeSet<String>,
    known: Vec<Address>,
    tokens: Vec<ListedToken>,
    paid_tokens: BTreeMap<String, Address>,
    /// The tokens that the arguments of the rule that is being read have amounts of.
    argument_tokens: BTreeSet<Address>,
    files: Vec<PathBuf>,
}

/// Reads a policy with the address book at another path, which need not exist, and with added payees.
///
/// # Errors
/// [`PolicyError`] for the first mistake.
pub fn load(
    path: &Path,
    address_book: &Path,
    format: Arc<dyn PaymentFormat>,
    added: Vec<PayeeProposal>,
) -> Result<Loaded, PolicyError> {
    let book = AddressBook::new(address_book.to_owned(), format, Seen::new());
    book.set_added(added);
    load_with(path, book.current(), None)
}

/// Identifies the text of a policy.
pub fn fingerprint(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..16].to_owned()
}

/// Reads a text as the node would if it were the policy at `path`.
///
/// # Errors
/// As [`load`].
pub fn load_draft(
    text: &str,
    path: &Path,
    address_book: &Path,
    format: Arc<dyn PaymentFormat>,
) -> Result<Loaded, PolicyError> {
    let book = AddressBook::new(address_book.to_owned(), format, Seen::new());
    load_with(path, book.current(), Some(text.to_owned()))
}

/// Reads a policy file, or else a text that the file had earlier.
pub(super) fn load_with(
    path: &Path,
    book: Result<Arc<Book>, String>,
    text: Option<String>,
) -> Result<Loaded, PolicyError> {
    let error = |line, cause| PolicyError {
        path: path.to_owned(),
        line,
        cause,
    };

    let book = book.map_err(|cause| error(None, cause))?;
    let text = text
        .map_or_else(|| quorate_crypto::file::read_text(path), Ok)
        .map_err(|it| error(None, it.to_string()))?;
    read(&text, &book, path.parent().unwrap_or(Path::new(""))).map_err(|(at, cause)| {
        let before = text.bytes().take(at).filter(|byte| *byte == b'\n');
        error(Some(before.count() + 1), cause)
    })
}

fn read(text: &str, whole: &Arc<Book>, dir: &Path) -> Read<Loaded> {
    let book = &**whole.of_file();
    let file: File = toml::from_str(text).map_err(|error| {
        (
            error.span().map_or(0, |it| it.start),
            error.message().to_owned(),
        )
    })?;
    if file.rule.is_empty() || file.rule.len() + file.limit.len() > MOST_RULES {
        let cause = format!(
            "a policy needs at least one [[rule]], and may have {MOST_RULES} rules and limits"
        );
        return Err((0, cause));
    }
    let known = book.addresses();
    let all = Payees {
        current: Arc::new(known.iter().cloned().collect()),
        former: Arc::new(book.former_names().keys().cloned().collect()),
    };
    let mut reader = Reader {
        book,
        dir,
        lists: [(BOOK.to_owned(), all)].into(),
        restricts: false,
        wide_book: None,
        lists_with_names: BTreeSet::new(),
        widens: true,
        names_added: false,
        has_added: false,
        deleted: BTreeSet::new(),
        warnings: BTreeSet::new(),
        programs: BTreeSet::new(),
        names: BTreeSet::new(),
        known,
        tokens: book.tokens(),
        paid_tokens: BTreeMap::new(),
        argument_tokens: BTreeSet::new(),
        files: Vec::new(),
    };
    for (name, entries) in &file.lists {
        if name.as_ref() == BOOK || book.payee(name.as_ref()).is_ok() {
            return wrong(
                name,
                "a list cannot have the name of a payee or of the address book",
            );
        }
        if entries.iter().any(|it| reader.names_payee(it)) {
            reader.lists_with_names.insert(name.as_ref().clone());
        }
        if entries.is_empty() {
            reader.warnings.insert(format!(
                "the list {:?} is empty, so it matches no payee",
                name.as_ref()
            ));
        }
        let list = reader.named(entries)?;
        reader.lists.insert(name.as_ref().clone(), list);
    }
    reader.define_added(whole, file.add_payees.as_ref())?;
    let watchers = file
        .watcher
        .iter()
        .map(|(name, it)| reader.watcher(name, it))
        .collect::<Read<_>>()?;
    let callbacks = file
        .callback
        .iter()
        .map(|(name, it)| reader.callback(name, it))
        .collect::<Read<_>>()?;
    let policy = Policy {
        only_reports: file.mode == Mode::Report,
        limits: file
            .limit
            .iter()
            .map(|it| reader.limit(it))
            .collect::<Read<_>>()?,
        rules: file
            .rule
            .iter()
            .map(|it| reader.rule_with_added(it))
            .collect::<Read<Vec<_>>>()?
            .concat(),
    };
    let adding = file.add_payees.as_ref().map(|it| reader.adding(it));
    let adding = adding.transpose()?;
    reader
        .known
        .extend(whole.added.keys().filter(|it| whole.is_added(it)).cloned());
    Ok(Loaded {
        sentences: reader.describe(&file, &policy, adding.as_deref()),
        adding,
        warnings: reader
            .warnings
            .into_iter()
            .chain(rules::warnings(&policy, !reader.programs.is_empty()))
            .collect(),
        deleted: reader.deleted,
        text: text.to_owned(),
        book: whole.clone(),
        policy: Arc::new(policy),
        fingerprint: fingerprint(text),
        known: reader.known,
        tokens: reader.tokens,
        paid_tokens: reader.paid_tokens,
        watchers,
        callbacks,
        files: reader.files,
    })
}
