//! `quorate dev` runs a cluster on this machine for development and experiments.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_chains::CHAINS;
use quorate_telemetry::LogSettings;
use serde_json::json;

use super::accounts::{self, Accounts};
use super::dev_act::{self, DevAct};
use super::welcome::{self, Started};
use crate::contexts::Contexts;
use crate::failure::{Failure, Outcome};
use crate::files::absolute;
use crate::history;
use crate::local::{Cluster, Fork, LocalEtcd, Mode, Plan, Software, check_not_running, clean};
use crate::output::{Out, clock, clock_ms};
use crate::playground::{Act, Control, Playground};
use crate::remote::Target;
use crate::requests::make_examples;
use crate::signals;
use crate::ui::{JaegerArg, Ui};

const EXAMPLES: &str = "\
Examples:
  quorate dev
  quorate dev --company                               a sample company with months of payments
  quorate dev --payments                              pay sample invoices in USD and EUR
  quorate dev --nodes 7 --threshold 5 --base-port 9101
  quorate dev --vote-timeout 5 --data-dir /tmp/try    short deadlines, to see a silent trustee
  quorate dev --processes --ready-file ready.json     run each node as a separate process
  quorate dev --clean --seed 7                        a new cluster with keys derived from seed 7
  quorate dev --chain anvil                           pay on a local Ethereum chain
  quorate dev --chain geth --fork osaka               the same with geth
  quorate dev --chain bitcoin                         pay on a local Bitcoin chain
  quorate dev --chain cosmos                          the same on Cosmos, or on solana
  quorate dev --chain anvil,bitcoin                   two accounts, named after their chains
  quorate dev status                                  in another terminal, while the cluster runs
  quorate dev lie node5 double-vote

The subcommands inject faults into the running cluster. docs/start/playground.md has a guided tour.

The cluster runs until Ctrl-C or SIGTERM. Its files are in ~/.local/share/quorate/dev unless you
give --data-dir. If you start it again with the same directory, the same cluster continues, and
flags cannot change its rules. Use --clean to delete it and create a new one.

A new cluster starts with three open requests, which `quorate inbox` shows. In the web pages whose
link this command prints, you can act as each trustee.

This command saves a context (an address and TLS certificates) for each node, so that other
commands find the cluster without flags.";

/// Run a cluster on this machine, or inject faults into the running cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DevArgs {
    #[command(subcommand)]
    act: Option<DevAct>,

    /// Directory for the cluster's files
    #[arg(long, value_name = "DIR", env = "QUORATE_DEV_DIR", global = true)]
    data_dir: Option<PathBuf>,

    /// With a subcommand, the account whose nodes it acts on [default: the first]
    #[arg(long, value_name = "NAME", global = true)]
    account: Option<String>,

    #[command(flatten)]
    start: StartArgs,
}

/// What a cluster is started with.
#[derive(Debug, Args)]
struct StartArgs {
    /// Number of trustees (N) [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=200))]
    nodes: Option<u16>,

    /// Number of equal votes needed for a decision (t) [default: two thirds of N, rounded up]
    #[arg(long, value_name = "T", value_parser = clap::value_parser!(u16).range(1..=200))]
    threshold: Option<u16>,

    /// gRPC port of the first node. The other nodes use the next ports, and the ports for health
    /// and metrics are at least 100 higher. 0 picks free ports [default: 9001]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,

    /// Seconds from the vote that starts a ballot to its deadline [default: 300]
    #[arg(long, value_name = "SECS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    vote_timeout: Option<u64>,

