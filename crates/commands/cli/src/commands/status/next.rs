//! Chooses the one step that `quorate status` advises.

use std::path::Path;

use quorate_console::configs;
use quorate_console::findings::Finding;
use quorate_engine::Engine;
use quorate_protocol::advice::{Argument as _, Command, shell_word};
use quorate_protocol::command;

use super::trustee::Account;
use crate::doctor::Level;
use crate::remote::RemoteArgs;
use crate::shell;

/// Returns the reason for the most urgent step, and its command.
pub(super) fn step(all: &[Account], remote: &RemoteArgs, trustee: &str) -> (String, String) {
    let node = node_flags(remote, trustee);
    // No step has a positional argument, so the flags can follow it.
    let run = |why: &str, command: Command| (why.to_owned(), format!("{}{node}", command.line()));
    // A step for several accounts says --all-accounts, so that QUORATE_ACCOUNT cannot narrow it.
    let has_several = all.len() > 1;
    let chosen = match all {
        [one] => one.name.as_deref(),
        _ => None,
    };
    let examine = |it: &Account, why: &str| match it.is_operator {
        true => run(
            &format!("{why} Find out what to do:"),
            command!(on chosen, "quorate doctor"),
        ),
        false => run(
            &format!("{why} Tell your operator, and then look again:"),
            command!(on chosen, "quorate status"),
        ),
    };
    let first = |is: &dyn Fn(&Account) -> bool| all.iter().find(|it| is(it));
    let failing = |check: &str| first(&|it| it.findings.0.iter().any(|it| it.check == check));

    if let Some(it) = first(&|it| it.failure.is_some()) {
        return match &it.config {
            Some(config) => (
                "A node does not answer. Check its machine:".into(),
                command!(on it.name.as_deref(), "quorate doctor --config {}", config)
                    .line()
                    .to_owned(),
            ),
            None => examine(it, "A node does not answer."),
        };
    }
    if let Some(account) = first(&|account| account.has_full_disk) {
        return examine(account, "A node's disk is full.");
    }
    if let Some(it) = first(&|it| !it.is_current) {
        return examine(
            it,
            "A node is still starting, or does not take part in its cluster.",
        );
    }
    let is_restored =
        |it: &Account| matches!(&it.paused, Some(pause) if pause.client == Engine::RESTORER);
    if let Some(it) = first(&is_restored) {
        let Some(config) = it.config.as_ref().filter(|_| it.is_operator) else {
            let why = "An operator must confirm the restore on the node's machine (see docs/recover/data.md). Then look again:";
            return run(why, command!(on chosen, "quorate status"));
        };
        // Another account may be paused on purpose.
        let resume = if has_several && all.iter().all(is_restored) {
            command!(
                "quorate resume --config {} --all-accounts --revocations-checked --policy-checked",
                config
            )
        } else {
            command!(
                on it.name.as_deref(),
                "quorate resume --config {} --revocations-checked --policy-checked",
                config
            )
        };
        return run(
            "The restore may have revived a revoked TLS certificate, a gateway's old token, a looser \
             policy or a removed payee (see `quorate addresses --proposed`). \
             The node also signs all SUBMITTED payments when it resumes. Check these, and then confirm:",
            resume,
        );
    }
    if all.iter().any(|it| it.is_quarantined) {
        return run(
            "A node is in quarantine, which ends by itself. Do not restart it, because the wait would begin again. See the time left, and any other problem:",
            command!(on chosen, "quorate doctor"),
        );
    }
    // The first line has already said that the account cannot pay, and a pause may be the reason.
    let is_own_problem = |found: &Finding| found.level == Level::Bad && found.check != "account";
    if let Some(account) = first(&|account| account.findings.0.iter().any(is_own_problem)) {
        return examine(account, "A node has a problem.");
    }
    if let Some(it) = first(&|it| it.paused.is_some()) {
        return run(
            "This trustee is paused. Read why before an operator resumes it:",
            command!(on it.name.as_deref(), "quorate policy explain"),
        );
    }
    if let Some(account) = first(&|account| account.cannot_pay) {
        return examine(account, "Too few trustees can sign or send.");
    }
    if let Some(account) = first(&|account| account.has_no_spare) {
        return examine(
            account,
            "A node is missing or does not sign, and the cluster cannot lose another one.",
        );
    }
    if let Some(it) = failing("certificate") {
        return examine(
            it,
            "A TLS certificate or revocation list expires within 30 days.",
        );
    }
    if let Some(config) = failing("backup").and_then(|it| it.config.as_ref()) {
        let first = configs::all(config).into_iter().next().map(|it| it.1);
        return ("No recent backup is recorded. Make one, and keep the file and its key off this machine, in separate places:".into(),
shell::backup(first.as_ref().filter(|it| it.exists()).unwrap_or(config)));
    }
    if all.iter().any(|it| it.inbox > 0) {
        run(
            "Review what waits for your answer:",
            match has_several {
                true => command!("quorate inbox --all-accounts"),
                false => command!(on chosen, "quorate inbox"),
            },
        )
    } else if let Some(it) = first(&|it| !it.findings.0.is_empty()) {
        examine(it, "A node works, but needs attention.")
    } else if let Some(it) = first(&|it| it.is_incomplete) {
        examine(it, "Not everything could be read.")
    } else if all.iter().any(|it| it.open > 0) {
        run(
            "Nothing waits for you. See what the open requests wait for:",
            match has_several {
                true => command!("quorate inbox --all --all-accounts"),
                false => command!(on chosen, "quorate inbox --all"),
            },
        )
    } else if let Some(it) = first(&|it| it.submitted > 0) {
        run(
            "Nothing waits for you. See what is being paid:",
            command!(on it.name.as_deref(), "quorate list --state submitted"),
        )
    } else {
        (
            "Nothing waits for you. See how to request a payment:".into(),
            "quorate request --help".into(),
        )
    }
}

/// Says how to start the nodes of these configurations, which `quorate setup` has made.
pub(super) fn start(stopped: &[&Path]) -> String {
    let how = shell::start(stopped.iter().copied());
    format!("if your nodes belong on this machine and do not run yet, start them with {how}")
}

/// The flags with which another command reaches the same trustee as the same client.
fn node_flags(remote: &RemoteArgs, trustee: &str) -> String {
    let endpoint = remote.endpoint.as_ref().filter(|_| remote.nodes.is_empty());
    let is_named = endpoint.is_none() && (remote.context.is_some() || !remote.nodes.is_empty());
    let flags = [
        ("node", is_named.then_some(trustee).texts()),
        ("endpoint", endpoint.texts()),
        ("context", endpoint.and(remote.context.as_ref()).texts()),
        ("cluster-id", remote.cluster_id.texts()),
        ("cacert", remote.cacert.texts()),
        ("cert", remote.cert.texts()),
        ("key", remote.key.texts()),
    ];
    flags
        .into_iter()
        .filter_map(|(flag, values)| Some(format!(" --{flag} {}", shell_word(values.first()?))))
        .collect()
}
