//! Puts ten trustees with t = 7 under load while three of them lie. The seven honest nodes are all
//! needed for every ballot, so nothing that the liars do may stop or ban one of them.

use serde_json::{Value, json};

use crate::common::{Dev, Home, paid_once, run, until, until_audited};

const BALLOTS: usize = 1_000;

const IN_FLIGHT: usize = 256;

const HONEST: &str = "node01,node02,node03,node04,node05,node06,node07";

/// Each liar, its lie, the violations that it may be banned for, and the kind of the ban's proof.
/// One vote of a double vote is also a minority vote, and the first proof leads to the ban. An
/// invalid signature proves nothing to a third party, so that ban rests on t accusations.
const LIARS: [(&str, &str, &[&str], &str); 3] = [
    (
        "node08",
        "double-vote",
        &["DOUBLE_VOTING", "MINORITY_VOTE"],
        "evidence",
    ),
    ("node09", "minority", &["MINORITY_VOTE"], "evidence"),
    ("node10", "forger", &["INVALID_SIGNATURE"], "accusation"),
];

/// Starts ten processes under rules that outvote dissent. `quorate dev` has no flag for that, so its
/// genesis is replaced, and everything that it has stored under the first one is removed.
fn start(home: &Home) -> Dev {
    let first = Dev::start(home, &["--nodes", "10", "--threshold", "7"]);
    assert_eq!(first.terminate(), 0);
    let dir = home.path().join("cluster");
    std::fs::remove_file(dir.join("genesis.rules")).expect("a genesis");
    std::fs::remove_dir_all(dir.join("shared")).expect("the stores");
    let mut init =
        "rules init --cluster dev -t 7 --dissent outvote -o cluster/genesis.rules --members"
            .to_owned();
    for node in (1..=10).map(|number| format!("node{number:02}")) {
        std::fs::remove_dir_all(dir.join(&node).join("data")).expect("a journal");
        init += &format!(" cluster/{node}/{node}.member");
    }
    run(home, &init);
    Dev::start(home, &["--processes"])
}

#[test]
#[ignore = "make load-test"]
fn three_liars_among_ten_are_banned_and_nothing_is_paid_twice() {
    let home = Home::new();
    let dev = start(&home);
    // A liar replaces its node, and lies about every ballot that it hears of until it is cut off.
    for (liar, lie, ..) in LIARS {
        run(&home, &format!("dev lie {liar} {lie} --data-dir cluster"));
    }
    let load = format!("--ballots {BALLOTS} --in-flight {IN_FLIGHT} --timeout 120");
    // The benchmark counts a ballot only if each of these nodes says that it is CONFIRMED.
    let told = run(&home, &format!("benchmark {load} --node {HONEST}"));
    assert_eq!([&told["ballots"], &told["failed"]], [BALLOTS, 0]);

    for node in HONEST.split(',') {
        let said = until(&format!("{node} to know all bans"), || {
            let said = run(&home, &format!("reputation --node {node}"));
            let are_banned = LIARS.iter().all(|it| of(&said, it.0)["banned"] == true);
            are_banned.then_some(said)
        });
        for honest in HONEST.split(',').map(|name| of(&said, name)) {
            assert_eq!(honest["banned"], false, "{honest}");
            assert_eq!(honest["violations"], 0, "{honest}");
            assert_eq!(honest["accused_by"], json!([]), "{honest}");
        }
    }
    let ready = dev.ready();
    let cluster_id = ready["cluster_id"].as_str().expect("an id");
    for (liar, _, charges, kind) in LIARS {
        let found = run(&home, &format!("violations --trustee {liar} --save lies"));
        let charge = found["bans"][0]["type"].as_str().expect("a ban");
        assert!(charges.contains(&charge), "{liar} is banned for {charge}");
        let proof = format!("lies/{liar}-ban-{charge}.proof");
        let verified = run(&home, &format!("verify {proof} --cluster-id {cluster_id}"));
        assert_eq!(
            [&verified["kind"], &verified["fact"]["node_id"]],
            [kind, liar]
        );
    }

    let paid = paid_once(&home.path().join("cluster/shared/ledger.db"));
    assert_eq!(paid.len(), BALLOTS);
    assert!(paid.iter().all(|tx_id| tx_id.starts_with("bench-")));
    until_audited(&home, "cluster/node01/config.toml");
    let rate = told["ballots_per_second"].as_f64().expect("a rate");
    println!(
        "{BALLOTS} ballots, {IN_FLIGHT} at a time, were each paid once at {rate:.0} a second, and \
         three liars among ten trustees were banned"
    );
    assert_eq!(dev.terminate(), 0);
}

/// One trustee in the answer of `quorate reputation`.
fn of<'a>(said: &'a Value, name: &str) -> &'a Value {
    let mut trustees = said["trustees"].as_array().expect("trustees").iter();
    trustees
        .find(|it| it["node_id"] == name)
        .expect("a trustee")
}
