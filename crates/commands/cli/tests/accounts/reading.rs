//! Tests that commands which only read cover all accounts. The cases run on the cluster of
//! `dev.rs`, where `a` is paid on the first account, and `c` on cosmos.

use serde_json::Value;

use super::dev::ALL;
use super::{says, try_run};
use crate::common::{Home, Run, has, run, text};

fn names(answer: &Value) -> Vec<&str> {
    let entries = answer["accounts"].as_array().expect("a list of accounts");
    entries
        .iter()
        .map(|entry| text(&entry["account"]))
        .collect()
}

/// The account of each line of a stream in JSON.
fn names_in_stream(ended: &Run) -> Vec<String> {
    let name = |line: &str| {
        let entry: Value = serde_json::from_str(line).expect(line);
        text(&entry["account"]).to_owned()
    };
    ended.stdout.lines().map(name).collect()
}

pub(super) fn every_account_is_read(home: &Home) {
    for command in [
        "addresses",
        "addresses --proposed",
        "inbox",
        "info",
        "list",
        "peers",
        "policy explain",
        "reputation",
        "rules diff",
        "rules show",
        "rules show --history",
        "violations",
    ] {
        assert_eq!(names(&run(home, command)), ALL, "{command}");
    }
    has(
        &says(home, 0, "info --all"),
        &["account anvil\n", "account solana\n"],
    );
    assert_eq!(run(home, "export")["payments"][3]["account"], "solana");
    assert_eq!(
        run(home, "rules show")["accounts"][2]["address"],
        run(home, "rules show --account cosmos")["account"]
    );
    let monitored = try_run(home, "monitor --count 1 --json").expect(0);
    assert_eq!(names_in_stream(&monitored), ALL);

    let with_variable = |name: &str, value: &str, words: &str| {
        let ended = home
            .command()
            .args(words.split(' '))
            .env(name, value)
            .output();
        Run::of(ended.expect("the binary runs"))
    };
    let one = with_variable("QUORATE_ACCOUNT", "cosmos", "status c --json");
    assert_eq!(one.expect(0).json()["state"], "CONFIRMED");
    let audited = with_variable("QUORATE_SETUP_DIR", "cluster/node1", "audit verify --json");
    assert_eq!(names(&audited.json()), ALL);
    let checked = with_variable("QUORATE_SETUP_DIR", "cluster/node1", "chain check");
    has(&checked.stdout, &["(anvil)", "(solana)"]);
}

pub(super) fn an_id_is_found_on_its_account(home: &Home) {
    for command in ["status", "trace", "certificate", "policy explain"] {
        assert_eq!(names(&run(home, &format!("{command} c"))), ["cosmos"]);
    }
    for command in ["status nowhere", "give-up nowhere --dry-run"] {
        has(
            &says(home, 4, command),
            &["were searched: anvil, bitcoin, cosmos, solana"],
        );
    }
    let mut watched = names_in_stream(&try_run(home, "watch c --until-final --json").expect(0));
    watched.dedup();
    assert_eq!(watched, ["cosmos"]);
}

pub(super) fn no_account_overwrites_the_file_of_another(home: &Home) {
    let exported = run(home, "rules export -o all.rules");
    for (at, name) in ALL.into_iter().enumerate() {
        let read = run(home, &format!("rules show all.{name}.rules"));
        assert_eq!(read["cluster_id"], exported["accounts"][at]["cluster_id"]);
    }
    has(&says(home, 2, "rules export -o -"), &["ACCOUNT_REQUIRED"]);

    let statement = "export --statement --from 2020-01-01";
    assert_eq!(names(&run(home, statement)), ALL);
    run(home, &format!("{statement} -o year.csv"));
    // Only one account has this id, so its file keeps the name.
    run(home, "certificate c -o c.proof");
    for file in ["year.anvil.csv", "year.solana.csv", "c.proof"] {
        assert!(home.path().join(file).exists(), "{file}");
    }
}

pub(super) fn a_policy_is_read_on_its_own_account(home: &Home) {
    assert_eq!(names(&run(home, "policy replay solana.toml")), ["solana"]);
    let said = says(home, 2, "policy unpaid solana.toml");
    has(&said, &["error: account solana: the policy has no watcher"]);
    std::fs::write(home.path().join("nobodys.toml"), "").expect("a file");
    has(
        &says(home, 2, "policy unpaid nobodys.toml"),
        &["ACCOUNT_REQUIRED"],
    );
}

/// The node of the account bitcoin, which has paid `b`, must be stopped.
pub(super) fn a_stopped_account_hides_no_other(home: &Home) {
    let listed = try_run(home, "list --json").expect(3).json();
    assert_eq!(names(&listed), ALL);
    assert_eq!(listed["accounts"][1]["error"]["exit_code"], 3);
    assert!(listed["accounts"][3]["ballots"].is_array());
    for command in ["status c", "monitor --count 1", "watch c --until-final"] {
        has(&says(home, 3, command), &["account bitcoin: ", "CONFIRMED"]);
    }
    for command in ["status b", "watch b --until-final"] {
        let said = says(home, 3, command);
        assert!(!said.contains("UNKNOWN_TRANSACTION"), "{said}");
    }
}
