//! Keeps what a test inherits from its caller away from the programs that the test starts.

use std::ffi::OsStr;
use std::process::Command;
use std::sync::LazyLock;

use rustix::fs::Mode;
use rustix::process::{Signal, umask};

/// Programs read these in lower case and in upper case.
const PROXY_VARIABLES: [&str; 5] = [
    "all_proxy",
    "grpc_proxy",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

/// Whether signals need a reset, and `env` can make it, as GNU's can from version 8.31.
static RESETS_SIGNALS: LazyLock<bool> = LazyLock::new(|| {
    has_disabled_signals()
        && with_default_signals()
            .output()
            .is_ok_and(|output| output.status.success())
});

/// Returns a command that inherits no ignored or blocked signal, locale, time zone or proxy.
pub fn usual_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(&program);
    if *RESETS_SIGNALS {
        command = with_default_signals();
        command.arg(program);
    }
    for name in PROXY_VARIABLES {
        command.env_remove(name).env_remove(name.to_uppercase());
    }
    command.env_remove("LANGUAGE");
    command.env("LC_ALL", "C.UTF-8").env("TZ", "UTC");
    command
}

/// Sets the umask of this process to 022, for a test that depends on the permissions of new files.
pub fn use_usual_umask() {
    umask(Mode::WGRP | Mode::WOTH);
}

/// Rust can reset signals only with unsafe code, and a shell cannot reset those that it inherits.
/// `env` replaces itself with the program, so the process ID stays the same.
fn with_default_signals() -> Command {
    let mut command = Command::new("/usr/bin/env");
    command.arg("--default-signal");
    command
}

/// Whether a child of this thread would ignore or block one of the 31 standard signals.
fn has_disabled_signals() -> bool {
    let status = std::fs::read_to_string("/proc/thread-self/status").unwrap_or_default();
    let mask = |field: &str| {
        let digits = status.lines().find_map(|line| line.strip_prefix(field));
        u64::from_str_radix(digits.unwrap_or_default().trim(), 16).unwrap_or(0)
    };
    // Every Rust program ignores SIGPIPE, and restores it for its children.
    let ignored = mask("SigIgn:") & !(1 << (Signal::PIPE.as_raw() - 1));
    let standard = (1 << 31) - 1;
    (ignored | mask("SigBlk:")) & standard != 0
}
