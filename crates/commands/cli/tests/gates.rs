//! Tests that a text is shown whole, and that a gate passes only the decision that it expects.

use std::path::Path;
use std::process::Stdio;

use crate::common::ui::Ui;
use crate::common::{Dev, Home, Run, has, refused, run, text, until};

const DROP: &str = "DROP DATABASE customers_eu;\n";

fn says(home: &Home, line: &str) -> Run {
    home.run(&Vec::from_iter(line.split_whitespace()))
}

/// Repeats a command until the node knows its request.
fn once_known(home: &Home, line: &str) {
    until(line, || (says(home, line).code == 0).then_some(()));
}

fn write(home: &Home, file: &str, content: &str) {
    std::fs::write(home.path().join(file), content).expect(file);
}

fn cluster_id(home: &Home) -> String {
    text(&run(home, "rules show")["cluster_id"]).to_owned()
}

#[test]
fn a_text_is_shown_whole_and_cannot_imitate_the_output() {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "1"]);
    let trick = "DROP DATABASE cust\u{43e}mers;\rSELECT 1;\napproved by ann\u{202e}\n<b>";
    write(home, "trick.sql", trick);
    once_known(
        home,
        "request trick --data @trick.sql --memo harmless --yes",
    );
    once_known(home, "request bytes --data ff00ff");
    let lines = [
        "DROP DATABASE cust\u{43e}mers;⟨U+000D⟩SELECT 1;",
        "approved by ann⟨U+202E⟩",
        "<b>",
    ];
    let payment = &run(home, "status trick")["requests"][0];
    assert_eq!(payment["text"], lines.join("\n"));
    assert_eq!(payment["description"], format!("0x{}", hex::encode(trick)));
    assert_eq!(payment["warnings"][0]["reason"], "MIXED_SCRIPTS");

    let framed = format!("   1 │ {}\n   2 │ {}\n   3 │ <b>\n", lines[0], lines[1]);
    for command in ["status trick", "inbox", "approve trick"] {
        let said = says(home, command).stdout;
        has(&said, &[&framed]);
        assert!(!said.contains(['\r', '\u{202e}']), "{said}");
    }
    has(&says(home, "approve trick").stdout, &["cust⟨U+043E⟩mers"]);
    has(&says(home, "status bytes").stdout, &["0xff00ff"]);

    let ui = Ui::start(home);
    for path in ["/", "/payment?tx_id=trick"] {
        has(&ui.page(path), &[lines[0], lines[1], "&lt;b&gt;"]);
    }
    let page = ui.page("/payment?tx_id=trick");
    has(&page, &["The text may deceive"]);
    assert!(!page.contains("payment is sent") && !page.contains("sends this"));
}

#[test]
#[ignore = "needs Python"]
fn a_gate_passes_only_the_decision_certificate_of_its_id_and_value() {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "3", "--threshold", "2"]);
    let cluster = cluster_id(home);
    write(home, "drop.sql", DROP);
    write(home, "rival.sql", DROP.trim_end());
    once_known(home, "request drop-1 --data @drop.sql");
    let differs = says(home, "approve drop-1 --data @rival.sql --yes").expect(1);
    has(
        &differs.stdout,
        &["customers_eu;”", "customers_eu;⟨U+000A⟩”"],
    );
    says(home, "approve drop-1 --data @drop.sql --yes").expect(0);
    let early = says(home, "certificate drop-1 --wait --timeout 1 -o drop.proof");
    refused(early, 5, "it is OPEN");
    once_known(home, "approve drop-1 --data @drop.sql --yes --node node2");
    says(
        home,
        "certificate drop-1 --wait --timeout 120 -o drop.proof",
    )
    .expect(0);

    let verify = |file: &str, flags: &str| {
        says(
            home,
            &format!("verify {file} --cluster-id {cluster} {flags}"),
        )
    };
    let is_refused = |run: Run, words| assert_eq!(refused(run, 1, words).stdout, "");
    let own = "--tx-id drop-1 --data @drop.sql";
    has(
        &verify("drop.proof", own).expect(0).stdout,
        &["DROP DATABASE"],
    );
    for (flags, words) in [
        ("--tx-id drop-2 --data @drop.sql", "certificate of drop-1"),
        ("--tx-id drop-1 --data @rival.sql", "but you expect"),
        ("--tx-id drop-1 --value 7", "but you expect 7"),
        ("--tx-id drop-1 --data @drop.sql --min-epoch 2", "epoch"),
    ] {
        is_refused(verify("drop.proof", flags), words);
    }
    is_refused(verify("missing.proof", own), "missing.proof");
    is_refused(
        says(home, &format!("verify drop.proof {own}")),
        "--cluster-id",
    );
    let foreign = format!("verify drop.proof {own} --cluster-id {}", "0".repeat(64));
    is_refused(says(home, &foreign), "not a valid proof");
    for half in ["--tx-id drop-1", "--data @drop.sql"] {
        verify("drop.proof", half).expect(2);
    }

    // Without the new flags, both commands still succeed for an abort proof and for evidence.
    once_known(home, "vote refused --data @drop.sql");
    once_known(home, "vote refused --abstain --node node2,node3");
    once_known(home, "certificate refused -o abort.proof");
    verify("abort.proof", "").expect(0);
    let flags = "--tx-id refused --data @drop.sql";
    is_refused(verify("abort.proof", flags), "not a decision certificate");
    once_known(home, "request dropped --value 7");
    says(home, "cancel dropped").expect(0);
    for (id, status) in [("refused", "ABORTED"), ("dropped", "CANCELLED")] {
        let waited = says(home, &format!("certificate {id} --wait -o none.proof"));
        refused(waited, 1, status);
    }
    assert!(!home.path().join("none.proof").exists());

    the_example_acts_once_for_each_id(home, &cluster);

    says(home, "dev lie node3 double-vote --data-dir cluster").expect(0);
    once_known(home, "vote lie --value 7");
    until("the evidence", || {
        says(home, "certificate lie --evidence-dir .");
        (verify("lie.evidence-1.proof", "").code == 0).then_some(())
    });
    let evidence = verify("lie.evidence-1.proof", "--tx-id lie --value 7");
    is_refused(evidence, "not a decision certificate");
}

