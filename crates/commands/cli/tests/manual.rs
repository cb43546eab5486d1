//! Runs the commands in the manual, and compares their output with what the manual shows.

use quorate_testkit::servers::{use_usual_umask, usual_command};

fn is_true(pages: &[&str]) {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
    use_usual_umask();
    let mut session = usual_command(format!("{root}/tools/session"));
    session
        .arg(env!("CARGO_BIN_EXE_quorate"))
        .args(pages)
        .current_dir(root);
    let ended = session.output().expect("it runs");
    let said = [ended.stdout, ended.stderr].concat();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&said));
}

#[test]
#[ignore = "needs Python"]
fn the_playground() {
    is_true(&["docs/start/playground.md"]);
}

#[test]
#[ignore = "needs Python"]
fn payments_on_the_ledger() {
    is_true(&["docs/chains/ledger.md"]);
}

#[test]
#[ignore = "needs Python"]
fn five_changes_of_the_rules() {
    is_true(&[
        "docs/operate/by-hand.md",
        "docs/operate/rules.md",
        "crates/commands/cli/tests/rules.md",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn a_gateway_with_curl_and_behind_nginx() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/tools");
    let tools = std::env::var("QUORATE_TOOLS_DIR").unwrap_or(root.into());
    let own = std::path::Path::new(env!("CARGO_BIN_EXE_quorate")).with_file_name("");
    let others = std::env::var("PATH").expect("a PATH");
    let path = format!("PATH={}:{tools}/bin:{others}", own.display());
    is_true(&[
        &path,
        "docs/operate/by-hand.md",
        "docs/build/http.md",
        "docs/operate/proxy.md",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn the_simulator() {
    is_true(&["docs/design/simulator.md"]);
}

#[test]
#[ignore = "make test-all"]
fn pbft_by_itself_and_under_a_cluster() {
    is_true(&[
        "docs/operate/by-hand.md",
        "docs/design/pbft.md",
        "docs/operate/stores.md",
        "docs/operate/keys.md",
        "crates/commands/cli/tests/hybrid.md",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn five_changes_of_the_rules_with_pbft() {
    is_true(&[
        "QUORATE_STORAGE_COORDINATOR=pbft",
        "docs/operate/by-hand.md",
        "docs/operate/rules.md",
        "crates/commands/cli/tests/rules.md",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn members_that_missed_a_pbft_handover_catch_up_from_one_peer() {
    is_true(&[
        "QUORATE_STORAGE_COORDINATOR=pbft",
        "docs/operate/by-hand.md",
        "crates/commands/cli/tests/late_members.md",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn audit_backup_and_certificates() {
    is_true(&[
        "docs/operate/by-hand.md",
        "docs/operate/audit.md",
        "docs/recover/data.md",
        "docs/operate/certificates.md",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn a_payment_on_ethereum() {
    is_true(&["docs/chains/ethereum.md"]);
}
