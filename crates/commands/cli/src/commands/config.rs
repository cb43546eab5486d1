//! `quorate config` checks a node's configuration, and manages the user's contexts. A context is a
//! named node address together with the TLS certificates to use for it.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_protocol::command;
use serde_json::json;

use super::config_check::{self, CheckArgs};
use crate::contexts::{Account, Context, Contexts};
use crate::failure::{Failure, Outcome};
use crate::files::absolute;
use crate::output::{Out, Tone};

const EXAMPLES: &str = "\
Examples:
  quorate config check --config /etc/quorate/config.toml
  quorate config get-contexts
  quorate config set-context prod --endpoint a.example.org:9000,b.example.org:9000 \\
    --cacert ca.crt --cert app.crt --key app.key
  quorate config use-context prod
  quorate config current-context
  quorate config delete-context prod

A context is a name for a node's address and the TLS certificates to use for it. Contexts are
stored in ~/.config/quorate/contexts.toml. Set QUORATE_CONFIG to use another file.";

/// Check a node's configuration, or manage the contexts that name nodes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Debug, Subcommand)]
enum ConfigCommand {
    Check(CheckArgs),
    /// List the contexts. A star marks the current one
    #[command(after_help = "Example:\n  quorate config get-contexts")]
    GetContexts,
    /// Print the name of the current context, which commands use by default
    #[command(after_help = "Example:\n  quorate config current-context")]
    CurrentContext,
    SetContext(SetContextArgs),
    /// Set the current context, which commands use by default
    #[command(after_help = "Example:\n  quorate config use-context node2")]
    UseContext {
        /// The context's name
        name: String,
    },
    /// Delete a context, but not its certificate and key files
    #[command(after_help = "Example:\n  quorate config delete-context node2")]
    DeleteContext {
        /// The context's name
        name: String,
    },
}

const SET_EXAMPLES: &str = "\
Examples:
  quorate config set-context prod --endpoint node1.example.org:9000 \\
    --cacert ca.crt --cert app.crt --key app.key --use
  quorate config set-context prod --endpoint a.example.org:9000,b.example.org:9000
For a trustee with several accounts, name the first, and then add each other one:
  quorate config set-context prod --account ethereum
  quorate config set-context prod --account bitcoin --endpoint a.example.org:9100 --cluster-id HEX";

/// Create a context, or change the given settings of an existing one
#[derive(Debug, Args)]
#[command(after_help = SET_EXAMPLES)]
struct SetContextArgs {
    /// The context's name
    name: String,

    /// The node's address. Several addresses, separated by commas, are tried in order
    #[arg(long, value_name = "HOST:PORT")]
    endpoint: Option<String>,

    /// The certificate of the cluster CA, which issued the node's TLS certificate
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,

    /// The client certificate, issued by the CA of the node's own trustee
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,

    /// The private key of the client certificate
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,

    /// An operator certificate from the same CA, which operator commands need
    #[arg(long, value_name = "FILE")]
    operator_cert: Option<PathBuf>,

    /// The private key of the operator certificate
    #[arg(long, value_name = "FILE")]
    operator_key: Option<PathBuf>,

    /// The cluster id, as 64 hexadecimal digits. A node of another cluster refuses the calls
    #[arg(long, value_name = "HEX")]
    cluster_id: Option<String>,

    /// The account that --endpoint and --cluster-id are for. The first name that a context gets is
    /// that of the account which it already has
    #[arg(long, value_name = "NAME", value_parser = crate::setup_files::account_name)]
    account: Option<String>,

    /// Also make this the current context
    #[arg(long = "use")]
    chosen: bool,
}

pub(crate) fn run(args: ConfigArgs, out: Out) -> Outcome {
    if let ConfigCommand::Check(args) = args.command {
        return config_check::run(args, out);
    }
    let path = Contexts::path()?;
    let mut contexts = Contexts::load(&path)?;
    match args.command {
        ConfigCommand::GetContexts | ConfigCommand::Check(_) => {}
        ConfigCommand::CurrentContext => return print_current(out, &path, &contexts),
        ConfigCommand::SetContext(args) => {
            set(&mut contexts, args)?;
            contexts.save(&path)?;
        }
        ConfigCommand::UseContext { name } => {
            contexts.named(&name)?;
            contexts.current = Some(name);
            contexts.save(&path)?;
        }
        ConfigCommand::DeleteContext { name } => {
            contexts.named(&name)?;
            contexts.contexts.remove(&name);
            contexts.current.take_if(|current| *current == name);
            contexts.save(&path)?;
        }
    }
    print(out, &path, &contexts);
    Ok(())
}

