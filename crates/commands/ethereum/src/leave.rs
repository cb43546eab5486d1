//! `quorate safe leave` gives the cluster's Safe to other owners. It needs t chain keys and no node.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use quorate_chain_ethereum::{read_safe, send_repair};
use quorate_console::failure::{Failure, Outcome};
use quorate_console::output::Out;
use quorate_console::prompt::confirm;
use quorate_console::repair::{nonce_in_words, read_log, report};
use quorate_ethereum_rules::repair::SafeState;
use quorate_ethereum_rules::{ChainAddress, Owners, Safe};
use quorate_node::Config;
use quorate_node::offline::repair::own_state;
use quorate_protocol::Rules;
use quorate_protocol::command;
use quorate_protocol::rules::MAX_MEMBERS;
use serde::{Deserialize, Serialize};

use super::calls::payee;
use super::repair::owner_in_words;
use super::signatures::{Signatures, invalid_file, owner_key, read_file, write_file};

pub(super) const EXAMPLES: &str = "\
Example:
  quorate safe leave --config alice.toml --owners 0xFIRST,0xSECOND,0xTHIRD --threshold 2

First run `quorate pause`, and wait until no payment is SUBMITTED. Each of t trustees then runs this
command with the same owners and threshold, and sends the file of signatures to the next. The last
one's gas wallet sends the transaction. The cluster can never pay again after that, and nobody can
undo it without the new owners. No node has to run.";

#[derive(Debug, Args)]
pub(super) struct LeaveArgs {
    /// The node's configuration file, which gives the rules, the endpoints and the keys
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: PathBuf,

    /// The new owners, with their checksums. Get them from the owners, and not from the file
    #[arg(long, value_name = "0xOWNER,…", value_delimiter = ',', required = true)]
    owners: Vec<String>,

    /// How many of the new owners must sign
    #[arg(short, long, value_name = "T")]
    threshold: usize,

    /// The file in which the trustees collect their signatures. It is created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "leave.json")]
    file: PathBuf,

    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

/// It holds no call data, so whoever edits it cannot make a trustee sign anything else.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct LeaveFile {
    terms: Terms,
    signatures: Signatures,
}

#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Terms {
    account: String,
    nonce: u64,
    owners: Vec<String>,
    threshold: usize,
}

impl Terms {
    /// How these terms from a file differ from the trustee's own.
    fn difference(&self, own: &Self) -> String {
        if self.account != own.account {
            "it is for another Safe".into()
        } else if self.nonce != own.nonce {
            format!(
                "it has the nonce {}, but the Safe's next nonce is {}",
                self.nonce, own.nonce
            )
        } else {
            let (threshold, owners) = (self.threshold, self.owners.join(", "));
            format!(
                "it gives the Safe to any {threshold} of {}, which differs from your command",
                owners.escape_debug()
            )
        }
    }
}

/// The new owners in the order of their addresses, so that trustees can list them in any order.
fn new_owners(args: &LeaveArgs, safe: &Safe) -> Outcome<Owners> {
    let all = args.owners.iter().map(|it| payee(it.trim()));
    let all = all.collect::<Outcome<BTreeSet<ChainAddress>>>()?;
    // The Safe uses the addresses 0 and 1 for its list.
    let is_unusable = |it: &&ChainAddress| **it == safe.account || it.0[..19] == [0; 19];
    let why = if all.len() != args.owners.len() {
        "an owner is named twice".into()
    } else if all.len() > MAX_MEMBERS {
        format!("give at most {MAX_MEMBERS} owners")
    } else if let Some(it) = all.iter().find(is_unusable) {
        format!("{it} cannot own the Safe")
    } else if !(1..=all.len()).contains(&args.threshold) {
        format!(
            "the threshold must be 1 to {}, not {}",
            all.len(),
            args.threshold
        )
    } else {
        return Ok(Owners(all.into_iter().collect()));
    };
    Err(Failure::usage(why))
}

/// Refuses to take a nonce that the trustees have signed a payment for.
async fn check_settled(config: &Config, found: &SafeState, out: Out) -> Outcome {
    let state = read_log(own_state(config.clone()), out).await;
    match state.ok().filter(|it| it.revision() > 0) {
        Some(state) if state.reserved_nonces().contains(&found.nonce) => {
            let account = config.accounts.as_ref().map(|accounts| &*accounts.name);
            let tx_id = state
                .reserved_for(found.nonce)
                .map_or("TX".to_owned(), |tx_id| tx_id.to_string());
            let nonce = nonce_in_words(found.nonce, Some(&state));
            let why = format!("the Safe has not used {nonce} yet");
            Err(Failure::named("UNSETTLED", why).hint(format!(
                "let the nodes send it, or end it with {}, and repeat this command. Nothing was \
                 signed",
                command!(on account, "quorate give-up {}", tx_id)
            )))
        }
        Some(_) => Ok(()),
        None => {
            out.note("warning: this node has no copy of the replicated log that can be read, so it is not known whether decided payments still wait. They are not made once the Safe has other owners");
            Ok(())
        }
    }
}

