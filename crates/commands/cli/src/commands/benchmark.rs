//! `quorate benchmark` measures the throughput and latency of a running cluster, or the cost of
//! serialising a vote.

mod load;
mod serialisation;
mod voter;

use clap::builder::ArgPredicate;
use clap::{Args, value_parser};
use tokio::runtime::Builder;

use super::vote::Wait;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate benchmark                                1,000 ballots, 64 at a time, until CONFIRMED
  quorate benchmark --ballots 20000 --in-flight 256
  quorate benchmark --rate 200 --seconds 60        start 200 ballots per second for a minute
  quorate benchmark --node node1,node2,node3,node4  leave the fifth trustee out
  quorate benchmark --iterations 1000000           measure serialisation, without a cluster

The benchmark votes at every node whose context belongs to the same cluster as the current
context. The ballots are real: they are named bench-…, use nonces, and stay in the audit record.
Use a separate cluster, such as one from `quorate dev`. A cluster that pays real money is
refused. A trustee that is left out, or whose node is down, is marked as silent in every ballot.

At most 4,096 ballots run at once, and a vote is repeated when a node says that it is too busy.
\"p50 by quarter\" is the median latency in each quarter of the run. If it keeps rising, the cluster
cannot hold the rate. After Ctrl-C, the ballots that have started are finished and reported. The
exit code is 1 if any ballot fails, and otherwise 130 after Ctrl-C.

With --json, \"timeline\" divides the run into at most 120 intervals, and gives the number and the
latency of the ballots that succeeded in each.";

/// Measure a cluster's ballots per second and their latency
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BenchmarkArgs {
    /// The number of ballots to run
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(1..=10_000_000))]
    ballots: u32,

    /// The number of ballots that run at the same time. A new one starts when one ends. With
    /// --rate, this is only an upper limit, and its default is 4096
    #[arg(long, value_name = "N", default_value_t = 64, default_value_if("rate", ArgPredicate::IsPresent, "4096"), value_parser = value_parser!(u32).range(1..=i64::from(voter::MOST_IN_FLIGHT)))]
    in_flight: u32,

    /// Start this many ballots per second instead (open loop). Latency is measured from the time at
    /// which each ballot was due. N may be a fraction, such as 0.5
    #[arg(long, value_name = "N", value_parser = parse_rate)]
    rate: Option<f64>,

    /// Start ballots for this many seconds, instead of a fixed number of ballots
    #[arg(long, value_name = "N", conflicts_with = "ballots", value_parser = value_parser!(u32).range(1..=604_800))]
    seconds: Option<u32>,

    /// The stage that each ballot must reach at every node
    #[arg(long, value_enum, default_value_t = Wait::Confirmed)]
    wait: Wait,

    /// Instead of running ballots, serialise a vote this many times, as protobuf and as JSON
    #[arg(long, value_name = "N", conflicts_with_all = ["ballots", "in_flight", "rate", "seconds", "wait"], value_parser = value_parser!(u32).range(1..=100_000_000))]
    iterations: Option<u32>,

    #[command(flatten)]
    remote: RemoteArgs,
}

fn parse_rate(text: &str) -> Result<f64, &'static str> {
    let rate = text.parse::<f64>().ok();
    rate.filter(|rate| (0.01..=f64::from(u32::MAX)).contains(rate))
        .ok_or("must be a number from 0.01 to 4294967295")
}

pub(crate) async fn run(args: BenchmarkArgs, out: Out) -> Outcome {
    match args.iterations {
        Some(iterations) => serialisation::run(iterations, out),
        None => tokio::task::block_in_place(|| on_one_thread(&args, out)),
    }
}

/// Passing each vote between threads would take CPU time from nodes on the same machine.
fn on_one_thread(args: &BenchmarkArgs, out: Out) -> Outcome {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::failed(format!("cannot start: {error}")))?;
    let done = runtime.block_on(load::run(args, out));
    runtime.shutdown_background();
    done
}