    /// Milliseconds to wait between reaching the threshold and reserving a nonce [default: 100]
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(0..=60_000))]
    settle_window: Option<u64>,

    /// Write this JSON file once all nodes have started. It lists their endpoints and the paths
    /// of their TLS certificates and keys
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,

    /// Store the replicated log in etcd at these endpoints. Without a value, a local etcd is
    /// started and stopped with the cluster
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', num_args = 0..)]
    etcd: Option<Vec<String>>,

    /// Pay on a local chain instead of the embedded ledger. The chain is
    /// started and stopped with the cluster. Several chains, separated by commas, give the trustees an
    /// account on each
    #[arg(long, value_enum, value_name = "CHAIN", value_delimiter = ',')]
    chain: Vec<Software>,

    /// Give a new cluster USD and EUR on the embedded ledger, address books, policies and a sample
    /// spreadsheet of invoices
    #[arg(long, conflicts_with = "chain")]
    payments: bool,

    /// Also give it paid invoices and an open payment run, to show the web pages
    #[arg(long, requires = "payments")]
    history: bool,

    /// Make a new cluster a sample company, in which two of anna, ben and clara approve. It has paid
    /// salaries and invoices for three months, and its embedded ledger pays 0x addresses
    #[arg(long, conflicts_with_all = ["chain", "payments", "nodes", "threshold", "etcd"])]
    company: bool,

    /// Hard fork of a new geth chain [default: amsterdam]
    #[arg(long, value_enum, value_name = "FORK", requires = "chain")]
    fork: Option<Fork>,

    /// Run each node as a separate process, and restart it if it exits unexpectedly
    #[arg(long)]
    processes: bool,

    /// Delete the existing cluster, including all its decisions, and create a new one
    #[arg(long)]
    clean: bool,

    /// Derive a new cluster's signing keys from this text, so that they are the same every time.
    /// Anyone who knows the text has the keys, so use this only for tests
    #[arg(long, value_name = "TEXT")]
    seed: Option<String>,

    /// Log level of the nodes. With --processes each node logs to its node.log, otherwise to
    /// standard error [default: warn with --processes, otherwise error]
    #[arg(long, value_name = "LEVEL", env = "RUST_LOG")]
    log_level: Option<String>,

    #[command(flatten)]
    jaeger: JaegerArg,
}

/// Where `dev` keeps its cluster unless told otherwise.
///
/// # Errors
/// When no home directory is known.
pub(crate) fn default_dir() -> Outcome<PathBuf> {
    let path = |name| {
        std::env::var_os(name)
            .filter(|v| !v.is_empty())
            .map(PathBuf::from)
    };
    let base = path("XDG_DATA_HOME").or_else(|| path("HOME").map(|home| home.join(".local/share")));
    let base = base.ok_or_else(|| {
        Failure::usage("cannot find your home directory")
            .hint("choose a directory with --data-dir DIR")
    })?;
    Ok(base.join("quorate/dev"))
}

impl StartArgs {
    /// The first given flag that applies only to starting a cluster.
    fn given(&self) -> Option<&'static str> {
        let flags = [
            ("--nodes", self.nodes.is_some()),
            ("--threshold", self.threshold.is_some()),
            ("--base-port", self.base_port.is_some()),
            ("--vote-timeout", self.vote_timeout.is_some()),
            ("--settle-window", self.settle_window.is_some()),
            ("--ready-file", self.ready_file.is_some()),
            ("--etcd", self.etcd.is_some()),
            ("--chain", !self.chain.is_empty()),
            ("--payments", self.payments),
            ("--company", self.company),
            ("--processes", self.processes),
            ("--clean", self.clean),
            ("--seed", self.seed.is_some()),
        ];
        let mut given = flags.into_iter().filter(|(_, given)| *given);
        given.next().map(|(flag, _)| flag)
    }
}

pub(crate) async fn run(args: DevArgs, out: Out) -> Outcome {
    let dir = absolute(&match &args.data_dir {
        Some(dir) => dir.clone(),
        None => default_dir()?,
    });
    match (args.act, args.start.given()) {
        (None, _) if args.account.is_some() => Err(Failure::usage("--account needs a subcommand")
            .hint("name the accounts of a cluster with --chain")),
        (None, _) => start(args.start, dir, out).await,
        (Some(act), None) => {
            if let (None, [first, others @ ..]) = (&args.account, &accounts::stored(&dir)[..])
                && !others.is_empty()
            {
                out.note(format!(
                    "note: this applies only to the account {first}. `quorate dev` ignores \
                     QUORATE_ACCOUNT, so for another account add --account {}",
                    others.join(" or --account ")
                ));
            }
            dev_act::run(
                act,
                &accounts::layout_of(dir, args.account.as_deref())?,
                out,
            )
            .await
        }
        (Some(_), Some(flag)) => Err(Failure::usage(format!(
            "{flag} applies only when starting a cluster, and cannot be used with a \
             subcommand"
        ))
        .hint("remove the flag, or remove the subcommand to start a cluster")),
    }
}

