//! `quorate chain repair` makes the paying account match the replicated log again, after the chain
//! has undone final blocks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use quorate_chain::Chain as _;
use quorate_chain::ethereum::{read_safe, send_repair};
use quorate_engine::{ChainAnswer, ChainAsk};
use quorate_node::offline::repair::{ledger_gaps, open_ledger, own_state};
use quorate_node::run::rules::pinned_rules;
use quorate_node::{Config, with_wallet};
use quorate_protocol::ballot::state_name;
use quorate_protocol::evm::{ChainAddress, Safe};
use quorate_protocol::repair::SafeState;
use quorate_protocol::state::LogState;
use quorate_protocol::{Rules, Settlement};
use quorate_signer::AccountKey;
use serde_json::json;

use super::repair_file::RepairFile;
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

The node may be running. docs/recovery.md has the whole procedure.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct RepairArgs {
    /// The node's configuration file, which gives its log, its chain key and its gas wallet
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// The file that collects the owners' signatures. It is created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "repair.json")]
    file: PathBuf,

    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

pub(super) async fn run(args: RepairArgs, out: Out) -> Outcome {
    let config = super::load(&args.config)?;
    // The rules need not name this trustee, because a new owner may not be a member yet.
    let rules = pinned_rules(&config).map_err(Failure::usage)?;
    match rules.settlement() {
        Settlement::Ethereum(safe) => repair_safe(&args, &config, &rules, safe, out).await,
        Settlement::Ledger => repair_ledger(&args, &config, out).await,
        Settlement::Certificate => Err(Failure::usage(
            "this cluster pays on no chain, so there is nothing to repair",
        )),
    }
}

async fn read_log(config: &Config, out: Out) -> Outcome<LogState> {
    if !out.is_json() {
        out.note("Verifying this node's copy of the replicated log from its beginning.");
    }
    own_state(config.clone()).await.map_err(Failure::failed)
}

fn report(out: Out, status: &str, missing: usize, text: &str) {
    out.json_pretty(&json!({ "status": status, "missing_signatures": missing, "message": text }));
    out.line(text);
}

async fn repair_ledger(args: &RepairArgs, config: &Config, out: Out) -> Outcome {
    let state = read_log(config, out).await?;
    let ledger = open_ledger(config, state.rules()).map_err(Failure::usage)?;
    let gaps = ledger_gaps(&ledger, &state)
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

async fn repair_safe(
    args: &RepairArgs,
    config: &Config,
    known: &Arc<Rules>,
    safe: &Safe,
    out: Out,
) -> Outcome {
    let path = &args.file;
    let received = path
        .exists()
        .then(|| RepairFile::read(path, &known.cluster_id()))
        .transpose()?;
    let state = match read_log(config, out).await {
        // An owner that has not joined yet, or has left, may have no node.
        Err(why) if received.is_some() => {
            out.note(format!("warning: {}", why.message()));
            LogState::new(known.first().clone())
        }
        state => state?,
    };
    let rules = received
        .as_ref()
        .map_or(state.rules(), |it| &it.rules)
        .clone();
    if let Some(later) = [known, state.rules()]
        .iter()
        .find(|it| rules.find(&it.digest()).is_none())
    {
        return Err(outdated(
            path,
            &format!(
                "it is for epoch {}, but this node knows epoch {}",
                rules.epoch(),
                later.epoch()
            ),
        ));
    }
    let is_current =
        state.revision() > 0 && *state.rules() == rules && rules.is_member(&config.node.node_id);
    let state = is_current.then_some(&state);
    let options = with_wallet(config, known).await.map_err(Failure::usage)?;
    let found = read_safe(&options, &rules).await.map_err(Failure::failed)?;
    let mut file = match (received, state.map(|it| it.repair(&found))) {
        (_, Some(None)) => {
            report(out, "not_needed", 0, &why_not_needed(&found, &rules));
            return Ok(());
        }
        (None, None) => {
            return Err(Failure::failed(
                "only a member whose node has read the replicated log can plan a repair",
            )
            .hint("ask a member for its repair file, and name that file with --file"));
        }
        (None, Some(Some(repair))) => RepairFile::new(rules.clone(), repair),
        (Some(mut file), planned) => {
            let rest = file.repair.rest(&found);
            file.repair =
                rest.ok_or_else(|| outdated(path, "the Safe has changed since it was planned"))?;
            if planned.flatten().is_some_and(|own| own != file.repair) {
                return Err(outdated(
                    path,
                    "this node's log calls for a different repair",
                ));
            }
            file
        }
    };
    show(&file, &found, state, out);
    confirm(out, "Go on with this repair?", args.yes)?;

    let transactions = file.repair.transactions(&found.owners, &rules);
    let messages: Vec<_> = transactions
        .iter()
        .map(|tx| (tx.nonce, safe.message(tx)))
        .collect();
    if let Some(key) = owner_key(config, known, &found, out).await? {
        for (nonce, message) in &messages {
            file.add(
                &key.address(),
                *nonce,
                &key.sign(message).await.map_err(Failure::failed)?,
            );
        }
    }
    file.write(path)?;
    // The Safe wants the signatures in the order of their owners' addresses.
    let signed: BTreeMap<_, _> = found
        .owners
        .0
        .iter()
        .filter_map(|it| Some((it, file.signed_by(it, &messages)?)))
        .collect();
    let missing = found.threshold.saturating_sub(signed.len());
    if missing > 0 {
        let others = found.owners.0.iter().filter(|it| !signed.contains_key(it));
        let others: Vec<_> = others.map(|it| owner_in_words(it, &rules)).collect();
        let text = format!(
            "{} has {} of {} signatures. Send it to one of these owners, who runs the same command:\n  {}",
            path.display(),
            signed.len(),
            found.threshold,
            others.join("\n  ")
        );
        report(out, "waiting", missing, &text);
        return Ok(());
    }
    let calls = transactions.iter().enumerate().map(|(index, tx)| {
        let approvals = signed
            .values()
            .take(found.threshold)
            .flat_map(|all| all[index].clone());
        safe.execution(tx, &approvals.collect::<Vec<_>>())
    });
    out.line("Sending the repair, and waiting for its block.");
    let sent = send_repair(&options, safe, found.nonce, &calls.collect::<Vec<_>>()).await;
    sent.map_err(|why| {
        Failure::failed(why).hint(
            "the file has all signatures, and any trustee can safely repeat the command with it",
        )
    })?;
    let text = format!(
        "The repair is in a block, and the nodes go on when that block is final. Delete {}. If payments still wait then, run this command again.",
        path.display()
    );
    report(out, "repaired", 0, &text);
    Ok(())
}

fn outdated(path: &Path, why: &str) -> Failure {
    Failure::named("OUTDATED_REPAIR", format!("the repair cannot be used, because {why}")).hint(format!(
        "let the nodes catch up with the replicated log, delete {}, and begin again. Nothing was signed",
        path.display()
    ))
}

fn why_not_needed(found: &SafeState, rules: &Rules) -> String {
    if !found.is_handed_on {
        return "The Safe needs no repair. Running nodes send whatever it lacks.".into();
    }
    format!(
        "The Safe needs no repair, but it was already handed over to epoch {}. If that epoch does \
         not begin once the last block is final, propose the change that the chain has executed \
         again, vote for it, and repeat this command.",
        rules.epoch() + 1
    )
}

/// Opens the configured chain key, or says why it cannot sign.
async fn owner_key(
    config: &Config,
    known: &Rules,
    found: &SafeState,
    out: Out,
) -> Outcome<Option<AccountKey>> {
    let address = known
        .member(&config.node.node_id)
        .and_then(|it| it.chain_address);
    let key = match (&config.ethereum.chain_key, address) {
        (None, _) => Ok(None),
        (Some(source), None) => source.find_account_key(None).await.map(Some),
        (Some(source), _) => source.account_key(address, &config.node.data_dir).map(Some),
    };
    let key = key.map_err(Failure::usage)?;
    let key = key.filter(|it| found.owners.0.contains(&it.address()));
    if key.is_none() {
        out.note("warning: nothing was signed, because this configuration has no chain key that owns the Safe now. If your keys were replaced, repeat the command with your other configuration");
    }
    Ok(key)
}

fn show(file: &RepairFile, found: &SafeState, state: Option<&LogState>, out: Out) {
    let rules = &file.rules;
    out.line(format!(
        "Repair of the Safe {} for epoch {}:",
        rules.chain().account,
        rules.epoch()
    ));
    for nonce in file.repair.cancelled.clone() {
        out.line(format!("  cancel {}", nonce_in_words(nonce, state)));
    }
    if file.repair.sets_owners {
        let nonce = nonce_in_words(file.repair.cancelled.end, state);
        out.line(format!(
            "  use {nonce} to give the Safe to this epoch's members:"
        ));
        let (now, wanted) = (&found.owners.0, &rules.owners().0);
        for (verb, of, unless) in [("add", wanted, now), ("remove", now, wanted)] {
            for owner in of.iter().filter(|it| !unless.contains(it)) {
                out.line(format!("    {verb} {}", owner_in_words(owner, rules)));
            }
        }
        out.line(format!(
            "    set the threshold to {} (now {})",
            rules.threshold(),
            found.threshold
        ));
    }
    if state.is_none() {
        out.note("warning: this node has no current copy of the replicated log to compare the repair with. Ask the trustees whether this epoch is the latest, because an older epoch would restore removed keys");
    }
}

fn nonce_in_words(nonce: u64, state: Option<&LogState>) -> String {
    let ballot = state.and_then(|state| {
        let tx_id = state.reserved_for(nonce)?;
        let now = state
            .ballot(tx_id)
            .map(|it| it.state)
            .or(state.collected(tx_id))?;
        Some(format!(
            " (reserved for {tx_id}, which is {})",
            state_name(now)
        ))
    });
    format!("nonce {nonce}{}", ballot.unwrap_or_default())
}

fn owner_in_words(owner: &ChainAddress, rules: &Arc<Rules>) -> String {
    let known = rules.history().find_map(|rules| {
        let member = rules
            .members()
            .find(|it| it.chain_address == Some(*owner))?;
        Some(format!(
            " (the key of {} in epoch {})",
            member.node_id,
            rules.epoch()
        ))
    });
    format!("{owner}{}", known.unwrap_or_default())
}
