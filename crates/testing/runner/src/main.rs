//! Runs the workspace's tests for `make test` and `make test-all`.
//!
//! `cargo test` runs one test program after the other with a fixed number of threads, so the cores
//! are idle while tests wait for timers. This program runs each test in its own process, and starts
//! further tests while a core is idle. It does not use cargo-nextest, because `make test` must not
//! need a tool that `make demo` does not need.

mod list;
mod report;
mod schedule;
mod scratch;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum};

use list::{Kind, Test};

/// Builds and runs the tests, continues after a failure, and ends with one summary.
#[derive(Parser)]
#[command(after_help = "Example: quorate-runner --tests all cli::bitcoin -- --workspace")]
struct Args {
    /// Which tests to run
    #[arg(long, value_enum, default_value = "plain")]
    tests: Selection,

    /// Run exactly this many tests at once [default: as many as keep the cores busy]
    #[arg(long, env = "TEST_JOBS", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,

    /// Move the tests' clock with `faketime`, for example by +2y
    #[arg(long, env = "TEST_CLOCK", value_name = "OFFSET")]
    clock: Option<String>,

    /// Start each test through this program, such as tools/awkward-env
    #[arg(long, env = "TEST_WRAPPER", value_name = "PATH")]
    wrapper: Option<PathBuf>,

    /// End a test as failed after this many seconds
    #[arg(long, default_value_t = 900)]
    timeout: u64,

    /// Write the result and the times of every test to this file, separated by tabs
    #[arg(long)]
    times: Option<PathBuf>,

    /// Run only the tests whose names contain one of these texts
    only: Vec<String>,

    /// The flags for `cargo test`
    #[arg(last = true)]
    cargo: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Selection {
    /// The tests that need no outside program
    Plain,
    /// The tests that need an outside program
    Outside,
    /// Both, and the long tests that CI leaves out
    All,
}

impl Selection {
    fn includes(self, test: &Test) -> bool {
        match &test.kind {
            Kind::Plain => self != Self::Outside,
            Kind::Needs(_) => self != Self::Plain,
            Kind::Long(target) => self == Self::All && target == "test-all",
        }
    }
}

fn run(args: &Args) -> Result<bool> {
    ensure!(
        args.clock.is_none() || args.tests == Selection::Plain,
        "TEST_CLOCK works only with `make test`, because outside programs keep the real clock"
    );
    // Each test runs in its crate's directory.
    let wrapper = args.wrapper.as_ref().map(std::path::absolute).transpose()?;
    let scratch = scratch::Scratch::new(args.clock.clone(), wrapper)?;
    let mut tests = list::all(&args.cargo, &scratch)?;
    for text in &args.only {
        let matches = tests.iter().any(|it| it.name.contains(text));
        ensure!(matches, "no test has {text:?} in its name");
    }
    if !args.only.is_empty() {
        tests.retain(|it| args.only.iter().any(|text| it.name.contains(text)));
    }
    let (chosen, left_out): (Vec<_>, _) = tests.into_iter().partition(|it| args.tests.includes(it));
    let began = Instant::now();
    let timeout = Duration::from_secs(args.timeout);
    let ended = schedule::run(chosen, args.jobs.map(usize::from), timeout)?;
    if let Some(path) = &args.times {
        std::fs::write(path, report::table(&ended, &left_out))
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    report::summarise(&ended, &left_out, began.elapsed(), args.times.as_deref());
    ensure!(!ended.is_empty(), "all matching tests were left out");
    Ok(ended.iter().all(|it| it.failure.is_none()))
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(true) => return ExitCode::SUCCESS,
        Ok(false) => {}
        Err(error) => eprintln!("error: {error:#}"),
    }
    ExitCode::FAILURE
}
