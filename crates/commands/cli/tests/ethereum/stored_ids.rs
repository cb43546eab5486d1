//! Pays workbooks while a cluster is upgraded from the release that read an id as it is stored, and
//! not as it is shown. `make upgrade-test` builds that release from git.

use std::time::Duration;

use quorate_engine::PROTOCOL_VERSION;
use quorate_ethereum_rules::ChainAddress;

use crate::common::by_hand::{Cluster, PBFT};
use crate::common::release::Release;
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::{Home, run, until, until_status};
use crate::requests::until_requests_work;
use crate::spreadsheets::save_workbook;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

#[test]
#[ignore = "make upgrade-test"]
fn no_row_is_paid_under_a_second_id_during_or_after_the_upgrade() {
    if !Release::V0_1_0_P8.is_selected() {
        return;
    }
    let old = &*Release::V0_1_0_P8.program();
    let (new, home) = (env!("CARGO_BIN_EXE_quorate"), &Home::new());
    let anvil = start_anvil(Duration::from_secs(1));
    let cluster = Cluster::on_anvil(home, &anvil, anvil.endpoint(), PBFT);
    let mut nodes: Vec<_> = cluster.trustees[..5]
        .iter()
        .map(|it| Some(it.start_with(old, &[])))
        .collect();
    let mut upgrade = |at: usize| {
        nodes[at] = None;
        nodes[at] = Some(cluster.trustees[at].start());
        cluster.trustees[at].until_ready();
    };
    until_requests_work(home, &NAMES);
    let payee = |number: u8| ChainAddress([number; 20]);
    for (number, code) in [
        (11, "000000"),
        (12, "\"INV-\"0000"),
        (13, "\"INV-\"0000"),
        (14, "\"INV-\"0000"),
    ] {
        save_workbook(
            home,
            &number.to_string(),
            (number.into(), code),
            &payee(number).to_string(),
        );
    }
    std::fs::write(
        home.path().join("text"),
        format!("id,payee,amount,asset\nInv-015,{},0.5,ETH", payee(15)),
    )
    .expect("a file");
    let act = |program, act, file, node| {
        until(act, || {
            let output = home
                .command_of(program)
                .args([act, "--file", file, "--yes", "--node", node])
                .output();
            output
                .expect("the binary runs")
                .status
                .code()
                .filter(|code| *code != 3)
        })
    };
    // Three trustees each request and approve their own copy, with these programs.
    let pay = |file, id, programs: [_; 3]| {
        for (program, node) in programs.into_iter().zip(NAMES) {
            assert_eq!(
                [
                    act(program, "request", file, node),
                    act(program, "approve", file, node)
                ],
                [0, 0],
                "{file} at {node}"
            );
        }
        for node in NAMES {
            until_status(home, node, id, |it| it["state"] == "CONFIRMED");
        }
    };
    pay("11", "11", [old; 3]);
    pay("text", "Inv-015", [old; 3]);
    assert_eq!(act(old, "request", "12", "erin"), 0);

    upgrade(0);
    pay("11", "11", [new; 3]);
    pay("13", "13", [new, new, old]);

    (1..5).for_each(upgrade);
    for node in NAMES {
        until("the newest protocol", || {
            (run(home, &format!("info --node {node}"))["nodes"][0]["answer"]["protocol"]
                == PROTOCOL_VERSION)
                .then_some(())
        });
    }
    for (file, id) in [("11", "11"), ("12", "12"), ("13", "13"), ("14", "INV-0014")] {
        pay(file, id, [new; 3]);
    }
    assert_eq!(act(old, "request", "14", "alice"), 2);
    let similar = run(
        home,
        &format!(
            "request inv-15 --pay {} --amount 1ETH --yes --node alice",
            payee(16)
        ),
    );
    assert_eq!(similar["notices"][0]["reason"], "SIMILAR_ID");
    for number in 11..=15 {
        assert_eq!(anvil.balance(payee(number)), ETHER / 2, "{number}");
    }
}
