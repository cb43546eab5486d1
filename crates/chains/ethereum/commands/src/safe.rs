//! `quorate safe create` deploys the Safe, which is the Ethereum account that the cluster pays
//! from.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chain_ethereum::{CreationOutcome, create_account, creation_calls};
use quorate_node::Config;
use quorate_protocol::Rules;
use serde_json::{Value, json};

use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate safe create --config alice.toml
  quorate safe create --config alice.toml --transaction      print the calls for another wallet

One trustee runs this command once, and it is safe to repeat. The account and its address follow
from the rules, so it does not matter who creates it. The wallet in the configuration pays for
the gas.";

/// Create the Ethereum account (a Safe) that a cluster pays from
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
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
}

/// Runs the command. `load` reads a node's configuration and its rules.
pub async fn run(
    args: SafeArgs,
    load: impl Fn(&Path) -> Outcome<(Config, Arc<Rules>)>,
    out: Out,
) -> Outcome {
    let SafeCommand::Create {
        config: path,
        transaction,
    } = args.command;
    let (config, rules) = load(&path)?;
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
        "Next, each trustee starts its node and runs `quorate chain check --config \
         {}`. Send money to the account only after that check passes. On Ethereum, a new account \
         becomes final after about 15 minutes",
        path.display()
    ));
    Ok(())
}
