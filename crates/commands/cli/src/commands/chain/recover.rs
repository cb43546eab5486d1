//! `quorate chain recover` moves the paying account's assets to one address, with t chain keys and
//! no node. Everything that depends on the chain is behind [`Recovery`].

mod args;
mod file;
mod rest;
mod review;
mod rules;
mod sources;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_chain::recovery::{Recovery, RecoveryError, Rest, Scope, Wish};
use quorate_console::configs;
use quorate_protocol::Rules;
use quorate_protocol::command;
use serde_json::json;

pub(super) use self::args::RecoverArgs;
use self::args::{PlanArgs, SendArgs, SignArgs, Step};
use self::file::PlanFile;
use self::review::{amount, amount_json, report, show};
use self::sources::{Sources, failure};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::prompt::confirm;

pub(super) async fn run(mut args: RecoverArgs, out: Out) -> Outcome {
    let (Step::Plan(PlanArgs { cluster, .. })
    | Step::Sign(SignArgs { cluster, .. })
    | Step::Send(SendArgs { cluster, .. })) = &mut args.step;
    cluster.config = configs::optional(cluster.config.take(), cluster.account.take(), out)?;
    match args.step {
        Step::Plan(args) => plan(args, out).await,
        Step::Sign(args) => sign(args, out).await,
        Step::Send(args) => send(args, out).await,
    }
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
    let sources = Sources::online(args.cluster)?;
    let epochs = sources.epochs(args.rules.as_deref(), out)?;
    let chain = sources.recovery(&epochs[0])?;
    let procedure = chain.procedure();
    let has_coins = procedure.has_coins;
    if !has_coins && !args.coin.is_empty() {
        return Err(Failure::usage("--coin applies only on Bitcoin"));
    }
    let format = quorate_chains::payment_format(Some(&epochs[0]));
    let invalid = |flag, text: &str, why| Failure::usage(format!("{flag} {text}: {why}"));
    let to = format
        .address(&args.to)
        .map_err(|why| invalid("--to", &args.to, why))?;
    if procedure.has_optional_checksum && to.as_str() != args.to.trim() {
        let message = format!(
            "--to {} has no checksum that would reveal a typing error",
            args.to
        );
        return Err(Failure::named("ADDRESS_CHECKSUM", message)
            .hint("copy the address from the recipient's wallet, with its upper and lower case"));
    }
    let mut not_searched = Vec::new();
    let known = sources.known_tokens(&epochs, &mut not_searched);
    let mut tokens = BTreeSet::new();
    if args.token.is_empty() {
        tokens.extend(known.all.iter().cloned());
    }
    for name in args.token.iter().map(|name| name.trim()) {
        let own = format
            .assets()
            .into_iter()
            .find(|asset| asset.symbol.eq_ignore_ascii_case(name));
        tokens.extend(match (own, known.by_symbol.get(&name.to_lowercase())) {
            (Some(asset), _) => asset.token,
            (None, Some(token)) => Some(token.clone()),
            (None, None) => Some(
                format
                    .token(name)
                    .map_err(|why| invalid("--token", name, why))?,
            ),
        });
    }

    let rules = choose_epoch(&*chain, &epochs, args.epoch).await?;
    let tokens = Vec::from_iter(tokens);
    if procedure.has_memos && !out.is_json() {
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
            "Searching for coins. That takes minutes, or hours without scantxoutset. --coin avoids it.",
        );
    }
    let (signers, given) = (
        &args.signers,
        sources::key("--wallet-key", args.wallet_key, None)?,
    );
    let wallet = match procedure.names_signers {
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
    let scope = Scope {
        rules,
        epochs: &epochs,
        tokens: &tokens,
        known: &known.all,
    };
    let wish = Wish {
        scope,
        to: &to,
        new_chain_id: sources.new_chain_id(rules)?,
        signers,
        wallet,
    };
    let (plan, mut rest) = chain.plan(wish).await.map_err(failure)?;
    rest.not_searched.extend(not_searched);
    rest::show(&mut rest, &plan, scope, out);
    if plan.amounts.is_empty() {
        let report = json!({"account": rules.chain().account, "epoch": rules.epoch()});
        out.json_pretty(&rest::added_to(report, &rest, rules));
        return Err(rest::without_plan(&rest, scope));
    }
    let file = PlanFile::new(&*chain, plan, tokens)?;
    file.write(&args.output)?;
    show(&file, out);
    let kind = if has_coins { "coin" } else { "token" };
    out.line(format!(
        "Wrote {path}, which moves no other {kind}. Send it to the trustees, who run {} with \
         their own configuration of this account.",
        command!("quorate chain recover sign {} --config FILE", args.output)
    ));
    out.json_pretty(&rest::added_to(report(&file), &rest, rules));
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
    let sources = Sources::offline(args.cluster.clone())?;
    let mut file = PlanFile::read(&args.file, &sources, out)?;
    let rules = file.plan.rules.clone();
    let chain = sources.recovery(&rules)?;
    // The endpoints are read only if the plan needs them, because their file may be lost.
    let mut checked = chain.check_facts(&file.plan).await;
    if matches!(checked, Err(RecoveryError::Unverified(_))) {
        let online = Sources::online(args.cluster)?;
        checked = online.recovery(&rules)?.check_facts(&file.plan).await;
    }
    checked.map_err(failure)?;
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
        "Signed as {name}. {} has {} of {} signatures. Pass it to {next}whoever runs {}.",
        path.display(),
        file.signatures.len(),
        rules.threshold(),
        command!("quorate chain recover send {} --config FILE", path)
    ));
    out.json_pretty(&report(&file));
    Ok(())
}

