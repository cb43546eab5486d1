//! Runs ballots through a cluster, and measures the time from each ballot's first vote to its last
//! response.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::StreamExt as _;
use futures_util::future::{join_all, try_join_all};
use indicatif::ProgressBar;
use quorate_protocol::ballot::state_name;
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{BallotState, PayloadEncoding, SubmitRequest, WaitFor};
use serde_json::json;
use tokio::time::Instant;

use super::voter::Voter;
use super::{BenchmarkArgs, Wait};
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Tone};

/// At a high rate, ballots start in so many groups a second. Sending each one alone would double
/// the CPU time of this client, which often shares its machine with the nodes. The wait for the
/// group counts as latency.
const GROUPS_A_SECOND: u32 = 40;

/// How often progress is printed when there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// The timeline has at most so many intervals, however long the run is.
const INTERVALS: u64 = 120;

pub(super) async fn run(args: &BenchmarkArgs, out: Out) -> Outcome {
    let clients = &connect(args, out).await?;
    let name = SystemTime::now().duration_since(UNIX_EPOCH);
    let prefix = &format!("bench-{:x}-", name.unwrap_or_default().as_micros());
    let began = Instant::now();
    let end = args
        .seconds
        .map(|it| began + Duration::from_secs(it.into()));
    let count = end.map_or(args.ballots, |_| u32::MAX);
    // Ballots start in order, so only the next one has to wait for its time.
    let due = futures_util::stream::iter(0..count).then(|number| async move {
        let Some(rate) = args.rate else {
            return (number, Instant::now());
        };
        let (due, starts) = schedule(number, rate);
        if starts > began.elapsed() {
            tokio::time::sleep_until(began + starts).await;
        }
        (number, began + due)
    });
    let is_interrupted = Cell::new(false);
    let goes_on = || !is_interrupted.get() && end.is_none_or(|end| Instant::now() < end);
    let ballots =
        due.take_while(|_| std::future::ready(goes_on()))
            .map(|(number, due)| async move {
                let tx_id = format!("{prefix}{number:07}");
                let ended = ballot(clients, tx_id, args.wait).await;
                ended.map(|()| due.elapsed())
            });
    let in_flight = args.in_flight as usize;
    let mut ballots = std::pin::pin!(ballots.buffer_unordered(in_flight).enumerate());
    let length = args.seconds.unwrap_or(args.ballots);
    let bar = out.is_live().then(|| ProgressBar::new(length.into()));
    let (mut succeeded, mut errors, mut told) = (Vec::new(), BTreeMap::new(), began);
    let mut interrupt = Box::pin(tokio::signal::ctrl_c());
    loop {
        let next = tokio::select! {
            next = ballots.next() => next,
            // A ballot that is left with some of its votes would mark the other trustees as silent.
            Ok(()) = &mut interrupt => {
                if is_interrupted.replace(true) {
                    break;
                }
                out.note("finishing the ballots that have started; press Ctrl-C again to stop now");
                interrupt.set(tokio::signal::ctrl_c());
                continue;
            }
        };
        let Some((before, ended)) = next else { break };
        match ended {
            Ok(took) => succeeded.push((began.elapsed().as_secs(), took)),
            Err(why) => *errors.entry(why).or_default() += 1,
        }
        let (done, unit) = match end {
            Some(_) => (began.elapsed().as_secs().min(length.into()), "seconds"),
            None => (before as u64 + 1, "ballots"),
        };
        if let Some(bar) = &bar {
            bar.set_position(done);
        } else if told.elapsed() >= LINE_EVERY {
            told = Instant::now();
            out.note(format!("{done} of {length} {unit}"));
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    bar.inspect(ProgressBar::finish_and_clear);
    let started = succeeded.len() as u64 + u64::from(errors.values().sum::<u32>());
    let offered = (args.rate.unwrap_or(0.0) * f64::from(args.seconds.unwrap_or(0))) as u64;
    // The ballots of the last moments may miss the end by chance.
    if !is_interrupted.get() && offered.saturating_sub(started) > (offered / 20).max(1) {
        out.note(format!(
            "warning: only {started} of the {offered} ballots that were due have started, because \
             the cluster did not keep up with this rate"
        ));
    }
    report(out, clients, prefix, seconds, &succeeded, &errors)?;
    if is_interrupted.get() {
        return Err(Failure::new(
            Exit::Interrupted,
            "the benchmark was interrupted",
        ));
    }
    Ok(())
}

/// When a ballot is due and when it starts, counted from the start of the run. A group starts when
/// its last ballot is due.
fn schedule(number: u32, rate: f64) -> (Duration, Duration) {
    let due = |number: u32| Duration::from_secs_f64(f64::from(number) / rate);
    let group = (rate as u32 / GROUPS_A_SECOND).max(1);
    let last = (number - number % group).saturating_add(group - 1);
    (due(number), due(last))
}

/// Connects to the nodes, and checks that they are enough trustees of one cluster that does not pay
/// real money.
async fn connect(args: &BenchmarkArgs, out: Out) -> Outcome<Vec<Voter>> {
    let targets = args.remote.cluster()?;
    let clients = targets.iter().map(Client::connect);
    let clients = clients.collect::<Outcome<Vec<_>>>()?;
    let all = try_join_all(clients.iter().map(Client::rules)).await?;
    let trustees: BTreeSet<_> = all.iter().map(|rules| &rules.node_id).collect();
    for rules in &all {
        let summary = rules.summary.clone().unwrap_or_default();
        let why = if rules.cluster_id != all[0].cluster_id {
            "these nodes belong to different clusters".to_owned()
        } else if summary.encoding() == PayloadEncoding::EvmCall {
            "this cluster pays on Ethereum, where every ballot costs money".to_owned()
        } else if summary.encoding() == PayloadEncoding::BitcoinPayment {
            "this cluster pays on Bitcoin, where every ballot costs money".to_owned()
        } else if matches!(
            summary.encoding(),
            PayloadEncoding::CosmosPayment | PayloadEncoding::SolanaPayment
        ) {
            "this cluster pays on a chain where every ballot costs money".to_owned()
        } else if args.wait != Wait::Recorded && trustees.len() < summary.threshold as usize {
            let (t, given) = (summary.threshold, trustees.len());
            format!(
                "a ballot needs votes from {t} trustees, but the given nodes belong to only \
                 {given}"
            )
        } else {
            continue;
        };
        let hint = "choose the nodes with --node, or start a cluster for the benchmark with \
             `quorate dev`";
        return Err(Failure::usage(why).hint(hint));
    }
    let voters = clients.into_iter().zip(&all);
    Ok(voters
        .map(|(client, rules)| Voter::new(client, rules.node_id.clone(), out))
        .collect())
}

/// One vote at each node. An error is its reason, or the state that the ballot ended in.
async fn ballot(clients: &[Voter], tx_id: String, wait: Wait) -> Result<(), String> {
    let request = SubmitRequest {
        tx_id,
        vote: Some(Vote::Number(42)),
        wait: WaitFor::from(wait).into(),
    };
    for answer in join_all(clients.iter().map(|client| client.submit(request.clone()))).await {
        match (wait, answer?.ballot.unwrap_or_default().state()) {
            (Wait::Recorded, _)
            | (Wait::Decided, BallotState::Submitted)
            | (_, BallotState::Confirmed) => {}
            (_, state) => return Err(state_name(state).to_owned()),
        }
    }
    Ok(())
}

/// The nearest rank among sorted times, in milliseconds.
fn percentile(sorted: &[Duration], percent: usize) -> Option<f64> {
    let rank = (sorted.len() * percent).div_ceil(100);
    Some(sorted.get(rank.checked_sub(1)?)?.as_micros() as f64 / 1e3)
}

/// The median of each quarter of the times, in milliseconds. It shows whether a queue grows.
fn trend(times: &[Duration]) -> Vec<f64> {
    let quarters = times.chunks(times.len().div_ceil(4).max(1));
    let median = |quarter: &[Duration]| {
        let mut sorted = quarter.to_vec();
        sorted.sort_unstable();
        percentile(&sorted, 50)
    };
    quarters.filter_map(median).collect()
}

/// Summarises each interval of the run, including those in which no ballot succeeded. `succeeded`
/// has the second in which each ballot ended and its latency, ordered by that second.
fn timeline(succeeded: &[(u64, Duration)], last_second: u64) -> Vec<serde_json::Value> {
    let width = last_second / INTERVALS + 1;
    let before = |second: u64| succeeded.partition_point(|it| it.0 < second);
    let interval = |number: u64| {
        let start = number * width;
        let within = &succeeded[before(start)..before(start + width)];
        let mut sorted: Vec<Duration> = within.iter().map(|it| it.1).collect();
        sorted.sort_unstable();
        json!({
            "from_second": start,
            "ballots": sorted.len(),
            "p50_ms": percentile(&sorted, 50),
            "p99_ms": percentile(&sorted, 99),
        })
    };
    (0..=last_second / width).map(interval).collect()
}

fn report(
    out: Out,
    voters: &[Voter],
    prefix: &str,
    seconds: f64,
    succeeded: &[(u64, Duration)],
    errors: &BTreeMap<String, u32>,
) -> Outcome {
    let mut latencies: Vec<Duration> = succeeded.iter().map(|it| it.1).collect();
    let (nodes, trend) = (voters.len(), trend(&latencies));
    let retries: u64 = voters.iter().map(Voter::retries).sum();
    latencies.sort_unstable();
    let (ballots, failed) = (latencies.len(), errors.values().sum::<u32>());
    let per_second = ballots as f64 / seconds;
    let ranks = [("p50", 50), ("p90", 90), ("p99", 99), ("max", 100)];
    let ranks = ranks.map(|(name, percent)| (name, percentile(&latencies, percent)));
    out.json_pretty(&json!({
        "nodes": nodes,
        "ballots": ballots,
        "failed": failed,
        "seconds": seconds,
        "ballots_per_second": per_second,
        "latency_ms": BTreeMap::from(ranks),
        "p50_ms_by_quarter": trend,
        "timeline": timeline(succeeded, seconds as u64),
        "tx_id_prefix": prefix,
        "retries": retries,
        "errors": errors,
    }));
    let ranks = ranks
        .iter()
        .filter_map(|(name, ms)| Some(format!("{name} {:.0} ms", (*ms)?)));
    let trend: Vec<_> = trend.iter().map(|ms| format!("{ms:.0} ms")).collect();
    let rows = [
        (
            "ballots",
            Tone::Plain,
            format!("{ballots} in {seconds:.1} s, at {nodes} nodes"),
        ),
        ("a second", Tone::Good, format!("{per_second:.1}")),
        ("latency", Tone::Plain, ranks.collect::<Vec<_>>().join(", ")),
        ("p50 by quarter", Tone::Plain, trend.join(", ")),
    ];
    let retries = (retries > 0).then(|| {
        let told = format!("{retries} votes, because their nodes were too busy");
        ("repeated", Tone::Plain, told)
    });
    let errors = errors
        .iter()
        .map(|(why, count)| ("failed", Tone::Bad, format!("{count}: {why}")));
    let rows = rows.into_iter().filter(|(.., text)| !text.is_empty());
    out.line(out.pairs(rows.chain(retries).chain(errors)));
    match failed {
        0 => Ok(()),
        _ => Err(
            Failure::failed(format!("{failed} of the ballots failed")).hint(
                "a ballot counts as failed if any node did not report success, even if it is \
                 CONFIRMED. Check the nodes with `quorate doctor`. If they were only overloaded, \
                 lower --in-flight or raise --timeout",
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ballots_start_in_groups_only_at_a_high_rate_and_never_before_they_are_due() {
        let ms = |number, rate| {
            let (due, starts) = schedule(number, rate);
            (due.as_millis(), starts.as_millis())
        };
        assert_eq!([0, 1].map(|it| ms(it, 20.0)), [(0, 0), (50, 50)]);
        let grouped = [0, 4, 5].map(|it| ms(it, 200.0));
        assert_eq!(grouped, [(0, 20), (20, 20), (25, 45)]);
        assert_eq!(ms(3, 0.5), (6_000, 6_000));
    }

    #[test]
    fn the_timeline_of_a_long_run_has_wider_intervals_and_shows_a_stall() {
        let ms = Duration::from_millis;
        let found = timeline(&[(0, ms(9)), (1, ms(3)), (120, ms(5))], 120);
        let first = json!({ "from_second": 0, "ballots": 2, "p50_ms": 3.0, "p99_ms": 9.0 });
        assert_eq!(found[0], first);
        assert_eq!(found[1]["ballots"], 0);
        assert_eq!(found[60]["ballots"], 1);
        assert_eq!(found.len(), 61);
    }

    #[test]
    fn a_percentile_is_a_time_that_was_measured() {
        let times: Vec<_> = (1..=10).map(Duration::from_millis).collect();
        let found = [50, 90, 99, 100].map(|percent| percentile(&times, percent));
        assert_eq!(found, [5.0, 9.0, 10.0, 10.0].map(Some));
        assert_eq!(percentile(&[], 50), None);
        assert_eq!(trend(&times), [2.0, 5.0, 8.0, 10.0]);
        assert!(trend(&[]).is_empty());
    }
}
