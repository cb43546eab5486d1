//! `quorate policy` writes, checks, applies, explains and replays a trustee's own policy.

mod deposits;
mod explain;
pub(super) mod install;
mod replay;
mod staff;
mod unpaid;

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chains::payment_format;
use quorate_console::configs;
use quorate_engine::policy::{Action, Case, Kind, Policy, Verdict};
use quorate_node::policy::{Loaded, fingerprint, load};
use quorate_protocol::Rules;
use quorate_wire::v1::{PayeeProposal, PayeeState};
use serde_json::json;

pub(crate) use self::deposits::remind_of_deposits;
pub(crate) use self::install::write_starting_files;
use super::chain::configured;
use super::requests::count;
use crate::client::{Client, current};
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, Tone, clock_ms};
use crate::reasons;
use crate::remote::RemoteArgs;
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate policy init draft.toml --account bitcoin
  quorate policy check draft.toml --account bitcoin
  quorate policy replay draft.toml --account bitcoin --days 90
  quorate policy apply draft.toml --account bitcoin
  quorate policy explain --pay acme --amount \"1250.50 USDC\"

The node reads policy.toml in its data directory, or the file that node.policy names. It reads the
file again when the file changes. docs/operate/policy.md describes the format.";

/// Write, check, apply, explain and replay this trustee's own policy
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PolicyArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write a commented, safe starting point
    #[command(after_help = EXAMPLES)]
    Init {
        /// The file to create. An existing file is never replaced
        #[arg(value_name = "FILE", default_value = "policy.toml")]
        file: PathBuf,

        #[command(flatten)]
        account: AccountArgs,
    },
    /// Check a policy file, and name the line and the cause of a mistake. This needs no node
    #[command(after_help = EXAMPLES)]
    Check {
        #[command(flatten)]
        file: FileArgs,

        /// The cluster's rules, which say how addresses and assets are written
        /// [default: as on Ethereum]
        #[arg(long, value_name = "FILE", conflicts_with = "AccountArgs")]
        rules: Option<PathBuf>,

        #[command(flatten)]
        account: AccountArgs,
    },
    Apply(install::ApplyArgs),
    Explain(Box<explain::ExplainArgs>),
    Replay(replay::ReplayArgs),
    Unpaid(unpaid::UnpaidArgs),
    Continue(deposits::ContinueArgs),
}

#[derive(Debug, Args)]
struct AccountArgs {
    /// Use the rules and the address book that this node's configuration names
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Use those of this account, if the trustee runs several
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
}

impl AccountArgs {
    /// The configuration, if a flag names one.
    fn named(&self) -> Outcome<Option<PathBuf>> {
        let select = || configs::select(self.config.as_deref(), self.account.as_deref());
        (self.config.is_some() || self.account.is_some())
            .then(select)
            .transpose()
    }
}

#[derive(Debug, Args)]
struct FileArgs {
    /// The policy
    #[arg(value_name = "FILE", default_value = "policy.toml")]
    file: PathBuf,

    /// The node's address book [default: address-book.toml beside the policy, or the account's]
    #[arg(long, value_name = "FILE")]
    address_book: Option<PathBuf>,
}

impl FileArgs {
    /// Fails unless the policy is known to be this account's: it names the account's cluster id,
    /// or it is in force there. On any other account, every deposit would look unpaid, and the
    /// advice would be to pay it again.
    async fn check_account(&self, remote: &RemoteArgs) -> Outcome {
        let client = Client::connect(&remote.target()?)?;
        let text = files::read_text(&self.file)?;
        let in_force = client.get_policy(Default::default()).await?;
        let own_id = hex::encode(client.rules().await?.cluster_id);
        if in_force.fingerprint == fingerprint(&text)
            || install::written_for(&text).any(|id| id.eq_ignore_ascii_case(&own_id))
        {
            return Ok(());
        }
        let message = format!(
            "{} is in force on no account, and names no account's cluster id",
            self.file.display()
        );
        Err(Failure::named(reasons::ACCOUNT_REQUIRED, message)
            .hint("name the policy's account with --account")
            .for_another_account())
    }

    /// Whether the policy says for which cluster id it was written.
    fn names_its_account(&self) -> bool {
        files::read_text(&self.file).is_ok_and(|text| install::written_for(&text).next().is_some())
    }

