//! Runs the corpus, which holds every schedule that has ever failed, as a script.
//!
//! The scripts in `corpus/` failed because of a bug that is now fixed, and must never fail again.
//! A few of them catch a mutant that random schedules rarely find. A line `# reaches: ` names a
//! situation without which a script would prove nothing.
#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs)]

use std::path::PathBuf;
use std::sync::Arc;

use quorate_sim::hunt::Runner;
use quorate_sim::plan::Plan;

/// The folder of fixed bugs. `make mutants` also runs these scripts, and requires them to pass.
const FIXED: &str = "corpus";

/// The name and text of each script in a folder, without those in its subfolders.
fn scripts(folder: &str) -> Vec<(String, String)> {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(folder);
    let files = std::fs::read_dir(&folder).expect("a folder of the corpus");
    let mut scripts: Vec<_> = files
        .map(|file| file.unwrap().path())
        .filter(|path| path.is_file())
        .map(|path| {
            let name = path.file_stem().unwrap().to_str().unwrap().to_owned();
            (name, std::fs::read_to_string(&path).unwrap())
        })
        .collect();
    assert!(!scripts.is_empty(), "{} is empty", folder.display());
    scripts.sort();
    scripts
}

/// The rest of the line `# KEY: ` in a script's opening comment.
fn header<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let prefix = format!("# {key}: ");
    let mut lines = text.lines().take_while(|line| line.starts_with('#'));
    lines.find_map(|line| line.strip_prefix(prefix.as_str()))
}

#[test]
fn no_schedule_fails_that_failed_once() {
    let mut runner = Runner::default();
    let mut failed = Vec::new();
    for (name, text) in scripts(FIXED) {
        let plan: Plan = match text.parse() {
            Ok(plan) => plan,
            Err(error) => {
                failed.push(format!("{name}: {error}"));
                continue;
            }
        };
        let outcome = runner.run(&Arc::new(plan));
        if let Some(situation) = header(&text, "reaches").filter(|it| !outcome.reached.contains(it))
        {
            failed.push(format!("{name} no longer reaches this: {situation}"));
        }
        if let Some(failure) = outcome.failure {
            failed.push(format!(
                "{name}: {} at {} ms: {}",
                failure.invariant, failure.at_ms, failure.detail
            ));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
fn every_schedule_says_what_was_wrong_and_how_it_was_mended() {
    for (name, text) in scripts(FIXED) {
        for key in ["seed", "invariant", "wrong", "mended"] {
            assert!(
                header(&text, key).is_some_and(|words| words.len() > 1),
                "{name} has no line that begins with `# {key}: `"
            );
        }
    }
}

/// A node watches only its latest 256 results. This script is too long to keep as a file.
#[test]
fn payments_resume_when_the_chain_undoes_more_than_the_nodes_watch() {
    let mut script = "nodes 3\nthreshold 2\ntimeout 10000\nchain safe\nonce-more\n".to_owned();
    for tx in 0..300 {
        let at = 500 + 10 * tx;
        script += &format!("at {at} vote node1 tx-{tx} 1\nat {at} vote node2 tx-{tx} 1\n");
    }
    script += "at 30000 reorganise 10000 lost";
    let outcome = Runner::default().run(&Arc::new(script.parse().unwrap()));
    assert_eq!(outcome.failure, None);
}
