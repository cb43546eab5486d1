//! Tests the sample company of `quorate dev --company`, which `make dev` runs.

use std::collections::BTreeSet;

use quorate_date::Style;
use serde_json::Value;

use crate::common::ui::Ui;
use crate::common::{Dev, Home, has, run, until, until_status};

const NEWCOMERS_FILE: &str = "\
id,payee,amount,asset
own-1,0x70997970C51812dc3A010C7d01b50e0d17dc79C8,1250.50,USDC
own-2,0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC,0.25,ETH
";

fn month(time_ms: &Value) -> Option<String> {
    Some(Style::Plain.format(time_ms.as_u64()?)?[..7].to_owned())
}

#[test]
fn the_sample_company_has_months_of_salaries_and_pays_a_newcomers_file() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--company"]);
    let paid = until("the history", || {
        let payments = run(home, "export")["payments"].as_array()?.clone();
        (payments.len() == 35).then_some(payments)
    });
    let months = BTreeSet::from_iter(paid.iter().map(|row| month(&row["ended_ms"])));
    assert_eq!(months.len(), 4, "{months:?}");
    for row in &paid {
        assert_eq!(month(&row["block_time_ms"]), month(&row["ended_ms"]));
    }

    let inbox = run(home, "inbox");
    let mut waiting = inbox["payments"].as_array().expect("payments").iter();
    let salary = waiting.find(|row| row["request"]["requested_by"] == "ben");
    let expires_ms = &salary.expect("a salary")["request"]["expires_ms"];
    let page = Ui::start(home).page(&format!("/run?by=ben&expires={expires_ms}"));
    // The page compares the run with the one that it repeats.
    has(&page, &["Salaries ", "Yusuf Demir", "1 new"]);

    std::fs::write(home.path().join("own.csv"), NEWCOMERS_FILE).expect("a file");
    run(home, "request --file own.csv --yes");
    for trustee in ["anna", "ben"] {
        for id in ["own-1", "own-2"] {
            until_status(home, trustee, id, |_| true);
        }
        home.vote(&["approve", "--file", "own.csv", "--yes", "--node", trustee]);
    }
    for id in ["own-1", "own-2"] {
        until_status(home, "clara", id, |status| {
            status["requests"][0]["status"] == "CONFIRMED"
        });
    }

    // Another cluster can take the company's place, but a flag cannot turn it into the company.
    assert_eq!(dev.terminate(), 0);
    let other = Dev::start(home, &["--clean", "--nodes", "1"]);
    assert!(!home.path().join("cluster/anna").exists());
    assert_eq!(other.terminate(), 0);
    let refused = home.run(&["dev", "--company", "--data-dir", "cluster"]);
    has(&refused.expect(2).stderr, &["created without --company"]);
}
