//! `quorate sim` runs the real engines in a deterministic simulation. One seed decides every fault,
//! so every failure can be replayed.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use quorate_sim::plan::draw::MOST_NODES;

use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::simulator::{self, Folder, Scenario, Wanted};

const EXAMPLES: &str = "\
Examples:
  quorate sim                                    run random seeds for 20 seconds
  quorate sim --seed 42                          run one schedule, the same way every time
  quorate sim --seed 42 --trace                  print who did what, and when
  quorate sim --minutes 60 --keep-going          run for an hour, and continue after failures
  quorate sim --schedules 5000 --scenario chains
  quorate sim --minutes 5 --nodes 5              run only schedules with five nodes
  quorate sim --scenario list                    list the scenarios
  quorate sim --scenario row-04-threshold --trace
  quorate sim --script target/sim/failed-42.txt --trace

A schedule is one simulated run: a cluster, its votes and its faults. The simulator runs the same
engine as a real node, with a simulated network, store and chain. It opens no ports and does not
touch the files of real nodes.

The exit code is 1 if an invariant is violated. The simulator then prints the command that replays
the failure, and saves a smaller schedule that violates the same invariant.";

/// How long the simulator runs when no limit is given.
const USUAL: Duration = Duration::from_secs(20);

/// Search for bugs by running the real engines in a deterministic simulation with faults
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SimArgs {
    /// Run the schedule of this seed. With --schedules or --minutes, start at this seed
    /// [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Number of schedules to run
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    schedules: Option<u64>,

    /// Number of minutes to run; fractions such as 0.5 are allowed
    #[arg(long, value_name = "N", value_parser = parse_minutes)]
    minutes: Option<Duration>,

    /// A family of faults or a built-in script; `list` lists both
    #[arg(long, value_name = "NAME")]
    scenario: Option<String>,

    /// Run only schedules with this number of nodes, and skip other seeds
    #[arg(long, value_name = "N", value_parser = parse_nodes)]
    nodes: Option<usize>,

    /// Run the schedule in this script file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "schedules", "minutes", "scenario", "nodes"])]
    script: Option<PathBuf>,

    /// Print the events of one schedule in order
    #[arg(long, conflicts_with_all = ["schedules", "minutes", "keep_going"])]
    trace: bool,

    /// Number of threads [default: one for each core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: Option<u16>,

    /// Continue after a failure
    #[arg(long)]
    keep_going: bool,

    /// Directory for the scripts of failed schedules
    #[arg(long, value_name = "DIR", default_value = "target/sim")]
    out: PathBuf,
}

fn parse_minutes(text: &str) -> Result<Duration, String> {
    let wrong = || "must be a number of minutes above 0 and below a million".to_owned();
    let minutes: f64 = text.parse().map_err(|_| wrong())?;
    if minutes > 0.0 && minutes < 1e6 {
        Ok(Duration::from_secs_f64(minutes * 60.0))
    } else {
        Err(wrong())
    }
}

fn parse_nodes(text: &str) -> Result<usize, String> {
    let nodes = text.parse().ok().filter(|n| (1..=MOST_NODES).contains(n));
    nodes.ok_or_else(|| format!("must be a number of nodes from 1 to {MOST_NODES}"))
}

pub(crate) async fn run(args: SimArgs, out: Out) -> Outcome {
    if args.scenario.as_deref() == Some("list") {
        simulator::list(out);
        return Ok(());
    }
    let folder = Folder(args.out.clone());
    simulator::run(wanted(args)?, folder, out).await
}

/// What the arguments ask for.
fn wanted(args: SimArgs) -> Outcome<Wanted> {
    let trace = args.trace;
    if let Some(file) = args.script {
        return Wanted::file(&file, trace);
    }
    let family = match args.scenario.as_deref().map(Scenario::parse).transpose()? {
        Some(Scenario::Script(script)) => {
            let hunted = args.schedules.is_some() || args.minutes.is_some();
            if args.seed.is_some() || args.nodes.is_some() || hunted {
                return Err(Failure::usage(format!(
                    "{} is a script, which already fixes the seed and the nodes of a \
                     single schedule",
                    script.name
                ))
                .hint("remove --seed, --nodes, --schedules and --minutes"));
            }
            return Wanted::script(script, trace);
        }
        Some(Scenario::Family(family)) => Some(family),
        None => None,
    };
    let limited = args.schedules.is_some() || args.minutes.is_some();
    let fresh = args.seed.is_none();
    let seed = match args.seed {
        Some(seed) => seed,
        None => simulator::fresh_seed(args.nodes)?,
    };
    if trace || (!fresh && !limited) {
        return Wanted::seed(seed, family, args.nodes, trace);
    }
    Ok(Wanted::hunt(simulator::Long {
        base: seed,
        schedules: args.schedules,
        time: match limited {
            true => args.minutes,
            false => Some(USUAL),
        },
        family,
        nodes: args.nodes,
        threads: args.threads.map_or_else(simulator::cores, usize::from),
        keep_going: args.keep_going,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_as_many_as_are_drawn() {
        assert_eq!(parse_nodes("1"), Ok(1));
        assert_eq!(parse_nodes("12"), Ok(12));
        for wrong in ["0", "13", "-1", "five", ""] {
            assert!(parse_nodes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn minutes_may_be_parts_of_one() {
        assert_eq!(parse_minutes("0.5"), Ok(Duration::from_secs(30)));
        assert_eq!(parse_minutes("90"), Ok(Duration::from_secs(5_400)));
        for wrong in ["0", "-1", "nan", "inf", "1e9", "soon", ""] {
            assert!(parse_minutes(wrong).is_err(), "{wrong}");
        }
    }
}
