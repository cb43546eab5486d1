//! `quorate gc` moves old rows of the audit record to the archive tables, or counts them.

use clap::Args;
use quorate_audit::archive::{Archived, Horizon};
use quorate_audit::retention::archive_all;
use quorate_console::configs::ConfigFlags;
use quorate_node::Config;
use quorate_node::offline::audit::{collectable, open_record};
use serde_json::json;

use super::audit::{not_opened, not_told, of_store};
use crate::failure::{Failure, Outcome};
use crate::output::{Out, clock_ms};

const EXAMPLES: &str = "\
Examples:
  quorate gc --config /etc/quorate/config.toml --dry-run
  quorate gc --config config.toml

The command moves submissions that were confirmed more than 30 days ago to the table
blockchain_submissions_archive. It moves votes to vote_history_archive when both the vote and
the end of its transaction are more than 90 days old. The table submission_keys keeps the
outcome of every transaction permanently. One node of the cluster does the same automatically
every hour.

Nodes also remove a ballot from their state a day after it ends. --dry-run counts these ballots
too.";

/// Archive old submissions and votes of the audit record
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GcArgs {
    #[command(flatten)]
    config: ConfigFlags,

    /// Change nothing. Count the rows to archive, and the ballots that are due to be removed from
    /// the state
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(args: GcArgs, out: Out) -> Outcome {
    let config = Config::load(Some(&args.config.only(out)?), &[]).map_err(Failure::bad_config)?;
    let now_ms = clock_ms();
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
        out.line(format!("to be removed from the state: {ballots} ballots"));
    }
    Ok(())
}
