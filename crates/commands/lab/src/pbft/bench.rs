//! `quorate pbft bench` is an open-loop benchmark. It sends notes at their scheduled times without
//! waiting for answers, and measures latency from those times.

use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use quorate_protocol::segment::MAX_BATCH_LEN;
use quorate_protocol::wire::{AddNotesRequest, GetReplicaRequest};
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::home::{Home, HomeArgs};
use super::network::{meet, start};
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::signals;

/// Each call carries the notes of one tick, up to [`MOST_IN_A_CALL`]. Calls go to each node in
/// turn.
const TICK: Duration = Duration::from_millis(10);
const MOST_IN_A_CALL: usize = 400;

/// The most calls without an answer; notes beyond them count as failed.
const UNANSWERED: usize = 2_000;

#[derive(Debug, Args)]
pub(super) struct BenchArgs {
    /// Notes to send per second
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=2_000_000))]
    rate: u32,

    /// Size of each note in bytes, from 8 to 65535
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(8..))]
    size: u16,

    /// Duration in seconds. Each node writes all notes to a temporary directory
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=600))]
    seconds: u32,

    /// Sign with Ed25519 and ML-DSA-87 together
    #[arg(long)]
    hybrid: bool,

    /// Inject this fault
    #[arg(long, value_enum)]
    fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Fault {
    /// One member never starts
    Silent,
    /// The primary is killed after a third of the time
    KillPrimary,
}

/// One call's notes are in the log.
struct Done {
    notes: u64,
    planned: Instant,
    at: Instant,
}

pub(super) async fn run(args: BenchArgs, out: Out) -> Outcome {
    let (dir, told_to_stop) = (
        tempfile::tempdir().map_err(Failure::failed)?,
        signals::until_told_to_stop(),
    );
    let home = HomeArgs {
        hybrid: args.hybrid,
        dir: Some(dir.path().to_owned()),
        ..HomeArgs::default()
    }
    .make()?;
    let mut done = tokio::select! {
        done = drive(&home, &args, out) => done?,
        signal = told_to_stop => return Err(Failure::failed(signal)),
    };
    let (offered, notes) = (
        u64::from(args.rate * args.seconds),
        done.iter().map(|it| it.notes).sum::<u64>(),
    );
    done.sort_by_key(|it| it.at);
    let (Some(began), Some(last)) = (done.iter().map(|it| it.planned).min(), done.last()) else {
        return Err(Failure::failed(
            "no note was committed to the replicated log",
        ));
    };
    let per_second =
        (notes as f64 / (last.at - began).as_secs_f64().max(args.seconds.into())).round();
    let pause_ms = done
        .windows(2)
        .map(|it| (it[1].at - it[0].at).as_millis())
        .max()
        .unwrap_or(0);
    done.sort_by_key(|it| it.at - it.planned);
    let [p50_ms, p99_ms] = [50, 99]
        .map(|it| &done[done.len() * it / 100])
        .map(|it| (it.at - it.planned).as_millis());
    let failed = offered - notes;
    out.json_pretty(&json!({ "rate": args.rate, "per_second": per_second, "p50_ms": p50_ms, "p99_ms": p99_ms, "pause_ms": pause_ms, "failed": failed }));
    out.line(format!("{per_second} notes a second; p50 {p50_ms} ms, p99 {p99_ms} ms; longest pause {pause_ms} ms; {failed} failed"));
    Ok(())
}

async fn drive(home: &Home, args: &BenchArgs, out: Out) -> Outcome<Vec<Done>> {
    let (mut nodes, mut clients) = (Vec::new(), Vec::new());
    for index in 0..if args.fault == Some(Fault::Silent) {
        3
    } else {
        4
    } {
        nodes.push(start(home, index, true).await?);
        clients.push(home.client(&home.ids[index])?);
    }
    meet(home).await?;
    // Handshakes are not what is measured.
    for client in &mut clients {
        client
            .get_replica(GetReplicaRequest {})
            .await
            .map_err(Failure::failed)?;
    }
    let mut doomed =
        (args.fault == Some(Fault::KillPrimary)).then(|| (nodes.remove(0), clients.remove(0)));
    let (rate, size) = (u64::from(args.rate), usize::from(args.size));
    let most = (MAX_BATCH_LEN / (size + 8)).min(MOST_IN_A_CALL) as u64;
    let (all, each) = (
        rate * u64::from(args.seconds),
        (rate * TICK.as_millis() as u64 / 1_000).clamp(1, most),
    );
    let (began, filler) = (Instant::now(), Bytes::from(vec![b'.'; size]));
    let moment = |note: u64| began + Duration::from_secs(note) / args.rate;
    let (mut calls, mut done) = (JoinSet::new(), Vec::new());
    for (first, client) in (0..all).step_by(each as usize).zip(clients.iter().cycle()) {
        let (count, planned, mut client) = (each.min(all - first), moment(first), client.clone());
        sleep_until(moment(first + count - 1)).await;
        doomed.take_if(|_| first > all / 3);
        done.extend(
            std::iter::from_fn(|| calls.try_join_next())
                .flatten()
                .flatten(),
        );
        if first % (5 * rate) < each {
            out.note(format!("{} of {} s", first / rate, args.seconds));
        }
        if calls.len() < UNANSWERED {
            let mut notes = vec![filler.clone(); count as usize];
            notes[0] = [&first.to_le_bytes(), &filler[8..]].concat().into();
            calls.spawn(async move {
                timeout(
                    Duration::from_secs(20),
                    client.add_notes(AddNotesRequest { notes }),
                )
                .await
                .ok()?
                .ok()?;
                Some(Done {
                    notes: count,
                    planned,
                    at: Instant::now(),
                })
            });
        }
    }
    done.extend(calls.join_all().await.into_iter().flatten());
    Ok(done)
}