async fn send(args: SendArgs, out: Out) -> Outcome {
    let has_config = args.cluster.config.is_some();
    let sources = Sources::online(args.cluster)?;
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
    let (procedure, mut not_searched) = (chain.procedure(), Vec::new());
    let mut epochs = match args.rules.as_deref() {
        None if !has_config => Vec::new(),
        None => sources.epochs(None, out).unwrap_or_default(),
        given => sources.epochs(given, out)?,
    };
    if epochs.is_empty() && !procedure.keeps_address {
        not_searched.push(format!(
            "the plan names no epoch after {}. To search later addresses, add --rules",
            rules.epoch()
        ));
    }
    epochs.extend(rules.history().cloned());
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
    } else if procedure.has_coins {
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
    let (mut remaining, mut is_empty, mut rest) = (Vec::new(), true, Rest::default());
    if empties {
        let tokens = Vec::from_iter(file.assets().into_iter().flatten());
        let known = sources.known_tokens(&epochs, &mut not_searched);
        let scope = Scope {
            rules,
            epochs: &epochs,
            tokens: &tokens,
            known: &known.all,
        };
        if procedure.has_coins && !out.is_json() {
            out.note("Searching for remaining coins, which can take some minutes.");
        }
        rest = chain.remaining(&file.plan, scope).await.map_err(failure)?;
        for token in scope.wanted() {
            let units = rest.balance(rules, &token);
            is_empty &= units == Some(0);
            let apart = if procedure.has_coins {
                ", apart from dust"
            } else {
                ""
            };
            out.line(format!("left   {}{apart}", amount(rules, &token, units)));
            remaining.push(amount_json(&token, units));
        }
        rest.not_searched.extend(not_searched);
        rest::show(&mut rest, &file.plan, scope, out);
    } else {
        rest.not_searched
            .push("nothing was searched, because the plan pays the account itself".into());
    }
    let page = procedure.page;
    out.line(format!(
        "It is safe to repeat this command to check the result. Pending payments can survive a recovery, so \
         read {page} before you refill the account or pay them by other means."
    ));
    let mut report = rest::added_to(report(&file), &rest, rules);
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
        "read the warnings above. If money remains, write a new plan, which moves \
         later deposits and says why an asset cannot be moved",
    ))
}