fn the_example_acts_once_for_each_id(home: &Home, cluster: &str) {
    let gate = |arguments: &str, script: &str| {
        let example = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../examples/gate/gate.py"
        );
        let tools = Path::new(env!("CARGO_BIN_EXE_quorate")).parent().unwrap();
        let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap());
        let mut command = home.command_of("python3");
        command
            .env("PATH", path)
            .args([example, "--cluster-id", cluster, "--records", "records"])
            .args(arguments.split(' '))
            .args(["--", "sh", "-c", script])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command.spawn().unwrap()
    };
    let ended = |child: std::process::Child| Run::of(child.wait_with_output().unwrap());
    let deploy = |arguments: &str| ended(gate(arguments, "cat >> deployed"));
    refused(deploy("drop-1 drop.sql"), 2, "not a directory");
    std::fs::create_dir(home.path().join("records")).unwrap();
    for arguments in [
        "drop-1 rival.sql",
        "refused drop.sql",
        "--proof abort.proof refused drop.sql",
        "--proof drop.proof drop-2 drop.sql",
        "--proof drop.proof request-try:2:drop-1 drop.sql",
    ] {
        refused(deploy(arguments), 1, "nothing was run");
    }

    // The gate is killed while it acts.
    ended(gate("drop-1 drop.sql", "cat >> deployed; kill -9 $PPID")).expect(-1);
    for arguments in ["drop-1 drop.sql", "--proof drop.proof drop-1 drop.sql"] {
        refused(deploy(arguments), 7, "started before");
    }
    deploy("--proof drop.proof drop/1 drop.sql").expect(2);

    once_known(home, "request drop-2 --data @rival.sql");
    let racing = [(); 2].map(|()| gate("drop-2 rival.sql", "cat >> deployed"));
    once_known(home, "approve drop-2 --yes");
    once_known(home, "approve drop-2 --yes --node node2");
    let mut codes = racing.map(|child| ended(child).code);
    codes.sort_unstable();
    assert_eq!(codes, [0, 7]);
    let deployed = std::fs::read_to_string(home.path().join("deployed"));
    assert_eq!(deployed.unwrap(), format!("{DROP}{}", DROP.trim_end()));
}

#[test]
fn a_gate_waits_for_a_second_try_and_accepts_it() {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "3", "--threshold", "2"]);
    let until_it_is = |status: &str| {
        let is_so = || run(home, "status price --node node2")["outcome"]["status"] == status;
        until(status, || is_so().then_some(()));
    };
    once_known(home, "request price --value 42");
    once_known(home, "approve price --yes");
    says(home, "dev stop node1 --data-dir cluster").expect(0);
    once_known(home, "approve price --yes --node node2");
    let mut waiting = home.command();
    waiting.args("certificate price --wait --timeout 300 -o price.proof".split(' '));
    let waiting = waiting.stdout(Stdio::piped()).stderr(Stdio::piped());
    let waiting = waiting.spawn().unwrap();
    until_it_is("RELEASED");
    says(home, "withdraw price --node node2").expect(0);
    until_it_is("OPEN");
    once_known(home, "approve price --yes --node node2");
    says(home, "dev start node1 --data-dir cluster").expect(0);
    let saved = Run::of(waiting.wait_with_output().unwrap()).expect(0);
    has(&saved.stdout, &["request-try:"]);

    let cluster = cluster_id(home);
    let verify = |file: &str| {
        says(
            home,
            &format!("verify {file} --tx-id price --value 42 --cluster-id {cluster}"),
        )
    };
    verify("price.proof").expect(0);
    once_known(home, "certificate price --try 1 -o first.proof");
    verify("first.proof").expect(1);
}
