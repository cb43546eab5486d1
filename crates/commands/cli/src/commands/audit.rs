//! `quorate audit` verifies the audit record against the replicated log and the chain, and creates
//! or upgrades its tables on PostgreSQL.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use quorate_audit::fork::Losses;
use quorate_audit::postgres::{Options, PostgresAudit};
use quorate_audit::verify::{Finding, Report};
use quorate_audit::{AuditError, VerifyError};
use quorate_console::configs::{self, ReadingFlags};
use quorate_node::offline::audit::{ChainCheck, CheckError, Checked, check_record, last_seen};
use quorate_node::{Config, StartError};
use serde_json::json;

use super::reconcile;
use crate::accounts::in_sections;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Tone};
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate audit verify --config /etc/quorate/config.toml
  quorate audit migrate --postgres-url postgresql://owner@localhost/quorate --node-role quorate_node";

const VERIFY_EXAMPLES: &str = "\
Examples:
  quorate audit verify --config /etc/quorate/config.toml
  quorate audit verify --config config.toml --json

This command replays the replicated log from the genesis, and compares every violation,
decision, decision certificate and submission in the audit store with the result. It checks the
hash chain that links the violations, and it looks up every reservation on the chain. It changes
nothing, and the nodes may keep running.

The exit code is 1 in these cases:
  - a row was edited, removed or inserted
  - the chain does not match the replicated log
  - the audit record ends at an earlier revision than this node has already seen

Rows that were quarantined are listed as lost, and do not cause exit code 1. A row is
quarantined when it contradicted the replicated log, or when its branch of the log was given up
with `reconcile --accept-loss`.";

const MIGRATE_EXAMPLES: &str = "\
Examples:
  quorate audit migrate --postgres-url postgresql://owner@localhost/quorate --node-role quorate_node
  POSTGRES_URL=postgresql://owner:password@db/quorate quorate audit migrate --ca db-ca.crt
  quorate audit migrate --postgres-url-file owner-url --ca db-ca.crt

The role that owns the tables can do anything with them. Create the tables with a separate owner
role, and let the nodes use another role (CREATE ROLE quorate_node LOGIN). The nodes then cannot
change or delete a violation. Without --node-role, the command creates the tables and grants
nothing.";

/// Verify the audit record, or create its tables
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AuditArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Verify(VerifyArgs),
    Migrate(MigrateArgs),
}

/// Compare the audit store with the replicated log and the chain, to find rows that were edited,
/// removed or inserted
#[derive(Debug, Args)]
#[command(after_help = VERIFY_EXAMPLES)]
struct VerifyArgs {
    #[command(flatten)]
    config: ReadingFlags,
}

/// Create or upgrade the tables on PostgreSQL as their owner, when the nodes' role is not allowed
/// to
#[derive(Debug, Args)]
#[command(after_help = MIGRATE_EXAMPLES)]
struct MigrateArgs {
    /// The database URL, with the role that will own the tables. A URL with a password is refused
    /// on the command line, where every user of the machine can read it. Use the environment
    /// variable or --postgres-url-file
    #[arg(long, value_name = "URL", env = "POSTGRES_URL", hide_env_values = true)]
    postgres_url: Option<String>,

    /// A file with mode 0600 that contains the database URL
    #[arg(long, value_name = "FILE", conflicts_with = "postgres_url")]
    postgres_url_file: Option<PathBuf>,

    /// The CA that signed PostgreSQL's TLS certificate. With this option, the connection must use
    /// TLS
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,

    /// The role that the nodes connect as. It is granted only the privileges that a node needs
    #[arg(long, value_name = "ROLE")]
    node_role: Option<String>,
}

impl AuditArgs {
    pub(crate) fn scope(&self) -> Scope {
        match self.command {
            Command::Verify(_) => Scope::AllAccounts,
            Command::Migrate(_) => Scope::NoAccount,
        }
    }
}

pub(crate) async fn run(args: AuditArgs, out: Out) -> Outcome {
    match args.command {
        Command::Verify(args) => verify(args, out).await,
        Command::Migrate(args) => migrate(args, out).await,
    }
}

async fn verify(args: VerifyArgs, out: Out) -> Outcome {
    let accounts = args.config.accounts_to_cover()?;
    if accounts.is_empty() {
        return verify_one(&args.config.only(out)?, out).await;
    }
    let verify_named =
        async |name: &str| verify_one(&configs::select(None, Some(name))?, out).await;
    in_sections(&accounts, out, verify_named).await
}

