//! `quorate pause` is a trustee's emergency stop, and `quorate resume` ends it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use quorate_console::configs;
use quorate_node::Config;
use quorate_node::offline::backup::UNCONFIRMED;
use quorate_wire::v1::{PauseRequest, ResumeRequest};
use serde_json::json;

use crate::client::{Client, current};
use crate::failure::{Failure, Outcome};
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};
use crate::rounds::each;

const PAUSE: &str = "\
Examples:
  quorate pause --reason \"Ann's laptop was stolen\"

The node withdraws its trustee's approvals. It then signs no approval, no vote for a value and no
decision until an operator runs `quorate resume`, even after a restart. Any approver may pause. If the
trustee runs several accounts, all are paused, unless --account names one.

The cluster stops only when N - t + 1 trustees have paused. A payment that already has t chain keys'
signatures can still be sent by anybody.";

const RESUME: &str = "\
Examples:
  quorate resume
After `quorate restore`, on the node's machine:
  quorate resume --config /etc/quorate/config.toml --all-accounts --revocations-checked --policy-checked
  quorate resume --account bitcoin --revocations-checked --policy-checked

The node at once signs every payment that is SUBMITTED, whatever its policy says. So first look at
`quorate list`, and cancel what must not be paid with `quorate give-up`, which works during a pause.
People must approve the open requests again, and automatic approvals start again by themselves.";

/// Stop this trustee's approvals, votes and signatures at once
#[derive(Debug, Args)]
#[command(after_help = PAUSE)]
pub(crate) struct PauseArgs {
    /// The reason to show to your colleagues: one line of at most 256 bytes
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// End this trustee's pause
#[derive(Debug, Args)]
#[command(after_help = RESUME)]
pub(crate) struct ResumeArgs {
    /// After a restore: the configuration file of the restored node
    #[arg(long, value_name = "FILE", requires_all = ["revocations_checked", "policy_checked"])]
    config: Option<PathBuf>,

    /// After a restore: confirm that every TLS certificate revoked since the backup is revoked again
    #[arg(long, requires = "policy_checked")]
    revocations_checked: bool,

    /// After a restore: confirm that the policy and the address book are up to date
    #[arg(long, requires = "revocations_checked")]
    policy_checked: bool,

    /// Resume on all of the trustee's accounts
    #[arg(long, conflicts_with = "account")]
    all_accounts: bool,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn pause(args: PauseArgs, out: Out) -> Outcome {
    let request = PauseRequest {
        reason: args.reason.unwrap_or_default(),
    };
    let needed = OnceLock::new();
    let act = async |target: &Target| {
        let client = Client::connect(target)?;
        let answer = client.pause(request.clone()).await?;
        // The pause has succeeded even if the rules cannot be read.
        if let Ok(rules) = client.rules().await.and_then(|it| current(&it)) {
            needed.get_or_init(|| format!("{} of its {}", rules.starters(), rules.total()));
        }
        Ok(answer)
    };
    let round = each(args.remote.on_every_account(args.remote.named()?)?, act).await;
    out.json_pretty(&json!({ "nodes": round.json("PauseResponse") }));
    round.shown(out, |_| {
        let needed = needed.get().map_or("enough", String::as_str);
        format!("is paused. The cluster stops paying only when {needed} trustees are paused")
    }).inspect_err(|_| out.note("warning: a node that has not confirmed the pause may still pay, also after a restart"))
}

fn confirm_restore(config: &Path) -> Outcome {
    let config = Config::load(Some(config), &[]).map_err(Failure::usage)?;
    let marker = config.node.data_dir.join(UNCONFIRMED);
    match std::fs::remove_file(&marker) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Failure::failed(format!(
            "cannot remove {}: {error}",
            marker.display()
        ))
        .hint("run the command as root or as the node's user")),
        _ => Ok(()),
    }
}

pub(crate) async fn resume(mut args: ResumeArgs, out: Out) -> Outcome {
    let targets = match args.all_accounts {
        true => args
            .operator
            .remote
            .on_every_account(args.operator.nodes()?)?,
        false => {
            args.operator.remote.pair(&mut args.config)?;
            args.operator.targets()?
        }
    };
    let restored = match args.config {
        Some(config) if args.all_accounts => {
            Vec::from_iter(configs::all(&config).into_iter().map(|it| it.1))
        }
        None if args.revocations_checked => {
            let found: Option<_> = targets
                .iter()
                .map(|it| configs::of_context(&it.context))
                .collect();
            found.ok_or_else(|| {
                Failure::usage("the restored node's configuration was not found on this machine")
                    .hint("run the command on the node's machine, with --config FILE")
            })?
        }
        config => Vec::from_iter(config),
    };
    if restored.len() > targets.len() {
        return Err(
            Failure::usage("the context lacks some of the configuration's accounts")
                .hint("leave out --all-accounts, and resume each account with its own --config"),
        );
    }
    restored.iter().try_for_each(|it| confirm_restore(it))?;
    if let Some(Target { context, .. }) = targets.first().filter(|_| !args.all_accounts) {
        configs::name_others(context.account.as_ref(), context.account_names(), out);
    }
    let act = async |target: &Target| Client::connect(target)?.resume(ResumeRequest {}).await;
    let round = each(targets, act).await;
    out.json_pretty(&json!({ "nodes": round.json("ResumeResponse") }));
    round.shown(out, |answer| {
        if answer.was_paused {
            "has resumed"
        } else {
            "was not paused"
        }
        .to_owned()
    })
}
