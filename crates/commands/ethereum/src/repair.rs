//! Plans the repair of a Safe, collects its owners' signatures and sends it.

use std::path::Path;
use std::sync::Arc;

use quorate_chain_ethereum::{read_safe, send_repair};
use quorate_console::repair::{nonce_in_words, read_log, report};
use quorate_ethereum_rules::ChainAddress;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::repair::{Repair, SafeState};
use quorate_node::Config;
use quorate_node::offline::repair::own_state;
use quorate_protocol::Rules;
use quorate_protocol::state::LogState;

use super::repair_file::RepairFile;
use super::signatures::owner_key;
use quorate_console::failure::{Failure, Outcome};
use quorate_console::output::Out;
use quorate_console::prompt::confirm;

/// Takes the repair in the file at `path` as far as this trustee can. `yes` skips the question.
pub async fn repair_safe(
    path: &Path,
    yes: bool,
    config: &Config,
    known: &Arc<Rules>,

    out: Out,
) -> Outcome {
    let safe = super::safe_of(known)?;
    let received = path
        .exists()
        .then(|| RepairFile::read(path, &known.cluster_id()))
        .transpose()?;
    let state = match read_log(own_state(config.clone()), out).await {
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
    let options = super::options(config, known).await?;
    let found = read_safe(&options, &rules).await.map_err(Failure::failed)?;
    let mut file = match (received, state.map(|it| Repair::needed(it, &found))) {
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
    confirm(out, "Go on with this repair?", yes)?;

    let transactions = file.repair.transactions(&found.owners, &rules);
    let messages: Vec<_> = transactions
        .iter()
        .map(|tx| (tx.nonce, safe.message(tx)))
        .collect();
    if let Some(key) = owner_key(config, known, &found.owners, out).await? {
        file.signatures.sign(&key, &messages).await?;
    }
    file.write(path)?;
    let signed = file.signatures.of(&found.owners, &messages);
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
    let sent = send_repair(
        &options,
        ("the repair", safe),
        found.nonce,
        &calls.collect::<Vec<_>>(),
    )
    .await;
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

pub(super) fn owner_in_words(owner: &ChainAddress, rules: &Arc<Rules>) -> String {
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
