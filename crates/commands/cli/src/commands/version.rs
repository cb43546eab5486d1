//! `quorate version` prints the program's version and the version of its API.

use clap::Args;
use quorate_engine::{PROTOCOL_MIN, PROTOCOL_VERSION};
use serde_json::json;

use crate::failure::Outcome;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate version
  quorate version --json";

/// Print the version
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct VersionArgs {}

pub(crate) fn run(_args: VersionArgs, out: Out) -> Outcome {
    let version = env!("CARGO_PKG_VERSION");
    out.line(format!("quorate {version} (API quorate.v1)"));
    out.line(format!(
        "speaks protocol {PROTOCOL_MIN} to {PROTOCOL_VERSION} with other nodes"
    ));
    out.json_pretty(&json!({
        "version": version,
        "api": "quorate.v1",
        "protocol_min": PROTOCOL_MIN,
        "protocol_max": PROTOCOL_VERSION,
    }));
    Ok(())
}
