//! Tests that `quorate demo` runs its nine scenarios with the announced outcomes, and leaves
//! nothing behind. Also follows the steps that `quorate dev --payments` prints.

use crate::common::{Dev, Home, paid_once, run, until, until_status};

#[test]
#[ignore = "make test-all"]
fn all_scenarios_come_out_as_told() {
    let home = Home::new();
    let temp = home.path().join("tmp");
    std::fs::create_dir(&temp).expect("a directory");
    let output = home
        .command()
        .env("TMPDIR", &temp)
        .args(["demo", "--json", "--keep", "kept"])
        .output()
        .expect("the binary runs");
    let text = String::from_utf8(output.stdout).expect("text");
    let told: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert!(output.status.success(), "{told:#}");
    assert_eq!(told["holds"], true, "{told:#}");
    let scenarios = told["scenarios"].as_array().expect("scenarios");
    assert_eq!(scenarios.len(), 9);
    for scenario in scenarios {
        let claims = scenario["claims"].as_array().expect("claims");
        assert!(claims.len() >= 5, "{scenario:#}");
        assert!(
            claims.iter().all(|claim| claim["holds"] == true),
            "{scenario:#}"
        );
    }
    let path = "COLLECTING → THRESHOLD_REACHED → SUBMITTED → CONFIRMED";
    assert_eq!(scenarios[0]["path"], path);
    assert_eq!(scenarios[1]["path"], "COLLECTING → ABORTED_BYZANTINE");
    assert_eq!(scenarios[7]["path"], path);
    assert_eq!(scenarios[8]["path"], path);

    // Kept on request, everything else gone, no context written.
    assert!(home.path().join("kept/demo-1.proof").exists());
    let left = std::fs::read_dir(&temp).expect("a directory").count();
    assert_eq!(left, 0, "something is left in the temporary directory");
    assert!(!home.contexts().exists());
}

#[test]
fn a_dev_cluster_pays_its_sample_invoices_and_refuses_a_thief() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--payments", "--nodes", "1"]);
    let printed = until("the next steps", || {
        let log = std::fs::read_to_string(home.path().join("dev.log")).ok();
        log.filter(|it| it.contains("Press Ctrl-C"))
    });
    let file = printed
        .lines()
        .find_map(|it| it.strip_prefix("  quorate request --file "));
    let file = file.expect(&printed).trim_matches('\'');
    let example = until_status(home, "node1", "inv-103", |_| true);
    assert_eq!(example["requests"][0]["asset"], "USD", "{example}");

    home.vote(&["request", "--file", file, "--yes"]);
    let invoices = ["inv-201", "inv-202", "inv-203", "inv-204"];
    for id in invoices {
        until_status(home, "node1", id, |_| true);
    }
    home.vote(&["approve", "--file", file, "--yes"]);
    home.vote(&[
        "request",
        "urgent-1",
        "--pay",
        "dev:thief",
        "--amount",
        "50000 USD",
        "--yes",
    ]);
    until_status(home, "node1", "urgent-1", |it| {
        it["requests"][0]["status"] == "DECLINED"
    });
    home.run(&["approve", "urgent-1", "--yes"]).expect(1);
    until("the export", || {
        (run(home, "export")["payments"].as_array()?.len() == 4).then_some(())
    });
    let paid = paid_once(&home.path().join("cluster/shared/ledger.db"));
    assert_eq!(Vec::from_iter(paid), invoices);

    // The sample policy allows plain values.
    home.vote(&["vote", "number", "--value", "42", "--wait", "confirmed"]);
    home.vote(&["vote", "bytes", "--data", "c0ffee", "--wait", "confirmed"]);

    // The cluster continues without the flag, and keeps its balances and the user's changes.
    assert_eq!(dev.terminate(), 0);
    std::fs::write(file, "changed").expect("a file");
    let _dev = Dev::start(home, &[]);
    until("the balance", || {
        (run(home, "addresses")["assets"][0]["balance"] == "998269.25").then_some(())
    });
    assert_eq!(std::fs::read_to_string(file).expect("a file"), "changed");
}

#[test]
fn a_dev_cluster_can_begin_with_paid_invoices_and_an_open_run() {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--payments", "--history", "--nodes", "1"]);
    for (id, status) in [("bill-415", "CONFIRMED"), ("bill-425", "OPEN")] {
        until_status(home, "node1", id, |it| {
            it["requests"][0]["status"] == status
        });
    }
}

#[test]
fn payments_need_a_new_cluster_on_the_ledger() {
    let home = Home::new();
    home.run(&["dev", "--payments", "--chain", "anvil"])
        .expect(2);
    home.run(&["dev", "--payments", "status"]).expect(2);
    assert_eq!(Dev::start(&home, &["--nodes", "1"]).terminate(), 0);
    let refused = home.run(&["dev", "--payments", "--data-dir", "cluster"]);
    let error = refused.expect(2).stderr;
    assert!(error.contains("created without --payments"), "{error}");
}
