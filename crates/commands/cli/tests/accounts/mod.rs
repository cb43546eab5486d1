//! Tests trustees that run several accounts.

mod bench;
mod ceremony;
mod dev;
mod members;
mod reading;
mod runs;
mod stopping;
mod trustees;
mod wording;

use crate::common::{Home, Run};

/// Runs a command whose words have no spaces.
fn try_run(home: &Home, words: &str) -> Run {
    home.run(&Vec::from_iter(words.split_whitespace()))
}

/// Everything that a command prints, which must end with this code.
#[track_caller]
pub(crate) fn says(home: &Home, code: i32, words: &str) -> String {
    let run = try_run(home, words).expect(code);
    run.stdout + &run.stderr
}
