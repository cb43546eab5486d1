//! `quorate chain recover` moves the paying account's assets to one address, with t chain keys and
//! no node. Everything that depends on the chain is behind [`Recovery`].

mod args;
mod file;
mod rules;
mod sources;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_chain::recovery::{Recovery, RecoveryError, Wish};
use quorate_protocol::Rules;
use quorate_protocol::payment::Token;
use quorate_protocol::wire::ChainKind;
use serde_json::{Value, json};

pub(super) use self::args::RecoverArgs;
use self::args::{PlanArgs, SendArgs, SignArgs, Step};
use self::file::PlanFile;
use self::sources::{Sources, failure};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::prompt::confirm;

pub(super) async fn run(args: RecoverArgs, out: Out) -> Outcome {
    match args.step {
        Step::Plan(args) => plan(args, out).await,
        Step::Sign(args) => sign(args, out).await,
        Step::Send(args) => send(args, out).await,
    }
}

/// Whether the account consists of coins, which a recovery has to search for.
fn has_coins(rules: &Rules) -> bool {
    rules.chain().kind() == ChainKind::Bitcoin
}

async fn plan(mut args: PlanArgs, out: Out) -> Outcome {
    let path = args.output.display();
    if args.output.exists() {
        return Err(Failure::named(
            "PLAN_EXISTS",
            format!("{path} already exists, and may hold signatures"),
        )
        .hint("name another file with --output"));
    }
    args.cluster
        .set
        .extend(quorate_bitcoin_commands::only_these(&args.coin));
    let sources = Sources::online(args.cluster, args.rpc_url)?;
    let epochs = sources.epochs(args.rules.as_deref(), out)?;
    let chain = sources.recovery(&epochs[0])?;
    let has_coins = has_coins(&epochs[0]);
    if !has_coins && !args.coin.is_empty() {
        return Err(Failure::usage("--coin applies only on Bitcoin"));
    }
    let format = quorate_chains::payment_format(Some(&epochs[0]));
    let invalid = |flag, text: &str, why| Failure::usage(format!("{flag} {text}: {why}"));
    let to = format
        .address(&args.to)
        .map_err(|why| invalid("--to", &args.to, why))?;
    if epochs[0].exclusion().is_none() && to.as_str() != args.to.trim() {
        let message = format!(
            "--to {} has no checksum that would reveal a typing error",
            args.to
        );
        return Err(Failure::named("ADDRESS_CHECKSUM", message)
            .hint("copy the address from the recipient's wallet, with its upper and lower case"));
    }
    let tokens = args
        .token
        .iter()
        .map(|it| format.token(it).map_err(|why| invalid("--token", it, why)));
    let mut tokens = tokens.collect::<Outcome<BTreeSet<_>>>()?;

    let rules = choose_epoch(&*chain, &epochs, args.epoch).await?;
    // Payers may still send what the handover from this account has moved.
    let next = epochs.iter().filter(|it| it.epoch() > rules.epoch());
    let moved = next
        .flat_map(|it| &it.chain().handover_assets)
        .filter(|_| tokens.is_empty());
    tokens.extend(Vec::from_iter(moved.filter_map(|it| format.token(it).ok())));
    let tokens = Vec::from_iter(tokens);
    if rules.exclusion().is_some() && !has_coins && !out.is_json() {
        out.note(match to.as_str() == epochs[0].chain().account {
            true => format!("{to} is the cluster's own account in epoch {}.", epochs[0].epoch()),
            false => format!(
                "warning: {to} is not the cluster's current account. Compare every character with its \
                 owner. The transfer has no memo, so it must not go to an exchange"
            ),
        });
    }
    if has_coins && args.coin.is_empty() && !out.is_json() {
        out.note(
            "Searching the account's blocks for coins. That can take hours, which --coin avoids.",
        );
    }
    let (signers, given) = (
        &args.signers,
        sources::key("--wallet-key", args.wallet_key, None)?,
    );
    let wallet = match chain.names_signers() {
        true if signers.is_empty() => {
            let message = format!(
                "a plan {} must name the {} trustees that will sign it",
                rules.settlement().place(),
                rules.threshold()
            );
            return Err(Failure::usage(message).hint("add --signers NAME,NAME,…"));
        }
        true => sources.wallet(given, rules).await?,
        false if signers.is_empty() && given.is_none() => None,
        false => {
            return Err(Failure::usage(
                "--signers and --wallet-key apply to a plan only on Solana",
            ));
        }
    };
    let wish = Wish {
        rules,
        to: &to,
        tokens: &tokens,
        signers,
        wallet,
    };
    let (plan, left_out) = chain.plan(wish).await.map_err(failure)?;
    for (token, why) in &left_out {
        out.note(match has_coins {
            true => format!("warning: the plan does not move everything, because {why}"),
            false => format!(
                "warning: the plan leaves out {}, because {why}",
                asset(token)
            ),
        });
    }
    if plan.amounts.is_empty() {
        let account = &rules.chain().account;
        let message =
            format!("the account {account} holds none of these assets, or none that can be moved");
        return Err(Failure::named("NOTHING_TO_RECOVER", message)
            .ending(Exit::Failed)
            .hint(match has_coins {
                true => {
                    "choose another address with --epoch, or name a confirmed deposit with --coin"
                }
                false => {
                    "name every token with --token, because the command does not search for tokens"
                }
            }));
    }
    let file = PlanFile::new(&*chain, plan, tokens)?;
    file.write(&args.output)?;
    show(&file, out);
    let kind = if has_coins { "coin" } else { "token" };
    out.line(format!(
        "Wrote {path}, which moves no other {kind}. Send it to the trustees, who run `quorate chain recover sign`."
    ));
    let mut report = report(&file);
    let left_out = left_out.iter();
    report["left_out"] = left_out
        .map(|(token, why)| json!({"token": token_json(token), "why": why}))
        .collect();
    out.json_pretty(&report);
    Ok(())
}

