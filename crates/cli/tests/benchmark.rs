//! Tests that `quorate benchmark` counts the ballots that the cluster has completed, and reports
//! those that failed.

use crate::common::{Dev, Home};

#[test]
fn ballots_are_confirmed_and_counted() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "3", "--threshold", "2"]);
    let closed = ["benchmark", "--ballots", "20", "--in-flight", "8", "--json"];
    let run = home.run(&closed).expect(0);
    assert!(!run.stderr.contains("single calls"), "{}", run.stderr);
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

    let timed = ["benchmark", "--seconds", "1", "--rate", "8", "--json"];
    let told = home.run(&timed).expect(0).json();
    assert!(
        (1..=8).contains(&told["ballots"].as_u64().unwrap()),
        "{told}"
    );
    assert_eq!(told["retries"], 0);

    let few = home.run(&["benchmark", "--node", "node1"]).expect(2);
    assert!(
        few.stderr.contains("votes from 2 trustees"),
        "{}",
        few.stderr
    );

    home.run(&["ban", "node3", "--node", "node1,node2"])
        .expect(0);
    let told = crate::common::until("the ban", || {
        let told = home.run(&["benchmark", "--ballots", "2", "--json"]);
        (told.json()["failed"] == 2).then_some(told)
    });
    let told = told.expect(1).json();
    assert_eq!(told["ballots"], 0);
    assert!(told["errors"].to_string().contains("BANNED"), "{told}");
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
