//! Tests the operator's answers to `quorate setup accept` and `quorate setup configure`, given as
//! flags. `year/pilot.rs` follows the manual with them.

use crate::common::trustee::Trustee;
use crate::common::{has, text};
use crate::restore::shell;

/// A trustee that has yet to accept its cluster, and the cluster's fingerprint.
fn invited() -> (Trustee, String) {
    let me = Trustee::new("me");
    me.run(
        "setup invite --cluster club --trustees me --threshold 1 --on coins=bitcoin:regtest --rpc-url coins=none --first-block 1 --yes",
    );
    me.join(&me, "--rpc-url http://127.0.0.1:1");
    let fingerprint = text(&me.run("setup finish me.enrolment")["fingerprint"]).to_owned();
    shell(
        &me,
        "age-keygen -o backup.key; age-keygen -y backup.key > backup.pub",
    );
    (me, fingerprint)
}

#[test]
#[ignore = "needs age"]
fn a_dry_run_writes_nothing_and_a_later_answer_replaces_only_an_earlier_one() {
    let (me, fingerprint) = invited();
    let key = me.read("backup.pub");
    let before = me.read("own/config.toml");
    me.run(&format!(
        "setup accept club.cluster --fingerprint {fingerprint} --dry-run --daily-limit 0.001BTC --person ann --backup-key {key} --backup-dir vault"
    ));
    assert_eq!(me.read("own/config.toml"), before);
    me.run(&format!(
        "setup accept club.cluster --fingerprint {fingerprint} --pages-url https://a.example/ --pages-cert own/clients/client.crt --pages-key own/clients/client.key --notify-url https://a.example/hook"
    ));
    has(&me.read("own/config.toml"), &["https://a.example/"]);

    // Other line endings are no edit.
    let policy = "own/data/policy.toml";
    me.write(policy, &me.read(policy).replace('\n', "\r\n"));
    me.run("setup configure --dir own --daily-limit 0.002BTC --notify-url https://b.example/hook");
    me.run(
        "setup configure --pages-url https://b.example/ --pages-cert own/me.crt --pages-key own/me.key",
    );
    has(&me.read(policy), &["0.002 BTC"]);
    has(&me.read("own/config.toml"), &["https://b.example/"]);
    assert_eq!(me.read("own/notify-url"), "https://b.example/hook\n");
    let ambiguous = me.try_run("setup configure --daily-limit 1,000BTC");
    has(&ambiguous.expect(2).stderr, &["its comma may separate"]);
}

#[test]
#[ignore = "needs age"]
fn scheduled_backups_go_into_a_usable_directory_and_can_be_restored() {
    let (me, fingerprint) = invited();
    me.run(&format!(
        "setup accept club.cluster --fingerprint {fingerprint}"
    ));
    let schedule = format!("setup configure --backup-key {}", me.read("backup.pub"));
    for (dir, why) in [
        ("backup.pub/daily", "is not a directory"),
        ("~/daily", "whole path"),
        ("own/data/daily", "lost with the data"),
    ] {
        let refused = me.try_run(&format!("{schedule} --backup-dir {dir}"));
        has(&refused.expect(2).stderr, &[why]);
    }
    me.run(&format!("{schedule} --backup-dir vault"));

    let _node = me.start();
    me.until("info", "club");
    me.run("backup --scheduled --config own/config.toml");
    let mut made = std::fs::read_dir(me.home.path().join("vault")).unwrap();
    let backup = made.next().expect("a backup").unwrap().path();
    let backup = backup.display();
    let checked = me.run(&format!("restore {backup} --identity backup.key --dry-run"));
    assert_eq!(checked["node_id"], "me");

    for (schedule, why) in [
        ("[backup]\ndir = ''", "does not set"),
        ("[backup", "line 1"),
    ] {
        me.write("own/backup.toml", schedule);
        let refused = me.try_run("backup --scheduled --config own/config.toml");
        has(&refused.expect(2).stderr, &[why]);
    }
}
