//! Tests `quorate backup` and `quorate restore`. The encrypted backups need the program `age`.

mod intact;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::{Home, Running, until};

const CONFIRM: &str = "resume --config own/config.toml --revocations-checked --policy-checked";

const POLICY: &str = r#"
[callback.books]
url = "http://SERVICE"
secret_path = "../callback-secret"

[[rule]]
name = "small numbers"
kind = "number"
up_to = 100
result = "allow"
"#;

/// A cluster in which every trustee must vote, and whose quarantine is short.
fn cluster<const N: usize>(names: [&'static str; N]) -> [Trustee; N] {
    let all = names.map(Trustee::new);
    all[0].run(&format!(
        "setup invite --cluster club --trustees {} --threshold {N} --chain-id none \
         --vote-timeout-ms 8000 --clock-skew-ms 2000",
        names.join(",")
    ));
    for it in &all {
        it.join(&all[0], "--policy own/policy.toml");
    }
    finish(&all);
    all
}

/// The mode and the bytes of every file below a directory.
fn tree(dir: &Path) -> BTreeMap<PathBuf, (u32, Vec<u8>)> {
    let mut all = BTreeMap::new();
    for path in dir.read_dir().unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            all.extend(tree(&path));
        } else if let (Ok(facts), Ok(bytes)) = (path.metadata(), fs::read(&path)) {
            all.insert(path, (facts.mode(), bytes));
        }
    }
    all
}

#[track_caller]
pub(crate) fn shell(trustee: &Trustee, line: &str) {
    let line = format!(
        "quorate() {{ '{}' \"$@\"; }}; {line}",
        env!("CARGO_BIN_EXE_quorate")
    );
    until(&line, || {
        let ended = trustee
            .home
            .command_of("sh")
            .args(["-ec", &line])
            .output()
            .unwrap();
        let said = String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap();
        // The page says to repeat this one until it passes, and 3 means "not now".
        let may_repeat = line.ends_with("quorate doctor") || ended.status.code() == Some(3);
        assert!(ended.status.success() || may_repeat, "{line}\n{said}");
        ended.status.success().then_some(())
    });
}

/// The commands in one section of a page of the manual.
fn commands(page: &str, heading: &str, safe: &Home) -> Vec<String> {
    let page = fs::read_to_string(format!("../../../{page}")).unwrap();
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).unwrap();
    let section = rest.split("\n#").next().unwrap();
    let section = section
        .replace("/etc/quorate", "own")
        .replace("/backups", safe.path().to_str().unwrap());
    let blocks = section.split("```sh\n").skip(1);
    let lines = blocks.flat_map(|it| it.split("```").next().unwrap().trim().lines());
    lines.map(|it| it.trim().to_owned()).collect()
}

#[track_caller]
fn is_refused(trustee: &Trustee, words: &str, why: &str) {
    let run = trustee.try_run(words);
    let said = run.stdout + &run.stderr;
    assert!(run.code != 0 && said.contains(why), "{words}: {said}");
}

fn decide(all: &[Trustee], id: &str) {
    // A new cluster takes requests only when all its nodes have started.
    until("the request", || {
        (all[0].try_run(&format!("request {id} --value 7")).code == 0).then_some(())
    });
    for it in all {
        it.until("inbox", id);
        it.run(&format!("approve {id} --yes"));
    }
    all[0].until(&format!("status {id}"), "CONFIRMED");
}

fn add_files(trustee: &Trustee) {
    let nobody = format!("127.0.0.1:{}", quorate_testkit::servers::free_port());
    trustee.write("own/policy.toml", &POLICY.replace("SERVICE", &nobody));
    shell(
        trustee,
        "umask 077; mkdir -p own/data
         echo whsec_S3CRETS3CRETS3CRETS3CRETS3CRETS3 > callback-secret
         echo TOKEN=S3CRET > own/environment; echo S3CRET > own/data/notes
         echo '[payees]' > own/data/address-book.toml; echo 17 > own/data/watcher-old.cursor
         echo S3CRET > own/data/notify.secret; chmod 644 own/data/notify.secret",
    );
}

