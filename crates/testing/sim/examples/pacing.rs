//! Prints what the nodes' pacing alone allows. `make bench ONLY=pacing` uses this program.
//!
//! ```text
//! pacing NODES ONE_WAY_DELAY_MS BALLOTS_A_SECOND SECONDS
//! ```

use std::process::ExitCode;

use quorate_sim::pacing::{Load, distant_cluster};

fn main() -> ExitCode {
    let numbers: Result<Vec<u64>, _> = std::env::args().skip(1).map(|word| word.parse()).collect();
    let Ok(
        &[
            nodes @ 1..=100,
            delay_ms,
            rate @ 1..=100_000,
            seconds @ 1..=3_600,
        ],
    ) = numbers.as_deref()
    else {
        eprintln!(
            "usage: pacing NODES ONE_WAY_DELAY_MS BALLOTS_A_SECOND SECONDS\nexample: pacing 10 50 1000 5"
        );
        return ExitCode::from(2);
    };
    let ballots = rate * seconds;
    let mut world = distant_cluster(nodes as usize, delay_ms);
    let counts = Load { rate, ballots }.run(&mut world, |_, now_ms| {
        if now_ms.is_multiple_of(1_000) {
            eprintln!("{} s are simulated", now_ms / 1_000);
        }
    });
    println!(
        "{nodes} nodes, {delay_ms} ms apart, {rate} ballots a second for {seconds} s (simulated): p50 {} ms, \
         p99 {} ms, {} retries, {} batches, {:.2} votes and {:.2} decisions in the log for a ballot",
        counts.p50_ms,
        counts.p99_ms,
        counts.retries,
        counts.batches,
        counts.votes as f64 / ballots as f64,
        counts.decisions as f64 / ballots as f64
    );
    ExitCode::SUCCESS
}
