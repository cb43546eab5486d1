//! Tests that a command finishes its work and returns the right exit code, even when its output
//! cannot be written.

use std::fs::{self, File};
use std::os::unix::fs::{FileTypeExt as _, symlink};
use std::process::{Command, Stdio};

use crate::common::{Dev, Home};

const ONE: [&str; 6] = ["--nodes", "1", "--threshold", "1", "--chain", "anvil"];
const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

/// A pipe whose reader has gone away.
fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

/// A socket on which every write fails, as it does on a full disk.
fn broken() -> Stdio {
    let socket = std::os::unix::net::UnixDatagram::unbound().expect("a socket");
    std::os::fd::OwnedFd::from(socket).into()
}

#[test]
#[ignore = "needs anvil"]
fn output_that_cannot_be_written_stops_no_work_and_hides_no_failure() {
    let home = Home::new();
    let _dev = Dev::start(&home, &ONE);
    let code = |args: &[&str], stdout: Stdio| {
        let ended = home.command().args(args).stdout(stdout).output();
        ended.expect("the binary runs").status.code()
    };
    for (tx_id, stdout, expected) in [("piped", closed_pipe(), 0), ("full", broken(), 1)] {
        let vote = ["vote", tx_id, "--call", PAYEE, "--amount", "1gwei", "--yes"];
        assert_eq!(code(&vote, stdout), Some(expected), "{tx_id}");
        home.run(&["status", tx_id]).expect(0);
    }
    // A wallet that is enough for no payment is a failure, whoever reads about it.
    home.run(&["keygen", "--kind", "ethereum", "-o", "empty.key"])
        .expect(0);
    let mut check = home.command();
    check.args(["chain", "check", "--config", "cluster/node1/config.toml"]);
    let check = check
        .env("QUORATE_CHAIN_WALLET_KEY_PATH", "empty.key")
        .stdout(closed_pipe());
    assert_eq!(check.output().expect("it runs").status.code(), Some(1));
    // Commands that never end by themselves end with their reader.
    assert_eq!(code(&["watch", "piped"], closed_pipe()), Some(0));
    assert_eq!(code(&["monitor"], closed_pipe()), Some(0));

    // A script can ask for an exit code that says whether the payment was made.
    let pay = |tx_id, amount| {
        home.run(&[
            "vote",
            tx_id,
            "--call",
            PAYEE,
            "--amount",
            amount,
            "--yes",
            "--require-confirmed",
        ])
    };
    pay("rent", "1ether").expect(0);
    assert!(
        pay("too-much", "999999ether")
            .expect(1)
            .stderr
            .contains("FAILED")
    );

    // A proof goes through a link, into a pipe, or to standard output, and replaces none of them.
    let at = |name: &str| home.path().join(name);
    let save = |to: &str| {
        home.command()
            .args(["certificate", "rent", "-o", to])
            .output()
            .expect("it runs")
    };
    symlink("real.proof", at("link.proof")).expect("a link");
    assert!(save("link.proof").status.success());
    assert!(
        fs::symlink_metadata(at("link.proof"))
            .expect("a link")
            .is_symlink()
    );
    let proof = fs::read(at("real.proof")).expect("a proof");
    assert_eq!(save("-").stdout, proof);
    assert!(!at("-").exists());
    assert!(
        Command::new("mkfifo")
            .arg(at("pipe"))
            .status()
            .expect("mkfifo")
            .success()
    );
    let pipe = at("pipe");
    let reader = std::thread::spawn(move || {
        let mut read = Vec::new();
        std::io::copy(&mut File::open(pipe).expect("a pipe"), &mut read).expect("its bytes");
        read
    });
    assert!(save("pipe").status.success());
    assert!(
        fs::metadata(at("pipe"))
            .expect("a pipe")
            .file_type()
            .is_fifo()
    );
    assert_eq!(reader.join().expect("a reader"), proof);
}

#[test]
fn a_dumb_terminal_gets_no_colours() {
    let home = Home::new();
    // `script` gives a command a terminal.
    let line = format!("{} status first", env!("CARGO_BIN_EXE_quorate"));
    for (terminal, has_colours) in [("xterm", true), ("dumb", false)] {
        let mut script = home.command_of("script");
        script
            .args(["-qec", &line, "typescript"])
            .env("TERM", terminal);
        let shown = script
            .env_remove("NO_COLOR")
            .output()
            .expect("script runs")
            .stdout;
        let shown = String::from_utf8_lossy(&shown);
        assert!(shown.contains("error"), "{shown}");
        assert_eq!(shown.contains('\u{1b}'), has_colours, "{terminal}: {shown}");
    }
}