pub(super) async fn run(
    args: &LeaveArgs,
    config: &Config,
    rules: &Arc<Rules>,
    out: Out,
) -> Outcome {
    let safe = super::safe_of(rules)?;
    let (wanted, path) = (new_owners(args, safe)?, args.file.display());
    let options = super::options(config, rules).await?;
    let is_done = |it: &SafeState| (&it.owners, it.threshold) == (&wanted, args.threshold);
    let done = format!(
        "The Safe {} belongs to the new owners. Once that is final, stop the nodes and delete {path}. Keep the audit records.",
        safe.account
    );
    let found = read_safe(&options, rules).await.map_err(Failure::failed)?;
    if is_done(&found) {
        report(out, "left", 0, &done);
        return Ok(());
    }
    let terms = Terms {
        account: safe.account.to_string(),
        nonce: found.nonce,
        owners: wanted.0.iter().map(ToString::to_string).collect(),
        threshold: args.threshold,
    };
    let mut file = match read_file::<LeaveFile>(&args.file)? {
        Some(file) if file.terms == terms => file,
        Some(LeaveFile { terms: other, .. }) => {
            return Err(invalid_file(&args.file, other.difference(&terms))
                .hint("agree with the other trustees on the owners. To begin again, delete the file. Nothing was signed"));
        }
        None => LeaveFile {
            terms,
            signatures: Signatures::default(),
        },
    };
    check_settled(config, &found, out).await?;
    out.line(format!(
        "The trustees give up the Safe {} with everything in it. Afterwards any {} of these own it:\n  {}",
        safe.account, args.threshold, file.terms.owners.join("\n  ")
    ));
    out.line(format!(
        "Whatever these owners have signed earlier for a nonce above {} becomes valid again. If one address is wrong, the Safe can be lost.",
        found.nonce
    ));
    let endpoints = options.connect(safe).map_err(Failure::usage)?;
    for owner in &wanted.0 {
        let code = endpoints.code(owner, &"latest".into()).await;
        if !code.map_err(Failure::failed)?.is_empty() {
            out.note(format!("warning: {owner} is a contract. A wallet such as another Safe can sign as an owner, but a token and most other contracts never can"));
        }
    }
    confirm(out, "Give the Safe to these owners?", args.yes)?;

    let tx = safe.management(
        &found.owners.clone().arrange(&wanted, args.threshold),
        found.nonce,
    );
    let messages = [(tx.nonce, safe.message(&tx))];
    if let Some(key) = owner_key(config, rules, &found.owners, out).await? {
        file.signatures.sign(&key, &messages).await?;
    }
    write_file(&args.file, &file)?;
    let signed = file.signatures.of(&found.owners, &messages);
    if let missing @ 1.. = found.threshold.saturating_sub(signed.len()) {
        let others = found.owners.0.iter().filter(|it| !signed.contains_key(it));
        let others = Vec::from_iter(others.map(|it| owner_in_words(it, rules))).join("\n  ");
        let text = format!(
            "{path} has {} of {} signatures. Send it to one of these trustees, who runs the same command:\n  {others}",
            signed.len(),
            found.threshold
        );
        report(out, "waiting", missing, &text);
        return Ok(());
    }
    out.line("Sending the transaction, and waiting for its block.");
    let approvals = Vec::from_iter(
        signed
            .into_values()
            .take(found.threshold)
            .flatten()
            .flatten(),
    );
    let sent = send_repair(
        &options,
        ("the change of owners", safe),
        tx.nonce,
        &[safe.execution(&tx, &approvals)],
    )
    .await;
    sent.map_err(|why| {
        Failure::failed(why).hint(
            "the file has all signatures, and any trustee can safely repeat the command with it",
        )
    })?;
    if !is_done(&read_safe(&options, rules).await.map_err(Failure::failed)?) {
        return Err(Failure::failed(format!(
            "another transaction has taken the nonce {}, so the owners have not changed",
            tx.nonce
        ))
        .hint(format!(
            "make sure that the trustees are paused, delete {path}, and begin again"
        )));
    }
    report(out, "left", 0, &done);
    Ok(())
}
