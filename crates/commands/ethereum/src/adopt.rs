//! `quorate safe adopt` collects the trustees' acceptance of an existing Safe, and writes the file
//! with which its owners hand it over.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use quorate_chain_ethereum::adoption::{
    Existing, has_courier, inspect, is_adopted, simulate, survivors,
};
use quorate_chain_ethereum::calls::builder;
use quorate_chain_ethereum::{Endpoint, Endpoints, create_account, read_safe};
use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::{Out, clock_ms};
use quorate_console::prompt::confirm;
use quorate_ethereum_rules::adoption::{self, Controls};
use quorate_ethereum_rules::{ChainAddress, SafeRules as _};
use quorate_node::Config;
use quorate_protocol::Rules;
use quorate_protocol::command;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::init::payments_on;
use super::repair::owner_in_words;
use super::signatures::{Signatures, invalid_file, owner_key, read_file, write_file};

pub(super) const EXAMPLES: &str = "\
Examples:
  quorate safe adopt --config alice.toml                  the first trustee
  quorate safe adopt --config bob.toml --file adoption.json --remove-modules-and-guards

The cluster must have been set up with the flag --safe of `quorate setup invite`. Every trustee runs
this command once, and sends the file of signatures to the next. The last one gets a Transaction
Builder file, which the Safe's owners execute. Nothing changes on the Safe before that.
docs/operate/move-from-a-safe.md has all steps.";

#[derive(Debug, Args)]
pub(super) struct AdoptArgs {
    /// The node's configuration file, which gives the rules, the endpoints and the keys
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: PathBuf,

    /// The file in which the trustees collect their signatures. It is created if it does not exist
    #[arg(long, value_name = "FILE", default_value = "adoption.json")]
    file: PathBuf,

    /// Where the Transaction Builder file for the owners is written
    #[arg(
        long,
        short,
        value_name = "FILE",
        default_value = "hand-over-safe.json"
    )]
    output: PathBuf,

    /// Remove the Safe's modules and guards. Whatever depends on them stops working
    #[arg(long)]
    remove_modules_and_guards: bool,

    /// Search for allowances and signed messages from this block on, such as the one in which the
    /// Safe was created
    #[arg(long, value_name = "N", default_value_t = 0)]
    from_block: u64,

    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AdoptionFile {
    cluster_id: String,
    signatures: Signatures,
}

/// The Safe that an invitation names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdoptedSafe {
    /// Its address, with its checksum.
    pub address: String,
    /// The nonce of the owners' transaction that hands it over.
    pub nonce: u32,
}

fn unavailable(why: impl std::fmt::Display) -> Failure {
    Failure::new(
        Exit::Unavailable,
        format!("the chain is unavailable: {why}"),
    )
}

/// Inspects the Safe for an invitation, and says what the trustees and its owners must know.
pub async fn for_invitation(
    (address, nonce): (&str, Option<u32>),
    (url, ca_path): (&str, Option<&Path>),
    chain_id: u64,
    out: Out,
) -> Outcome<AdoptedSafe> {
    let invalid = |why: String| Failure::named("BAD_ADDRESS", format!("--safe: {why}"));
    let address = payments_on(chain_id)
        .address(address)
        .map_err(invalid)?
        .to_string();
    let account = address.parse().map_err(Failure::usage)?;
    let endpoint = url
        .parse::<Endpoint>()
        .map_err(|why| Failure::named("BAD_ENDPOINT", why))?;
    let endpoints = Endpoints::new(vec![endpoint], ca_path)
        .map_err(Failure::usage)?
        .of_chain(chain_id);
    let found = inspect(&endpoints, &account)
        .await
        .map_err(Failure::failed)?;
    let next = u32::try_from(found.nonce).map_err(Failure::failed)?;
    let nonce = nonce.unwrap_or(next);
    if nonce < next {
        return Err(Failure::usage(format!(
            "--safe-nonce is {nonce}, but the Safe's next nonce is already {next}"
        )));
    }
    show(&endpoints, &account, &found, 0, out).await?;
    for it in obstacles(&found.controls) {
        out.note(format!("warning: {it}. Quorate cannot keep it, and `safe adopt` removes it only if it is told to"));
    }
    out.line(format!(
        "The owners must hand the Safe over with its nonce {nonce}. Tell them now to use that nonce for nothing else, \
         because the set-up would have to begin again."
    ));
    Ok(AdoptedSafe { address, nonce })
}