#[test]
#[ignore = "make test-all"]
fn a_trustee_that_has_lost_everything_follows_the_page() {
    let (all, safe) = (cluster(["alice", "bob", "carol", "dave"]), Home::new());
    let dave = &all[3];
    add_files(dave);
    dave.run("certs issue --node-id dave --name ann --dir own");
    let mut before = tree(dave.home.path());
    let mut nodes: Vec<Running> = all.iter().map(Trustee::start).collect();
    decide(&all, "first");
    for line in commands("docs/operate/backups.md", "Back up", &safe) {
        shell(dave, &line);
    }
    let key = dave.read("backup.key");
    decide(&all, "second");

    nodes.pop();
    fs::remove_dir_all(dave.home.path()).unwrap();
    fs::create_dir(dave.home.path()).unwrap();
    dave.write("backup.key", &key);
    for line in commands(
        "docs/recover/data.md",
        "Restore a node that lost its disk",
        &safe,
    ) {
        if line.starts_with("apt install") {
            continue;
        }
        if line == "systemctl enable --now quorate.target" {
            nodes.push(dave.start());
            dave.until("info", "signing_stopped");
            is_refused(dave, "resume", "restored from a backup");
            is_refused(
                dave,
                &CONFIRM.replace("--policy-checked", ""),
                "--policy-checked",
            );
            is_refused(
                dave,
                &CONFIRM.replace("--revocations-checked", ""),
                "--revocations-checked",
            );
            assert!(
                dave.run("policy explain")
                    .to_string()
                    .contains("quorate restore")
            );
        } else {
            shell(dave, &line);
        }
    }
    let after = tree(dave.home.path());
    let mail = ["invitation", "enrolment", "cluster", "issued"];
    before.retain(|path, _| !mail.iter().any(|it| path.extension() == Some(it.as_ref())));
    // A backup must not bring back the record of the first start.
    let record = dave.home.path().join("own/data/pbft/first-start");
    assert_ne!(before.remove(&record).as_ref(), after.get(&record));
    for (path, file) in &before {
        assert!(after.get(path) == Some(file), "{}", path.display());
    }
    decide(&all, "third");
    // The CA may have renewed Ann's certificate after the backup.
    let revoked = dave.run("certs revoke own/ann.crt --dir own");
    assert!(revoked["warnings"].to_string().contains("may have other"));
}

#[test]
#[ignore = "make test-all"]
fn a_trustee_is_restored_into_another_directory_and_remembers_a_revocation() {
    let all = cluster(["me", "bob", "carol", "dave"]);
    let me = &all[0];
    let _others = Vec::from_iter(all[1..].iter().map(Trustee::start));
    add_files(me);
    me.run("certs issue --node-id me --name ann --dir own");
    let older_list = me.read("own/me-clients-ca.crl");
    let revoked = me.try_run("certs revoke own/ann.crt --dir own").expect(0);
    assert!(
        revoked.stdout.contains("within a second"),
        "{}",
        revoked.stdout
    );
    let node = me.start();
    decide(&all, "first");
    me.write("own/me-clients-ca.crl", &older_list);
    me.until_ready_says("revocations_lost");
    shell(
        me,
        "age-keygen -o key; quorate backup sealed -c own/config.toml --include founder --encrypt-to $(age-keygen -y key)",
    );
    drop(node);

    let beside_the_old = "restore sealed --identity key --dir second";
    is_refused(me, beside_the_old, "two nodes could run with the same keys");
    shell(me, "rm -r own founder callback-secret");
    me.run("restore sealed --identity key --dir moved/home");
    let config = "moved/home/config.toml";
    let home = me.home.path().display();
    for (file, bytes) in tree(me.home.path()) {
        let text = String::from_utf8_lossy(&bytes.1);
        let is_setting = file
            .extension()
            .is_some_and(|ending| ending == "toml" || ending == "txt");
        assert!(
            !is_setting || !text.contains(&format!("{home}/own")),
            "{}: {text}",
            file.display()
        );
    }
    let _node = me.spawn(&mut me.home.command(), config, &[]);
    me.until("info", "signing_stopped");
    me.until_ready_says("revocations_lost");
    let as_ann =
        me.try_run("rules show --cert moved/home/ann.crt --key moved/home/ann.key --timeout 5");
    assert!(as_ann.stderr.contains("revoked"), "{}", as_ann.stderr);
    me.run(&CONFIRM.replace(CONFIG, config));
    me.until_ready();
    decide(&all, "second");

    let founder = me.read("moved/home/founder.txt");
    is_refused(me, "setup finish --renew --dir moved/home", founder.trim());
    let said = me
        .try_run(&format!("certs revoke moved/home/me.crt --dir {founder}"))
        .expect(0);
    assert!(
        said.stdout.contains("quorate setup finish --founder-dir"),
        "{}",
        said.stdout
    );
}

