//! Tests that `quorate benchmark` counts the ballots that the cluster has completed, and reports
//! those that failed.

use std::process::Stdio;

use crate::common::{Dev, Home, Run, run, signal, until};

#[test]
fn ballots_are_confirmed_and_counted() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "3", "--threshold", "2"]);
    let closed = ["benchmark", "--ballots", "20", "--in-flight", "8", "--json"];
    let run = home.run(&closed).expect(0);
    assert!(!run.stderr.contains("its own call"), "{}", run.stderr);
    let told = run.json();
    assert_eq!(
        [&told["ballots"], &told["failed"], &told["nodes"]],
        [20, 0, 3]
    );
    let listed = home
        .run(&["list", "--state", "confirmed", "--json"])
        .expect(0)
        .json();
    assert_eq!(listed["ballots"].as_array().unwrap().len(), 20);
    let last = format!("{}0000019", told["tx_id_prefix"].as_str().unwrap());
    assert!(listed.to_string().contains(&last), "{listed}");

    let open = [
        "benchmark",
        "--ballots",
        "11",
        "--rate",
        "10",
        "--wait",
        "recorded",
        "--json",
    ];
    let told = home.run(&open).expect(0).json();
    assert!(told["seconds"].as_f64().unwrap() >= 1.0, "{told}");

    let timed = ["benchmark", "--seconds", "1", "--rate", "7.5", "--json"];
    let told = home.run(&timed).expect(0).json();
    assert!(
        (1..=8).contains(&told["ballots"].as_u64().unwrap()),
        "{told}"
    );
    assert_eq!(told["retries"], 0);
    for rate in ["0", "NaN"] {
        home.run(&["benchmark", "--rate", rate]).expect(2);
    }

    let few = home.run(&["benchmark", "--node", "node1"]).expect(2);
    assert!(
        few.stderr.contains("votes from 2 trustees"),
        "{}",
        few.stderr
    );

    home.run(&["ban", "node3", "--node", "node1,node2"])
        .expect(0);
    let told = until("the ban", || {
        let told = home.run(&["benchmark", "--ballots", "2", "--json"]);
        (told.json()["failed"] == 2).then_some(told)
    });
    let told = told.expect(1).json();
    assert_eq!(told["ballots"], 0);
    assert!(told["errors"].to_string().contains("BANNED"), "{told}");
}

#[test]
fn a_rate_that_the_cluster_cannot_hold_is_reported() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "1"]);
    // So many ballots need a second stream.
    let told = home.run(&[
        "benchmark",
        "--seconds=1",
        "--rate=1000000",
        "--in-flight=1100",
    ]);
    assert!(!told.stderr.contains("its own call"), "{}", told.stderr);
    let warning = "of the 1000000 ballots that were due have started";
    assert!(told.stderr.contains(warning), "{}", told.stderr);
}

#[test]
fn after_ctrl_c_the_started_ballots_are_finished_and_reported() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "3", "--threshold", "2"]);
    let mut command = home.command();
    command.args(["benchmark", "--seconds", "120", "--rate", "10", "--json"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let benchmark = command.spawn().unwrap();
    let listed = |words: &str| run(&home, words)["ballots"].as_array().map_or(0, Vec::len);
    until("a ballot", || (listed("list") > 0).then_some(()));
    signal(benchmark.id().into(), "INT");
    let told = Run::of(benchmark.wait_with_output().unwrap()).expect(130);
    assert!(told.stderr.contains("was interrupted"), "{}", told.stderr);
    assert_eq!(told.json()["failed"], 0);
    assert_eq!(told.json()["ballots"], listed("list --limit 1000"));
}

#[test]
fn a_vote_is_smaller_as_protobuf() {
    let told = Home::new().run(&["benchmark", "--iterations", "10", "--json"]);
    let told = told.expect(0).json();
    let bytes = |format: &str| told[format]["bytes"].as_u64().unwrap();
    assert!(
        (128..bytes("json") / 2).contains(&bytes("protobuf")),
        "{told}"
    );
}
