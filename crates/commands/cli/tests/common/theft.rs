//! Plays a thief who has a trustee's machine, and the operators who evict that trustee.

use std::fs::File;
use std::process::Command;

use serde_json::Value;

use super::{Home, Running};

/// One operator's `quorate rules evict`, which runs until the others have run theirs.
pub(crate) struct Eviction {
    process: Running,
    output: tempfile::NamedTempFile,
}

impl Eviction {
    pub(crate) fn start(command: &mut Command) -> Self {
        let output = tempfile::NamedTempFile::new().expect("a file");
        let file = File::options().append(true).open(output.path());
        let file = file.expect("a file");
        command
            .stdout(file.try_clone().expect("a file"))
            .stderr(file);
        let process = Running(command.spawn().expect("the binary runs"));
        Self { process, output }
    }

    pub(crate) fn said(&self) -> String {
        std::fs::read_to_string(self.output.path()).expect("text")
    }

    /// Whether the command has ended. It must succeed.
    #[track_caller]
    pub(crate) fn is_done(&mut self) -> bool {
        let ended = self.process.0.try_wait().expect("a status");
        assert!(ended.is_none_or(|code| code.success()), "{}", self.said());
        ended.is_some()
    }
}

/// The thief replaces its own proposal, and opens every ballot so that its timeout begins to run.
/// `on` selects an account, and `changes` are the flags of the proposals between which it alternates.
pub(crate) fn obstruct(thief: &Home, on: &str, changes: [&str; 2]) {
    let run = |words: String| {
        let words = format!("{words} {on} --timeout 5 --json");
        let said = thief.run(&Vec::from_iter(words.split_whitespace())).stdout;
        serde_json::from_str::<Value>(&said).unwrap_or_default()
    };
    let proposals = run("rules diff".into())["proposals"].take();
    let proposals = proposals.as_array().map_or(&[][..], Vec::as_slice);
    let mut latest = 0;
    for proposal in proposals {
        let id = proposal["tx_id"].as_str().unwrap_or_default();
        let number = id.rsplit(':').next().and_then(|number| number.parse().ok());
        latest = latest.max(number.unwrap_or(0_usize));
        if proposal["state"].is_null() {
            run(format!("rules vote {id} --abstain"));
        }
    }
    run(format!("rules propose {} --yes", changes[latest % 2]));
}
