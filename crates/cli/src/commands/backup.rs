//! `quorate backup` copies a node's data directory in a form that is safe to restore.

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

The node may keep running during the backup. The backup does not contain the keys, the
configuration, the audit store or the embedded ledger, so back those up separately.

To restore a backup:
  1. Stop the node.
  2. Replace the directory node.data_dir with the backup directory.
  3. Start the node. It catches up with the replicated log, and signs nothing until its
     quarantine ends (7 minutes under the default rules).

Restore only backups made by this command. A plain file copy does not know about votes cast
since, so the node could vote twice and be banned.";

/// Back up a node's sign guard, its copy of the replicated log and its snapshot
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BackupArgs {
    /// The directory to create for the backup. It must not exist yet
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// The node's configuration file
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
}

pub(crate) fn run(args: &BackupArgs, out: Out) -> Outcome {
    let config = Config::load(Some(&args.config), &[]).map_err(|error| {
        Failure::usage(error).hint(
            "check the configuration. `quorate run --print-default-config` explains every key",
        )
    })?;
    let (from, to) = (&config.node.data_dir, args.dir.display());
    out.line(format!("copying {} …", from.display()));
    let Backup { segments, bytes } = back_up(from, &args.dir).map_err(|error| {
        let hint = "give a directory that does not exist yet, inside one that exists and has \
             free space. The node must have run at least once";
        Failure::failed(error).hint(hint)
    })?;
    out.json_pretty(&json!({ "dir": to.to_string(), "segments": segments, "bytes": bytes }));
    out.line(format!(
        "{to}: backed up the replicated log up to segment {segments}, {:.1} MB",
        bytes as f64 / 1e6
    ));
    Ok(())
}