/// The wanted epoch, or else the latest one whose keys control its account.
async fn choose_epoch<'a>(
    chain: &dyn Recovery,
    epochs: &'a [Arc<Rules>],
    wanted: Option<u64>,
) -> Outcome<&'a Arc<Rules>> {
    let is_wanted = |it: &&Arc<Rules>| wanted.is_none_or(|epoch| epoch == it.epoch());
    let (first, others): (Vec<_>, Vec<_>) = epochs.iter().partition(is_wanted);
    let mut refusal = None;
    for rules in first {
        match chain.check_owners(rules).await {
            Ok(()) => return Ok(rules),
            Err(error @ RecoveryError::OtherOwners { .. }) => refusal = refusal.or(Some(error)),
            Err(error) => return Err(failure(error)),
        }
    }
    let refusal = refusal.map(failure).ok_or_else(|| {
        let message = format!(
            "--epoch must be 1 to {} with these rules",
            epochs[0].epoch()
        );
        Failure::named("UNKNOWN_EPOCH", message).hint(sources::LATER_RULES)
    })?;
    for rules in others {
        if chain.check_owners(rules).await.is_ok() {
            return Err(refusal.hint(format!("repeat the command with --epoch {}", rules.epoch())));
        }
    }
    Err(refusal)
}

async fn sign(args: SignArgs, out: Out) -> Outcome {
    let sources = Sources::offline(args.cluster)?;
    let mut file = PlanFile::read(&args.file, &sources, out)?;
    let rules = file.plan.rules.clone();
    let chain = sources.recovery(&rules)?;
    show(&file, out);
    out.note(
        "warning: a recovery bypasses all votes, pauses and limits, and a signature cannot be taken \
         back. Confirm the whole recipient in a call with the other trustees",
    );
    confirm(out, "Sign this recovery?", args.yes)?;

    let given = sources::key("--chain-key", args.chain_key, args.chain_password_file)?;
    let (name, key) = sources.chain_key(given, &rules).await?;
    let mut signatures = Vec::new();
    for message in file.messages() {
        signatures.push(chain.sign(&key, message).await.map_err(Failure::failed)?);
    }
    file.signatures.insert(name.clone(), signatures);
    let path = args.output.unwrap_or(args.file);
    file.write(&path)?;
    let next = if file.signatures.len() < rules.threshold() {
        "the next trustee, or to "
    } else {
        ""
    };
    out.line(format!(
        "Signed as {name}. {} has {} of {} signatures. Pass it to {next}whoever runs `quorate chain recover send`.",
        path.display(),
        file.signatures.len(),
        rules.threshold()
    ));
    out.json_pretty(&report(&file));
    Ok(())
}

