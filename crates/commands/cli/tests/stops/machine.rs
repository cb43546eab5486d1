//! Gives a trustee's nodes a wall clock and a firewall of their own, which can change while they run.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::process::Command;

use quorate_testkit::servers::usual_command;
use tempfile::TempDir;

use crate::common::Run;

/// The library of `machine.c`, and the file that controls it.
pub(super) struct Machine {
    dir: TempDir,
    state: File,
}

impl Machine {
    pub(super) fn new() -> Self {
        // The usual directory for temporary files may not allow programs.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        std::fs::write(dir.path().join("machine.c"), include_str!("machine.c")).expect("a file");
        let mut compiler = usual_command("cc");
        compiler.args("-Wall -shared -fPIC machine.c -o machine.so -ldl".split(' '));
        Run::of(compiler.current_dir(&dir).output().expect("a C compiler")).expect(0);
        let state = File::create(dir.path().join("state")).expect("a file");
        state.set_len(4096).expect("a page of zeros");
        Self { dir, state }
    }

    /// Lets a command run on this machine.
    pub(super) fn host(&self, command: &mut Command) {
        command.env("LD_PRELOAD", self.dir.path().join("machine.so"));
        command.env("MACHINE_STATE", self.dir.path().join("state"));
    }

    pub(super) fn set_clock(&self, seconds_ahead: i64) {
        let bytes = seconds_ahead.to_ne_bytes();
        self.state.write_all_at(&bytes, 0).expect("the state");
    }

    /// Breaks all present and future connections from this machine to exactly these ports.
    pub(super) fn cut(&self, ports: &[u16]) {
        let bytes = Vec::from_iter(ports.iter().chain(&[0]).flat_map(|port| port.to_ne_bytes()));
        self.state.write_all_at(&bytes, 8).expect("the state");
    }
}