/// Creates a context, or changes the given settings of an existing one.
fn set(contexts: &mut Contexts, mut args: SetContextArgs) -> Outcome {
    if let Some((old, name)) = contexts
        .contexts
        .get_mut(&args.name)
        .zip(args.account.clone())
    {
        if old.account.as_ref().is_some_and(|it| *it != name) {
            let known = old.accounts.get(&name);
            let endpoint = args
                .endpoint
                .take()
                .or_else(|| Some(known?.endpoint.clone()));
            let cluster_id = args.cluster_id.take().or_else(|| known?.cluster_id.clone());
            let endpoint = endpoint.filter(|_| cluster_id.is_some());
            let endpoint = endpoint
                .ok_or_else(|| Failure::usage("a new account needs --endpoint and --cluster-id"))?;
            old.accounts.insert(
                name,
                Account {
                    endpoint,
                    cluster_id,
                    rpc_url: None,
                },
            );
        } else if old.account.is_none() && (args.endpoint.is_some() || args.cluster_id.is_some()) {
            return Err(Failure::usage(
                "the account that this context already has needs a name first",
            )
            .hint(format!(
                "run {} with that account's name",
                command!("quorate config set-context {} --account NAME", args.name)
            )));
        }
    }
    let old = contexts.contexts.get(&args.name);
    let missing = |flag: &str| {
        Failure::usage(format!("a new context needs --{flag}")).hint(
            "give --endpoint, --cacert, --cert and --key. You can leave them out only when you \
             change an existing context",
        )
    };
    let file = |given: Option<PathBuf>, old: Option<&PathBuf>| {
        given.as_deref().map(absolute).or_else(|| old.cloned())
    };
    let endpoint = args.endpoint.or_else(|| old.map(|c| c.endpoint.clone()));
    let context = Context {
        endpoint: endpoint.ok_or_else(|| missing("endpoint"))?,
        cacert: file(args.cacert, old.map(|c| &c.cacert)).ok_or_else(|| missing("cacert"))?,
        cert: file(args.cert, old.map(|c| &c.cert)).ok_or_else(|| missing("cert"))?,
        key: file(args.key, old.map(|c| &c.key)).ok_or_else(|| missing("key"))?,
        operator_cert: file(
            args.operator_cert,
            old.and_then(|c| c.operator_cert.as_ref()),
        ),
        operator_key: file(args.operator_key, old.and_then(|c| c.operator_key.as_ref())),
        rpc_url: None,
        cluster_id: args.cluster_id.or_else(|| old?.cluster_id.clone()),
        account: old.and_then(|it| it.account.clone()).or(args.account),
        ..old.cloned().unwrap_or_default()
    };
    if context.operator_cert.is_some() != context.operator_key.is_some() {
        return Err(Failure::usage(
            "--operator-cert and --operator-key must be given together",
        ));
    }
    if args.chosen {
        contexts.current = Some(args.name.clone());
    }
    contexts.contexts.insert(args.name, context);
    Ok(())
}

fn print_current(out: Out, path: &std::path::Path, contexts: &Contexts) -> Outcome {
    let Some(current) = &contexts.current else {
        return Err(Failure::usage("there is no current context")
            .hint("choose one with `quorate config use-context NAME`"));
    };
    out.json_pretty(&json!({ "file": path, "current": current }));
    out.line(current);
    Ok(())
}

fn print(out: Out, path: &std::path::Path, contexts: &Contexts) {
    let all: Vec<_> = contexts
        .contexts
        .iter()
        .map(|(name, context)| {
            let current = contexts.current.as_deref() == Some(name);
            json!({ "name": name, "current": current, "endpoint": context.endpoint,
                    "cacert": context.cacert, "cert": context.cert, "key": context.key,
                    "cluster_id": context.cluster_id, "accounts": context.account_names() })
        })
        .collect();
    out.json_pretty(&json!({ "file": path, "current": contexts.current, "contexts": all }));
    if contexts.contexts.is_empty() {
        out.line(format!(
            "there are no contexts in {}. Create one with `quorate config set-context NAME \
             --endpoint HOST:PORT --cacert FILE --cert FILE --key FILE`, or start \
             a local cluster with `quorate dev`",
            path.display()
        ));
        return;
    }
    let mut table = out.table(&["", "name", "endpoint", "client certificate"]);
    for (name, context) in &contexts.contexts {
        let current = contexts.current.as_deref() == Some(name);
        let named = |it: Context| {
            it.endpoint + &it.account.map(|it| format!(" ({it})")).unwrap_or_default()
        };
        table.add_row([
            out.cell(Tone::Good, if current { "*" } else { "" }),
            out.cell(Tone::Plain, name),
            out.cell(
                Tone::Plain,
                Vec::from_iter(context.each_account().into_iter().map(named)).join("\n"),
            ),
            out.cell(Tone::Faint, context.cert.display()),
        ]);
    }
    out.line(table);
}
