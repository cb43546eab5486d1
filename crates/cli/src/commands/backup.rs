//! `quorate backup`: a copy of a node's data directory that is safe to start from.

use std::path::PathBuf;

use clap::Args;
use quorate_node::Config;
use quorate_node::offline::backup::{Backup, back_up};
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate backup --config /etc/quorate/config.toml /backups/node1-monday

The node may run. To restore: stop it, put the directory in the place of node.data_dir, start it. It
reads what has happened since, and signs nothing until its quarantine is over (7 minutes under the
default rules). Keys, configuration, the audit store and the embedded ledger are not in the copy.";

/// Copy a node's sign guard, log and snapshot
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BackupArgs {
    /// Where to: a directory that is not there yet
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// The configuration of a node
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
}

pub(crate) fn run(args: &BackupArgs, out: Out) -> Outcome {
    let config = Config::load(Some(&args.config), &[]).map_err(|error| {
        Failure::usage(error).hint("`quorate run --print-default-config` explains every key")
    })?;
    let (from, to) = (&config.node.data_dir, args.dir.display());
    out.line(format!("copying {} …", from.display()));
    let Backup { segments, bytes } = back_up(from, &args.dir).map_err(|error| {
        let hint = "name a new directory, in one that exists and has room, for a node that has run";
        Failure::failed(error).hint(hint)
    })?;
    out.json_pretty(&json!({ "dir": to.to_string(), "segments": segments, "bytes": bytes }));
    out.line(format!(
        "{to}: the log up to segment {segments}, {:.1} MB",
        bytes as f64 / 1e6
    ));
    Ok(())
}