#[test]
#[ignore = "needs age"]
fn no_secret_is_in_the_clear_and_no_bad_restore_changes_anything() {
    let ([me], [other]) = (&cluster(["me"]), &cluster(["other"]));
    add_files(me);
    let (node, home) = (me.start(), me.home.path());
    me.run("pause --reason theft");
    let plain = me
        .home
        .run(&["backup", "plain", "--config", CONFIG, "--json"])
        .expect(0)
        .json();
    for (field, names) in [
        (
            "files",
            &[
                "config.toml",
                "policy.toml",
                "address-book",
                "old.cursor",
                "operator.crt",
                ".crl",
            ][..],
        ),
        (
            "left_out",
            &[
                "me-vote.key",
                "operator.key",
                "callback-secret",
                "environment",
                "notes",
                "notify.secret",
                "audit.db",
            ],
        ),
    ] {
        assert!(
            names.iter().all(|it| plain[field].to_string().contains(it)),
            "{plain}"
        );
    }
    shell(
        me,
        "age-keygen -o right; age-keygen -o wrong; age-keygen -y right > public",
    );
    let public = me.read("public");
    me.home
        .run(&[
            "backup",
            "sealed",
            "-c",
            CONFIG,
            "--encrypt-to",
            &format!(" {public}"),
            "--include",
            "founder",
        ])
        .expect(0);
    shell(me, "age -d -i right sealed | tar -t | grep founder/ca.key");
    let config = me.read(CONFIG);
    me.write(
        CONFIG,
        &config.replace(
            "[storage]",
            "[storage]\npostgres_url = 'postgresql://u:S3CRET@localhost/d'",
        ),
    );
    shell(me, "cat own/me.key >> own/clients/client.crt");
    me.run("backup inline -c own/config.toml");
    me.write(CONFIG, &config);
    shell(me, "! grep -rE 'PRIVATE KEY|S3CRET' plain inline sealed");
    is_refused(me, "backup sealed -c own/config.toml", "already exists");
    is_refused(
        me,
        "backup x -c own/config.toml --encrypt-to nobody",
        "recipient",
    );
    let cut = "backup x -c own/config.toml --encrypt-to age1cut";
    is_refused(me, cut, "give --encrypt-to the public key");
    let run = me.try_run("backup x -c own/config.toml --encrypt-to AGE-SECRET-KEY-1S3CRET");
    let said = run.stdout + &run.stderr;
    assert!(
        said.contains("private key") && !said.contains("S3CRET"),
        "{said}"
    );
    assert!(!home.join("x").exists());

    is_refused(me, "restore plain", "already holds");
    me.home
        .run(&["restore", "sealed", "--identity", "right", "--dry-run"])
        .expect(0);
    shell(me, "mv own/data copy");
    is_refused(me, "restore plain", "may still be running");
    drop(node);
    shell(
        me,
        "cp -R plain damaged; echo >> $(find damaged -name policy.toml)
         mkdir old; cp plain/*.db old; head -c $(($(wc -c < sealed) - 1)) sealed > short",
    );
    fs::remove_dir_all(other.home.path().join("own/data")).unwrap();
    let before = tree(home);
    for (words, why) in [
        ("sealed", "--identity"),
        ("sealed --identity wrong", "no identity matched"),
        ("short --identity right", "damaged or incomplete"),
        ("damaged", "policy.toml is damaged"),
        ("old", "--config"),
        ("copy --config own/config.toml", "plain file copy"),
        (
            &format!("old --config {}", other.home.path().join(CONFIG).display()),
            "belongs to me",
        ),
    ] {
        is_refused(me, &format!("restore {words}"), why);
        assert!(tree(home) == before, "{words}");
    }
    me.write(CONFIG, &other.read(CONFIG));
    is_refused(me, "restore plain", "another trustee");
    me.write(CONFIG, &config);

    // What has survived is newer than the backup.
    let stricter = me.read("own/policy.toml").replace("= 100", "= 10");
    me.write("own/policy.toml", &stricter);
    let restored = me.run("restore plain");
    assert!(restored["kept"].to_string().contains("policy.toml"));
    assert_eq!(restored["earlier_pause"], "client (theft)");
    assert_eq!(me.read("own/policy.toml"), stricter);

    me.write(CONFIG, &config.replace("own/data", "moved"));
    shell(me, "mkdir -m 700 moved; ln -s nowhere moved/log.db");
    is_refused(
        me,
        "restore plain --config own/config.toml",
        "move any journal.db and log.db",
    );
    shell(me, "rm moved/journal.db moved/log.db");
    me.run("restore plain --config own/config.toml");
    assert_eq!(me.read("moved/watcher-old.cursor"), "17\n");

    // Earlier releases wrote only the two databases.
    shell(me, "rm -r moved");
    me.home
        .run(&["restore", "old", "--config", CONFIG])
        .expect(0);
    let _node = me.start();
    me.until("policy explain", "theft");
    is_refused(me, "resume", "addresses --proposed");
    let resumed = me.home.vote(&[
        "resume",
        "--config",
        CONFIG,
        "--revocations-checked",
        "--policy-checked",
    ]);
    assert!(resumed.stdout.contains("has resumed"));
    assert!(resumed.stderr.contains("theft"), "{}", resumed.stderr);
}

/// Runs the check of the payees and the `resume` that a restore has printed.
fn confirm(trustee: &Trustee, printed: &str) -> String {
    let (_, check) = printed.split_once("Check `quorate ").unwrap();
    trustee.run(check.split('`').next().unwrap());
    assert!(printed.contains("repeat each decline or withdrawal"));
    let (_, line) = printed.split_once("Confirm: quorate ").unwrap();
    trustee.run(line).to_string()
}

#[test]
#[ignore = "needs age"]
fn one_backup_restores_all_accounts_or_one() {
    const ADDED: &str = "own/accounts/deeds/config.toml";
    let [me] = &cluster(["me"]);
    let address = format!("127.0.0.1:{}", quorate_testkit::servers::free_port());
    me.run(
        "setup invite --account deeds --chain-id none --vote-timeout-ms 8000 --clock-skew-ms 2000",
    );
    me.run(&format!(
        "setup join club.deeds.invitation --address {address} --listen-addr {address}"
    ));
    let id = me.run("setup finish me.deeds.enrolment")["cluster_id"].take();
    me.run(&format!(
        "setup accept club.deeds.cluster --cluster-id {}",
        id.as_str().unwrap()
    ));
    shell(
        me,
        "age-keygen -o key; age-keygen -y key > public; age -R public -o own/pin.age public",
    );
    let daily = format!(
        "backup --config {CONFIG} --encrypt-to {}",
        me.read("public")
    );
    let first = me.start();
    me.until_ready();
    is_refused(me, &format!("{daily} all.age"), "account deeds");
    // The failed backup has the keys of both accounts, and the first one can be restored from it.
    shell(
        me,
        "age -d -i key all.age.incomplete | tar -t | grep deeds/me-vote.key",
    );
    let check = "restore all.age.incomplete --identity key --dry-run";
    is_refused(me, check, "has no journal");
    me.run(&format!("{check} --account main"));
    let added = me.start_at(ADDED, "none");
    me.run("vote one --value 1 --account deeds --wait confirmed");
    me.run(&format!("backup --config {CONFIG} keyless"));
    shell(
        me,
        "test ! -e own/data/last-backup; echo > own/people.db.old; ln -s own/data/pbft link",
    );

    me.run(&format!("{daily} own/earlier"));
    me.run(&format!("{daily} --all-accounts own/each"));
    me.run(&format!("backup --config {CONFIG} own/plain"));
    me.write(ADDED, &me.read(ADDED).replace("recorded_dir", "# unset"));
    me.run(&format!(
        "{daily} all.age --include link --include own/accounts/claims.db"
    ));
    shell(
        me,
        "age -d -i key all.age | tar -t > list; grep deeds/me-vote.key list; grep pin.age list
         test -s own/accounts/deeds/data/last-backup; mv own/each own/plain .
         ! grep -E 'own/(earlier|each|plain)|/pbft|/link|claims.db|people.db|last-backup' list",
    );
    for backup in ["all.age", "each", "plain"] {
        let check = format!("restore {backup} --identity key --dry-run");
        assert_eq!(me.run(&check)["accounts"][1]["cluster_id"], id);
        assert_eq!(
            me.run(&format!("{check} --config {ADDED}"))["cluster_id"],
            id
        );
        is_refused(me, &format!("{check} --account typo"), "deeds");
    }
    shell(
        me,
        "cd own/accounts/deeds; cp me-vote.key ../../../good; cp ../../me-vote.key .",
    );
    let why = "is not the vote key that the rules name";
    is_refused(me, &format!("{daily} --all-accounts mixed"), why);
    is_refused(me, "restore mixed --identity key --dry-run", why);
    shell(
        me,
        "ls mixed/main.age mixed/deeds.age.incomplete; cp good own/accounts/deeds/me-vote.key",
    );
    shell(me, "rm -r each/main.age plain/accounts");
    is_refused(
        me,
        "restore each --identity key --dry-run",
        "no backup of main",
    );
    is_refused(me, "restore plain --dry-run", "accounts/deeds");

    // A container on Kubernetes has only its own account's configuration.
    shell(me, "mkdir pod; cp own/config.toml pod");
    let alone = me.try_run("backup -c pod/config.toml alone").expect(0);
    assert!(alone.stderr.contains("deeds is not in this backup"));
    let single = me.home.run(&["backup", "single", "--account", "deeds"]);
    assert!(
        single
            .expect(0)
            .stderr
            .contains("main is not in this backup")
    );
    for words in [
        &["config", "check", "--account", "deeds"][..],
        &["chain", "check", "--account", "deeds"],
        &["audit", "verify", "--account", "deeds"],
        &["gc", "--dry-run", "--account", "deeds"],
        &["reconcile", "--dry-run", "--account", "deeds"],
        &[
            "chain",
            "recover",
            "plan",
            "--to",
            "x",
            "--account",
            "deeds",
        ],
        &["chain", "recover", "sign", "x", "--account", "deeds"],
        &["chain", "recover", "send", "x", "--account", "deeds"],
        &["resume", "--account", "deeds"],
    ] {
        let said = me.home.run(words).stderr;
        assert!(
            said.contains("only the account deeds, and not main"),
            "{words:?}: {said}"
        );
    }
    for words in [
        ["chain", "create", "--account", "typo"],
        ["chain", "repair", "--account", "typo"],
    ] {
        assert!(me.home.run(&words).expect(2).stderr.contains("main, deeds"));
    }
    let checked = me
        .home
        .run(&["chain", "check", "-c", CONFIG, "--all-accounts"]);
    assert!(checked.expect(0).stdout.contains("(deeds)"));
    me.until(
        &format!("trace one --config {CONFIG} --account deeds"),
        "CONFIRMED",
    );

    // One account is lost after a revocation, while the other runs.
    me.run("certs issue --node-id me --name ann --dir own");
    me.run("certs revoke own/ann.crt --dir own");
    drop(added);
    shell(
        me,
        "rm -r own/accounts/deeds; mv own/me-clients-ca.crl newer",
    );
    is_refused(me, &format!("{daily} never"), "account deeds");
    is_refused(me, "restore all.age --identity key", "--account");
    let restore = [
        "restore",
        "all.age",
        "--identity",
        "key",
        "--account",
        "deeds",
    ];
    is_refused(me, &restore.join(" "), "me-clients-ca.crl is missing");
    shell(me, "cp newer own/me-clients-ca.crl");
    let printed = me.home.run(&restore).expect(0).stdout;
    assert_eq!(me.read("own/me-clients-ca.crl"), me.read("newer"));
    assert!(me.read(ADDED).contains("recorded_dir"));
    let added = me.start_at(ADDED, "none");
    me.until("policy explain --account deeds", "quorate restore");
    me.run("vote two --value 1 --account main --wait confirmed");
    me.run("resume --account main --revocations-checked --policy-checked");
    is_refused(me, "resume --account deeds", "restored from a backup");
    assert!(confirm(me, &printed).contains("deeds"));

    drop((first, added));
    shell(me, "rm -r own");
    // The release 0.1.0-p9 left out the directory of the claims.
    me.write(
        "keyless/backup.json",
        &me.read("keyless/backup.json")
            .replace("own/accounts\"", "own/unused\""),
    );
    me.run("restore keyless --account main");
    shell(
        me,
        "test -d own/accounts; test ! -e own/data/last-backup; rm -r own",
    );
    let printed = me
        .try_run("restore all.age --identity key")
        .expect(0)
        .stdout;
    let _nodes = (me.start(), me.start_at(ADDED, "none"));
    for name in ["main", "deeds"] {
        me.until(
            &format!("policy explain --account {name}"),
            "quorate restore",
        );
        // A client's pause replaces only the restore's, and still needs the confirmation.
        for reason in ["forged", "harmless"] {
            let said = me.run(&format!("pause --account {name} --reason {reason}"));
            assert_eq!(said["nodes"][0]["answer"]["paused"]["reason"], "forged");
        }
        is_refused(
            me,
            &format!("resume --account {name}"),
            "restored from a backup",
        );
    }
    let unnamed = me.try_run("resume").expect(2).stderr;
    assert!(unnamed.contains("--all-accounts"), "{unnamed}");
    let refused = me.try_run("resume --all-accounts").expect(3).stderr;
    assert!(refused.contains("Fix what they name"), "{refused}");
    confirm(me, &printed);
    let again = me.try_run("resume --all-accounts").expect(0).stdout;
    assert_eq!(again.matches("was not paused").count(), 2);
}
