//! Gives the tests a directory for their files, and hides outside programs from the plain tests.

use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use rustix::fs::{StatVfsMountFlags, statvfs};

/// The programs that every Linux system with a C compiler has. A plain test finds no others.
const BASE_PROGRAMS: &str = "as bash cat cc chmod chown cp dirname gzip head ld ln ls mkdir \
    mkfifo mktemp mv od prlimit rm script sed seq setpriv sh stty tar touch tr";

/// A file system in memory. Nodes commit thousands of times in a test, so tests that keep their
/// files here are quicker and do not depend on the disk's speed.
const MEMORY: &str = "/dev/shm";

/// The free space that it must have. Containers often have only 64 MiB.
const ROOM: u64 = 3 << 30;

/// Removes the directory `$1`. The test servers remove their own directories in it, and get some
/// time for that, because they need those files to stop.
const CLEAN_UP: &str = r#"for _ in $(seq 30); do
    rm -rf "$1/bin" "$1/shared" "$1"/.tmp*; rmdir "$1" && exit; sleep 1
done; rm -rf "$1""#;

pub(crate) struct Scratch {
    /// The tests' temporary directory. Its folder `bin` has links to the base programs, and tests
    /// leave files for later tests in its folder `shared`.
    dir: PathBuf,
    /// The offset of the tests' clock, as `faketime` takes it.
    clock: Option<String>,
    /// The program that starts each test.
    wrapper: Option<PathBuf>,
    _cleaner: Child,
}

/// Returns a shell in a new process group. It runs `script` when its `Child` is dropped or waited
/// for, or when this process ends in any way.
pub(crate) fn watchdog(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("read _; {script}"), "watchdog"]);
    shell.process_group(0).stdin(Stdio::piped());
    shell.stdout(Stdio::null()).stderr(Stdio::null());
    shell
}

impl Scratch {
    pub(crate) fn new(clock: Option<String>, wrapper: Option<PathBuf>) -> Result<Self> {
        let unfit = StatVfsMountFlags::NOEXEC | StatVfsMountFlags::RDONLY;
        let fits = statvfs(MEMORY)
            .is_ok_and(|it| it.f_bavail * it.f_frsize >= ROOM && !it.f_flag.intersects(unfit));
        let dir = match fits && std::env::var_os("TMPDIR").is_none() {
            true => tempfile::tempdir_in(MEMORY),
            false => tempfile::tempdir(),
        };
        let dir = dir.context("cannot create a temporary directory")?.keep();
        let _cleaner = watchdog(CLEAN_UP).arg(&dir).spawn()?;
        // PostgreSQL runs as another user if the tests run as root.
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o755))?;
        std::fs::create_dir(dir.join("bin"))?;
        std::fs::create_dir(dir.join("shared"))?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        for name in BASE_PROGRAMS.split(' ').chain(["faketime"]) {
            let mut places = std::env::split_paths(&path).map(|it| it.join(name));
            if let Some(file) = places.find(|it| it.is_file()) {
                std::os::unix::fs::symlink(file, dir.join("bin").join(name))?;
            }
        }
        let has_faketime = dir.join("bin/faketime").exists();
        ensure!(
            has_faketime || clock.is_none(),
            "install faketime to change the tests' clock"
        );
        Ok(Self {
            dir,
            clock,
            wrapper,
            _cleaner,
        })
    }

    /// Returns the command for a test program. A plain test that uses an outside program fails
    /// with it on every machine, and not only on a newcomer's.
    pub(crate) fn command(&self, program: &Path, is_plain: bool) -> Command {
        let mut test = Command::new(program);
        if let Some(offset) = &self.clock {
            // rustc hangs under faketime, so the whole run cannot be wrapped in it.
            test = Command::new("faketime");
            test.args(["-m", "--exclude-monotonic", "-f", offset])
                .arg(program);
        }
        if let Some(wrapper) = &self.wrapper {
            let mut wrapped = Command::new(wrapper);
            wrapped.arg(test.get_program()).args(test.get_args());
            test = wrapped;
        }
        // Every node would read the system's CAs a second time from this directory.
        test.env_remove("SSL_CERT_DIR");
        // Users of the SDKs set this variable, but the tests must check the binary of this build.
        test.env_remove("QUORATE_BIN");
        test.env("TMPDIR", &self.dir);
        test.env("QUORATE_TEST_SHARED", self.dir.join("shared"));
        if is_plain {
            test.env("PATH", self.dir.join("bin"));
            test.env("QUORATE_TEST_PLAIN", "1")
                .env_remove("QUORATE_TOOLS_DIR");
        }
        test
    }
}