async fn start(args: StartArgs, dir: PathBuf, out: Out) -> Outcome {
    let (mode, usual_level) = match args.processes {
        true => (Mode::Processes, "warn"),
        false => (Mode::Inside, "error"),
    };
    let log_level = args.log_level.unwrap_or_else(|| usual_level.into());
    let log = LogSettings {
        level: log_level.clone(),
        ..LogSettings::default()
    };
    let log = quorate_telemetry::init(&log).map_err(Failure::usage)?;
    let mut plan = Plan {
        dir,
        nodes: args.nodes.map(usize::from),
        threshold: args.threshold.map(usize::from),
        base_port: args.base_port.unwrap_or(9001),
        vote_timeout_ms: args.vote_timeout.map(|seconds| seconds * 1000),
        settle_window_ms: args.settle_window,
        seed: args.seed,
        log: Some(log),
        log_level,
        etcd: args.etcd.clone(),
        rpc_url: None,
        software: None,
        accounts: if args.chain.len() > 1 {
            args.chain.clone()
        } else {
            Vec::new()
        },
        payments: args.payments,
        company: args.company,
    };
    if args.fork.is_some() && !args.chain.contains(&Software::Geth) {
        return Err(Failure::usage("--fork applies only to --chain geth"));
    }
    for (at, software) in args.chain.iter().enumerate() {
        let most = CHAINS
            .iter()
            .find(|it| it.kind() == software.kind())
            .map(|it| it.most_members());
        if let Some(most) = most.filter(|it| plan.nodes > Some(*it)) {
            let message = format!(
                "a {} account can have at most {most} trustees",
                software.chain().0
            );
            return Err(Failure::usage(message).hint("choose a lower --nodes"));
        } else if args.chain[..at].contains(software) {
            return Err(
                Failure::usage(format!("--chain has {} twice", software.flag()))
                    .hint("use anvil,geth for two EVM chains"),
            );
        }
    }
    if args.clean {
        clean(&plan.dir)?;
    }
    let stored = accounts::stored(&plan.dir);
    let is_named = |name: &&str| args.chain.iter().any(|it| it.flag() == *name);
    if stored.len() > 1 && !stored.iter().all(is_named) {
        out.note(format!(
            "note: this cluster has several accounts, and --chain {} starts them all",
            stored.join(",")
        ));
    }
    if let Some(file) = &args.ready_file {
        remove(file)?;
    }
    // From here on, Ctrl-C stops everything that has been started.
    let told_to_stop = signals::until_told_to_stop();
    tokio::pin!(told_to_stop);
    let own_etcd = match &mut plan.etcd {
        Some(endpoints) if endpoints.is_empty() => {
            check_not_running(&plan.dir)?;
            let dir = plan.dir.join("etcd");
            let etcd = tokio::select! {
                etcd = LocalEtcd::start(&dir) => etcd?,
                _ = &mut told_to_stop => return Ok(()),
            };
            endpoints.push(etcd.endpoint().to_owned());
            Some(etcd)
        }
        _ => None,
    };
    let mut accounts = Accounts::default();
    let run = async {
        if plan.company && !plan.layout().genesis().exists() {
            out.line("Making the sample company's past payments, which takes a few seconds.");
            history::make(&plan).await?;
        }
        accounts.start(plan, (&args.chain, args.fork), mode).await?;
        serve(
            args.history,
            args.ready_file.as_deref(),
            args.jaeger,
            &mut accounts,
            out,
        )
        .await
    };
    let served = tokio::select! {
        served = Box::pin(run) => served,
        name = &mut told_to_stop => {
            out.note(format!("{name}: draining"));
            Ok(())
        }
    };
    if let Some(file) = &args.ready_file {
        remove(file)?;
    }
    for playground in &accounts.playgrounds {
        remove(&standing_ready_file(playground.cluster().layout().root()))?;
    }
    let has_run = !accounts.playgrounds.is_empty();
    accounts.stop().await;
    if let Some(etcd) = own_etcd {
        etcd.stop().await;
    }
    if has_run {
        out.line(
            "stopped; run `quorate dev` with the same data directory to continue this cluster",
        );
    }
    served
}