fn obstacles(found: &Controls) -> Vec<String> {
    let modules = found
        .modules
        .iter()
        .map(|it| format!("the module {it} can pay without any approval"));
    let guards = found.guard.iter().chain(&found.module_guard);
    modules
        .chain(guards.map(|it| format!("the guard {it} can block transactions")))
        .collect()
}

/// Prints the Safe and what survives its adoption, and returns the same as JSON.
async fn show(
    endpoints: &Endpoints,
    account: &ChainAddress,
    found: &Existing,
    from_block: u64,
    out: Out,
) -> Outcome<Value> {
    let owners = Vec::from_iter(found.controls.owners.0.iter().map(ToString::to_string));
    out.line(format!(
        "{account} is a {} with the next nonce {}. Its owners are:\n  {}",
        found.version,
        found.nonce,
        owners.join("\n  ")
    ));
    if !out.is_json() {
        out.note("Searching the chain for the Safe's allowances and signed messages.");
    }
    let kept = survivors(endpoints, account, from_block)
        .await
        .map_err(unavailable)?;
    out.line(match kept.found.is_empty() {
        true => {
            "No allowance and no signed message was found. An endpoint can drop old logs without \
             saying so, so check the Safe in a block explorer too."
        }
        false => "These stay valid after the adoption, whatever the trustees vote:",
    });
    kept.found
        .iter()
        .for_each(|it| out.line(format!("  {}", it.text)));
    if let Some(gap) = &kept.gap {
        out.note(format!("warning: this list may be incomplete: {gap}. Use another endpoint, or check the Safe in a block explorer"));
    }
    out.line(
        "Roles that contracts have given to the Safe stay too. So do its owners on other chains, and \
         whatever an earlier delegate call has hidden in its storage.",
    );
    let each = kept
        .found
        .iter()
        .map(|it| json!({ "kind": it.kind, "description": it.text }));
    Ok(json!({
        "account": account.to_string(), "version": found.version, "owners": owners,
        "survivors": Value::from_iter(each), "not_searched": kept.gap,
    }))
}

/// Refuses a Safe that the owners' transaction would not hand over as the genesis expects it.
fn check(found: &Existing, rules: &Rules, planned: u64, args: &AdoptArgs) -> Outcome {
    let next = found.nonce;
    if next != planned {
        let message = format!(
            "the owners must hand the Safe over with its nonce {planned}, but its next nonce is {next}"
        );
        return Err(Failure::named("WRONG_NONCE", message).hint(match next < planned {
            true => "have the owners execute or reject their earlier transactions, and repeat this command",
            false => "this cluster can no longer adopt the Safe, which still belongs to its owners. Begin again \
                      as \"If the nonce has moved\" in docs/operate/move-from-a-safe.md says",
        }));
    }
    if let Some(known) = rules
        .owners()
        .0
        .iter()
        .find(|it| found.controls.owners.0.contains(it))
    {
        let message = format!(
            "the chain key {known} owns the Safe already, so it may have signed later transactions"
        );
        return Err(Failure::named("KEY_IN_USE", message)
            .hint("set the cluster up again with fresh chain keys"));
    }
    match obstacles(&found.controls) {
        all if all.is_empty() || args.remove_modules_and_guards => Ok(()),
        all => Err(Failure::named("MODULE_OR_GUARD", format!("this Safe cannot be adopted as it is:\n  {}\n", all.join("\n  ")))
            .hint("if your team can do without these, repeat the command with --remove-modules-and-guards. Nothing was signed")),
    }
}

