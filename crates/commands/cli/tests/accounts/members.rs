//! Tests a change of members on all accounts at once.

use serde_json::{Value, json};

use super::{says, try_run};
use crate::common::chain::Chain;
use crate::common::{Dev, Home, has, run, text, until};

#[test]
#[ignore = "make test-all"]
fn members_change_while_one_chain_stands_still() {
    let home = &Home::new();
    let dev = Dev::start(
        home,
        &[
            "--chain",
            "anvil,bitcoin",
            "--nodes",
            "3",
            "--threshold",
            "2",
        ],
    );
    let chain = Chain::of(&dev);
    chain.stand_still();
    let stages = |node: &str| {
        let all = run(
            home,
            &format!("rules change --remove node3 --yes --node {node}"),
        );
        [0, 1].map(|at| text(&all["accounts"][at]["stage"]).to_owned())
    };
    has(
        &says(home, 2, "rules change --remove node9 --threshold 2 --yes"),
        &["never been a trustee"],
    );
    has(
        &says(home, 2, "rules change --threshold 4 --yes"),
        &["on any account"],
    );
    has(
        &says(home, 2, "rules change --remove node3 --leave BTC --yes"),
        &["need --account"],
    );
    has(&says(home, 2, "rules change --remove node3"), &["--yes"]);
    assert_eq!([stages("node1"), stages("node1")], [["voted"; 2]; 2]);
    for name in ["anvil", "bitcoin"] {
        until("the proposal", || {
            says(
                home,
                0,
                &format!("rules diff --node node2 --account {name}"),
            )
            .contains("voted")
            .then_some(())
        });
    }
    stages("node2");
    until("Bitcoin's handover", || {
        (stages("node1") == ["handover", "done"]).then_some(())
    });
    let doctor = || try_run(home, "doctor --account bitcoin --node node1").stdout;
    has(
        &doctor(),
        &["anvil has 2 of node1, node2, node3; bitcoin has 2 of node1, node2"],
    );
    has(
        &says(home, 0, "pause --node node1"),
        &["2 of its 3", "1 of their 2", "1 of its 2"],
    );
    run(home, "resume --all-accounts --node node1");

    let _: Value = chain.ask("anvil_setIntervalMining", json!([1]));
    until("the change of the Safe", || {
        (stages("node1") == ["done"; 2]).then_some(())
    });
    assert!(!doctor().contains("the accounts differ"));
}
