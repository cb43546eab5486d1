//! Runs the simulator without the `quorate` command, so that little has to be built. `make hunt`
//! and `make mutants` use this program.
//!
//! ```text
//! hunt [--seed U64] [--schedules N] [--seconds S] [--threads T] [--scenario NAME]
//!      [--chain NAME] [--nodes N] [--scripts FOLDER]... [--keep-going] [--json]
//! ```
//!
//! It runs schedules from the given seed on, until the number of schedules or the time limit is
//! reached, or until a schedule fails. `--nodes` and `--chain` skip the seeds that do not match. If
//! no schedule has failed, the scripts in each folder are run too, but not those in its subfolders.
//! The exit code is 1 if anything failed.
//!
//! The fingerprint at the end is a digest of everything that happened. If two builds print
//! different fingerprints for the same schedules, they behave differently.
//!
//! With `--json` the last line is an object with the fields `schedules`, `ballots`, `events`,
//! `fingerprint` (hexadecimal), `seconds` and `failures`. Each failure has the fields `seed`,
//! `invariant`, `detail`, `at_ms` and `after`. A failed script has `script` instead of a seed.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_sim::golden;
use quorate_sim::hunt::{Hunt, Runner, Tally, many};
use quorate_sim::plan::ChainKind;
use quorate_sim::plan::draw::{Family, MOST_NODES};
use quorate_sim::world::Failure;

/// Schedules allocate and free millions of small values, so a quarter of the time is spent in the
/// allocator.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

struct Args {
    hunt: Hunt,
    seconds: Option<u64>,
    scripts: Vec<PathBuf>,
    json: bool,
}

/// What the plans in folders came to.
#[derive(Default)]
struct Scripts {
    run: u64,
    ballots: u64,
    events: u64,
    /// The first that failed, by its name.
    failed: Option<(String, Failure)>,
}

fn main() -> ExitCode {
    let args = match args(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(wrong) => {
            eprintln!("hunt: {wrong}");
            return ExitCode::from(2);
        }
    };
    if !args.json {
        // Print the seed first, so that the run can be repeated even if it crashes.
        println!("hunting from seed {}", args.hunt.base);
    }
    let start = Instant::now();
    let limit = args.seconds.map_or(Duration::MAX, Duration::from_secs);
    let tally = many(&args.hunt, &|_| start.elapsed() < limit);
    let mut scripts = Scripts::default();
    if tally.failures.is_empty()
        && let Err(wrong) = scripts.run(&args.scripts)
    {
        eprintln!("hunt: {wrong}");
        return ExitCode::from(2);
    }
    let seconds = start.elapsed().as_secs_f64();
    if args.json {
        println!("{}", json(&tally, &scripts, seconds));
    } else {
        print(&tally, &scripts, seconds);
    }
    ExitCode::from(u8::from(
        !tally.failures.is_empty() || scripts.failed.is_some(),
    ))
}

