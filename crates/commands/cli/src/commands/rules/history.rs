//! Shows the history of the rules from the genesis to the current epoch, and exports that history
//! to a file with its proofs.

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use prost::Message as _;
use quorate_bitcoin_commands::descriptor;
use quorate_protocol::Rules;
use quorate_protocol::command;
use quorate_protocol::statement::{VoteBody, parse};
use serde_json::json;

use super::with_segments;
use crate::accounts::{own_file, read_each};
use crate::client::Client;
use crate::failure::Outcome;
use crate::files;
use crate::handover;
use crate::output::{Out, Tone, clock};
use crate::remote::RemoteArgs;

/// Write the current rules to a file, with the proof of each change since the genesis
#[derive(Debug, Args)]
#[command(after_help = "Example:
  quorate rules export -o cluster.rules

A trustee that joins the cluster, or that has new keys, starts its node with this file. The file
contains no secrets, and `quorate rules accept` verifies its rules against the cluster id. The file
also names the segment that began the epoch, which its receiver compares with other trustees.")]
pub(super) struct ExportArgs {
    /// The file to write the rules to. With several accounts, each file gets its account's name
    /// before the extension
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn export(args: ExportArgs, out: Out) -> Outcome {
    read_each(&args.remote, out, async |remote| {
        write(&args, remote, out).await
    })
    .await
}

async fn write(args: &ExportArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let rules = with_segments(&Client::connect(&remote.target()?)?.rules().await?)?;
    let path = own_file(&args.output, out)?;
    files::write_atomically(&path, &rules.file().encode_to_vec())?;
    let file = path.display().to_string();
    let epoch = rules.epoch();
    out.json_pretty(&json!({
        "file": file,
        "epoch": epoch,
        "cluster_id": rules.cluster_id().to_string(),
        "handover_segment": handover::json(&rules),
    }));
    handover::print(out, &rules);
    out.line(format!(
        "wrote the rules of epoch {epoch} to {file}. Next, the trustee who receives the file \
         runs:\n  {}",
        command!(
            "quorate rules accept {} --cluster-id HEX --config FILE",
            path
        )
        .line()
    ));
    Ok(())
}

pub(super) fn show(latest: &Arc<Rules>, out: Out) {
    let mut table = out.table(&[
        "epoch",
        "t of N",
        "what changed",
        "ballot",
        "voted",
        "signed by",
    ]);
    let mut epochs = Vec::new();
    for rules in latest.history().collect::<Vec<_>>().into_iter().rev() {
        let votes = rules
            .link()
            .justification
            .iter()
            .flat_map(|proof| &proof.votes);
        let votes: Vec<_> = votes
            .flat_map(|vote| parse::<VoteBody>(&vote.statement))
            .collect();
        let signers: Vec<_> = votes
            .iter()
            .map(|(header, _)| header.node_id.as_str())
            .collect();
        let tx_id = votes.first().map(|(_, vote)| vote.tx_id.as_str());
        let voted_ms = votes.iter().map(|(_, vote)| vote.time_ms).max();
        let members: Vec<_> = rules
            .members()
            .map(|member| member.node_id.as_str())
            .collect();
        let changes = match rules.previous() {
            Some(_) => rules.changes_in_words(),
            None => format!("the genesis: {}", members.join(", ")),
        };
        epochs.push(json!({
            "epoch": rules.epoch(),
            "digest": rules.digest().to_string(),
            "handover_segment": handover::json(rules),
            "threshold": rules.threshold(),
            "account": rules.settlement().account(),
            "descriptor": descriptor(rules),
            "members": members,
            "changes": changes,
            "tx_id": tx_id,
            "voted_ms": voted_ms,
            "signed_by": signers,
        }));
        let row = [
            rules.epoch().to_string(),
            format!("{} of {}", rules.threshold(), rules.total()),
            changes,
            tx_id.unwrap_or_default().to_owned(),
            voted_ms.map(clock).unwrap_or_default(),
            signers.join(", "),
        ];
        table.add_row(row.map(|text| out.cell(Tone::Plain, text)));
    }
    out.json_pretty(&json!({ "cluster_id": latest.cluster_id().to_string(), "epochs": epochs }));
    out.line(table);
    for rules in latest.history() {
        if let Some(descriptor) = descriptor(rules) {
            let (epoch, account) = (rules.epoch(), &rules.chain().account);
            out.line(format!(
                "epoch {epoch} has the account {account}\n  {descriptor}"
            ));
        }
    }
}
