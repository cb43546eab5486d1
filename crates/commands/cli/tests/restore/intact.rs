//! Tests that a backup is intact only if a node can start from it, and that a running node notices
//! the damage to its key files.

use serde_json::Value;

use super::{cluster, commands, is_refused, shell};
use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::{Home, until};

/// Makes the first backup, and returns the command without its path.
fn first_backup(me: &Trustee) -> String {
    shell(
        me,
        "age-keygen -o backup.key; age-keygen -y backup.key > public",
    );
    let backup = format!(
        "backup -c {CONFIG} --include founder --encrypt-to {}",
        me.read("public")
    );
    me.run(&format!("{backup} good.age"));
    me.run("restore good.age --identity backup.key --dry-run");
    backup
}

/// Checks that the backup fails, is saved under another name, and does not count.
#[track_caller]
fn is_not_intact(me: &Trustee, backup: &str, why: &str) {
    let record = me.read("own/data/last-backup");
    shell(me, "rm -f bad.incomplete");
    is_refused(me, &format!("{backup} bad"), why);
    is_refused(
        me,
        "restore bad.incomplete --identity backup.key --dry-run",
        why,
    );
    shell(
        me,
        "test ! -e bad; age -d -i backup.key bad.incomplete | tar -t | grep me-node.key",
    );
    assert_eq!(me.read("own/data/last-backup"), record);
}

/// Rewrites `bad.incomplete` as `old.age`, with the manifest of a release that checked nothing.
fn as_of_earlier_release(me: &Trustee) {
    shell(
        me,
        "mkdir old; age -d -i backup.key bad.incomplete | tar -x -C old",
    );
    let mut manifest: Value = serde_json::from_str(&me.read("old/backup.json")).unwrap();
    for field in ["named", "verdict"] {
        manifest.as_object_mut().unwrap().remove(field).unwrap();
    }
    me.write("old/backup.json", &manifest.to_string());
    shell(
        me,
        "cd old; tar -c backup.json *.db $(find files -type f) | age -R ../public -o ../old.age",
    );
}

#[test]
#[ignore = "needs age"]
fn a_damaged_key_fails_the_backup_and_the_running_node_reports_it() {
    let me = &Trustee::new("me");
    let nobody = quorate_testkit::servers::free_port();
    me.run("setup invite --cluster club --trustees me -t 1 --chain-id 1 --rpc-url none");
    me.join(me, &format!("--rpc-url http://127.0.0.1:{nobody}"));
    finish(std::slice::from_ref(me));
    let node = me.start();
    let wallet = me.home.path().join("own/data/gas-wallet.address");
    until("the first check", || wallet.exists().then_some(()));
    let backup = &first_backup(me);
    assert!(!me.get("/ready").contains("key_file_changed"));

    let other_key = "printf '%064d' 7 >";
    for (damage, file, why) in [
        (":>", "own/me-chain.key", "is empty"),
        ("rm", "own/me-chain.key", "cannot read"),
        ("chmod 644", "own/me-chain.key", "open to other users"),
        (other_key, "own/me-gas.key", "last started with"),
        (
            "cp own/me-node.key",
            "own/me-vote.key",
            "is not the vote key",
        ),
        ("echo >", "own/me-node.key", "the node key"),
        ("cp founder/ca.key", "own/me.key", "me.key is not the key"),
        (
            ":>",
            "own/me-clients-ca.key",
            "clients-ca.key is not the key",
        ),
        (":>", "founder/ca.key", "founder/ca.key is not the key"),
        ("echo >", "own/ca.crt", "not a valid TLS certificate"),
        ("echo >", "own/me-clients-ca.crl", "revocation list"),
        ("echo >", "own/cluster.rules", "neither a genesis"),
        ("rm", "own/rpc.urls", "rpc.urls"),
        (other_key, "own/me-chain.key", "is not the chain key"),
    ] {
        shell(me, &format!("cp -p {file} kept; {damage} {file}"));
        is_not_intact(me, backup, why);
        shell(me, &format!("mv kept {file}"));
    }
    as_of_earlier_release(me);
    is_refused(
        me,
        "restore old.age --identity backup.key --dry-run",
        "is not the chain key",
    );

    shell(
        me,
        &format!(
            "cp -p own/me-*.key .; {other_key} own/me-chain.key; {other_key} own/me-gas.key; :> own/me-vote.key; rm own/me-node.key"
        ),
    );
    let until_changed = |count| {
        until("the metric", || {
            (me.metric("quorate_key_files_changed") == Some(count)).then_some(())
        })
    };
    until_changed(4.0);
    me.until_ready_says("me-chain.key now holds another key");
    me.until("doctor", "Restore a key file");
    me.until("info --json", "QuorateKeyFileChanged");
    is_refused(me, &format!("{backup} bad"), "bad.2.incomplete");
    is_refused(me, &format!("{backup} good.age"), "already exists");
    // A backup without keys is not at fault for them, but it does not count either.
    let record = me.read("own/data/last-backup");
    me.run(&format!("backup -c {CONFIG} keyless"));
    assert_eq!(me.read("own/data/last-backup"), record);

    let safe = Home::new();
    std::fs::copy(
        me.home.path().join("good.age"),
        safe.path().join("monday.age"),
    )
    .unwrap();
    let own = me.home.path().canonicalize().unwrap().join("own/me-");
    let steps = commands("docs/operate/backups.md", "Restore a key file", &safe).join("\n");
    shell(me, &steps.replace("own/alice-", own.to_str().unwrap()));
    // Another spelling of the same key does not count as damage.
    shell(
        me,
        "echo >> me-gas.key; mv me-gas.key me-vote.key me-node.key own",
    );
    until_changed(0.0);
    me.run(&format!("{backup} again.age"));

    // The newer data of a failed backup can be restored, with or without a good key at hand.
    drop(node);
    shell(me, "rm -r own/data");
    me.run("restore bad.incomplete --identity backup.key");
    shell(me, "rm -r own");
    is_refused(
        me,
        "restore bad.incomplete --identity backup.key",
        "were restored, but",
    );
    shell(
        me,
        "test -s own/data/journal.db; test ! -e own/data/last-backup",
    );
}

