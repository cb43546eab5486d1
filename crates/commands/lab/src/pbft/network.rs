//! `quorate pbft network` manages PBFT nodes that run in the background.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_protocol::command;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::process::{Child, Command};

use super::home::{Home, HomeArgs};
use super::prompt;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, message_json};

#[derive(Debug, Args)]
pub(super) struct NetworkArgs {
    /// What to do
    #[arg(value_enum, default_value_t = Action::Start)]
    action: Action,

    /// Act only on the node with this number, counted from 0
    #[arg(required_if_eq("action", "node"))]
    index: Option<usize>,

    #[command(flatten)]
    home: HomeArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Start the nodes that are not running
    Start,
    /// Show the state of each node
    Status,
    /// Show the last lines of each node's log output
    Logs,
    /// Open a prompt at one node
    Node,
    /// Stop the nodes and keep their data
    Stop,
    /// Stop the nodes and delete their data
    Wipe,
}

pub(super) async fn run(args: NetworkArgs, out: Out) -> Outcome {
    let home = if args.action == Action::Start {
        args.home.make()?
    } else {
        args.home.open()?
    };
    let chosen = match args.index {
        Some(index) => home.id(index).map(|_| index..index + 1)?,
        None => 0..home.ids.len(),
    };
    let ids = &home.ids[chosen.clone()];
    match args.action {
        Action::Start => {
            for index in chosen.filter(|it| home.address(&home.ids[*it]).is_none()) {
                start(&home, index, false).await?;
            }
            meet(&home).await?;
            status(&home, out).await;
            out.line(format!(
                "open a prompt with {}, and stop the nodes with {}",
                command!("quorate pbft network node 0 --dir {}", home.dir_flag),
                command!("quorate pbft network stop --dir {}", home.dir_flag)
            ));
        }
        Action::Status => status(&home, out).await,
        Action::Logs => {
            for id in ids {
                let log = fs::read_to_string(home.path(id, "log")).unwrap_or_default();
                for line in log.lines().skip(log.lines().count().saturating_sub(20)) {
                    out.json(&json!({ "node_id": id.as_str(), "line": line }));
                    out.line(format!("{id}  {line}"));
                }
            }
        }
        Action::Node => {
            home.ask(&ids[0]).await?;
            if let Some(exit) = prompt::run(&home, &ids[0], out).await.failed {
                return Err(Failure::new(exit, "a command has failed"));
            }
        }
        Action::Stop | Action::Wipe => {
            for id in ids.iter().filter(|id| home.address(id).is_some()) {
                let pid = Pid::from_raw(home.ask(id).await?.pid.cast_signed());
                pid.map(|pid| kill_process(pid, Signal::TERM))
                    .transpose()
                    .map_err(Failure::failed)?;
                until(&home, &format!("{id} to stop"), async || {
                    home.address(id).is_none()
                })
                .await?;
                out.line(format!("{id} has stopped"));
            }
            let stored = args
                .index
                .map_or(home.dir.clone(), |_| home.path(&ids[0], "data"));
            if args.action == Action::Wipe && stored.exists() {
                fs::remove_dir_all(&stored).map_err(Failure::failed)?;
                out.line(format!("deleted {}", stored.display()));
            }
        }
    }
    Ok(())
}

async fn until(home: &Home, what: &str, mut is_so: impl AsyncFnMut() -> bool) -> Outcome {
    let waiting = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(30), waiting).await;
    waited.map_err(|_| {
        Failure::failed(format!("waited 30 s for {what}"))
            .hint(command!("quorate pbft network logs --dir {}", home.dir_flag).line())
    })
}

/// Starts a node; a `tied` one ends with this process.
pub(super) async fn start(home: &Home, index: usize, tied: bool) -> Outcome<Child> {
    let (id, mut command) = (
        &home.ids[index],
        Command::new(std::env::current_exe().map_err(Failure::failed)?),
    );
    let log = File::options()
        .create(true)
        .append(true)
        .open(home.path(id, "log"))
        .map_err(Failure::failed)?;
    command
        .args([
            "pbft",
            "start",
            "--port=0",
            "--hide-notes",
            &format!("--index={index}"),
            "--dir",
        ])
        .args(home.dir.parent());
    command.args(
        home.ids
            .iter()
            .filter_map(|it| Some(format!("--bootstrap={it}@{}", home.address(it)?))),
    );
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .process_group(0);
    if tied {
        command
            .arg("--until-stdin-ends")
            .stdin(Stdio::piped())
            .kill_on_drop(true);
    }
    let mut child = command.spawn().map_err(Failure::failed)?;
    until(home, &format!("{id} to listen"), async || {
        home.address(id).is_some() || !matches!(child.try_wait(), Ok(None))
    })
    .await?;
    home.address(id).map(|_| child).ok_or_else(|| {
        Failure::failed(format!("{id} did not start")).hint(
            command!(
                "quorate pbft network logs {} --dir {}",
                index,
                home.dir_flag
            )
            .line(),
        )
    })
}

/// Waits until all running nodes are connected to each other.
pub(super) async fn meet(home: &Home) -> Outcome {
    let running: Vec<_> = home
        .ids
        .iter()
        .filter(|id| home.address(id).is_some())
        .collect();
    for id in &running {
        let hears_all = async || {
            home.ask(id)
                .await
                .ok()
                .and_then(|it| it.status)
                .is_some_and(|it| it.reached as usize >= running.len())
        };
        until(
            home,
            &format!("{id} to connect to the other nodes"),
            hears_all,
        )
        .await?;
    }
    Ok(())
}

async fn status(home: &Home, out: Out) {
    let (mut table, mut all) = (
        out.table(&["node", "address", "pid", "segment", "state"]),
        Vec::new(),
    );
    for id in &home.ids {
        let (answer, address) = (home.ask(id).await, home.address(id).unwrap_or_default());
        all.push(answer.as_ref().map_or_else(Failure::to_json, |it| {
            message_json("GetReplicaResponse", it)
        }));
        let [pid, number, state] = match answer.map(|it| (it.pid, it.status.unwrap_or_default())) {
            Ok((pid, status)) => [pid.to_string(), status.number.to_string(), status.summary],
            Err(failure) => [String::new(), String::new(), failure.message().to_owned()],
        };
        table.add_row([id.to_string(), address, pid, number, state]);
    }
    out.json_pretty(&json!({ "nodes": all }));
    out.line(table);
}