async fn verify_one(config: &Path, out: Out) -> Outcome {
    let config = Config::load(Some(config), &[]).map_err(Failure::bad_config)?;
    // Read this before the record, because a running node sees the record grow in the meantime.
    let seen = last_seen(&config).await.map_err(Failure::failed)?;
    let Checked { report, chain } = check_record(config)
        .await
        .map_err(|error| not_told(&error))?;
    let fork = report.losses.forks.iter().map(|fork| fork.id).max();
    let reached = (fork.unwrap_or(0), report.revision);
    let before = seen.filter(|seen| reached < (seen.fork, seen.revision));
    let exempt = report.exempt.len();
    let fits = chain.as_ref().is_none_or(ChainCheck::fits);
    let mut told_of = as_json(&report);
    told_of["holds"] = json!(report.findings.is_empty() && before.is_none() && fits);
    told_of["chain"] = json!(chain.as_ref().map(reconcile::chain_json));
    told_of["seen_revision"] = json!(seen.map(|seen| seen.revision));
    out.json_pretty(&told_of);
    for line in lost(&report.losses) {
        out.line(format!("{}  {line}", out.paint(Tone::Warn, "lost")));
    }
    let compared = format!(
        "{} violations and {} transactions, up to revision {}",
        report.violations, report.transactions, report.revision
    );
    if exempt > 0 {
        let skipped = out.paint(Tone::Warn, "not compared");
        let numbers: Vec<_> = report.exempt.iter().map(u64::to_string).collect();
        out.line(format!(
            "{skipped}  {exempt} violations from lost forks, with these numbers: {}",
            numbers.join(", ")
        ));
    }
    match &chain {
        Some(chain) => reconcile::tell_chain(&chain.reserved, chain.unexplained.as_ref(), out),
        None => out.line(format!(
            "{}  the chain: it is not accessible from here. Run this command on the machine that \
             has it",
            out.paint(Tone::Warn, "not compared")
        )),
    }
    if let Some(seen) = before {
        return Err(Failure::failed(format!(
            "the audit record ends at revision {}, but this node has already seen it at revision \
             {}, so it was emptied, restored from a backup or replaced",
            report.revision, seen.revision
        ))
        .hint(
            "start the nodes, which write the missing rows again, and then verify again. Find \
             out who changed the database",
        ));
    }
    if report.findings.is_empty() && !fits {
        return Err(Failure::failed(
            "the chain does not match the replicated log (see the lines above)",
        )
        .hint(
            "find out who else has the account's key. The audit record itself matches the \
                 replicated log",
        ));
    }
    if report.findings.is_empty() {
        let holds = out.paint(Tone::Good, "holds");
        out.line(format!(
            "{holds}: the audit record matches the replicated log"
        ));
        out.line(format!("  compared: {compared}"));
        if report.head > report.revision {
            out.line(format!(
                "  the replicated log continues to revision {}, and those entries are not in the \
                 audit record yet",
                report.head
            ));
        }
        return Ok(());
    }
    for finding in &report.findings {
        out.line(told(finding, out));
    }
    Err(Failure::failed(format!(
        "{} rows of the audit record do not match the replicated log (compared: {compared})",
        report.findings.len()
    ))
    .hint("find out who can write to the database. The replicated log still has the correct data"))
}

fn as_json(report: &Report) -> serde_json::Value {
    json!({
        "holds": report.findings.is_empty(),
        "revision": report.revision,
        "log_head": report.head,
        "violations": report.violations,
        "transactions": report.transactions,
        "findings": findings_json(&report.findings),
        "lost_pasts": lost_forks_json(&report.losses),
    })
}

/// Describes, fork by fork, the rows that the audit record has quarantined.
fn lost(losses: &Losses) -> Vec<String> {
    let mut lines = Vec::new();
    for fork in &losses.forks {
        let rows = losses.rows.iter().filter(|row| row.fork == fork.id);
        let (id, rows) = (fork.id, rows.count());
        lines.push(match fork.is_whole() {
            true => format!(
                "past {id}: {rows} rows contradicted the replicated log at revision {}, and are \
                 quarantined",
                fork.reached
            ),
            false => format!(
                "past {id}: the replicated log continued without revisions {} to {}, and {rows} \
                 rows are quarantined",
                fork.parted_at + 1,
                fork.reached
            ),
        });
        for row in losses.submissions().filter(|row| row.fork == fork.id) {
            let was = row.row.as_ref().and_then(|row| row["state"].as_str());
            let state = row
                .state
                .map_or(was.unwrap_or_default(), |state| state.as_str());
            let place = match &row.place {
                Some((account, nonce)) => format!(" with nonce {nonce} of account {account}"),
                None => String::new(),
            };
            lines.push(format!("  {}  {}: {state}{place}", row.table, row.key));
        }
    }
    lines
}