    /// Loads the policy in the notation of a node's chain. A failure to reach the node is returned
    /// beside the policy, so that mistakes in the files are reported first.
    async fn load_for(
        &self,
        remote: &RemoteArgs,
    ) -> Outcome<(Loaded, Outcome<(Client, Arc<Rules>)>)> {
        let mut added = Vec::new();
        let node = async {
            let client = Client::connect(&remote.target()?)?;
            let rules = current(&client.rules().await?)?;
            match client.list_payee_proposals(Default::default()).await {
                Err(older) if older.code() == Some(tonic::Code::Unimplemented) => {}
                // An older node keeps the methods that it does not know for operators.
                Err(older) if older.code() == Some(tonic::Code::PermissionDenied) => {}
                listed => added = listed?.proposals,
            }
            added.retain(|it| it.state() == PayeeState::Added);
            Ok((client, rules))
        };
        let node: Outcome<_> = node.await;
        let local = || configured(&configs::of_context(&remote.target().ok()?.context)?).ok();
        let book = local().map(|(it, _)| it.node.address_book);
        let loaded = self.load(node.as_ref().ok().map(|(_, rules)| &**rules), book, added)?;
        Ok((loaded, node))
    }

    fn load(
        &self,
        rules: Option<&Rules>,
        of_node: Option<PathBuf>,
        added: Vec<PayeeProposal>,
    ) -> Outcome<Loaded> {
        let beside = self.file.with_file_name("address-book.toml");
        let book = match &self.address_book {
            Some(path) if !path.exists() => {
                return Err(Failure::usage(format!(
                    "the address book {} does not exist",
                    path.display()
                )));
            }
            Some(path) => path.clone(),
            None => of_node.filter(|_| !beside.exists()).unwrap_or(beside),
        };
        let missing = (!book.exists()).then(|| {
            format!(
                "there is no address book at {}. If the node has one, name it with --address-book",
                book.display()
            )
        });
        let mut loaded =
            load(&self.file, &book, payment_format(rules), added).map_err(|error| {
                let mut hint = "docs/operate/policy.md describes every key".to_owned();
                if let Some(missing) = &missing {
                    hint += &format!(". Note that {missing}");
                }
                if rules.is_none() {
                    hint +=
                        ". If the cluster does not pay on Ethereum, name its rules with --rules";
                }
                Failure::named("BAD_POLICY", &error).hint(hint)
            })?;
        loaded.warnings.extend(missing);
        loaded.warnings.extend(loaded.unworkable(rules, clock_ms()));
        Ok(loaded)
    }
}

/// Warns if no client could vote for a change of the rules now.
fn about_rules(policy: &Policy) -> Option<String> {
    let action = &Action::plain(Kind::Rules);
    let ruling = policy.rule_direct(&Case {
        action,
        clients: None,
        now_ms: clock_ms(),
        signals: &|_| Vec::new(),
    });
    (*ruling.verdict == Verdict::Refuse).then(|| {
        let why = policy.view(ruling).message;
        format!("{why}. Until you add one, a vote needs --allow on the node's machine")
    })
}

fn warn(out: Out, loaded: &Loaded) {
    for warning in &loaded.warnings {
        out.line(out.paint(Tone::Warn, format!("warning: {warning}")));
    }
}

impl PolicyArgs {
    pub(crate) fn scope(&self) -> Scope {
        match self.command {
            Command::Init { .. } | Command::Check { .. } => Scope::NoAccount,
            Command::Apply(_) | Command::Continue(_) => Scope::OneAccount,
            Command::Explain(_) | Command::Replay(_) | Command::Unpaid(_) => Scope::AllAccounts,
        }
    }
}

pub(crate) async fn run(args: PolicyArgs, out: Out) -> Outcome {
    match args.command {
        Command::Init { file, account } => install::init(&file, &account, out),
        Command::Apply(args) => install::apply(args, out).await,
        Command::Check {
            file: args,
            rules,
            account,
        } => {
            let rules = rules.as_deref().map(super::rules::read).transpose()?;
            let mut loaded = match account.named()?.as_deref().map(configured).transpose()? {
                Some((_, rules)) if args.address_book.is_some() => {
                    args.load(Some(&rules), None, Vec::new())?
                }
                Some((config, rules)) => install::checked(&args.file, &config, &rules)?.1,
                None => args.load(rules.as_deref(), None, Vec::new())?,
            };
            loaded.warnings.extend(about_rules(&loaded.policy));
            install::check_with_node(&account, &mut loaded, out).await?;
            let (rules, limits) = (loaded.policy.rules.len(), loaded.policy.limits.len());
            out.json_pretty(&json!({
                "rules": rules,
                "limits": limits,
                "enforced": !loaded.policy.only_reports,
                "fingerprint": loaded.fingerprint,
                "warnings": loaded.warnings,
            }));
            out.line(format!(
                "{} is valid, and has {} and {}. Its fingerprint is {}.",
                args.file.display(),
                count(rules, "rule"),
                count(limits, "limit"),
                loaded.fingerprint
            ));
            warn(out, &loaded);
            Ok(())
        }
        Command::Explain(args) => explain::run(*args, out).await,
        Command::Continue(args) => deposits::run(args, out).await,
        Command::Replay(args) => replay::run(args, out).await,
        Command::Unpaid(args) => Box::pin(unpaid::run(args, out)).await,
    }
}
