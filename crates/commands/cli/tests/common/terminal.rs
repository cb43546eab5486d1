//! Runs a command in a terminal, which `script` provides.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{ChildStdout, Stdio};

use super::{Home, Running};

pub(crate) struct Terminal {
    script: Running,
    output: BufReader<ChildStdout>,
    shown: String,
}

fn start(home: &Home, words: &str) -> (Running, BufReader<ChildStdout>) {
    let line = format!("{} {words}", home.program());
    let mut script = home.command_of("script");
    script
        .args(["-qec", &line, "/dev/null"])
        .env("TERM", "dumb");
    script.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut script = Running(script.spawn().expect("script runs"));
    let output = BufReader::new(script.0.stdout.take().expect("a pipe"));
    (script, output)
}

impl Terminal {
    /// Answers each question in turn, once the command has shown its words. Returns all that was shown.
    #[track_caller]
    pub(crate) fn dialogue(home: &Home, words: &str, turns: &[(&str, &str)]) -> String {
        let (mut script, mut output) = start(home, words);
        let mut shown = String::new();
        for (question, answer) in turns {
            let since = shown.len();
            while !shown[since..].contains(question) {
                let is_other = shown[since..].contains("[y/N]");
                assert!(
                    !is_other && output.read_line(&mut shown).expect("text") > 0,
                    "no question {question:?} in {shown}"
                );
            }
            writeln!(script.0.stdin.as_mut().expect("a pipe"), "{answer}").expect("an answer");
        }
        output.read_to_string(&mut shown).expect("text");
        shown
    }

    /// Runs a command until it asks a question or ends.
    pub(crate) fn run(home: &Home, words: &str) -> Self {
        let (script, mut output) = start(home, words);
        let mut shown = String::new();
        while !shown.contains("[y/N]") && output.read_line(&mut shown).expect("text") > 0 {}
        Self {
            script,
            output,
            shown,
        }
    }

    /// Answers the question if there is one, and returns everything that the command has shown.
    pub(crate) fn answer(mut self, answer: &str) -> String {
        if self.shown.contains("[y/N]") {
            let keys = self.script.0.stdin.as_mut().expect("a pipe");
            writeln!(keys, "{answer}").expect("an answer");
        }
        self.output.read_to_string(&mut self.shown).expect("text");
        self.shown
    }
}
