//! The nine scenarios of `quorate demo`. Each runs on a new cluster of five trustees with a
//! threshold of four, over real mutual TLS connections, and prints a table of its checks.

mod approvals;
mod check;
mod crash;
mod honest;
mod invoices;
mod liars;
mod theatre;

use std::path::Path;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use quorate_telemetry::LogSettings;
use serde_json::json;

use self::check::Report;
use self::theatre::Theatre;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone};
use crate::signals;

/// The scenarios, in the order in which they run. Their numbers begin at 1.
const SCENARIOS: [&str; 9] = [
    "Four trustees vote for the same value, and it is submitted exactly once",
    "A trustee votes twice: it is banned and the ballot is aborted",
    "A trustee votes against the majority: it is banned and the ballot is aborted",
    "A trustee forges votes: only the forger is banned, and the ballot is decided",
    "A trustee does not vote: the others decide, and it is marked as silent",
    "A node crashes after sending to the chain, and nothing is submitted twice",
    "A client tries to change its vote, and its node refuses to sign",
    "A payment is requested: one trustee declines, four approve, and it is paid once",
    "A spreadsheet of invoices is reviewed, paid and exported, and a policy stops a theft",
];

/// Shows some scenarios, or all.
///
/// # Errors
/// When a check fails.
pub(crate) async fn run(chosen: &[u8], keep: Option<&Path>, log_level: &str, out: Out) -> Outcome {
    let log = LogSettings {
        level: log_level.into(),
        ..LogSettings::default()
    };
    quorate_telemetry::init(&log).map_err(Failure::usage)?;
    let began = Instant::now();
    out.line(format!(
        "{}\n",
        out.bold("Quorate demo: five trustees, and four equal votes decide (N = 5, t = 4)")
    ));
    let theatre = Theatre::open(keep)?;
    let mut reports = Vec::new();
    // After Ctrl-C, dropping the running scenario stops its nodes and removes its files.
    let told_to_stop = signals::until_told_to_stop();
    tokio::pin!(told_to_stop);
    for (number, title) in (1..).zip(SCENARIOS) {
        if !chosen.is_empty() && !chosen.contains(&number) {
            continue;
        }
        let progress = progress(out, number, title);
        let report = tokio::select! {
            report = show(number, title, &theatre) => report,
            name = &mut told_to_stop => {
                return Err(Failure::failed(format!("the demo was interrupted by {name}")));
            }
        };
        progress.finish_and_clear();
        report.print(out);
        reports.push(report);
    }
    let failed: Vec<_> = reports
        .iter()
        .filter(|report| !report.holds())
        .map(|report| report.number())
        .collect();
    out.json_pretty(&json!({
        "holds": failed.is_empty(),
        "took_ms": u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
        "kept": keep,
        "scenarios": reports.iter().map(Report::json).collect::<Vec<_>>(),
    }));
    if !failed.is_empty() {
        let numbers: Vec<_> = failed.iter().map(ToString::to_string).collect();
        return Err(
            Failure::failed(format!("checks failed in scenario {}", numbers.join(", "))).hint(
                "run it again with the nodes' log output: RUST_LOG=info quorate demo \
                 --scenario N",
            ),
        );
    }
    out.line(out.paint(
        Tone::Good,
        format!(
            "{} of {} scenarios passed in {:.1} s",
            reports.len(),
            reports.len(),
            began.elapsed().as_secs_f64()
        ),
    ));
    if let Some(keep) = keep {
        out.line(format!("proofs saved in {}", keep.display()));
    }
    out.line("Next, run `quorate dev --payments` to pay the invoices yourself.");
    Ok(())
}

async fn show(number: u8, title: &'static str, theatre: &Theatre) -> Report {
    let mut report = Report::new(number, title);
    let shown = match number {
        1 => honest::four_equal_votes(&mut report, theatre).await,
        2 => Box::pin(liars::double_vote(&mut report, theatre)).await,
        3 => Box::pin(liars::dissent(&mut report, theatre)).await,
        4 => Box::pin(liars::forged_vote(&mut report, theatre)).await,
        5 => Box::pin(liars::silence(&mut report, theatre)).await,
        6 => crash::after_sending(&mut report, theatre).await,
        7 => honest::second_value(&mut report, theatre).await,
        8 => approvals::declined_and_paid(&mut report, theatre).await,
        _ => invoices::paid_and_exported(&mut report, theatre).await,
    };
    if let Err(failure) = shown {
        report.broke_off(&failure);
    }
    report
}

/// Shows a spinner on a terminal while a scenario runs.
fn progress(out: Out, number: u8, title: &str) -> ProgressBar {
    if !out.is_live() {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new_spinner().with_message(format!("{number}. {title}"));
    if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} {elapsed}") {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}