/// The ready file in the cluster's directory, where other commands look for it.
pub(crate) fn standing_ready_file(dir: &Path) -> PathBuf {
    dir.join("ready.json")
}

async fn serve(
    with_history: bool,
    ready_file: Option<&Path>,
    jaeger: JaegerArg,
    accounts: &mut Accounts,
    out: Out,
) -> Outcome {
    let (path, local) = (Contexts::path()?, accounts.contexts());
    let mut contexts = Contexts::load(&path)?;
    contexts.take_in(local.clone())?;
    contexts.save(&path)?;
    let clusters = Vec::from_iter(accounts.playgrounds.iter().map(Playground::cluster));
    let Some(first) = clusters.first() else {
        return Err(Failure::failed("the cluster has no node"));
    };
    for cluster in clusters.iter().filter(|it| !it.continued()) {
        if let Err(failure) = make_examples(cluster, with_history).await {
            out.note(format!("the example requests were not made: {failure}"));
        }
    }
    let trustees = local.into_iter().map(|(name, context)| Target {
        name,
        trustee_name: None,
        context,
        timeout: Duration::from_secs(30),
    });
    let ui = Ui::start_for_dev(trustees.collect(), jaeger.jaeger_url).await?;
    let controls = clusters
        .iter()
        .map(|it| Control::listen(it.layout().control()))
        .collect::<Outcome<Vec<_>>>()?;
    let mut ready = first.ready();
    ready.accounts = accounts
        .named()
        .map(|(name, it)| (name.to_owned(), it.ready()))
        .collect();
    let ready = RefCell::new(ready);
    let write_ready = |cluster: &Cluster| -> Outcome {
        let (own, all) = (cluster.ready(), &mut *ready.borrow_mut());
        own.write(&standing_ready_file(cluster.layout().root()))?;
        all.accounts
            .values_mut()
            .filter(|it| it.cluster_id == own.cluster_id)
            .for_each(|it| *it = own.clone());
        if all.cluster_id == own.cluster_id {
            (all.nodes, all.chain) = (own.nodes, own.chain);
        }
        ready_file.map_or(Ok(()), |file| all.write(file))
    };
    let started = join_all(clusters.iter().map(|it| Started::of(it))).await;
    // All nodes have started now, as the ready file promises.
    clusters.iter().rev().try_for_each(|it| write_ready(it))?;
    out.json(
        &json!({ "event": "ready", "contexts": path, "cluster": *ready.borrow(), "ui": ui.json() }),
    );
    welcome::print(&started, &path, &ui, out);
    let each = accounts.playgrounds.iter_mut().zip(controls);
    try_join_all(each.map(|(it, control)| attend(it, control, &write_ready, out)))
        .await
        .map(drop)
}

/// Carries out the subcommands for one account, and keeps the ready files current.
async fn attend(
    playground: &mut Playground,
    mut control: Control,
    write_ready: &impl Fn(&Cluster) -> Outcome,
    out: Out,
) -> Outcome {
    loop {
        let cluster = playground.cluster();
        let ids = cluster.node_ids();
        let mut pids: Vec<_> = ids.iter().filter_map(|id| cluster.pid(id)).collect();
        let mut changes: FuturesUnordered<_> = pids.iter_mut().map(|pid| pid.changed()).collect();
        let asked = tokio::select! {
            asked = control.next() => Some(asked),
            // A node came back as another process.
            Some(_) = changes.next() => None,
        };
        if let Some((act, answer)) = asked {
            let looks = act == Act::Status {};
            let done = playground.act(act).await;
            if let Ok(report) = &done
                && !looks
            {
                out.json(&json!({ "event": "act", "report": report }));
                out.line(format!("{}  {}", clock(clock_ms()), report.done));
            }
            // The caller may have disconnected.
            let _ = answer.send(done.into());
        }
        write_ready(playground.cluster())?;
    }
}

fn remove(file: &Path) -> Outcome {
    match std::fs::remove_file(file) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(Failure::failed(format!(
            "cannot remove {}: {e}",
            file.display()
        ))),
        _ => Ok(()),
    }
}
