//! `quorate policy continue` lets a node's watchers approve the deposits from before a loss again.

use std::time::Duration;

use clap::Args;
use quorate_console::prompt::confirm;
use quorate_protocol::command;
use quorate_wire::v1::{ContinueDepositsRequest, HeldDeposit, ListHeldDepositsResponse};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::client::Client;
use crate::commands::requests::count;
use crate::failure::{Failure, Outcome};
use crate::operator::as_operator;
use crate::output::Out;
use crate::remote::RemoteArgs;

/// How long a reminder may delay the command that gives it.
const PATIENCE: Duration = Duration::from_secs(5);

const EXAMPLES: &str = "\
Examples:
  quorate policy continue --dry-run
  quorate policy continue

After a restore or a lost disk, the node leaves all earlier requests to a person. This command lists
the deposits among them that the node's own watchers have verified, and lets the watchers approve
them again. It leaves out those that are known to be stopped. The policy's rules, delays and limits
still apply.

A stop that the node had not published was lost with the disk. So show the list to your colleagues
first, and decline what must not be paid.";

/// Let the watchers approve the deposits that wait after a restore or a lost disk
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ContinueArgs {
    /// List the deposits, and change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,

    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn run(args: ContinueArgs, out: Out) -> Outcome {
    let target = args.remote.choose(as_operator(args.remote.trustee()?)?)?;
    let client = Client::connect(&target)?;
    let listed = client.list_held_deposits(Default::default()).await?;
    show(&listed, client.account(), out);
    let mut continued = Vec::new();
    let acts = !args.dry_run && !listed.deposits.is_empty();
    if acts {
        let deposits = count(listed.deposits.len(), "deposit");
        confirm(out, &format!("Let {deposits} be paid?"), args.yes)?;
        let digests = listed.deposits.iter().map(|held| held.digest.clone());
        let request = ContinueDepositsRequest {
            digests: digests.collect(),
        };
        continued = client.continue_deposits(request).await?.tx_ids;
        out.line(format!(
            "The watchers will approve {} as the policy allows, once any pause and quarantine have ended.",
            count(continued.len(), "deposit")
        ));
    }
    out.json_pretty(&json!({
        "deposits": Vec::from_iter(listed.deposits.iter().map(as_json)),
        "left_out": Vec::from_iter(listed.left_out.iter().map(as_json)),
        "has_more": listed.has_more,
        "continued": continued,
    }));
    if !acts || continued.len() == listed.deposits.len() {
        return Ok(());
    }
    let ids = listed.deposits.iter().map(|held| &held.tx_id);
    let missed = quorate_invoice::listed(ids.filter(|id| !continued.contains(id)), 10);
    let message = format!("these deposits have changed since they were listed: {missed}");
    Err(Failure::failed(message).hint("repeat the command to see what still waits"))
}

fn as_json(held: &HeldDeposit) -> Value {
    json!({ "tx_id": held.tx_id, "description": held.description, "obstacle": held.obstacle })
}

fn show(listed: &ListHeldDepositsResponse, account: Option<&str>, out: Out) {
    if listed.deposits.is_empty() {
        out.line("No verified deposit waits because of a restore or a lost disk.");
    } else {
        out.line("This node's watchers have verified these deposits from before the loss:");
        for held in &listed.deposits {
            out.line(format!("  {}  {}", held.tx_id, held.description));
        }
        out.line(
            "An unpublished stop was lost with the disk. Ask your colleagues whether they have stopped any of them.",
        );
    }
    if !listed.left_out.is_empty() {
        out.line(format!(
            "These requests are left out. A person can review each with {}:",
            command!(on account, "quorate status ID")
        ));
        for held in &listed.left_out {
            out.line(format!("  {}, because {}", held.tx_id, held.obstacle));
        }
    }
    if listed.has_more {
        out.note("note: more requests wait than are listed, so repeat the command afterwards");
    }
}

/// Tells an operator who has resumed that the node's deposits still wait.
pub(crate) async fn remind_of_deposits(client: &Client, out: Out) {
    let asked = timeout(PATIENCE, client.list_held_deposits(Default::default())).await;
    if let Ok(Ok(listed)) = asked
        && !listed.deposits.is_empty()
    {
        out.note(format!(
            "note: the node still holds {} from before the loss of its disk. Run {}",
            count(listed.deposits.len(), "deposit"),
            command!(on client.account(), "quorate policy continue")
        ));
    }
}