#[test]
#[ignore = "needs age"]
fn damaged_data_fails_the_backup_and_a_pending_enrolment_does_not() {
    let [me] = &cluster(["me"]);
    let node = me.start();
    me.until_ready();
    me.run("vote one --value 1 --wait confirmed");
    let backup = &first_backup(me);
    drop(node);
    shell(me, "cp -Rp own whole");
    let repair = || shell(me, "rm -r own; cp -Rp whole own");
    for (damage, why) in [
        ("DELETE FROM segment WHERE number = 2", "does not follow"),
        (
            "UPDATE segment SET segment = x'ff' WHERE number = 1",
            "segment",
        ),
        ("UPDATE owner SET node_id = 'other'", "belongs to other"),
        ("DROP TABLE approval", "cannot read the saved data"),
    ] {
        let journal = rusqlite::Connection::open(me.home.path().join("own/data/journal.db"));
        journal.unwrap().execute_batch(damage).unwrap();
        is_not_intact(me, backup, why);
        is_refused(me, &format!("backup -c {CONFIG} keyless"), why);
        repair();
    }
    for (damage, why) in [
        (":> own/config.toml", "node_id"),
        ("rm own/data/journal.db*", "does not exist"),
        (
            "rm own/data/log.db*; seq 999 > own/data/log.db",
            "not a database",
        ),
    ] {
        shell(me, damage);
        is_not_intact(me, backup, why);
        repair();
    }
    // The journal was saved although `log.db` could not be.
    shell(me, "rm -r own/data");
    is_refused(
        me,
        "restore bad.incomplete --identity backup.key",
        "were restored, but",
    );
    let node = me.start();
    me.until("status one", "CONFIRMED");
    drop(node);
    repair();

    me.run("certs request --cluster club --node-id me --dir new");
    shell(me, "cp new/me-vote.key new/me-node.key own");
    is_not_intact(me, backup, "is not the node key");
    shell(me, "cp new/me.member own; echo mistake > own/policy.toml");
    me.run(&format!("{backup} pending.age"));
    let warnings =
        me.run("restore pending.age --identity backup.key --dry-run")["warnings"].to_string();
    assert!(
        warnings.contains("pending enrolment") && warnings.contains("policy.toml"),
        "{warnings}"
    );
}
