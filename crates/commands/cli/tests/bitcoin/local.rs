//! Tests `quorate dev --chain bitcoin`.

use quorate_testkit::servers::Bitcoin;

use crate::common::{Dev, Home, run, text, until_status};

#[track_caller]
fn is_refused(home: &Home, flags: &str, why: &str) {
    let words = format!("dev --data-dir cluster --base-port 0 {flags}");
    let run = home.run(&Vec::from_iter(words.split_whitespace()));
    assert!(run.code != 0 && run.stderr.contains(why), "{}", run.stderr);
}

#[test]
#[ignore = "needs btcd"]
fn a_local_cluster_pays_and_keeps_its_chain() {
    let (home, payee) = (Home::new(), Bitcoin::payee(1));
    is_refused(&home, "--chain bitcoin --nodes 21", "at most 20");
    for (id, times) in [("inv-17", 1), ("inv-18", 2)] {
        let dev = Dev::start(&home, &["--chain", "bitcoin", "--nodes", "1"]);
        let chain = Bitcoin::at(text(&dev.ready()["chain"]["rpc_url"]));
        assert_eq!(
            dev.ready()["chain"]["account"],
            run(&home, "rules show")["account"]
        );
        let inbox = run(&home, "inbox").to_string();
        assert!(
            ["acme", "globex", "inv-103", "BTC"]
                .iter()
                .all(|it| inbox.contains(it)),
            "{inbox}"
        );
        home.vote(&[
            "request", id, "--pay", &payee, "--amount", "0.05 BTC", "--yes",
        ]);
        home.vote(&["approve", id, "--yes"]);
        until_status(&home, "node1", id, |it| it["state"] == "CONFIRMED");
        assert_eq!(chain.received(&payee), vec![5_000_000; times]);
        assert_eq!(dev.terminate(), 0);
    }
    is_refused(&home, "", "start it with --chain bitcoin");
    std::fs::remove_file(home.path().join("cluster/btcd/blocks")).expect("the blocks");
    is_refused(&home, "--chain bitcoin", "has lost the root coin");
}
