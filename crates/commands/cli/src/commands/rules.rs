//! `quorate rules` creates, accepts, shows and changes the rules document, which names the
//! trustees, the threshold t and the policies.

mod assets;
mod change;
mod consequences;
mod evict;
mod history;
pub(super) mod init;
mod let_through;
mod members;
mod review;
mod start;
mod vote;
mod voter;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_bitcoin_commands::{descriptor, root_steps};
use quorate_chains::genesis::read_rules;
use quorate_protocol::command;
use quorate_protocol::{ClusterId, Rules};
use quorate_wire::v1::GetRulesResponse;
use serde_json::{Value, json};

pub(super) use self::vote::review_direct;
use crate::accounts::read_each;
use crate::chains::{creation_step, deposit_address};
use crate::client::{Client, current};
use crate::config_file;
use crate::failure::{Failure, Outcome};
use crate::handover;
use crate::notices;
use crate::output::{Out, Tone, message_json, short_hex};
use crate::remote::RemoteArgs;
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate rules init --cluster bridge --threshold 4 --members members/ -o genesis.rules \\
    --protocol latest
  quorate rules init --help                see how to create rules for Ethereum or Bitcoin
  quorate rules accept genesis.rules --cluster-id HEX --config node1/config.toml
  quorate rules show                       show a node's current rules
  quorate rules show genesis.rules         show the rules in a file
  quorate rules propose --add node6.member --threshold 5
  quorate rules diff                       show the proposed changes
  quorate rules vote rules:2:1
  quorate rules change --remove node2      propose and vote on all of your accounts
  quorate rules evict node2                pause, and remove a stolen key";

/// Create, accept, show and change the rules, which say who may vote and how ballots are decided
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RulesArgs {
    #[command(subcommand)]
    command: RulesCommand,
}

#[derive(Debug, Subcommand)]
enum RulesCommand {
    Init(Box<init::InitArgs>),
    Accept(AcceptArgs),
    Show(ShowArgs),
    Propose(Box<change::ProposeArgs>),
    Change(members::ChangeArgs),
    Evict(Box<evict::EvictArgs>),
    Diff(change::DiffArgs),
    Vote(vote::VoteArgs),
    LetThrough(let_through::LetThroughArgs),
    Export(history::ExportArgs),
}

/// Check a rules file against the agreed cluster id, and pin both in a node's configuration
#[derive(Debug, Args)]
#[command(after_help = "Example:
  quorate rules accept genesis.rules --cluster-id HEX --config node1/config.toml

Get the cluster id from the other trustees, over a channel that you trust. Do not copy it from
the rules file, because the purpose of this command is to check the file against the id.")]
struct AcceptArgs {
    /// The genesis rules, or a file written by `quorate rules export`
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The cluster id that the trustees agreed on
    #[arg(long, value_name = "HEX")]
    cluster_id: ClusterId,

    /// The node's configuration file. The command sets cluster_id and rules_path in its [consensus]
    /// section
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Show a node's current rules, or the rules in a file
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate rules show
  quorate rules show --history
  quorate rules show --node node3 --json
  quorate rules show genesis.rules")]
struct ShowArgs {
    /// A rules file. Without a file, the command asks a node
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    /// Show every epoch, with what changed and who voted for the change
    #[arg(long)]
    history: bool,