async fn send(args: SendArgs, out: Out) -> Outcome {
    let sources = Sources::online(args.cluster, args.rpc_url)?;
    let mut file = PlanFile::read(&args.files[0], &sources, out)?;
    for path in &args.files[1..] {
        let copy = PlanFile::read(path, &sources, out)?;
        if (&copy.transactions, &copy.plan.rules) != (&file.transactions, &file.plan.rules) {
            let message = format!(
                "{} and {} hold different plans",
                args.files[0].display(),
                path.display()
            );
            return Err(Failure::named("DIFFERENT_PLANS", message).hint(
                "find out why they differ, and name only copies of one plan. Nothing was sent",
            ));
        }
        file.signatures.extend(copy.signatures);
    }
    let rules = &file.plan.rules;
    let chain = sources.recovery(rules)?;
    show(&file, out);
    let (has, needs) = (file.signatures.len(), rules.threshold());
    if has < needs {
        let others = rules
            .members()
            .filter(|it| !file.signatures.contains_key(&it.node_id));
        let others = Vec::from_iter(others.map(|it| it.node_id.as_str())).join(", ");
        return Err(Failure::named(
            "TOO_FEW_SIGNATURES",
            format!("the plan has {has} of {needs} signatures"),
        )
        .hint(format!(
            "name every signed copy. These trustees can still sign: {others}"
        )));
    }
    let given = sources::key("--wallet-key", args.wallet_key, args.wallet_password_file)?;
    let wallet = sources.wallet(given, rules).await?;
    let sent = chain
        .send(&file.plan, &file.signatures, wallet)
        .await
        .map_err(failure)?;
    for id in &sent {
        out.line(format!("sent   {id}"));
    }
    if sent.is_empty() {
        out.line("The chain has already executed this plan.");
    } else if has_coins(rules) {
        out.line("The endpoint has accepted these transactions, but they are in no block yet.");
    }

    let confirmations = chain.confirmations(&file.plan).await.map_err(failure)?;
    if let Some(has) = confirmations {
        let needs = rules.chain().confirmations;
        out.line(match has >= u64::from(needs) {
            true => format!("The plan is final, with {has} confirmations."),
            false => format!("The plan is not final, with {has} of {needs} confirmations."),
        });
    }

    // A plan that pays the account itself is meant to leave the money there.
    let empties = file.plan.to.as_str() != rules.chain().account;
    let (mut remaining, mut is_empty) = (Vec::new(), true);
    for token in file.assets().into_iter().filter(|_| empties) {
        let units = chain.balance(&file.plan, &token).await.map_err(failure)?;
        is_empty &= units == Some(0);
        out.line(match units {
            Some(units) => format!("left   {}", amount(rules, &token, units)),
            None if has_coins(rules) => "left   an unknown amount, because not every block was searched".into(),
            None => format!("left   an unknown amount of {}, which reports no balance. Check that this address is a token", asset(&token)),
        });
        remaining.push(amount_json(&token, units));
    }
    let page = match rules.exclusion() {
        Some(_) => format!("docs/chains/{:?}.md", rules.chain().kind()).to_lowercase(),
        None => "docs/guides/withdraw.md".into(),
    };
    out.line(format!(
        "Until its block is final, repeat this command to check it. Pending payments can survive a recovery, so \
         read {page} before you refill the account or pay them by other means."
    ));
    let mut report = report(&file);
    (report["sent"], report["remaining"]) = (sent.into(), remaining.into());
    report["confirmations"] = confirmations.into();
    out.json_pretty(&report);
    if is_empty {
        return Ok(());
    }
    Err(Failure::named(
        "ASSETS_REMAIN",
        "the plan was sent, but not every balance is known to be zero",
    )
    .ending(Exit::Failed)
    .hint(
        "read the lines that begin with `left`. If money remains, write a new plan, which moves \
         later deposits and says why an asset cannot be moved",
    ))
}

/// Prints the review. It repeats no text from the file except validated addresses and names.
fn show(file: &PlanFile, out: Out) {
    let (plan, rules) = (&file.plan, &file.plan.rules);
    out.line(format!(
        "from   {}, the account of {}",
        rules.chain().account,
        rules.cluster_name()
    ));
    out.line(format!("to     {}", plan.to));
    for (token, units) in &plan.amounts {
        out.line(format!("pays   {}", amount(rules, token, *units)));
    }
    let members = Vec::from_iter(rules.members().map(|it| it.node_id.as_str())).join(", ");
    out.line(format!(
        "needs  {} of {members} (epoch {})",
        rules.threshold(),
        rules.epoch()
    ));
    for transaction in &file.transactions {
        out.line(format!("uses   {}", transaction.summary));
        out.line(format!("hash   {}", transaction.hash));
    }
    if !rules::is_proven(rules) {
        out.note(format!(
            "warning: the plan has no proof that epoch {} has begun, so only the chain can confirm its members and its threshold",
            rules.epoch()
        ));
    }
}

fn asset(token: &Token) -> String {
    token
        .as_ref()
        .map_or("the native asset".into(), |it| format!("the token {it}"))
}

/// Uses only the symbols and decimals that the rules fix, because a signer can verify no others.
fn amount(rules: &Rules, token: &Token, units: u128) -> String {
    let known = quorate_chains::payment_format(Some(rules)).assets();
    match known.iter().find(|it| it.token == *token) {
        Some(it) => format!(
            "{} {}",
            quorate_invoice::amount::write(units, it.decimals),
            it.symbol
        ),
        None => format!("{units} of the smallest unit of {}", asset(token)),
    }
}

fn token_json(token: &Token) -> Value {
    token.as_ref().map(ToString::to_string).into()
}

fn amount_json(token: &Token, units: Option<u128>) -> Value {
    json!({"token": token_json(token), "units": units.map(|it| it.to_string())})
}

fn report(file: &PlanFile) -> Value {
    let (plan, rules) = (&file.plan, &file.plan.rules);
    let amounts = plan
        .amounts
        .iter()
        .map(|(token, units)| amount_json(token, Some(*units)));
    json!({
        "account": rules.chain().account,
        "epoch": rules.epoch(),
        "to": plan.to.as_str(),
        "amounts": Value::from_iter(amounts),
        "hashes": Value::from_iter(file.transactions.iter().map(|it| it.hash.as_str())),
        "signed_by": Value::from_iter(file.signatures.keys().map(|it| it.as_str())),
        "missing_signatures": rules.threshold().saturating_sub(file.signatures.len()),
    })
}
