//! `make bench ONLY=accounts` measures the inbox of four accounts, and the memory of an idle account.

use std::time::{Duration, Instant};

use super::dev::ALL;
use crate::common::ui::Ui;
use crate::common::{Dev, Home, has, run};

const REQUESTS: usize = 10_000;

/// The memory that a process shares with no other, in MB.
fn own_mb(pid: &serde_json::Value) -> u64 {
    let all = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).expect("a process");
    let own = all.lines().filter(|it| it.starts_with("Private_"));
    own.filter_map(|it| it.split_whitespace().nth(1)?.parse::<u64>().ok())
        .sum::<u64>()
        / 1_000
}

fn times(act: impl Fn()) -> [Duration; 2] {
    let mut all = [(); 11].map(|()| {
        let began = Instant::now();
        act();
        began.elapsed()
    });
    all.sort();
    [all[5], all[10]]
}

#[test]
#[ignore = "make bench ONLY=accounts"]
fn the_joint_inbox_is_quick_and_an_idle_account_is_small() {
    let home = &Home::new();
    let dev = Dev::start(
        home,
        &["--chain", &ALL.join(","), "--nodes", "2", "--processes"],
    );
    let idle = ALL.map(|it| own_mb(&dev.ready()["accounts"][it]["nodes"][0]["pid"]));
    println!("idle nodes of {ALL:?} have {idle:?} MB of their own");
    let row = |at: usize| {
        format!(
            "inv-{at:05}x,{},acme,0.{:05},{}\n",
            ALL[at % 4],
            10_000 + at,
            ["ETH", "BTC", "ATOM", "SOL"][at % 4]
        )
    };
    let rows = String::from_iter((0..REQUESTS).map(row));
    std::fs::write(
        home.path().join("all.csv"),
        format!("id,account,payee,amount,asset\n{rows}"),
    )
    .expect("a file");
    run(home, "request --file all.csv --yes --timeout 300");
    let ui = Ui::start(home);
    let page = times(|| has(&ui.page("/"), &["10012 payments"]));
    let command = times(|| {
        assert_eq!(
            run(home, "inbox --all-accounts --limit 25")["accounts"][3]["total"],
            2_503
        )
    });
    println!(
        "the median and the longest time are {page:.0?} for the page, and {command:.0?} for the command"
    );
    assert!(page[0] <= Duration::from_millis(300) && idle.iter().all(|it| *it <= 80));
}
