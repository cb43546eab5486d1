//! `quorate chain repair` makes the paying account match the replicated log again, after the chain
//! has undone final blocks.

use std::path::PathBuf;

use clap::Args;
use quorate_console::configs::ConfigFlags;
use quorate_console::repair::{nonce_in_words, read_log, report};
use quorate_engine::{ChainAnswer, ChainAsk};
use quorate_ethereum_commands::repair::repair_safe;
use quorate_node::offline::repair::{ledger_gaps, own_state};
use quorate_node::run::rules::pinned_rules;
use quorate_node::{Config, with_wallet};
use quorate_protocol::wire::ChainKind;

use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::prompt::confirm;

const EXAMPLES: &str = "\
Examples:
  quorate chain repair --config alice.toml      plan the repair, sign it and write repair.json
  quorate chain repair --config bob.toml        add a signature to the repair.json from Alice

Use this command when payments still wait after the chain has undone final blocks. It cancels the
nonces that no node can use any more, and gives the Safe to the members of the rules in force. It
moves no money from the Safe. The Safe's present owners pass the file on, and the command sends
the repair when enough of them have signed. On the development ledger, one run is enough.
The other chains need no such repair.

The node may be running. docs/recover/data.md has the whole procedure.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RepairArgs {
    #[command(flatten)]
    config: ConfigFlags,

    /// The file that collects the owners' signatures. It is created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "repair.json")]
    file: PathBuf,

    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: RepairArgs, out: Out) -> Outcome {
    let config = super::load(&args.config.path()?)?;
    // The rules need not name this trustee, because a new owner may not be a member yet.
    let rules = pinned_rules(&config).map_err(Failure::usage)?;
    match rules.chain().kind() {
        ChainKind::Ethereum => repair_safe(&args.file, args.yes, &config, &rules, out).await,
        ChainKind::Ledger => repair_ledger(&args, &config, out).await,
        ChainKind::Bitcoin => Err(Failure::named(
            "REPAIR_UNSUPPORTED",
            "a Bitcoin account needs no repair, because nodes continue from the surviving anchor",
        )
        .hint(
            "follow \"After a deep reorganisation\" or \"When the anchor is lost\" in \
             docs/chains/bitcoin.md",
        )),
        ChainKind::Cosmos | ChainKind::Solana => Err(Failure::named(
            "REPAIR_UNSUPPORTED",
            format!(
                "there is no such repair {}, where final blocks are not undone",
                rules.settlement().place()
            ),
        )
        .hint("follow the advice of `quorate doctor`")),
        ChainKind::None | ChainKind::Unspecified => Err(Failure::usage(
            "this cluster pays on no chain, so there is nothing to repair",
        )),
    }
}

async fn repair_ledger(args: &RepairArgs, config: &Config, out: Out) -> Outcome {
    let state = read_log(own_state(config.clone()), out).await?;
    let setup = with_wallet(config, state.rules())
        .await
        .map_err(Failure::usage)?;
    let ledger = config
        .chain
        .provider(state.rules())
        .open(setup)
        .map_err(Failure::usage)?;
    let gaps = ledger_gaps(&*ledger, &state)
        .await
        .map_err(Failure::failed)?;
    if gaps.is_empty() {
        report(
            out,
            "not_needed",
            0,
            "The ledger needs no repair. Running nodes send whatever it lacks.",
        );
        return Ok(());
    }
    for gap in &gaps {
        let verb = if gap.call.is_empty() {
            "cancel "
        } else {
            "restore"
        };
        out.line(format!(
            "{verb} {}",
            nonce_in_words(gap.nonce, Some(&state))
        ));
    }
    confirm(out, "Send these transactions?", args.yes)?;
    for answer in ledger
        .ask_all(gaps.into_iter().map(ChainAsk::Deliver).collect())
        .await
    {
        if let ChainAnswer::Unavailable(why) = answer {
            return Err(Failure::failed(why).hint("it is safe to repeat the command"));
        }
    }
    report(out, "repaired", 0, "The ledger is repaired.");
    Ok(())
}
