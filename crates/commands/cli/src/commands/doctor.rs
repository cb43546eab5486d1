//! `quorate doctor` finds problems with nodes and their environment, and says how to fix them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use quorate_console::configs;

use crate::doctor::{Findings, Headline, Level, accounts, certificates, machine, nodes};
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate doctor                              check every node you have an operator certificate for
  quorate doctor --config config.toml         check a trustee's nodes, on their own machine
  quorate doctor --config config.toml --all   do both
  quorate doctor --json | jq '.findings[] | select(.level != \"good\")'

The first lines say whether each account can pay now, and otherwise whom to call.

Without --config, the command asks each running node whether it is ready, and compares the
nodes' clocks, versions and rules. This needs operator certificates.

With --config, it checks keys, TLS certificates and host names, ports, directories, stores and
peers. The first account's file stands for every account on the machine. The nodes do not have to
be running. What a running node reports is added as warnings.

The command changes nothing. The exit code is 1 if any finding is `bad`.";

/// Find problems with nodes, and say how to fix them
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DoctorArgs {
    /// Check the node of this configuration file, on its own machine. Nodes are then asked as an
    /// operator only if you also give --all, --node or --endpoint
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Also show the checks that passed
    #[arg(short, long)]
    verbose: bool,

    /// Check every account. With --config, give the first account's configuration. Running nodes are
    /// asked on every account anyway, unless --account names one
    #[arg(long, conflicts_with = "account")]
    all_accounts: bool,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(mut args: DoctorArgs, out: Out) -> Outcome {
    let mut findings = Findings::default();
    let mut headlines = Vec::new();
    let remote = &args.operator.remote;
    let named = args.operator.all || !remote.nodes.is_empty() || remote.endpoint.is_some();
    let mut files = args.config.as_deref().map(configs::all).unwrap_or_default();
    if let Some(config) = args.config.as_deref().filter(|_| !args.all_accounts) {
        let is_first = files
            .first()
            .is_some_and(|it| it.0 == configs::account_of(config));
        let chosen = remote.account.as_deref();
        if chosen.is_some() {
            let file = match configs::select(Some(config), chosen) {
                // --account may be meant only for the nodes that are asked.
                Err(_) if named => config.to_owned(),
                file => file?,
            };
            files = vec![(None, file)];
        } else if is_first {
            for (account, file) in
                files.extract_if(1.., |it| matches!(it.1.try_exists(), Ok(false)))
            {
                out.note(format!("note: the files of the account {} were not checked, because {} is not on this machine", account.unwrap_or_default(), file.display()));
            }
        } else {
            configs::name_the_rest(config, out);
            files = vec![(None, config.to_owned())];
        }
    }
    for (account, config) in files {
        let mut own = Findings::default();
        headlines.extend(machine::examine(&config, named, &mut own).await);
        accounts::label(&mut own.0, account.as_ref());
        findings.0.extend(own.0);
    }
    if named || args.config.is_none() {
        args.operator.all |= !named;
        let trustees = args.operator.nodes()?;
        certificates::examine(&trustees, &mut findings);
        let mut by_account = BTreeMap::<_, Vec<_>>::new();
        for target in args.operator.remote.on_every_account(trustees.clone())? {
            by_account
                .entry(target.context.account.clone())
                .or_default()
                .push(target);
        }
        for (account, targets) in by_account {
            let before = findings.0.len();
            headlines.extend(nodes::examine(targets, out, &mut findings).await);
            accounts::label(&mut findings.0[before..], account.as_ref());
        }
        accounts::compare(&trustees, &mut findings).await;
        accounts::compare_codes(&trustees, &mut findings).await;
        // An unreachable node has already failed the command, and would only delay it again.
        let is_down = findings
            .0
            .iter()
            .any(|it| it.check == "node" && it.level == Level::Bad);
        if args.all_accounts || !(is_down || args.operator.remote.names_an_account()) {
            // A script may check one account after the other, each with its own context.
            let level = match args.all_accounts {
                true => Level::Bad,
                false => Level::Warn,
            };
            accounts::missed(&trustees, level, &mut findings).await;
        }
    }
    let json = serde_json::json!({ "accounts": Headline::print(&headlines, out) });
    findings.merged().report_with(json, out, args.verbose)
}
