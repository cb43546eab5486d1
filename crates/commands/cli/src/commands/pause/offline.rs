//! Pauses nodes through their data directories, whether or not they run.

use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use futures_util::future::join_all;
use quorate_console::configs;
use quorate_node::Config;
use quorate_node::record::journal::Journal;
use quorate_node::record::pause_marks::Mark;
use quorate_protocol::command;
use quorate_wire::v1::PauseResponse;

use super::{Confirmed, PauseArgs, show};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::rounds::Round;

/// How long a running node gets to confirm, and how often the command checks.
const PATIENCE: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(50);

pub(super) async fn pause(args: &PauseArgs, out: Out) -> Outcome {
    let account = args.remote.account.as_deref();
    let given = args.config.clone().map_or_else(configs::first, Ok)?;
    let accounts = match account {
        Some(name) => vec![(
            Some(name.to_owned()),
            configs::select(Some(&given), account)?,
        )],
        None => configs::all(&given),
    };
    let node_id = configs::setting(&given, "node.node_id").unwrap_or_else(|| "this node".into());
    if args.remote.nodes.iter().any(|name| *name != node_id) {
        out.note(format!(
            "warning: --node has no effect here, because this pauses only {node_id} of {}",
            given.display()
        ));
    }
    let results = join_all(accounts.iter().map(|(_, config)| pause_node(config, args))).await;
    let mut answers = Vec::new();
    let mut missed = Vec::new();
    for ((account, config), result) in accounts.into_iter().zip(results) {
        let name = match &account {
            Some(account) => format!("{node_id} ({account})"),
            None => node_id.clone(),
        };
        answers.push((name, result));
        if !config.exists() {
            missed.extend(account);
        }
    }
    let shown = show(Round { answers }, account.is_none().then_some(missed), out);
    out.note(match shown {
        Ok(()) => "note: a pause stops only this trustee, so tell the others",
        Err(_) => "warning: a node that is not paused may still pay",
    });
    shown
}

/// The node may be down because its configuration has an error, which must not prevent the pause.
fn data_dir_of(config: &Path) -> Outcome<PathBuf> {
    let error = match Config::load(Some(config), &[]) {
        Ok(config) => return Ok(config.node.data_dir),
        Err(error) => error,
    };
    let written = configs::setting(config, "node.data_dir").map(PathBuf::from);
    written
        .filter(|dir| dir.is_absolute() && dir.join(quorate_files::JOURNAL).exists())
        .ok_or_else(|| {
            Failure::usage(error)
                .hint("run the command where that node runs, with its own --config")
        })
}

/// Creates a missing data directory for the owner of its parent, who is usually the node's user.
fn create(data_dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(data_dir)?;
    let parent = fs::metadata(data_dir.join(".."))?;
    // Only root can give a directory away.
    let _ = lchown(data_dir, Some(parent.uid()), Some(parent.gid()));
    Ok(())
}

async fn pause_node(config: &Path, args: &PauseArgs) -> Outcome<Confirmed> {
    let data_dir = data_dir_of(config)?;
    let shown = data_dir.display();
    let by_call = command!("quorate pause");
    let failed = |error: io::Error| {
        Failure::failed(format!("cannot mark {shown}: {error}")).hint(format!(
            "run the command on the node's machine, as root or as the node's user. If the node is \
             running, {by_call} also works"
        ))
    };
    if !data_dir.exists() {
        create(&data_dir).map_err(failed)?;
    }
    let reason = args.reason.as_deref().unwrap_or_default();
    Mark::Requested.set(&data_dir, reason).map_err(failed)?;
    let mut answer = PauseResponse::default();
    if !data_dir.join(quorate_files::JOURNAL).exists() {
        answer.warning = format!(
            "No node has run in {shown}. Check that this is the node's machine, and that its disk is mounted."
        );
    }
    let deadline = Instant::now() + PATIENCE.min(Duration::from_secs(args.remote.timeout));
    // A node locks its directory before it reads the mark, so one that starts now cannot miss it.
    let text = loop {
        if !Mark::Requested.is_set(&data_dir) {
            break "is running, and is paused";
        }
        if !Journal::is_in_use(&data_dir).map_err(failed)? {
            break "is down, and starts paused";
        }
        if Instant::now() >= deadline {
            let why = format!(
                "the node in {shown} is running, but has not confirmed the pause. It may be \
                 starting, frozen, or of a release before 0.3.0, which ignores this command"
            );
            let hint = format!("run {by_call}, or stop the node's process");
            return Err(Failure::new(Exit::Unavailable, why).hint(hint));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    };
    let text = text.to_owned();
    Ok(Confirmed { answer, text })
}
