//! Tests `quorate status` without an id, and that `doctor` gives one finding for one cause.

use serde_json::{Value, json};

use crate::common::trustee::{CONFIG, Trustee, change_rules, finish};
use crate::common::{Run, has, signal, text, until};

const STATUS: &str = "status --timeout 30";

/// Waits until `doctor` has exactly one problem for each of these texts, and returns its output.
#[track_caller]
fn until_problems(at: &Trustee, flags: &str, wanted: &[&str]) -> Run {
    let mut last = String::new();
    until(&format!("the findings {wanted:?}"), || {
        let run = at.try_run(&format!("doctor {flags}"));
        if run.stdout != last {
            last.clone_from(&run.stdout);
            println!("{}: doctor {flags}\n{last}", at.name);
        }
        let problems = last
            .lines()
            .filter(|it| it.starts_with("bad ") || it.starts_with("warn "));
        (problems.count() == wanted.len() && wanted.iter().all(|it| last.contains(it)))
            .then_some(run)
    })
}

/// Waits until the next step has these words, and runs it in a shell.
#[track_caller]
fn follow(at: &Trustee, flags: &str, words: &str) -> Value {
    let status = until(words, || {
        Some(at.try_run(&format!("{STATUS} --json {flags}")).json())
            .filter(|it| text(&it["next"]["command"]).contains(words))
    });
    println!("{}", at.try_run(&format!("{STATUS} {flags}")).stdout);
    run_in_shell(at, text(&status["next"]["command"]));
    status["accounts"][0].clone()
}

