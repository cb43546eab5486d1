//! `quorate pause` is a trustee's emergency stop, and `quorate resume` ends it.

mod offline;
mod review;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures_util::future::{join, join_all};
use prost::Message as _;
use quorate_console::configs;
use quorate_console::prompt::can_ask;
use quorate_engine::Engine;
use quorate_node::Config;
use quorate_protocol::command;
use quorate_wire::v1::{
    BallotState, PauseRequest, PauseResponse, Paused, ResumeRequest, RulesDocument,
};
use serde_json::json;
use tokio::time::timeout;

use self::review::Pauses;
use crate::accounts::{stop_on_each, warn_of_missed};
use crate::client::{Client, current};
use crate::failure::{Failure, Outcome};
use crate::freshness::doubtful_nodes;
use crate::operator::OperatorArgs;
use crate::output::{Out, clock};
use crate::reasons;
use crate::remote::{RemoteArgs, Target};
use crate::rounds::{Round, each};
use crate::scope::Scope;

/// How long a node that stalls after its pause may delay the results.
const PATIENCE: Duration = Duration::from_secs(5);

const PAUSE: &str = "\
Examples:
  quorate pause --reason \"Ann's laptop was stolen\"
On the node's machine, even if the node is down:
  quorate pause --config /etc/quorate/config.toml --offline

The node withdraws its trustee's approvals. It then signs no approval, no vote for a value and no
decision until an operator runs `quorate resume`, even after a restart. Any approver may pause. If the
trustee runs several accounts, all are paused, unless --account names one. The command fails if
a node knows an account that it has not reached. With --json, `missed_accounts` lists such accounts,
or is null if they are unknown or you have named one account.

With --config or --offline, the command calls no node and needs no TLS certificate. It marks each
data directory, as root or as the node's user. A node that is down then starts paused, and a
running node pauses within a second.

The cluster stops only when N - t + 1 trustees have paused. A payment that already has t chain keys'
signatures can still be sent by anybody.";

const RESUME: &str = "\
Examples:
  quorate resume
After `quorate restore`, on the node's machine:
  quorate resume --config /etc/quorate/config.toml --all-accounts --revocations-checked --policy-checked
  quorate resume --account bitcoin --revocations-checked --policy-checked

One resume ends the pauses of all callers. In a terminal, the command first shows each pause with its
reason, and asks. Without a terminal, or with --json or --yes, it prints the pauses that it has ended.

The node at once signs every payment that is SUBMITTED, whatever its policy says. So first look at
`quorate list`, and cancel what must not be paid with `quorate give-up`, which works during a pause.
Stay paused until `quorate status ID` shows the payment as given up, which takes t trustees. Until
then, resuming signs the payment even if you have given it up.

People must approve the open requests again, and automatic approvals start again by themselves.";

/// Stop this trustee's approvals, votes and signatures at once
#[derive(Debug, Args)]
#[command(after_help = PAUSE)]
pub(crate) struct PauseArgs {
    /// The reason to show to your colleagues. The node shortens it to one line of 256 bytes
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,

    /// Pause the trustee of this configuration file through its data directories
    #[arg(long, value_name = "FILE", conflicts_with = "cluster_id")]
    config: Option<PathBuf>,

    /// Pause the nodes on this machine, even if they are down. --config implies it
    #[arg(long, conflicts_with = "cluster_id")]
    offline: bool,

    /// Pause all of the trustee's accounts, which is the default. With --endpoint, a missed account
    /// is only a warning unless you give this flag
    #[arg(long, conflicts_with_all = ["account", "cluster_id"])]
    all_accounts: bool,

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

    /// Do not ask for confirmation in a terminal
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    operator: OperatorArgs,
}

impl ResumeArgs {
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(!self.all_accounts)
    }
}

pub(crate) async fn pause(args: PauseArgs, out: Out) -> Outcome {
    if args.offline || args.config.is_some() {
        return offline::pause(&args, out).await;
    }
    let request = PauseRequest {
        reason: args.reason.unwrap_or_default(),
    };
    let stop = async |client: &Client| -> Outcome<_> {
        let answer = client.pause(request.clone()).await?;
        // The pause has succeeded even if the rules cannot be read.
        let needed = match timeout(PATIENCE, pauses_needed(client)).await {
            Ok(Ok(needed)) => needed,
            _ => "enough trustees are paused".to_owned(),
        };
        let text = format!("is paused. The cluster stops paying only when {needed}");
        Ok(Confirmed { answer, text })
    };
    let stops = stop_on_each(&args.remote, args.remote.named()?, stop);
    let (reach, doubtful) = join(stops, doubtful_nodes(&args.remote)).await;
    let reach = reach?;
    for (name, answer) in &reach.round.answers {
        if answer.is_ok() && doubtful.contains(name) {
            out.note(format!(
                "warning: {name}: your node obeys the pause, but it may be cut off. The other \
                 trustees may not have heard of the pause, and may still see your earlier \
                 approvals. They may still pay, so tell them yourself"
            ));
        }
    }
    let complete = reach.check_complete();
    if reach.missed.is_none() && !args.remote.names_an_account() {
        out.note("warning: the nodes have not named their accounts. Any account that is not listed below may still pay");
    }
    let shown = show(reach.round, reach.missed, out);
    if shown.is_err() {
        out.note(format!(
            "warning: a node that has not confirmed the pause may still pay, also after a restart. \
             To pause it even if it is down, run {} on its machine",
            command!("quorate pause --config FILE --offline")
        ));
    }
    // An address is that of one account. A script that pauses one address after the other must go on.
    let is_one_address = args.remote.endpoint.is_some() && args.remote.nodes.is_empty();
    if shown.is_ok() && (args.all_accounts || !is_one_address) {
        return complete;
    }
    if let Err(missed) = complete {
        out.note(format!("warning: {missed}"));
    }
    shown
}

