//! Runs a helper server, such as etcd or anvil, that starts and stops with a local cluster.

use std::fs::OpenOptions;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use quorate_crypto::file;
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdin, Command};
use tokio::time::{Instant, sleep};

use crate::failure::{Failure, Outcome};

/// How long the server may take to accept connections, even on a slow machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// How often to look whether it does.
const LOOK: Duration = Duration::from_millis(20);

/// Where its ports are looked for, and among how many.
const FIRST_PORT: u16 = 20_000;
const PORTS: u32 = 12_000;

/// A shell wrapper that stops the server when the wrapper's standard input closes. The server
/// therefore never outlives this process, even if this process is killed.
const KEEPER: &str = r#"exec 3<&0; end=$1; shift
"$@" </dev/null & pid=$!; cat <&3 >/dev/null; kill "$end" "$pid"; wait"#;

/// A server's program and where it is to run.
pub(super) struct Tool<'a> {
    /// The name used in messages.
    pub(super) name: &'a str,
    pub(super) binary: PathBuf,
    pub(super) args: Vec<String>,
    /// The directory for its log output.
    pub(super) dir: &'a Path,
    /// The signal that ends it, such as `-9` for one that has all on its disk.
    pub(super) end: &'a str,
    /// Environment variables with this prefix are removed, because they were meant for another
    /// server.
    pub(super) not_for_it: &'a str,
}

/// A running server.
#[derive(Debug)]
pub(super) struct Running {
    keeper: Child,
    // Its end is the server's end.
    stdin: Option<ChildStdin>,
}

impl Tool<'_> {
    /// Starts it, and waits until it answers at this port.
    ///
    /// # Errors
    /// When it does not start.
    pub(super) async fn start(self, port: u16) -> Outcome<Running> {
        let cannot = |what: &dyn std::fmt::Display| self.cannot(what);
        file::create_private_dir(self.dir).map_err(|e| cannot(&e))?;
        let path = self.dir.join(format!("{}.log", self.name));
        let log = OpenOptions::new().create(true).append(true).open(&path);
        let log = log.map_err(|e| cannot(&e))?;
        let mut command = Command::new("sh");
        command.args(["-c", KEEPER, "sh", self.end]);
        command.arg(&self.binary).args(&self.args);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with(self.not_for_it) {
                command.env_remove(name);
            }
        }
        let again = log.try_clone().map_err(|e| cannot(&e))?;
        command.stdin(Stdio::piped()).stdout(log).stderr(again);
        // Keep Ctrl-C from reaching the server, because the nodes need it while they drain.
        command.process_group(0);
        let mut keeper = command.spawn().map_err(|e| cannot(&e))?;
        let started = Running {
            stdin: keeper.stdin.take(),
            keeper,
        };
        let begun = Instant::now();
        while TcpStream::connect((Ipv4Addr::LOCALHOST, port))
            .await
            .is_err()
        {
            if begun.elapsed() > PATIENCE {
                started.stop().await;
                let words = std::fs::read_to_string(&path).unwrap_or_default();
                let last = words
                    .lines()
                    .last()
                    .unwrap_or("it printed no error")
                    .to_owned();
                return Err(cannot(&last).hint(format!("see its log output in {}", path.display())));
            }
            sleep(LOOK).await;
        }
        Ok(started)
    }

    /// The failure to start it.
    pub(super) fn cannot(&self, what: &dyn std::fmt::Display) -> Failure {
        let dir = self.dir.display();
        Failure::failed(format!("cannot start {} in {dir}: {what}", self.name))
    }
}

impl Running {
    /// Ends it.
    pub(super) async fn stop(mut self) {
        drop(self.stdin.take());
        // The keeper has nothing to wait for but the server's end.
        let _ = self.keeper.wait().await;
    }
}

/// Finds a file that `tools/setup` installs. Programs are also looked up in PATH.
pub(super) fn find(file: &str) -> Option<PathBuf> {
    let named = std::env::var_os("QUORATE_TOOLS_DIR").map(PathBuf::from);
    // A checkout's tools lie beside what was built in it.
    let beside = std::env::current_exe().ok();
    let beside = beside.and_then(|exe| Some(exe.parent()?.parent()?.join("tools")));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let program = file.strip_prefix("bin/");
    let in_path = std::env::split_paths(&path).filter_map(|dir| Some(dir.join(program?)));
    let tools = named.into_iter().chain(beside);
    let mut places = tools.map(|dir| dir.join(file)).chain(in_path);
    places.find(|place| place.is_file())
}

/// Reserves a free port for a server. The port is below the ephemeral range, and every caller must
/// first bind the UDP port with the same number, so two callers never get the same port.
pub(super) fn claim_port() -> std::io::Result<(u16, UdpSocket)> {
    let from = getrandom::u32().map_err(std::io::Error::other)? % PORTS;
    for step in 0..PORTS {
        let port = FIRST_PORT + ((from + step) % PORTS) as u16;
        let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else {
            continue;
        };
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return Ok((port, claim));
        }
    }
    Err(std::io::Error::other("there is no free port"))
}