pub(super) async fn run(
    args: &AdoptArgs,
    config: &Config,
    known: &Arc<Rules>,
    out: Out,
) -> Outcome {
    let (rules, safe) = (known.first(), super::safe_of(known)?);
    let acceptance = adoption::acceptance(rules).ok_or_else(|| {
        Failure::usage("this cluster creates a Safe of its own, so it cannot adopt one")
            .hint("set up a new cluster as docs/operate/move-from-a-safe.md describes")
    })?;
    let report = |mut json: Value, status: &str, missing: usize, text: String| {
        (json["status"], json["missing_signatures"], json["message"]) =
            (status.into(), missing.into(), text.clone().into());
        out.json_pretty(&json);
        out.line(text);
        Ok(())
    };
    let options = super::options(config, known).await?;
    let endpoints = options.connect(safe).map_err(Failure::usage)?;
    quorate_chain_ethereum::prefer_current(&endpoints).await;
    if is_adopted(&endpoints, rules, safe)
        .await
        .map_err(unavailable)?
    {
        let found = read_safe(&options, known).await.map_err(Failure::failed)?;
        let check = command!("quorate chain check --config {}", args.config);
        if !found.is_owned_by(known) {
            let message = format!(
                "this cluster has adopted {}, but the Safe has other owners now",
                safe.account
            );
            return Err(Failure::named("OTHER_OWNERS", message).hint(format!(
                "after `safe leave`, only a new cluster can adopt it. Otherwise run {check}"
            )));
        }
        let text = format!(
            "The owners have handed {} to this cluster. {check} passes once that is final.",
            safe.account
        );
        return report(
            json!({ "account": safe.account.to_string() }),
            "adopted",
            0,
            text,
        );
    }
    let cluster_id = rules.cluster_id().to_string();
    let mut file = match read_file::<AdoptionFile>(&args.file)? {
        Some(file) if file.cluster_id != cluster_id => {
            return Err(invalid_file(&args.file, "it is for another cluster"));
        }
        Some(file) => file,
        None => AdoptionFile {
            cluster_id,
            signatures: Signatures::default(),
        },
    };
    let (found, planned) = (
        inspect(&endpoints, &safe.account)
            .await
            .map_err(Failure::failed)?,
        acceptance.nonce - 1,
    );
    check(&found, rules, planned, args)?;
    let mut json = show(&endpoints, &safe.account, &found, args.from_block, out).await?;
    obstacles(&found.controls)
        .iter()
        .for_each(|it| out.line(format!("To be removed: {it}.")));
    if !found.controls.has_published_handler {
        out.line("The Safe gets the published fallback handler of version 1.4.1, because it has none that Quorate accepts.");
    }
    let owners = rules.owners();
    let named = |all: Vec<&ChainAddress>| {
        Vec::from_iter(all.into_iter().map(|it| owner_in_words(it, rules))).join("\n  ")
    };
    let new_owners = named(owners.0.iter().collect());
    out.line(format!(
        "Afterwards any {} of these keys own the Safe, and nobody else:\n  {new_owners}",
        rules.threshold()
    ));
    confirm(out, "Accept this Safe?", args.yes)?;

    let messages = [(acceptance.nonce, safe.message(&acceptance))];
    if let Some(key) = owner_key(config, known, &owners, out).await? {
        file.signatures.sign(&key, &messages).await?;
    }
    write_file(&args.file, &file)?;
    let signed = file.signatures.of(&owners, &messages);
    let missing = Vec::from_iter(owners.0.iter().filter(|it| !signed.contains_key(it)));
    if !missing.is_empty() {
        let (path, count) = (args.file.display(), missing.len());
        let text = format!(
            "{path} has {} of {} signatures. Send it to one of these trustees, who runs the same command:\n  {}",
            signed.len(),
            owners.0.len(),
            named(missing)
        );
        return report(json, "waiting", count, text);
    }
    if !has_courier(&endpoints).await.map_err(unavailable)? {
        out.line(
            "Deploying the courier, which stores the payment markers, and waiting for its block.",
        );
        create_account(&options).await.map_err(|why| {
            Failure::failed(why)
                .hint("the file has all signatures, and any trustee can repeat the command with it")
        })?;
    }
    let approvals = Vec::from_iter(signed.into_values().flatten().flatten());
    let calls = adoption::calls(rules, &found.controls, &approvals).unwrap_or_default();
    simulate(&endpoints, safe, &found, &calls).await.map_err(|why| {
        Failure::named("WOULD_FAIL", format!("the owners' transaction could not be simulated, so no file was written: {why}"))
            .hint("the endpoint must support state overrides in eth_call. If the Safe has a guard, find out whether it allows this transaction")
    })?;
    let name = format!("Hand the Safe to the cluster {}", rules.cluster_name());
    write_file(
        &args.output,
        &builder::file(safe, &name, &calls, clock_ms()),
    )?;
    json["builder_file"] = json!(args.output);
    let text = format!(
        "All trustees have signed, and the simulation has succeeded. Send {} to the Safe's owners. They confirm each \
         new key with its trustee, open the file in the Transaction Builder, and execute it with the nonce {planned}.",
        args.output.display()
    );
    report(json, "ready", 0, text)
}