fn lost_forks_json(losses: &Losses) -> serde_json::Value {
    let forks = losses.forks.iter().map(|fork| {
        let rows = losses.rows.iter().filter(|row| row.fork == fork.id);
        let rows = rows.map(|row| {
            json!({
                "table": row.table,
                "row": row.key,
                "state": row.state.map(|state| state.as_str()),
                "account": row.place.as_ref().map(|(account, _)| account),
                "nonce": row.place.as_ref().map(|(_, nonce)| nonce),
                "was": row.row,
            })
        });
        json!({
            "past": fork.id,
            "found_at_ms": fork.found_at_ms,
            "parted_at": fork.parted_at,
            "reached": fork.reached,
            "rows": rows.collect::<Vec<_>>(),
        })
    });
    forks.collect()
}

/// Describes a wrong row in one line.
pub(crate) fn told(finding: &Finding, out: Out) -> String {
    let kind = out.paint(Tone::Bad, finding.kind.as_str());
    let (table, row, why) = (finding.table, &finding.row, &finding.why);
    format!("{kind}  {table}  {row}: {why}")
}

pub(crate) fn findings_json(findings: &[Finding]) -> serde_json::Value {
    let findings = findings.iter().map(|finding| {
        json!({
            "kind": finding.kind.as_str(),
            "table": finding.table,
            "row": finding.row,
            "why": finding.why,
        })
    });
    findings.collect()
}

pub(crate) fn not_told(error: &CheckError) -> Failure {
    match error {
        CheckError::Open(error) => not_opened(error),
        CheckError::Verify(VerifyError::Audit(error)) => of_store(error),
        other => Failure::failed(other),
    }
}

pub(crate) fn not_opened(error: &StartError) -> Failure {
    match error {
        StartError::Audit(error) => of_store(error),
        StartError::Rules { .. } => Failure::usage(error),
        other => Failure::failed(other),
    }
}

async fn migrate(args: MigrateArgs, out: Out) -> Outcome {
    let options = Options {
        ca_path: args.ca,
        ..Options::default()
    };
    let role = args.node_role.as_deref();
    let url = database(args.postgres_url, args.postgres_url_file.as_deref())?;
    let version = PostgresAudit::migrate(&url, role, &options)
        .await
        .map_err(|error| of_store(&error))?;
    out.json_pretty(&json!({ "schema_version": version, "node_role": role }));
    let may = match role {
        Some(role) => format!(", and the role {role} has the privileges that a node needs"),
        None => String::new(),
    };
    out.line(format!(
        "the audit tables are at schema version {version}{may}"
    ));
    Ok(())
}

/// Reads the database URL from a file, the environment or the command line.
fn database(given: Option<String>, file: Option<&Path>) -> Outcome<String> {
    let how = "set POSTGRES_URL, or put the URL into a file with mode 0600 and give that file \
         with --postgres-url-file";
    if let Some(file) = file {
        let text = quorate_crypto::file::read_secret_text(file).map_err(Failure::usage)?;
        return Ok(text.trim().to_owned());
    }
    let given = given.ok_or_else(|| Failure::usage("no database URL was given").hint(how))?;
    let from_environment = std::env::var("POSTGRES_URL").is_ok_and(|url| url == given);
    match has_password(&given) && !from_environment {
        true => Err(Failure::usage(
            "--postgres-url contains a password, but every user of this machine can read a \
             command line",
        )
        .hint(how)),
        false => Ok(given),
    }
}

fn has_password(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let user = authority.rsplit_once('@').map(|(user, _)| user);
    user.is_some_and(|user| user.contains(':')) || rest.contains("password=")
}

pub(crate) fn of_store(error: &AuditError) -> Failure {
    match error {
        AuditError::Settings(_) => Failure::usage(error),
        AuditError::Unavailable(_) => Failure::new(Exit::Unavailable, error).hint(
            "unless the message names a remedy, check that PostgreSQL is running and reachable \
             from this machine. It is safe to repeat the command",
        ),
        AuditError::Refused(_) => Failure::failed(error).hint(
            "check the role, the password and the database name in the URL, and the role's \
             privileges",
        ),
        other => Failure::failed(other),
    }
}
