//! `quorate gc`: archives old rows of the audit record, and says what is old.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;
use quorate_audit::archive::{Archived, Horizon};
use quorate_audit::retention::archive_all;
use quorate_node::Config;
use quorate_node::offline::audit::{collectable, open_record};
use serde_json::json;

use super::audit::{not_opened, not_told, of_store};
use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate gc --config /etc/quorate/config.toml --dry-run
  quorate gc --config config.toml

Submissions that were confirmed 30 days ago and votes of 90 days ago, of transactions that ended as
long ago, are moved to the tables blockchain_submissions_archive and vote_history_archive. How a
transaction ended stays in submission_keys for good. One node does this every hour by itself.
Ballots that ended a day ago leave the state as time passes: --dry-run counts them, too.";

/// Archive old submissions and votes of the audit record
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GcArgs {
    /// The configuration of a node
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// Only say what would be archived, and how many ballots would leave the state
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(args: GcArgs, out: Out) -> Outcome {
    let config = Config::load(Some(&args.config), &[]).map_err(|error| {
        Failure::usage(error).hint("`quorate run --print-default-config` explains every key")
    })?;
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = since.map_or(0, |since| since.as_millis() as u64);
    let ballots = match args.dry_run {
        true => {
            let ballots = collectable(config.clone(), now_ms).await;
            Some(ballots.map_err(|error| not_told(&error))?)
        }
        false => None,
    };
    let opened = open_record(config, true).await;
    let record = opened.map_err(|error| not_opened(&error))?;
    let horizon = Horizon::at(now_ms);
    let done = match args.dry_run {
        true => record.archivable(horizon).await,
        false => archive_all(record.as_ref(), horizon).await,
    };
    let Archived { submissions, votes } = done.map_err(|error| of_store(&error))?;
    out.json_pretty(&json!({
        "dry_run": args.dry_run,
        "submissions": submissions,
        "votes": votes,
        "ballots": ballots,
    }));
    let word = match args.dry_run {
        true => "to be archived",
        false => "archived",
    };
    out.line(format!("{word}: {submissions} submissions, {votes} votes"));
    if let Some(ballots) = ballots {
        out.line(format!("to leave the state: {ballots} ballots"));
    }
    Ok(())
}