    #[command(flatten)]
    remote: RemoteArgs,
}

impl RulesArgs {
    pub(crate) fn scope(&self) -> Scope {
        match self.command {
            RulesCommand::Init(_)
            | RulesCommand::Accept(_)
            | RulesCommand::Show(ShowArgs { file: Some(_), .. }) => Scope::NoAccount,
            RulesCommand::Propose(_) | RulesCommand::Vote(_) | RulesCommand::LetThrough(_) => {
                Scope::OneAccount
            }
            RulesCommand::Show(_)
            | RulesCommand::Diff(_)
            | RulesCommand::Export(_)
            | RulesCommand::Evict(_)
            | RulesCommand::Change(_) => Scope::AllAccounts,
        }
    }
}

pub(crate) async fn run(args: RulesArgs, out: Out) -> Outcome {
    match args.command {
        RulesCommand::Init(args) => init::init(*args, out).await,
        RulesCommand::Accept(args) => accept(args, out),
        RulesCommand::Propose(args) => change::propose(*args, out).await,
        RulesCommand::Change(args) => Box::pin(members::run(args, out)).await,
        RulesCommand::Evict(args) => Box::pin(evict::run(&args, out)).await,
        RulesCommand::Diff(args) => change::diff(args, out).await,
        RulesCommand::Vote(args) => vote::vote(args, out).await,
        RulesCommand::LetThrough(args) => let_through::run(args, out).await,
        RulesCommand::Export(args) => history::export(args, out).await,
        RulesCommand::Show(args) => {
            let Some(file) = &args.file else {
                let show_one = async |remote: &RemoteArgs| show(remote, args.history, out).await;
                return read_each(&args.remote, out, show_one).await;
            };
            let rules = read(file)?;
            match args.history {
                true => history::show(&rules, out),
                false => print_rules(out, &rules),
            }
            Ok(())
        }
    }
}

pub(super) fn read(file: &Path) -> Outcome<Arc<Rules>> {
    read_rules(file).map_err(|why| Failure::usage(format!("{}: {why}", file.display())))
}

/// A node's current rules, with the segments that began their epochs.
pub(super) fn with_segments(answer: &GetRulesResponse) -> Outcome<Arc<Rules>> {
    current(answer)?
        .with_handovers(&answer.handovers)
        .ok_or_else(|| {
            Failure::failed(
                "the node sent a handover's segment whose digest does not have 32 bytes",
            )
        })
}

fn accept(args: AcceptArgs, out: Out) -> Outcome {
    let rules = read(&args.file)?;
    if rules.cluster_id() != args.cluster_id {
        return Err(Failure::failed(format!(
            "{} has the rules of cluster {}, but --cluster-id is {}, so nothing was pinned",
            args.file.display(),
            rules.cluster_id(),
            args.cluster_id
        ))
        .hint(
            "ask the other trustees which cluster id is right, and do not start the node until \
             you know",
        ));
    }
    print_rules(out, &rules);
    notices::warn(out, rules.chain());
    if rules.handover_segment().is_some() {
        out.line(handover::comparison(None));
    }
    let settings = [
        config_file::text("consensus.cluster_id", rules.cluster_id()),
        config_file::path("consensus.rules_path", &args.file),
    ];
    let Some(config) = &args.config else {
        out.line("the cluster id matches. Put this into the node's configuration:");
        let text = config_file::with("", &settings).map_err(Failure::failed)?;
        out.line(format!("\n{}", text.trim_end()));
        return Ok(());
    };
    config_file::set(config, &settings)?;
    let start = command!("quorate run --config {}", config)
        .line()
        .to_owned();
    let check = command!("quorate chain check --config {}", config)
        .line()
        .to_owned();
    let create = creation_step(&rules, config).map(|step| step.line().to_owned());
    let root_steps = root_steps(&rules, config);
    let config = config.display();
    let needs_money = rules.epoch() == 1 && notices::allows_funding(rules.chain());
    out.line(
        match (deposit_address(&rules).filter(|_| needs_money), create) {
            (None, _) => format!("pinned in {config}. Next: {start}"),
            (Some(account), None) => format!(
                "pinned in {config}. Next, each trustee starts its node, and checks the chain:\n  \
                 {start}\n  \
                 {check}\n\
                 {}Only when the check passes for every trustee, send money to {account}",
                String::from_iter(root_steps.into_iter().map(|step| step + "\n"))
            ),
            (Some(account), Some(create)) => format!(
                "pinned in {config}. Next, one trustee creates the account (it is safe to repeat \
             this):\n  \
             {create}\n\
             Then each trustee starts its node, and checks the account and the chain:\n  \
             {start}\n  \
             {check}\n\
             Only when the check passes for every trustee, send money to {account}"
            ),
        },
    );
    Ok(())
}

async fn show(remote: &RemoteArgs, with_history: bool, out: Out) -> Outcome {
    let target = remote.target()?;
    let answer = Client::connect(&target)?.rules().await?;
    let rules = with_segments(&answer)?;
    if with_history {
        history::show(&rules, out);
        return Ok(());
    }
    let mut json = rules_json(&rules);
    // In a list of accounts, the field `account` is taken by the account's name.
    if out.section_account().is_some() {
        json["address"] = json["account"].take();
    }
    json["node_id"] = json!(answer.node_id);
    json["peer_id"] = json!(hex::encode(&answer.peer_id));
    json["server_time_ms"] = json!(answer.server_time_ms);
    json["summary"] = message_json("RulesSummary", &rules.summary());
    out.json_pretty(&json);
    out.line(format!(
        "current rules of {}, according to {}",
        rules.cluster_name(),
        answer.node_id
    ));
    print_text(out, &rules);
    Ok(())
}

fn print_rules(out: Out, rules: &Rules) {
    out.json_pretty(&rules_json(rules));
    print_text(out, rules);
}

pub(super) fn print_text(out: Out, rules: &Rules) {
    out.line(format!("cluster id  {}", out.bold(rules.cluster_id())));
    out.line(format!(
        "cluster     {}, epoch {}, digest {}",
        rules.cluster_name(),
        rules.epoch(),
        short_hex(&rules.digest().0)
    ));
    handover::print(out, rules);
    out.line(format!(
        "protocol    starts with version {}",
        rules.first_protocol()
    ));
    let (n, t) = (rules.total(), rules.threshold());
    out.line(format!(
        "decides     t = {t} of N = {n} ({} may be unavailable, or {} with PBFT); dissent: {}, \
         silence: {}",
        n - t,
        n - t.max(quorate_pbft::quorum(n)),
        rules.settings().dissent_word(),
        rules.settings().silence_word()
    ));
    out.line(format!(
        "times       vote timeout {} ms, settle window {} ms, clock skew {} ms",
        rules.vote_timeout_ms(),
        rules.settle_window_ms(),
        rules.clock_skew_ms()
    ));
    for (label, line) in rules.settlement().summary(rules) {
        out.line(format!("{label:<12}{line}"));
    }
    if let Some(descriptor) = descriptor(rules) {
        out.line(format!("descriptor  {descriptor}"));
    }
    let mut headings = vec!["trustee", "peer id", "vote key", "node key"];
    headings.extend(
        rules
            .settlement()
            .has_owners()
            .then_some("chain key's address"),
    );
    let mut table = out.table(&headings);
    for member in rules.members() {
        let mut row = vec![
            out.cell(Tone::Plain, &member.node_id),
            out.cell(Tone::Faint, short_hex(&member.peer_id.0)),
            out.cell(Tone::Faint, short_hex(&member.vote_key.bytes)),
            out.cell(Tone::Faint, short_hex(&member.node_key.bytes)),
        ];
        // The address is not shortened, because users compare it with what their wallets show.
        row.extend(member.chain_key.map(|own| out.cell(Tone::Plain, own)));
        table.add_row(row);
    }
    out.line(table);
}

fn rules_json(rules: &Rules) -> Value {
    let members: Vec<_> = rules
        .members()
        .map(|member| {
            json!({
                "node_id": member.node_id.to_string(),
                "peer_id": member.peer_id.to_string(),
                "vote_key": hex::encode(&member.vote_key.bytes),
                "node_key": hex::encode(&member.node_key.bytes),
                "chain_address": member.chain_key.map(|own| own.to_string()),
            })
        })
        .collect();
    json!({
        "cluster_id": rules.cluster_id().to_string(),
        "cluster_name": rules.cluster_name(),
        "epoch": rules.epoch(),
        "digest": rules.digest().to_string(),
        "handover_segment": handover::json(rules),
        "first_protocol": rules.first_protocol(),
        "threshold": rules.threshold(),
        "total_nodes": rules.total(),
        "tolerated": rules.tolerated(),
        "dissent": rules.settings().dissent_word(),
        "silence": rules.settings().silence_word(),
        "vote_timeout_ms": rules.vote_timeout_ms(),
        "settle_window_ms": rules.settle_window_ms(),
        "clock_skew_ms": rules.clock_skew_ms(),
        "chain": message_json("ChainTarget", rules.chain()),
        "account": rules.settlement().account().unwrap_or(rules.chain().account.clone()),
        "descriptor": descriptor(rules),
        "members": members,
    })
}
