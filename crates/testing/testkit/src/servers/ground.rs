//! Gives each test server a temporary directory and a user to run as. A watchdog process stops the
//! server and removes the directory when the test process exits.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::usual_command;

/// A user of this machine, as whom a server runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct User {
    uid: u32,
    gid: u32,
}

/// A directory for one server, and the watch that ends the server and removes the
/// directory when this process is gone.
pub(super) struct Ground {
    path: PathBuf,
    /// None: as whoever runs the test.
    user: Option<User>,
    /// Its standard input ends with this process; then it acts.
    _watch: Child,
}

impl Ground {
    /// Creates a directory. Some servers refuse to run as root, so if the test runs as root, the
    /// directory belongs to the first of `users` that exists (or to root if `users` is empty). When
    /// the test process exits, the shell script `last_words` runs in the directory as the test's
    /// user.
    pub(super) fn new(name: &str, users: &[&str], last_words: &str) -> io::Result<Self> {
        let path = tempfile::Builder::new()
            .prefix(&format!("quorate-{name}-"))
            .tempdir()?
            .keep();
        let user = match fs::metadata(&path)?.uid() {
            0 if !users.is_empty() => Some(first_user(users)?),
            _ => None,
        };
        if let Some(User { uid, gid }) = user {
            chown(&path, Some(uid), Some(gid))?;
        }
        let mut watch = Command::new("sh");
        let script = format!("cat >/dev/null\n{last_words}\ncd /\nrm -rf \"$1\"");
        watch.args(["-c", &script, "watch"]).arg(&path);
        // Not as the server's user, who cannot remove the directory from its parent.
        in_background(&mut watch, &path);
        let watch = watch
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self {
            path,
            user,
            _watch: watch,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes a file here that only the server's user may read.
    pub(super) fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let path = self.path.join(name);
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        match self.user {
            Some(User { uid, gid }) => chown(&path, Some(uid), Some(gid)),
            None => Ok(()),
        }
    }

    /// A command that runs here, as the server's user.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = usual_command(program);
        if let Some(User { uid, gid }) = self.user {
            command.gid(gid).uid(uid);
        }
        command.env("LC_ALL", "C");
        in_background(&mut command, &self.path);
        command.stdin(Stdio::null());
        command
    }
}

impl Drop for Ground {
    /// Prints the end of the file `log` if the test has failed, before the watch removes it.
    fn drop(&mut self) {
        let path = self.path.join("log");
        if std::thread::panicking()
            && let Ok(bytes) = fs::read(&path)
        {
            let log = String::from_utf8_lossy(&bytes);
            let lines = Vec::from_iter(log.lines());
            let last = lines[lines.len().saturating_sub(20)..].join("\n");
            println!("{}:\n{last}", path.display());
        }
    }
}

/// Apart from the terminal: Ctrl-C ends the test, and then the watch acts.
fn in_background(command: &mut Command, at: &Path) {
    command.current_dir(at).process_group(0);
}

fn first_user(names: &[&str]) -> io::Result<User> {
    let all = fs::read_to_string("/etc/passwd")?;
    let find = |name: &&str| {
        all.lines().find_map(|line| {
            let mut fields = line.split(':');
            (fields.next()? == *name).then_some(())?;
            let (uid, gid) = (fields.nth(1)?, fields.next()?);
            Some(User {
                uid: uid.parse().ok()?,
                gid: gid.parse().ok()?,
            })
        })
    };
    names.iter().find_map(find).ok_or_else(|| {
        let names = names.join(" nor ");
        io::Error::other(format!("this machine has no user {names} to run it as"))
    })
}

/// Sends a signal; some of the processes may be gone by themselves.
pub(super) fn signal(name: &str, pids: &[u32]) {
    if pids.is_empty() {
        return;
    }
    let mut kill = Command::new("kill");
    kill.arg(format!("-{name}"));
    kill.args(pids.iter().map(u32::to_string));
    if let Err(error) = kill.output() {
        panic!("the command kill: {error} (Debian: procps)");
    }
}

/// A program that `tools/setup` may have installed, or else one in PATH.
pub(super) fn find_tool(program: &str) -> Option<PathBuf> {
    find_installed(&format!("bin/{program}")).or_else(|| find(program, &[]))
}

/// A file that `tools/setup` may have made: in `$QUORATE_TOOLS_DIR`, else in the
/// workspace's `target/tools`.
pub(super) fn find_installed(file: &str) -> Option<PathBuf> {
    must_be_declared(file);
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../target/tools");
    let cache = std::env::var_os("QUORATE_TOOLS_DIR").map(PathBuf::from);
    let installed = cache.into_iter().chain([workspace]);
    let mut installed = installed.map(|tools| tools.join(file));
    installed.find(|file| file.is_file())
}

/// A program by its name: in PATH, or else in the last of the directories given (the
/// newest version).
pub(super) fn find(program: &str, elsewhere: &[PathBuf]) -> Option<PathBuf> {
    must_be_declared(program);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let in_path = std::env::split_paths(&path).map(|dir| dir.join(program));
    let mut all = in_path.chain(elsewhere.iter().rev().map(|dir| dir.join(program)));
    all.find(|file| file.is_file())
}

/// Fails a test of `make test` that uses an outside program, even if this machine has the program.
fn must_be_declared(program: &str) {
    assert!(
        std::env::var_os("QUORATE_TEST_PLAIN").is_none(),
        "this test uses {program}, so mark it with #[ignore = \"needs PROGRAM\"]"
    );
}
