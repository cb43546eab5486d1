//! A small file system that a test can really fill. It is mounted in a namespace of the test's own,
//! so it needs no root and vanishes with the test.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_testkit::servers::usual_command;

use super::Run;

/// Is set for a test that has its own mounts.
const INSIDE: &str = "TEST_HAS_OWN_MOUNTS";

pub(crate) fn can_mount() -> bool {
    std::env::var_os(INSIDE).is_some()
}

fn unshare() -> Command {
    let mut command = usual_command("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.arg("--mount");
    command
}

/// Runs the whole body of the current test in a process with its own mounts. If the system forbids
/// that, as many containers do, the body runs here, and [`can_mount`] says so.
pub(crate) fn with_own_mounts(body: impl FnOnce()) {
    let is_allowed = || {
        let trial = unshare()
            .args(["mount", "-t", "tmpfs", "trial"])
            .arg(std::env::temp_dir())
            .output();
        trial.is_ok_and(|output| output.status.success())
    };
    if can_mount() || !is_allowed() {
        return body();
    }
    let thread = std::thread::current();
    let name = thread.name().filter(|name| name.contains("::"));
    let status = unshare()
        .arg(std::env::current_exe().expect("the tests' program"))
        .args(["--include-ignored", "--nocapture", "--exact"])
        .arg(name.expect("the test's name"))
        .env(INSIDE, "1")
        .status();
    assert!(status.expect("unshare runs").success());
}

pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Moves the contents of a directory, which nobody may be using, to a disk of their own.
    pub(crate) fn under(dir: &Path) -> Self {
        assert!(
            can_mount(),
            "a full disk needs `unshare --map-root-user --mount`"
        );
        // The shell stays in the directory that the new disk hides.
        let script = r#"mount -t tmpfs -o size=128m small "$0" && cp -a . "$0""#;
        let output = usual_command("sh")
            .args(["-c", script])
            .arg(dir)
            .current_dir(dir)
            .output();
        Run::of(output.expect("a shell")).expect(0);
        Self(dir.to_owned())
    }

    /// Takes every byte that is free.
    pub(crate) fn fill(&self) {
        let filler = File::options()
            .create(true)
            .append(true)
            .open(self.0.join("filler"));
        let filled = io::copy(&mut io::repeat(0), &mut filler.expect("a file"));
        assert_eq!(
            filled.map_err(|error| error.kind()),
            Err(ErrorKind::StorageFull)
        );
    }

    pub(crate) fn free(&self) {
        fs::remove_file(self.0.join("filler")).expect("a full disk");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = usual_command("umount").arg("--lazy").arg(&self.0).status();
    }
}
