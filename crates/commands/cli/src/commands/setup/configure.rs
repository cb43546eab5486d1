//! `quorate setup configure` sets up a trustee's pages, people, daily limit, notifications and
//! backups. `quorate setup accept` takes the same flags.
//!
//! The command first makes a [`Plan`], which checks every answer and changes nothing. So a mistake
//! in one answer leaves no file half configured.

mod backups;
mod pages;
mod plan;
mod policy;
mod questions;

use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use quorate_protocol::{Rules, command};
use serde_json::json;

pub(super) use self::plan::Plan;
use crate::checklist;
use crate::commands::chain::configured;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::prompt;
use crate::setup_dirs::Home;
use crate::setup_files::{Invitation, SetupFile as _};

/// The answer of an operator who does without something.
const NONE: &str = "none";

const EXAMPLES: &str = "\
Examples:
  quorate setup configure                 in a terminal, asks about all that is still open
  quorate setup configure --daily-limit '0.5 ETH' --daily-limit '2000 USDC' --dry-run
  quorate setup configure --pages-cert new.crt --pages-key new.key      after a renewal

The command shows what it will write. It refuses to replace a file or a setting that you have edited,
and then changes nothing. The value none takes an item off the checklist of `quorate status`, and
removes no setting.";

/// Set up or change your pages, first people, daily limit, notifications and backups
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ConfigureArgs {
    #[command(flatten)]
    wishes: Wishes,

    #[command(flatten)]
    home: Home,
}

/// The operator's answers of this run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Wishes {
    /// The address at which your people open the pages, such as `https://pay.example.org/`
    #[arg(long, value_name = "URL|none")]
    pages_url: Option<String>,

    /// The site's TLS certificate, which your people's browsers must trust. It is copied
    #[arg(long, value_name = "FILE", requires = "pages_key")]
    pages_cert: Option<PathBuf>,

    /// That certificate's key
    #[arg(long, value_name = "FILE", requires = "pages_cert")]
    pages_key: Option<PathBuf>,

    /// The first people, whom the checklist then has you invite. Separate them with commas
    #[arg(long, value_name = "NAME|none", value_delimiter = ',')]
    person: Vec<String>,

    /// The most that your node lets the cluster pay in 24 hours, such as '0.5 ETH'. Repeat the flag
    /// for other accounts, and for tokens of your address book, which it then lets you pay
    #[arg(long, value_name = "[ACCOUNT=]AMOUNT|none")]
    daily_limit: Vec<String>,

    /// The URL of an incoming webhook of Slack, which is told of requests and alerts
    #[arg(long, value_name = "URL|none")]
    notify_url: Option<String>,

    /// Back up every day, encrypted to this public key from `age-keygen`
    #[arg(long, value_name = "KEY|none")]
    backup_key: Option<String>,

    /// The directory for those backups [default: /var/backups/quorate, or without the package,
    /// backups in your directory]
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    /// Only show what would be written
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl Wishes {
    /// Whether the operator has answered nothing.
    pub(super) fn is_empty(&self) -> bool {
        let nothing = Self {
            dry_run: self.dry_run,
            ..Self::default()
        };
        *self == nothing
    }
}

/// An account that the trustee has accepted, or is accepting now.
pub(super) struct Accepted {
    /// The name that the invitation has for it, if any.
    pub(super) name: Option<String>,
    pub(super) home: Home,
    pub(super) rules: Arc<Rules>,
    pub(super) is_new: bool,
    /// Whether `accept` is about to write its starting policy.
    pub(super) gets_policy: bool,
}

impl Accepted {
    /// Its name, unless it is the only account.
    fn name_among(&self, all: &[Self]) -> Option<&str> {
        match all.len() {
            1 => None,
            _ => self.name.as_deref(),
        }
    }
}

fn is_none(answer: &str) -> bool {
    answer.trim().eq_ignore_ascii_case(NONE)
}

/// Makes the plan, and shows it. With `asks`, it first asks what the flags leave open.
pub(super) fn prepare(
    mut wishes: Wishes,
    home: &Home,
    accounts: &[Accepted],
    asks: bool,
    out: Out,
) -> Outcome<Plan> {
    if asks {
        questions::ask(&mut wishes, home, accounts, out)?;
    }
    let plan = Plan::new(&wishes, home, accounts)?;
    plan.show(out);
    if asks && !plan.is_empty() && !wishes.dry_run && !prompt::agrees(out, "Write this?") {
        return Err(Failure::failed(
            "the command was cancelled, and nothing was written",
        ));
    }
    Ok(plan)
}

fn accepted_accounts(home: &Home) -> Outcome<Vec<Accepted>> {
    if home.pinned().is_none() {
        let why = format!("{} has no accepted cluster yet", home.dir.display());
        return Err(Failure::usage(why).hint(format!(
            "give the same flags to {}",
            command!("quorate setup accept FILE --dir {}", home.dir_flag())
        )));
    }
    let mut all = home.each();
    all.retain(|account| account.pinned().is_some() && !account.is_retired());
    let accepted = |home: Home| {
        let invited = || Some(Invitation::read(&home.invitation()).ok()?.account?.name);
        Ok(Accepted {
            name: home.setting("accounts.name").or_else(invited),
            rules: configured(&home.config())?.1,
            is_new: false,
            gets_policy: false,
            home,
        })
    };
    all.into_iter().map(accepted).collect()
}

pub(super) fn run(args: ConfigureArgs, out: Out) -> Outcome {
    let ConfigureArgs { wishes, home } = args;
    let accounts = accepted_accounts(&home)?;
    let is_dry_run = wishes.dry_run;
    let asks = wishes.is_empty() && prompt::can_ask(out);
    let plan = prepare(wishes, &home, &accounts, asks, out)?;
    if !is_dry_run {
        plan.apply(&accounts)?;
    }
    out.json_pretty(&json!({ "changes": plan.json(), "written": !is_dry_run }));
    if is_dry_run {
        out.line("Nothing was written.");
        return Ok(());
    }
    out.line(match plan.is_empty() {
        true => "No setting has changed. Next:",
        false => "That is written. Next:",
    });
    let mut steps = Vec::from_iter(plan.restart());
    steps.extend(plan.steps_without_package());
    let open = checklist::of_files(&home, plan.answers()).into_iter();
    steps.extend(open.filter(|item| !item.is_done).map(|item| item.text));
    steps.push("See what else is still open: quorate status".into());
    for (number, step) in (1..).zip(steps) {
        out.line(format!("  {number}. {step}"));
    }
    Ok(())
}