impl Scripts {
    /// Runs all plans until one fails.
    fn run(&mut self, folders: &[PathBuf]) -> Result<(), String> {
        let mut runner = Runner::default();
        for folder in folders {
            for path in plans_in(folder).map_err(|e| format!("{}: {e}", folder.display()))? {
                let wrong = |e: String| format!("{}: {e}", path.display());
                let text = std::fs::read_to_string(&path).map_err(|e| wrong(e.to_string()))?;
                let plan = golden::plan_of(&text).map_err(|e| wrong(e.to_string()))?;
                let outcome = runner.run(&Arc::new(plan));
                self.run += 1;
                self.ballots += outcome.ballots;
                self.events += outcome.events;
                if let Some(failure) = outcome.failure {
                    let name = path.file_stem().unwrap_or_default();
                    self.failed = Some((name.to_string_lossy().into_owned(), failure));
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// The plans of a folder, in the order of their names.
fn plans_in(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for file in std::fs::read_dir(folder)? {
        paths.push(file?.path());
    }
    paths.retain(|path| path.extension().is_some_and(|end| end == "txt"));
    paths.sort();
    Ok(paths)
}

fn args(mut given: impl Iterator<Item = String>) -> Result<Args, String> {
    let mut args = Args {
        hunt: Hunt {
            base: 1,
            schedules: u64::MAX,
            family: None,
            chain: None,
            nodes: None,
            threads: 1,
            keep_going: false,
        },
        seconds: None,
        scripts: Vec::new(),
        json: false,
    };
    let mut limited = false;
    while let Some(name) = given.next() {
        let mut value = || given.next().ok_or(format!("{name} needs a value"));
        match name.as_str() {
            "--seed" => args.hunt.base = number(&name, &value()?)?,
            "--schedules" => {
                args.hunt.schedules = number(&name, &value()?)?;
                limited = true;
            }
            "--seconds" => args.seconds = Some(number(&name, &value()?)?),
            "--threads" => {
                let threads = number(&name, &value()?)?;
                args.hunt.threads = usize::try_from(threads).map_err(|e| e.to_string())?;
            }
            "--scenario" => {
                let wanted = value()?;
                let family = Family::ALL.iter().find(|family| family.name() == wanted);
                let family = family.ok_or(format!("there is no scenario {wanted}"))?;
                args.hunt.family = Some(*family);
            }
            "--chain" => {
                let wanted = value()?;
                let chain = ChainKind::ALL.iter().find(|chain| chain.name() == wanted);
                let chain = chain.ok_or(format!("there is no chain {wanted}"))?;
                args.hunt.chain = Some(*chain);
            }
            "--nodes" => {
                let nodes = value()?;
                let wanted = nodes.parse().ok().filter(|n| (1..=MOST_NODES).contains(n));
                let wrong = format!("--nodes {nodes}: a number from 1 to {MOST_NODES}");
                args.hunt.nodes = Some(wanted.ok_or(wrong)?);
            }
            "--scripts" => args.scripts.push(value()?.into()),
            "--keep-going" => args.hunt.keep_going = true,
            "--json" => args.json = true,
            _ => return Err(format!("unknown option {name}")),
        }
    }
    if !limited && args.seconds.is_none() {
        args.hunt.schedules = 1_000;
    }
    if let (Some(chain), Some(family)) = (args.hunt.chain, args.hunt.family)
        && chain.has_attempts().then_some(chain) != family.chain()
    {
        return Err("that scenario never pays on that chain: leave out --chain".into());
    }
    Ok(args)
}

fn number(name: &str, value: &str) -> Result<u64, String> {
    value.parse().map_err(|e| format!("{name} {value}: {e}"))
}

fn json(tally: &Tally, scripts: &Scripts, seconds: f64) -> serde_json::Value {
    let by_seed = tally.failures.iter().map(|found| {
        serde_json::json!({
            "seed": found.seed,
            "scenario": found.family.name(),
            "invariant": found.failure.invariant,
            "detail": found.failure.detail,
            "at_ms": found.failure.at_ms,
            "after": found.after,
        })
    });
    let by_script = scripts.failed.iter().map(|(name, failure)| {
        serde_json::json!({
            "script": name,
            "invariant": failure.invariant,
            "detail": failure.detail,
            "at_ms": failure.at_ms,
            "after": tally.schedules + scripts.run,
        })
    });
    serde_json::json!({
        "schedules": tally.schedules + scripts.run,
        "ballots": tally.ballots + scripts.ballots,
        "events": tally.events + scripts.events,
        "fingerprint": format!("{:016x}", tally.fingerprint),
        "seconds": seconds,
        "failures": by_seed.chain(by_script).collect::<Vec<_>>(),
    })
}

fn print(tally: &Tally, scripts: &Scripts, seconds: f64) {
    for (situation, counts) in &tally.reached {
        let counts = counts
            .iter()
            .map(|(chain, count)| format!("{count} on {}", chain.name()));
        println!("{situation}: {}", Vec::from_iter(counts).join(", "));
    }
    for found in &tally.failures {
        let failure = &found.failure;
        println!(
            "seed {} ({}): {} at {} ms: {}\n  {}",
            found.seed,
            found.family.name(),
            failure.invariant,
            failure.at_ms,
            failure.detail,
            found.replay()
        );
    }
    if let Some((name, failure)) = &scripts.failed {
        println!(
            "script {name}: {} at {} ms: {}",
            failure.invariant, failure.at_ms, failure.detail
        );
    }
    let ballots = tally.ballots + scripts.ballots;
    println!(
        "{} schedules, {} failed, {ballots} ballots, {} events, fingerprint {:016x}, \
         {seconds:.1} s, {:.0} ballots/s",
        tally.schedules + scripts.run,
        tally.failures.len() + usize::from(scripts.failed.is_some()),
        tally.events + scripts.events,
        tally.fingerprint,
        ballots as f64 / seconds
    );
}
