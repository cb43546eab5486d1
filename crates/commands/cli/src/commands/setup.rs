//! `quorate setup` takes independent trustees from nothing to a configured cluster.
//!
//! | step | who | reads | writes |
//! |---|---|---|---|
//! | `invite` | the founder | | the invitation |
//! | `join` | each trustee | the invitation | its enrolment |
//! | `finish` | the founder | all enrolments | the cluster file |
//! | `accept` | each trustee | the cluster file | |
//!
//! `accept` also does what `configure` does later: it sets up pages, limits, notifications and backups.
//!
//! Nobody has to trust the founder. Each trustee checks that the rules have the invitation's terms
//! and its own keys, and that all trustees have the same fingerprint, which covers the cluster CA
//! and the cluster id of every account.

mod accept;
mod account;
mod configure;
mod finish;
mod in_force;
mod invite;
mod join;

use clap::{Args, Subcommand};
use quorate_protocol::ClusterId;
use quorate_tls::pki;
use serde_json::Value;

use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::setup_files::{ClusterFile, Envelope};

const EXAMPLES: &str = "\
Examples, in the order in which you set up a cluster:
  quorate setup invite --on ethereum:1          the founder
  quorate setup join treasury.invitation        each trustee, including the founder
  quorate setup finish *.enrolment              the founder
  quorate setup accept treasury.cluster         each trustee

To change your pages, first people, daily limit, notifications or backups later:
  quorate setup configure

To add an account on another chain, the founder begins again with:
  quorate setup invite --on bitcoin:signet

In a terminal, each command asks for what its flags do not say. Each command is safe to repeat.
The files that you send to each other contain no secrets.";

/// Set up a cluster of independent trustees, or add a trustee or an account to it
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SetupArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Invite(Box<invite::InviteArgs>),
    Join(Box<join::JoinArgs>),
    Finish(finish::FinishArgs),
    Accept(Box<accept::AcceptArgs>),
    Configure(Box<configure::ConfigureArgs>),
}

pub(crate) async fn run(args: SetupArgs, out: Out) -> Outcome {
    match args.command {
        Command::Invite(args) => invite::run(*args, out).await,
        Command::Join(args) => join::run(*args, out).await,
        Command::Finish(args) => finish::run(args, out).await,
        Command::Accept(args) => accept::run(*args, out).await,
        Command::Configure(args) => configure::run(*args, out),
    }
}

/// Prints the first account's result with one more field. Named results are also listed in `accounts`.
fn print_json(out: Out, results: Vec<(Option<&str>, Value)>, (key, value): (&str, Value)) {
    let mut json = results.first().map(|it| it.1.clone()).unwrap_or_default();
    let named = Vec::from_iter(results.into_iter().filter_map(|(name, mut it)| {
        it["name"] = name?.into();
        Some(it)
    }));
    if !named.is_empty() {
        json["accounts"] = named.into();
    }
    json[key] = value;
    out.json_pretty(&json);
}

/// What the trustees compare: a hash of the cluster CA, and of each account's name and cluster id.
/// A cluster file that is a single document has none.
fn fingerprint(
    file: &Envelope<ClusterFile>,
    ids: impl Iterator<Item = ClusterId>,
) -> Outcome<Option<blake3::Hash>> {
    if !file.is_whole() {
        return Ok(None);
    }
    // A second certificate would be trusted without being covered.
    let ca = file
        .ca
        .as_ref()
        .filter(|it| crate::setup_dirs::pem_blocks(it).len() == 1);
    let ca = ca.and_then(|it| pki::show(it.as_bytes()).ok());
    let ca = ca.ok_or_else(|| Failure::usage("a cluster file must have exactly one cluster CA"))?;
    let mut hash = blake3::Hasher::new_derive_key("quorate setup fingerprint v1");
    hash.update(&ca.digest);
    for (part, id) in file.accounts.iter().zip(ids) {
        hash.update(format!("{} {id}\n", file.name(part).unwrap_or_default()).as_bytes());
    }
    Ok(Some(hash.finalize()))
}
