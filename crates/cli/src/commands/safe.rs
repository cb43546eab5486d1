//! `quorate safe create`: puts the account that a cluster pays from on the chain.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_chain::ethereum::{Step, create_account, creation_calls};
use quorate_node::with_wallet;
use serde_json::{Value, json};

use super::chain::paying;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate safe create --config alice.toml
  quorate safe create --config alice.toml --transaction      for another wallet to send

One trustee does it, once; again is harmless. Whoever makes the account, it is the same one at the
same address: that follows from the rules. The wallet in the configuration pays for the gas.";

/// Make the account that a cluster pays from
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SafeArgs {
    #[command(subcommand)]
    command: SafeCommand,
}

#[derive(Debug, Subcommand)]
enum SafeCommand {
    /// Put the account on the chain, if it is not there
    #[command(after_help = EXAMPLES)]
    Create {
        /// The node's configuration: its rules, endpoints and wallet are used
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,

        /// Print the calls that make it, and send nothing
        #[arg(long)]
        transaction: bool,
    },
}

pub(crate) async fn run(args: SafeArgs, out: Out) -> Outcome {
    let SafeCommand::Create {
        config: path,
        transaction,
    } = args.command;
    let (config, rules) = paying(&path)?;
    let Some(safe) = rules.safe() else {
        return Ok(());
    };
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
        out.line("\nAny wallet can send them, in this order. One that is there already fails.");
        return Ok(());
    }
    let options = with_wallet(&config, &rules).await.map_err(Failure::usage)?;
    let made = create_account(&options).await;
    let made = made.map_err(|error| Failure::new(Exit::Failed, error))?;
    let (told, transaction) = match made.account {
        Step::Was => ("was there", Value::Null),
        Step::Made(hash) => ("is made", json!(format!("0x{}", hex::encode(hash)))),
    };
    out.json_pretty(&json!({
        "account": safe.account.to_string(),
        "chain_id": safe.chain_id,
        "made": made.account != Step::Was,
        "transaction": transaction,
    }));
    out.line(format!(
        "the account {} {told}, on chain {}",
        safe.account, safe.chain_id
    ));
    out.line(format!(
        "next, each trustee: quorate run --config FILE, and quorate chain check --config {}. \
         Send money when that finds all well: on Ethereum a new account is final after some 15 \
         minutes",
        path.display()
    ));
    Ok(())
}