/// One node's pause, and the words for it.
struct Confirmed {
    answer: PauseResponse,
    text: String,
}

/// Says who has paused, when and why.
pub(crate) fn describe(pause: &Paused) -> String {
    let since = clock(pause.since_ms);
    let text = format!("by {} at {since}. {}", pause.client, pause.reason);
    text.trim_end().to_owned()
}

/// Tells a caller of the other pauses, because an operator who resumes for one of them ends all.
fn note_other_pauses(name: &str, pauses: &Paused, out: Out) {
    out.note(format!(
        "note: {name} was paused already. One resume ends all of these pauses, so tell your \
         operator if yours must last longer:"
    ));
    for pause in pauses.all() {
        out.note(format!("  {}", describe(pause)));
    }
}

fn show(round: Round<Confirmed>, missed: Option<Vec<String>>, out: Out) -> Outcome {
    let mut answers = Vec::new();
    for (name, result) in &round.answers {
        let answer = result.as_ref().map(|confirmed| confirmed.answer.clone());
        if let Ok(answer) = &answer
            && !answer.warning.is_empty()
        {
            out.note(format!("warning: {name}: {}", answer.warning));
        }
        if let Ok(answer) = &answer
            && let Some(pauses) = &answer.paused
            && !pauses.later.is_empty()
        {
            note_other_pauses(name, pauses, out);
        }
        answers.push((name.clone(), answer.map_err(Failure::clone)));
    }
    let nodes = Round { answers }.json("PauseResponse");
    out.json_pretty(&json!({ "nodes": nodes, "missed_accounts": missed }));
    round.shown(out, |confirmed| confirmed.text.clone())
}

/// Says how many trustees must pause this account, also under new rules that are already decided.
async fn pauses_needed(client: &Client) -> Outcome<String> {
    let answer = client.rules().await?;
    let now = current(&answer)?;
    let mut text = format!(
        "{} of its {} trustees are paused",
        now.starters(),
        now.total()
    );
    let decided = answer.proposals.iter().find(|it| {
        matches!(
            it.state(),
            BallotState::ThresholdReached | BallotState::Submitted | BallotState::Confirmed
        )
    });
    if let Some(next) = decided.and_then(|it| RulesDocument::decode(&*it.document).ok()) {
        let total = next.members.len();
        let needed = (total + 1).saturating_sub(next.threshold as usize);
        text += &format!(
            ". New rules are decided, so {needed} of their {total} trustees must be paused too"
        );
    }
    Ok(text)
}

fn confirm_restore(config: &Path) -> Outcome {
    let config = Config::load(Some(config), &[]).map_err(Failure::usage)?;
    let marker = config
        .node
        .data_dir
        .join(quorate_files::RESTORE_UNCONFIRMED);
    match std::fs::remove_file(&marker) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Failure::failed(format!(
            "cannot remove {}: {error}",
            marker.display()
        ))
        .hint("run the command as root or as the node's user")),
        _ => Ok(()),
    }
}

/// A pause covers all accounts, so whoever ends it may well mean all of them.
fn offer_all_accounts(failure: Failure) -> Failure {
    if failure.reason() != Some(reasons::ACCOUNT_REQUIRED) {
        return failure;
    }
    failure.hint("name one with --account or QUORATE_ACCOUNT, or resume all with --all-accounts")
}

pub(crate) async fn resume(mut args: ResumeArgs, out: Out) -> Outcome {
    let targets = match args.all_accounts {
        true => {
            let trustees = args.operator.nodes()?;
            join_all(trustees.iter().map(|it| warn_of_missed(it, out))).await;
            args.operator.remote.on_every_account(trustees)?
        }
        false => {
            args.operator.remote.pair(&mut args.config)?;
            args.operator.targets().map_err(offer_all_accounts)?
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
    let asks = can_ask(out) && !args.yes;
    if asks {
        review::confirm(&targets, out).await?;
    }
    restored.iter().try_for_each(|it| confirm_restore(it))?;
    if let Some(Target { context, .. }) = targets.first().filter(|_| !args.all_accounts) {
        configs::name_others(context.account.as_ref(), context.account_names(), out);
    }
    let act = async |target: &Target| -> Outcome<_> {
        let client = Client::connect(target)?;
        let before = match asks {
            true => Pauses::Unknown,
            false => Pauses::read(&client).await,
        };
        let answer = client.resume(ResumeRequest {}).await?;
        super::policy::remind_of_deposits(&client, out).await;
        if let Pauses::Some(ended) = before {
            for pause in ended.all().filter(|pause| pause.client != Engine::RESTORER) {
                let name = &target.name;
                out.note(format!("note: {name} had been paused {}", describe(pause)));
            }
        }
        Ok(answer)
    };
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
