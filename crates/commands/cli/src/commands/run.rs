//! `quorate run` starts one node from its configuration, and runs it until a signal, an operator or
//! an error stops it.

use std::io::IsTerminal as _;
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::pin::pin;

use clap::Args;
use futures_util::future::{self, Either};
use quorate_node::record::journal::JournalError;
use quorate_node::{Config, DISK_ADVICE, Network, Node, Space, StartError, Stopped};
use quorate_protocol::command;
use quorate_signer::OpenError;
use quorate_telemetry::LogHandle;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines, Stdin};
use tokio::task::spawn_blocking;

use crate::doctor::directories;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::{signals, systemd};

const EXAMPLES: &str = "\
Examples:
  quorate run --config /etc/quorate/config.toml
  quorate run --config config.toml --set node.listen_addr=0.0.0.0:9001
  quorate run --print-default-config > config.toml

Environment variables override the file, and --set overrides both. The variable for a key is
QUORATE_<SECTION>_<KEY>.

SIGTERM and Ctrl-C drain the node and stop it within 30 s. SIGHUP makes the node read
logging.level again. If the node was started from a terminal, SIGHUP stops it instead.";

/// Run one node
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RunArgs {
    /// The configuration file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Set one key, overriding the file and the environment. May be repeated
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,

    /// The address to listen on. The same as --set node.listen_addr
    #[arg(long, value_name = "HOST:PORT")]
    listen_addr: Option<String>,

    /// The log level. The same as --set logging.level
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,

    /// Print a configuration file that explains every key, and exit
    #[arg(long)]
    print_default_config: bool,

    /// Drain and exit when standard input closes. This is for a parent process that may be killed
    #[arg(long, hide = true)]
    until_stdin_ends: bool,

    /// Read simulated network faults from standard input. `quorate dev` uses this
    #[cfg_attr(feature = "lab", arg(long, hide = true, requires = "until_stdin_ends"))]
    #[cfg_attr(not(feature = "lab"), arg(skip))]
    network_from_stdin: bool,
}

/// `SECTION.KEY=VALUE`.
pub(crate) fn parse_setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if key.contains('.') => Ok((key.trim().into(), value.trim().into())),
        _ => Err("must be SECTION.KEY=VALUE, for example node.listen_addr=0.0.0.0:9001".into()),
    }
}

pub(crate) async fn run(args: RunArgs, out: Out) -> Outcome {
    if args.print_default_config {
        out.raw(quorate_node::config::DEFAULT_TOML);
        return Ok(());
    }
    let mut flags = args.set;
    for (key, value) in [
        ("node.listen_addr", args.listen_addr),
        ("logging.level", args.log_level),
    ] {
        flags.extend(value.map(|value| (key.to_owned(), value)));
    }
    let is_terminal = std::io::stdin().is_terminal();
    // Catch signals before anything can wait, because process 1 of a container never gets a signal
    // for which it has no handler.
    let mut told_to_stop = pin!(match is_terminal {
        true => Either::Left(signals::until_told_to_stop()),
        false => Either::Right(signals::until_terminated()),
    });
    let loading = spawn_blocking({
        let path = args.config.clone();
        let flags = flags.clone();
        move || Config::load(path.as_deref(), &flags).map_err(Failure::bad_config)
    });
    let config = tokio::select! {
        loaded = loading => loaded.map_err(Failure::failed)??,
        signal = &mut told_to_stop => {
            out.note(format!("the node has shut down, because it got {signal} while it started"));
            return Ok(());
        }
    };
    let log = quorate_telemetry::init(&config.logging).map_err(Failure::usage)?;
    let handle = log.clone();
    let config_path = args.config.clone();
    let dirs = directories::of(&config);
    let explain =
        |error: StartError| with_full_disk(not_started(&error, config_path.as_deref()), &dirs);
    let reread = move || reread(&log, args.config.as_deref(), &flags);
    let node_id = config.node.node_id.clone();
    let rereading = match is_terminal {
        true => Either::Left(future::pending()),
        false => Either::Right(signals::at_every_hangup(reread)),
    };
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let network = args.network_from_stdin.then(Network::default);
    // An abandoned start ends with the process, as in a crash, which every store survives. Dropping
    // it would shut its runtime down under a thread that still waits for a store.
    let mut starting = ManuallyDrop::new(Box::pin(async {
        let mut parts = Node::open(config).await?;
        if let Some(network) = &network {
            // Apply the initial state of the network before any peer is dialled.
            take(network, lines.next_line().await.ok().flatten());
            parts.faults.network = Some(network.clone());
        }
        parts.log = Some(handle);
        Node::start(parts).await
    }));
    let node = tokio::select! {
        // A node that has started is drained.
        biased;
        started = starting.as_mut() => started.map_err(explain)?,
        signal = &mut told_to_stop => {
            out.note(format!("{node_id} has shut down, because it got {signal} while it started"));
            return Ok(());
        }
    };
    out.note(format!("{node_id} listens at {}", node.addr()));
    tokio::select! {
        signal = told_to_stop => out.note(format!("{node_id}: {signal}, draining")),
        () = until_stdin_ends(lines, network), if args.until_stdin_ends => {}
        () = rereading => {}
        () = systemd::report(&node) => {}
        stopped = node.stopped() => {
            let why = match stopped {
                Stopped::Shutdown => None,
                Stopped::Failed(why) => Some(why),
                Stopped::Crash => Some("it exited unexpectedly".into()),
            };
            if let Some(why) = why {
                let failure = Failure::failed(format!("{node_id} stopped: {why}"))
                    .hint("fix the cause and start the node again. Unless its journal was deleted or \
                         replaced, nothing that the node acknowledged is lost");
                return Err(with_full_disk(failure, &dirs));
            }
            out.note(format!("{node_id}: an operator asked the node to drain"));
        }
    }
    systemd::stopping();
    node.shutdown().await;
    out.note(format!("{node_id} has shut down"));
    Ok(())
}

