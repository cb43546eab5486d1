//! Defines the top-level command line and dispatches to the commands. Each command has one variant
//! here and its own file under `commands`.

mod scopes;

use clap::{CommandFactory as _, Parser, Subcommand};
use quorate_ethereum_commands::safe;

use crate::commands::requests::{addresses, answer, export, inbox, request};
use crate::commands::{
    audit, backup, ban, benchmark, certificate, certs, chain, cluster, completions, config, doctor,
    drain, dry_run, gateway, gc, give_up, info, keygen, list, log_level, man, monitor, pause,
    peers, policy, reconcile, reputation, restore, rules, run, send, setup, status, surface, trace,
    ui, unban, verify, version, violations, vote, watch,
};
use crate::failure::{EXIT_CODES, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate request inv-17 --pay acme --amount \"1250.50 USDC\"
  quorate inbox
  quorate approve inv-17
  quorate vote --tx-id tx_001 --value 42 --node node1,node2,node3,node4
  quorate status tx_001
  quorate certificate tx_001 -o tx_001.proof
  quorate verify tx_001.proof --cluster-id HEX";

const ACCOUNTS: &str = "\
If a trustee runs several accounts, commands that only read cover all of them, unless you name one.
Commands that change something on an account need --account.";

const LAB_EXAMPLES: &str = match cfg!(feature = "lab") {
    false => "",
    true => {
        "
  quorate demo                                  run and check nine example scenarios
  quorate dev                                   start a five-node cluster on this machine
  quorate sim                                   test the protocol in a random simulation"
    }
};

/// Quorate lets N independent trustees vote on a transaction, submits it exactly once when t of
/// them agree, and proves which trustees lied.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, propagate_version = false)]
#[command(after_help = format!("{EXAMPLES}{LAB_EXAMPLES}\n\n{ACCOUNTS}\n\n{EXIT_CODES}"))]
#[command(arg_required_else_help = true, max_term_width = 100)]
pub(crate) struct Cli {
    /// Print JSON instead of text. Errors go to standard error, also as JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[cfg(feature = "lab")]
    #[command(flatten)]
    Lab(quorate_lab::Command),
    Setup(setup::SetupArgs),
    Run(run::RunArgs),
    Request(Box<request::RequestArgs>),
    Inbox(inbox::InboxArgs),
    Approve(answer::ApproveArgs),
    Decline(answer::DeclineArgs),
    Withdraw(answer::WithdrawArgs),
    Cancel(answer::CancelArgs),
    People(crate::commands::people::PeopleArgs),
    Export(export::ExportArgs),
    Addresses(addresses::AddressesArgs),
    Policy(policy::PolicyArgs),
    Pause(pause::PauseArgs),
    Resume(pause::ResumeArgs),
    Vote(vote::VoteArgs),
    Status(status::StatusArgs),
    Watch(watch::WatchArgs),
    Trace(trace::TraceArgs),
    List(list::ListArgs),
    Certificate(certificate::CertificateArgs),
    Info(info::InfoArgs),
    Peers(peers::PeersArgs),
    Reputation(reputation::ReputationArgs),
    Violations(violations::ViolationsArgs),
    Ban(ban::BanArgs),
    Unban(unban::UnbanArgs),
    GiveUp(give_up::GiveUpArgs),
    Send(send::SendArgs),
    Monitor(monitor::MonitorArgs),
    Ui(ui::UiArgs),
    Gateway(gateway::GatewayArgs),
    Benchmark(benchmark::BenchmarkArgs),
    Doctor(doctor::DoctorArgs),
    DryRun(dry_run::DryRunArgs),
    LogLevel(log_level::LogLevelArgs),
    Drain(drain::DrainArgs),
    Verify(verify::VerifyArgs),
    Audit(audit::AuditArgs),
    Backup(backup::BackupArgs),
    Restore(restore::RestoreArgs),
    Gc(gc::GcArgs),
    Reconcile(reconcile::ReconcileArgs),
    Rules(rules::RulesArgs),
    Cluster(cluster::ClusterArgs),
    Certs(certs::CertsArgs),
    Chain(chain::ChainArgs),
    Safe(safe::SafeArgs),
    Keygen(keygen::KeygenArgs),
    Config(config::ConfigArgs),
    Completions(completions::CompletionsArgs),
    Man(man::ManArgs),
    #[command(hide = true)]
    Surface(surface::SurfaceArgs),
    Version(version::VersionArgs),
}

impl Cli {
    /// Carries the command out.
    pub(crate) async fn run(self, out: Out) -> Outcome {
        match self.command {
            #[cfg(feature = "lab")]
            Command::Lab(command) => Box::pin(command.run(out)).await,
            Command::Setup(args) => setup::run(args, out).await,
            Command::Run(args) => run::run(args, out).await,
            Command::Request(args) => request::run(*args, out).await,
            Command::Inbox(args) => inbox::run(args, out).await,
            Command::Approve(args) => answer::approve(args, out).await,
            Command::Decline(args) => answer::decline(args, out).await,
            Command::Withdraw(args) => answer::withdraw(args, out).await,
            Command::Cancel(args) => answer::cancel(args, out).await,
            Command::People(args) => crate::commands::people::run(args, out).await,
            Command::Export(args) => export::run(args, out).await,
            Command::Addresses(args) => addresses::run(args, out).await,
            Command::Policy(args) => policy::run(args, out).await,
            Command::Pause(args) => pause::pause(args, out).await,
            Command::Resume(args) => pause::resume(args, out).await,
            Command::Vote(args) => vote::run(args, out).await,
            Command::Status(args) => status::run(args, out).await,
            Command::Watch(args) => watch::run(args, out).await,
            Command::Trace(args) => trace::run(args, out).await,
            Command::List(args) => list::run(args, out).await,
            Command::Certificate(args) => certificate::run(args, out).await,
            Command::Info(args) => info::run(args, out).await,
            Command::Peers(args) => peers::run(args, out).await,
            Command::Reputation(args) => reputation::run(args, out).await,
            Command::Violations(args) => violations::run(args, out).await,
            Command::Ban(args) => ban::run(args, out).await,
            Command::Unban(args) => unban::run(args, out).await,
            Command::GiveUp(args) => give_up::run(args, out).await,
            Command::Send(args) => send::run(args, out).await,
            Command::Monitor(args) => Box::pin(monitor::run(args, out)).await,
            Command::Ui(args) => ui::run(args, out).await,
            Command::Gateway(args) => gateway::run(args, out).await,
            Command::Benchmark(args) => benchmark::run(args, out).await,
            Command::DryRun(args) => dry_run::run(args, out).await,
            Command::Doctor(args) => Box::pin(doctor::run(args, out)).await,
            Command::LogLevel(args) => log_level::run(args, out).await,
            Command::Drain(args) => drain::run(args, out).await,
            Command::Verify(args) => verify::run(args, out).await,
            Command::Audit(args) => audit::run(args, out).await,
            Command::Backup(args) => backup::run(&args, out),
            Command::Restore(args) => restore::run(&args, out),
            Command::Gc(args) => gc::run(args, out).await,
            Command::Reconcile(args) => reconcile::run(args, out).await,
            Command::Rules(args) => rules::run(args, out).await,
            Command::Cluster(args) => cluster::run(args, out).await,
            Command::Certs(args) => certs::run(args, out).await,
            Command::Safe(args) => Box::pin(safe::run(args, chain::configured, out)).await,
            Command::Chain(args) => Box::pin(chain::run(args, out)).await,
            Command::Keygen(args) => keygen::run(args, out).await,
            Command::Config(args) => config::run(args, out),
            Command::Completions(args) => completions::run(args, Self::command(), out),
            Command::Man(args) => man::run(args, Self::command(), out),
            Command::Surface(args) => surface::run(args, Self::command(), out),
            Command::Version(args) => version::run(args, out),
        }
    }
}
