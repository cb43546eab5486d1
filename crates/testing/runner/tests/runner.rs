//! Runs the runner on a small crate whose tests pass, fail, hang and are ignored.

use std::path::Path;
use std::process::Command;

const SAMPLE: &str = r#"
    #[test] fn a_fails() { panic!("the cause") }
    #[test] fn b_exits_early() { std::process::exit(0) }
    #[test] fn c_passes() {}
    #[test] fn d_forgets_its_need() { e_has_its_program() }
    #[test] #[ignore = "needs cargo"]
    fn e_has_its_program() { std::process::Command::new("cargo").output().unwrap(); }
    #[test] #[ignore = "make nightly"] fn f_is_long() { panic!() }
"#;

/// Asserts whether a run succeeds, and that its output has all these parts.
#[track_caller]
fn check(source: &str, flags: &str, succeeds: bool, parts: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let manifest = "package = { name = 'sample', edition = '2024' }\nlib.path = 'lib.rs'";
    std::fs::write(dir.path().join("Cargo.toml"), manifest).unwrap();
    std::fs::write(dir.path().join("lib.rs"), source).unwrap();
    let toolchain = Path::new(env!("CARGO")).parent().unwrap().display();
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-runner"))
        .args(flags.split(' '))
        .current_dir(&dir)
        .env(
            "PATH",
            format!("{toolchain}:{}", std::env::var("PATH").unwrap()),
        )
        .env_remove("TEST_CLOCK")
        .env_remove("TEST_WRAPPER")
        .env_remove("LD_PRELOAD")
        .env("CARGO_TARGET_DIR", dir.path())
        .output()
        .unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.success(), succeeds, "{said}");
    for part in parts {
        assert!(said.contains(part), "{part:?} is not in {said}");
    }
}

#[test]
fn it_continues_after_failures_and_names_what_it_left_out() {
    let parts = [
        "the cause",
        "  sample::a_fails\n  sample::b_exits_early\n  sample::d_forgets_its_need\n",
        "  cargo (1)",
        "  make nightly (1)",
        "1 passed, 3 failed, 2 skipped",
    ];
    check(SAMPLE, "--jobs 1 sample::", false, &parts);
}

#[test]
fn tests_with_outside_programs_run_on_request() {
    check(
        SAMPLE,
        "--tests outside sample::",
        true,
        &["1 passed, 0 failed, 5 skipped"],
    );
    check(
        SAMPLE,
        "--tests all sample::",
        false,
        &["2 passed, 3 failed, 1 skipped"],
    );
}

#[test]
fn a_run_without_a_test_fails() {
    check(SAMPLE, "c_passes typo", false, &["no test has \"typo\""]);
    check(SAMPLE, "f_is_long", false, &["were left out"]);
    check("not Rust", "sample::", false, &["cargo failed"]);
}

#[test]
fn a_test_that_no_command_would_run_is_refused() {
    let source = "#[test] #[ignore = \"need etcd\"] fn lost() {}";
    check(
        source,
        "sample::",
        false,
        &["no command would run sample::lost"],
    );
}

#[test]
fn a_test_that_hangs_fails() {
    let source = "#[test] fn hangs() { loop { std::thread::park() } }";
    check(
        source,
        "--timeout 1 hangs",
        false,
        &["did not end within", "1 failed"],
    );
}