/// Reads the configuration again and applies the log level. Every other setting needs a restart.
fn reread(log: &LogHandle, path: Option<&Path>, flags: &[(String, String)]) {
    let level = Config::load(path, flags)
        .map_err(|error| error.to_string())
        .and_then(|config| {
            let changed = log.set_level(&config.logging);
            changed.map_err(|error| error.to_string())?;
            Ok(config.logging.level)
        });
    match level {
        // Manual: The node read its configuration again after SIGHUP, and applied the log level.
        // Other settings need a restart.
        Ok(level) => tracing::warn!(
            level,
            "config.read_again: the configuration was read again, and its log level now applies"
        ),
        // Manual: The node could not load its configuration after SIGHUP, so nothing changed. The
        // event says what is wrong.
        Err(error) => tracing::error!(%error, "config.not_read_again: the configuration could \
             not be read again, so the log level is unchanged"),
    }
}

/// Names a full disk as the likely cause of a failure, because the stores' own errors are vague.
fn with_full_disk(failure: Failure, dirs: &[(&str, PathBuf)]) -> Failure {
    let full = dirs
        .iter()
        .find(|(_, dir)| Space::of(dir).is_some_and(|space| !space.suffices()));
    match full {
        Some((_, dir)) if failure.exit() != Exit::Usage => failure.hint(format!(
            "the disk that holds {} is full. {DISK_ADVICE}",
            dir.display()
        )),
        _ => failure,
    }
}

fn not_started(error: &StartError, config: Option<&Path>) -> Failure {
    let config = config.unwrap_or(Path::new("FILE"));
    let doctor = command!("quorate doctor --config {}", config);
    match error {
        StartError::Tls(_) => Failure::usage(error).hint(format!(
            "run {doctor}, which checks the TLS files and says how to renew or replace them"
        )),
        StartError::Journal(JournalError::Sql(_) | JournalError::Corrupt(_)) => {
            Failure::failed(error).hint(format!(
                "run {doctor}, which checks the journal and says what to do if it is damaged"
            ))
        }
        StartError::Config(_)
        | StartError::Rules { .. }
        | StartError::Signer(OpenError::Key(_) | OpenError::Settings(_))
        | StartError::WrongKey { .. }
        | StartError::NotAMember { .. }
        | StartError::Notify(_)
        | StartError::Policy(_)
        | StartError::OtherIdentity { .. } => Failure::bad_config(error),
        other => Failure::failed(other),
    }
}

async fn until_stdin_ends(mut lines: Lines<BufReader<Stdin>>, network: Option<Network>) {
    // A read error counts as the end of the input.
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some(network) = &network {
            take(network, Some(line));
        }
    }
}

#[cfg(not(feature = "lab"))]
fn take(_: &Network, _: Option<String>) {}

#[cfg(feature = "lab")]
fn take(network: &Network, line: Option<String>) {
    if let Some(hurt) = line.as_deref().and_then(quorate_lab::hurt_from_line) {
        network.set(hurt);
    }
}

#[cfg(test)]
mod tests {
    use quorate_tls::TlsError;

    use super::*;

    #[test]
    fn an_expired_certificate_and_a_damaged_journal_lead_to_the_doctor() {
        let expired = StartError::Tls(TlsError::OwnCertificate {
            path: "a.crt".into(),
            reason: "it has expired".into(),
        });
        let damaged = StartError::Journal(JournalError::Corrupt("a row".into()));
        for (error, exit) in [(expired, 2), (damaged, 1)] {
            let failure = not_started(&error, Some(Path::new("a.toml")));
            assert_eq!(failure.exit() as u8, exit);
            assert!(failure.advice().unwrap().contains("doctor --config a.toml"));
        }
    }
}