#[track_caller]
fn run_in_shell(at: &Trustee, command: &str) {
    let line = format!(r#"quorate() {{ "$0" "$@"; }}; {command}"#);
    let ended = at
        .home
        .command_of("sh")
        .args(["-c", &line, env!("CARGO_BIN_EXE_quorate")])
        .output();
    Run::of(ended.expect("a shell")).expect(0);
}

#[test]
#[ignore = "make test-all"]
fn each_next_step_works_and_each_cause_is_one_finding() {
    let all = ["alice", "bob", "carol"].map(Trustee::new);
    let [alice, bob, carol] = &all;
    alice.run("setup invite --cluster club --trustees alice,bob,carol --threshold 2 --chain-id none --protocol latest");
    all.iter().for_each(|it| drop(it.join(alice, "")));
    has(&alice.try_run("status").expect(2).stderr, &["setup accept"]);
    finish(&all);
    let config = &format!("--config {CONFIG}");
    alice.try_run("status --save-certificate x").expect(2);
    has(
        &alice.try_run("status").expect(3).stderr,
        &["quorate run --config"],
    );
    let wanted = [
        "no policy",
        "no backup",
        "nothing is listening",
        "bob",
        "carol",
    ];
    until_problems(alice, &format!("{config} --all"), &wanted).expect(1);
    let down = follow(alice, "", "doctor --config");
    assert!(down["waiting"].is_null() && down["unread"]["address"].is_string());

    let first = alice.start();
    alice.until(STATUS, "may be out of date");
    for command in ["inbox", "status rent"] {
        has(&alice.try_run(command).stderr, &["may be out of date"]);
    }
    let pages = crate::common::ui::Ui::start(&alice.home);
    has(&pages.page("/trustees"), &["may be out of date"]);
    until_problems(alice, "", &["no policy", "no backup", "to bob", "to carol"]).expect(1);
    until("advice that does not blame the CA", || {
        let said = alice.try_run("doctor").stdout;
        (said.contains("cannot be reached") && !said.contains("setup accept")).then_some(())
    });
    let [_second, third] = [bob, carol].map(Trustee::start);
    for flags in ["", config] {
        until_problems(alice, flags, &["no policy", "no backup"]).expect(0);
    }
    assert_eq!(follow(alice, "", "age-keygen")["last_backup_ms"], 0);
    let record = alice.read("own/data/last-backup");
    let (_, keys) = record.split_once('\n').unwrap();
    alice.write(
        "own/data/last-backup",
        &format!("2020-01-01T00:00:00Z\n{keys}"),
    );
    until_problems(alice, "", &["no policy", "the last backup is dated"]);
    let key = alice.read("own/backup.pub");
    has(
        text(&alice.run(STATUS)["next"]["command"]),
        &["--include", "/founder "],
    );
    assert!(!text(&alice.run(STATUS)["next"]["command"]).contains("age-keygen"));
    let lacks =
        |flags: &str| alice.run(&format!("backup {config} {flags}"))["left_out"].to_string();
    has(&lacks("saved"), &["the cluster CA"]);
    until_problems(alice, "", &["no policy"]);

    assert!(
        !lacks(&format!("--include founder --encrypt-to {key} all.age")).contains("the cluster CA")
    );

    bob.run("request rent --value 1 --yes");
    let own = follow(alice, "", "inbox");
    assert_eq!(own["unread"], json!({}));
    for command in ["inbox", "status rent"] {
        let said = alice.try_run(command).expect(0).stderr;
        assert!(!said.contains("out of date"), "{said}");
    }
    until("a page without the warning", || {
        (!pages.page("/trustees").contains("may be out of date")).then_some(())
    });
    drop(pages);
    assert_eq!(own["peers"][0], json!({"node_id": "bob", "stream": "up"}));
    alice.run("certs issue --node-id alice --name ann --role approver --dir own -o .");
    let laptop = format!(
        "--endpoint {} --cacert own/ca.crt --cert ann.crt --key ann.key",
        alice.address
    );
    let hers = follow(alice, &laptop, "inbox --endpoint");
    assert_eq!(hers["waiting"]["inbox"], 1);
    has(
        &hers["unread"].to_string(),
        &["peers", "only an operator", "last_backup_ms"],
    );

    // A workstation has the configuration, but neither the node's data nor its required policy.
    let real = alice.read(CONFIG);
    let copy = real.replace("own/data", "own/elsewhere");
    alice.write(
        CONFIG,
        &copy.replace("[node]\n", "[node]\npolicy = \"absent.toml\"\n"),
    );
    has(
        text(&follow(alice, "", "inbox")["unread"]["last_backup_ms"]),
        &["data was not found"],
    );
    let said = alice.try_run(&format!("doctor {config}")).expect(1).stdout;
    assert!(
        said.contains("absent.toml") && !said.contains("signs whatever"),
        "{said}"
    );
    alice.write(CONFIG, &real.replace(&bob.address, &carol.address));
    has(
        &alice.try_run(&format!("doctor {config}")).stdout,
        &["leads to another trustee's node"],
    );
    alice.write(CONFIG, &real);

    let list = "own/alice-clients-ca.crl";
    let good = alice.read(list);
    alice.write(list, &(good.clone() + &bob.read("own/bob-clients-ca.crl")));
    alice.until_ready_says("certificates_not_taken");
    until_problems(alice, "", &["no policy", "certificates_not_taken"]);
    until_problems(alice, config, &["no policy", list]).expect(1);
    alice.write(list, &good);
    until_problems(alice, "", &["no policy"]);

    // The record of other keys does not count, and a backup without keys does not renew it.
    carol.write("own/data/last-backup", &record);
    carol.run(&format!("backup {config} saved"));
    until_problems(carol, "", &["no policy", "no backup"]);
    carol.run(&format!("backup {config} --encrypt-to {key} all.age"));
    let record = carol.read("own/data/last-backup");
    drop(third);
    until_problems(alice, "", &["no policy", "no_node_to_spare"]);
    // Bob has made no backup, which is less urgent.
    bob.until(STATUS, "A node is missing");
    std::fs::remove_dir_all(carol.home.path().join("own/data")).unwrap();
    has(
        &carol
            .try_run(&format!("restore saved {config}"))
            .expect(0)
            .stdout,
        &["quarantine"],
    );
    // That backup has no keys, so the restore has not recorded it.
    carol.write("own/data/last-backup", &record);
    let _third = carol.start();
    carol.until_ready_says("paused");
    until_problems(carol, "", &["no policy", "quarantine"]).expect(1);
    until_problems(carol, config, &["no policy", "quarantine"]).expect(0);
    follow(carol, "", "--revocations-checked");
    assert_eq!(carol.run(STATUS)["accounts"][0]["paused"], false);
    has(text(&carol.run(STATUS)["next"]["why"]), &["quarantine"]);

    change_rules(&all[..2], "--remove carol", || {});
    for flags in ["", config] {
        let said = until_problems(carol, flags, &["removed carol"]).stdout;
        assert!(!said.contains("quarantine"), "{said}");
        until_problems(alice, flags, &["no policy"]);
    }
    assert!(carol.run(STATUS)["accounts"][0]["unread"]["address"].is_string());

    for holder in ["client", "operator"] {
        alice.run(&format!(
            "certs renew own/clients/{holder}.crt --dir own --days 9"
        ));
        follow(alice, "", "doctor");
        let said = until_problems(alice, "", &["no policy", "expires at"]).stdout;
        let renewal = said
            .split('`')
            .find(|quoted| quoted.contains("certs renew"));
        run_in_shell(alice, renewal.expect("a command"));
        until_problems(alice, "", &["no policy"]);
    }

    alice.run("certs crl --renew --node-id alice --dir own --days 9");
    has(
        text(&follow(alice, "", "doctor")["next_expiry"]["of"]),
        &[list],
    );
    until_problems(alice, "", &["no policy", "expires at"]);
    signal(first.0.id().into(), "STOP");
    alice.try_run("status --timeout 1").expect(3);
}
