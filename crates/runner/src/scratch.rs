//! Gives the tests a directory for their files, and hides outside programs from the plain tests.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use rustix::fs::{StatVfsMountFlags, statvfs};
use tempfile::TempDir;

/// The programs that every Linux system with a C compiler has. A plain test finds no others.
const BASE_PROGRAMS: &str = "as bash cat cc chmod chown cp dirname gzip ld ln ls mkdir mkfifo \
    mktemp mv prlimit rm script sed seq setpriv sh stty tar touch";

/// A file system in memory. Nodes commit thousands of times in a test, so tests that keep their
/// files here are quicker and do not depend on the disk's speed.
const MEMORY: &str = "/dev/shm";

/// The free space that it must have. Containers often have only 64 MiB.
const ROOM: u64 = 3 << 30;

pub(crate) struct Scratch {
    /// Links to the base programs.
    programs: TempDir,
    is_in_memory: bool,
    /// The offset of the tests' clock, as `faketime` takes it.
    clock: Option<String>,
}

impl Scratch {
    pub(crate) fn new(clock: Option<String>) -> Result<Self> {
        let programs = tempfile::tempdir().context("cannot create a temporary directory")?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        for name in BASE_PROGRAMS.split(' ').chain(["faketime"]) {
            let mut places = std::env::split_paths(&path).map(|dir| dir.join(name));
            if let Some(file) = places.find(|it| it.is_file()) {
                std::os::unix::fs::symlink(file, programs.path().join(name))?;
            }
        }
        let has_faketime = programs.path().join("faketime").exists();
        ensure!(
            has_faketime || clock.is_none(),
            "install faketime to change the tests' clock"
        );
        let unfit = StatVfsMountFlags::NOEXEC | StatVfsMountFlags::RDONLY;
        let fits = statvfs(MEMORY)
            .is_ok_and(|it| it.f_bavail * it.f_frsize >= ROOM && !it.f_flag.intersects(unfit));
        Ok(Self {
            programs,
            clock,
            is_in_memory: fits && std::env::var_os("TMPDIR").is_none(),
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
        // Every node would read the system's CAs a second time from this directory.
        test.env_remove("SSL_CERT_DIR");
        if self.is_in_memory {
            test.env("TMPDIR", MEMORY);
        }
        if is_plain {
            test.env("PATH", self.programs.path());
            test.env("QUORATE_TEST_PLAIN", "1")
                .env_remove("QUORATE_TOOLS_DIR");
        }
        test
    }
}
