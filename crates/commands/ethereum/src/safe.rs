//! `quorate safe` creates, adopts or gives up the Safe, which is the Ethereum account that the
//! cluster pays from.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chain_ethereum::{CreationOutcome, create_account, creation_calls};
use quorate_node::Config;
use quorate_protocol::Rules;
use quorate_protocol::command;
use serde_json::{Value, json};

use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::Out;

use super::{adopt, leave};

const EXAMPLES: &str = "\
Examples:
  quorate safe create --config alice.toml
  quorate safe create --config alice.toml --transaction      print the calls for another wallet

One trustee runs this command once, and it is safe to repeat. The account and its address follow
from the rules, so it does not matter who creates it. The wallet in the configuration pays for
the gas.";

const OVERVIEW: &str = "\
Examples:
  quorate safe create --config alice.toml
  quorate safe adopt --config alice.toml
  quorate safe leave --config alice.toml --owners 0xFIRST,0xSECOND --threshold 2";

/// Create, adopt or give up the Ethereum account (a Safe) that a cluster pays from
#[derive(Debug, Args)]
#[command(after_help = OVERVIEW)]
pub struct SafeArgs {
    #[command(subcommand)]
    command: SafeCommand,
}

#[derive(Debug, Subcommand)]
enum SafeCommand {
    /// Create the account on the chain, unless it already exists
    #[command(after_help = EXAMPLES)]
    Create {
        /// The node's configuration file, which gives the rules, the endpoints and the gas wallet
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,

        /// Print the calls that create the account, and send nothing
        #[arg(long)]
        transaction: bool,
    },
    /// Accept an existing Safe, and write the file with which its owners hand it over
    #[command(after_help = adopt::EXAMPLES)]
    Adopt(adopt::AdoptArgs),
    /// Give the Safe to other owners, with t chain keys and no running node
    #[command(after_help = leave::EXAMPLES)]
    Leave(leave::LeaveArgs),
}

/// Runs the command. `load` reads a node's configuration and its rules.
pub async fn run(
    args: SafeArgs,
    load: impl Fn(&Path) -> Outcome<(Config, Arc<Rules>)>,
    out: Out,
) -> Outcome {
    let path = match &args.command {
        SafeCommand::Create { config, .. } => config,
        SafeCommand::Adopt(args) => &args.config,
        SafeCommand::Leave(args) => &args.config,
    };
    let (config, rules) = load(path)?;
    match &args.command {
        SafeCommand::Create { transaction, .. } => {
            create(path, *transaction, (config, rules), out).await
        }
        SafeCommand::Adopt(args) => Box::pin(adopt::run(args, &config, &rules, out)).await,
        SafeCommand::Leave(args) => Box::pin(leave::run(args, &config, &rules, out)).await,
    }
}

async fn create(
    path: &Path,
    transaction: bool,
    (config, rules): (Config, Arc<Rules>),
    out: Out,
) -> Outcome {
    let safe = super::safe_of(&rules)?;
    if transaction {
        let calls = creation_calls(&rules).into_iter();
        let calls = calls.map(|(what, to, data)| {
            let data = format!("0x{}", hex::encode(data));
            out.line(format!("{what}\n  to    {to}\n  data  {data}"));
            json!({ "makes": what, "to": to.to_string(), "value": "0", "data": data })
        });
        let calls: Vec<_> = calls.collect();
        out.json_pretty(&json!({
            "account": safe.account.to_string(),
            "chain_id": safe.chain_id,
            "calls": calls,
        }));
        out.line(
            "\n\
             Any wallet can send these calls, in this order. A call fails if its contract \
             already exists.",
        );
        return Ok(());
    }
    if safe.adopted_at.is_some() {
        return Err(
            Failure::usage("this cluster adopts a Safe that exists already").hint(format!(
                "run {}",
                command!("quorate safe adopt --config {}", path)
            )),
        );
    }
    let options = super::options(&config, &rules).await?;
    let made = create_account(&options).await;
    let made = made.map_err(|error| Failure::new(Exit::Failed, error))?;
    let (told, transaction) = match made.account {
        CreationOutcome::Was => ("already exists", Value::Null),
        CreationOutcome::Made(hash) => ("was created", json!(format!("0x{}", hex::encode(hash)))),
    };
    out.json_pretty(&json!({
        "account": safe.account.to_string(),
        "chain_id": safe.chain_id,
        "made": made.account != CreationOutcome::Was,
        "transaction": transaction,
    }));
    out.line(format!(
        "the account {} {told} on chain {}",
        safe.account, safe.chain_id
    ));
    out.line(format!(
        "Next, each trustee starts its node and runs {}. Send money to the account only after \
         that check passes. On Ethereum, a new account becomes final after about 15 minutes",
        command!("quorate chain check --config {}", path)
    ));
    Ok(())
}
