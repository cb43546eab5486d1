//! `quorate addresses --import` adds the payees of a Safe's address book export to an address book.
//!
//! It edits the file and makes no such call to the node, because a client's TLS certificate must not
//! be enough to give an address a trusted name.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use quorate_ethereum_commands::init::{chain_id_of, payments_on};
use quorate_invoice::listed;
use quorate_node::payees_in;
use quorate_protocol::payment::PaymentFormat;
use serde_json::json;

use crate::client::{Client, current};
use crate::commands::requests::{count, file};
use crate::config_file;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::Out;
use crate::remote::RemoteArgs;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// Print the payees of a Safe's address book export as entries for the address book. On
    /// other chains, give a table with the columns name and address
    #[arg(long, value_name = "FILE")]
    pub(super) import: Option<PathBuf>,

    /// Add those entries to this address book. A name that it already has keeps its address
    #[arg(long, value_name = "BOOK", requires = "import")]
    into: Option<PathBuf>,

    /// Import the entries for this chain [default: the chain on which the node pays]
    #[arg(long, value_name = "ID", requires = "import")]
    chain_id: Option<u64>,
}

/// The id of the chain on which the node pays, and its notation.
async fn own_chain(remote: &RemoteArgs) -> Outcome<(String, Arc<dyn PaymentFormat>)> {
    let rules = current(&Client::connect(&remote.target()?)?.rules().await?)?;
    let own = rules
        .settlement()
        .account()
        .and(rules.settlement().payments());
    let format = chain_id_of(&rules)
        .map(payments_on)
        .or(own)
        .ok_or_else(|| {
            Failure::usage(
                "this cluster does not pay on a public chain, so it cannot import payees",
            )
        })?;
    Ok((rules.chain().chain_id.clone(), format))
}

fn entry(name: &str, address: impl ToString) -> String {
    toml::Table::from_iter([(name.to_owned(), address.to_string().into())]).to_string()
}

pub(super) async fn run(path: &Path, args: &ImportArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let contacts = quorate_sheet::read_contacts(&file::bytes(path)?)
        .map_err(|it| file::invalid(path, &[it]))?;
    let (chain_id, format) = match args.chain_id {
        Some(given) => (given.to_string(), payments_on(given)),
        None => own_chain(remote).await?,
    };
    let text = args
        .into
        .as_deref()
        .filter(|it| it.exists())
        .map(files::read_text)
        .transpose()?
        .unwrap_or_default();
    let known = payees_in(&text, format.clone())
        .map_err(|why| Failure::usage(format!("the address book is not valid: {why}")))?;

    let (mut named, mut skipped, mut elsewhere) =
        (BTreeMap::<_, Vec<_>>::new(), Vec::new(), Vec::new());
    for contact in contacts {
        match contact {
            Err(error) => skipped.push(error.to_string()),
            Ok(it) if it.chain_id.is_some_and(|id| id.to_string() != chain_id) => {
                elsewhere.extend(it.chain_id)
            }
            Ok(it) => match payees_in(
                &format!("[payees]\n{}", entry(&it.name, &it.address)),
                format.clone(),
            ) {
                Ok(one) => one.into_iter().for_each(|(key, address)| {
                    named.entry(key).or_default().push((it.clone(), address))
                }),
                Err(why) => skipped.push(format!("row {}: {why}", it.line)),
            },
        }
    }
    let chains = listed(BTreeSet::from_iter(&elsewhere), 10);
    if named.is_empty() && skipped.is_empty() {
        let only = if chains.is_empty() {
            chains
        } else {
            format!(", only for chain {chains}")
        };
        return Err(Failure::usage(format!("{} has no payee for chain {chain_id}{only}", path.display()))
            .hint("add --chain-id only if each payee has confirmed that its address works on this chain too"));
    }
    let (mut entries, mut settings, mut present) = (String::new(), Vec::new(), 0);
    for (key, rows) in &named {
        let addresses: BTreeSet<_> = rows
            .iter()
            .map(|(_, address)| address)
            .chain(known.get(key))
            .collect();
        let (first, address) = &rows[0];
        if addresses.len() > 1 {
            skipped.push(format!(
                "row {}: {:?} would have several addresses: {}. Ask the payee which is right",
                listed(rows.iter().map(|(it, _)| it.line), 5),
                first.name,
                listed(addresses, 5)
            ));
        } else if known.contains_key(key) {
            present += 1;
        } else {
            entries += &entry(&first.name, address);
            let key = format!("payees.{}", first.name);
            settings.push(config_file::text(&key, address));
        }
    }

    let added = settings.len();
    match &args.into {
        None => out.line(format!("[payees]\n{}", entries.trim_end())),
        Some(book) => {
            if added > 0 {
                let text = config_file::edited(book, &text, &settings)?;
                payees_in(&text, format).map_err(|why| {
                    Failure::usage(format!(
                        "the entries cannot be added to the address book: {why}"
                    ))
                })?;
                save(book, &text)?;
            }
            out.line(format!(
                "{} added to {}, {present} already there",
                count(added, "payee"),
                book.display()
            ));
        }
    }
    out.json_pretty(&json!({ "added": added, "already_there": present, "other_chains": elsewhere.len(), "skipped": skipped, "entries": entries }));
    if !elsewhere.is_empty() && !out.is_json() {
        out.note(format!(
            "Left out {} for chain {chains}.",
            count(elsewhere.len(), "row")
        ));
    }
    match skipped.is_empty() {
        true => Ok(()),
        false => Err(Failure::failed(format!(
            "some rows were not imported:{}",
            file::lines(&skipped)
        ))
        .hint("correct them and repeat the command, which is safe")),
    }
}

/// Replaces the book in one step. It keeps its owner and its mode, so the node can still read it.
fn save(path: &Path, text: &str) -> Outcome {
    let Ok(real) = path.canonicalize() else {
        return files::write_atomically(path, text.as_bytes());
    };
    let replace = || -> std::io::Result<()> {
        let (old, mut new) = (
            real.metadata()?,
            tempfile::NamedTempFile::new_in(real.with_file_name(""))?,
        );
        new.write_all(text.as_bytes())?;
        fchown(&new, Some(old.uid()), Some(old.gid()))?;
        new.as_file().set_permissions(old.permissions())?;
        new.as_file().sync_all()?;
        Ok(new.persist(&real).map(drop)?)
    };
    replace().map_err(|error| Failure::failed(format!("cannot write {}: {error}", path.display())))
}
