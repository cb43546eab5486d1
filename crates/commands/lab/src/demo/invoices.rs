//! The demo scenario that pays a spreadsheet of invoices. It runs the commands that people type.

use std::process::Stdio;

use quorate_console::waiting::until_some;
use quorate_wire::v1::{BallotState, Payment};
use serde_json::Value;
use tokio::process::Command;

use super::check::Report;
use super::honest::tx;
use super::theatre::{Records, Theatre};
use crate::contexts::Contexts;
use crate::failure::{Exit, Failure, Outcome};
use crate::files::write_atomically;
use crate::local::{Cluster, INVOICES, Mode, THIEF};
use crate::requests::Requester;
use crate::waiting::{PATIENCE, is_final, until_ballot};

const APPROVERS: [&str; 4] = ["node1", "node2", "node3", "node4"];
const HONEST: [&str; 3] = ["inv-201", "inv-202", "inv-203"];
const ALTERED: &str = "inv-204";
const THEFT: &str = "urgent-1";

/// The scenario has its own contexts, so that its commands cannot reach the user's clusters.
const CONTEXTS: &str = "contexts.toml";

/// Scenario 9.
pub(super) async fn paid_and_exported(report: &mut Report, theatre: &Theatre) -> Outcome {
    let mut plan = theatre.plan("invoices");
    plan.payments = true;
    let cluster = Cluster::start(&plan, Mode::Inside).await?;
    let shown = async {
        let mut contexts = Contexts::default();
        contexts.take_in(cluster.contexts())?;
        contexts.save(&plan.dir.join(CONTEXTS))?;
        report.restart_clock();
        pay(report, &cluster).await?;
        steal(report, &cluster).await?;
        export(report, &cluster).await
    }
    .await;
    cluster.stop().await;
    shown
}

/// Requests a copy of the spreadsheet with one altered amount, and approves the original.
async fn pay(report: &mut Report, cluster: &Cluster) -> Outcome {
    let dir = cluster.layout().root();
    let altered = INVOICES.replace(",900.00,", ",9000.00,");
    write_atomically(&dir.join("altered.csv"), altered.as_bytes())?;
    write_atomically(&dir.join("invoices.csv"), INVOICES.as_bytes())?;
    let request = ["request", "--file", "altered.csv", "--yes"];
    let requested = quorate(cluster, "node5", &request).await?;
    let rows = number(&requested["created"]) + number(&requested["already_requested"]);
    report.equal("invoices that node5 requests from a spreadsheet", rows, 4);

    let mut found = 0;
    for (node, trustee) in APPROVERS.into_iter().zip(Requester::all(cluster)?) {
        for id in HONEST.into_iter().chain([ALTERED]) {
            trustee
                .until(id, "the request", |it| it.request.is_some())
                .await?;
        }
        let review = quorate(
            cluster,
            node,
            &["approve", "--file", "invoices.csv", "--yes"],
        )
        .await?;
        let skipped = &review["skipped"][0];
        found += usize::from(skipped["tx_id"] == ALTERED && skipped["reason"] == "DIFFERENT");
    }
    let claim = format!("reviews that find {ALTERED} altered from 900 to 9000 EUR");
    report.equal(claim, found, APPROVERS.len());

    let client = cluster.client(&cluster.node_ids()[0])?;
    let mut confirmed = 0;
    for id in HONEST {
        let ended = until_ballot(&client, id, "the payment to end", PATIENCE, is_final).await?;
        report.ended(&ended);
        confirmed += usize::from(ended.state() == BallotState::Confirmed);
    }
    report.equal("other invoices that are paid", confirmed, HONEST.len());
    let again = quorate(cluster, "node1", &request).await?;
    let claim = "new requests when the file is imported again";
    report.claim(claim, again["created"] == 0, &again["created"]);
    Ok(())
}

/// Plays a thief who has the TLS certificates of four approvers, which is enough for a decision.
async fn steal(report: &mut Report, cluster: &Cluster) -> Outcome {
    let request = [
        "request",
        THEFT,
        "--pay",
        THIEF,
        "--amount",
        "50000 USD",
        "--yes",
    ];
    quorate(cluster, "node1", &request).await?;
    let (mut refused, mut reason) = (0, String::new());
    for (node, trustee) in APPROVERS.into_iter().zip(Requester::all(cluster)?) {
        let is_declined = |it: &Payment| it.status == "DECLINED";
        let theft = trustee
            .until(THEFT, "the policies to decline", is_declined)
            .await?;
        let decline = theft.request.unwrap_or_default().declines.pop();
        reason = decline.unwrap_or_default().reason;
        let answer = quorate(cluster, node, &["approve", THEFT, "--yes"]).await?;
        refused += usize::from(answer["answered"] == 0);
    }
    let claim = format!("a request of 50000 USD for {THIEF} is declined");
    report.claim(claim, reason.contains("unknown payees"), &reason);
    let claim = "nodes that refuse the thief's approval with a stolen TLS certificate";
    report.equal(claim, refused, APPROVERS.len());
    Ok(())
}

/// Compares the export, the ledger and the balances with the spreadsheet.
async fn export(report: &mut Report, cluster: &Cluster) -> Outcome {
    let paid = "inv-201 1250.50 USD acme\ninv-202 3400.75 EUR globex\ninv-203 480.25 USD initech";
    let fields = ["tx_id", "amount", "asset", "payee_name"];
    let seen = until_listed(cluster, "export", "payments", &fields, paid).await?;
    report.equal("the export has exactly the paid invoices", &*seen, paid);

    let records = Records::open(cluster)?;
    let mut entries = 0;
    for id in HONEST.into_iter().chain([ALTERED, THEFT]) {
        entries += records.entries(&tx(id)?).await?;
    }
    report.equal("ledger entries", entries, HONEST.len());

    let left = "996599.25 EUR\n998269.25 USD";
    let seen = until_listed(cluster, "addresses", "assets", &["balance", "symbol"], left).await?;
    report.equal("nothing else has left the account", &*seen, left);
    Ok(())
}

/// Repeats a command until a list in its output is as wanted, or until a timeout. Returns the list
/// that it saw last, as sorted lines of the given fields.
async fn until_listed(
    cluster: &Cluster,
    command: &str,
    list: &str,
    fields: &[&str],
    wanted: &str,
) -> Outcome<String> {
    let line = |item: &Value| {
        let words = fields.iter().filter_map(|field| item[field].as_str());
        words.collect::<Vec<_>>().join(" ")
    };
    let mut seen = String::new();
    let look = async || {
        let output = quorate(cluster, "node1", &[command]).await?;
        let mut lines: Vec<_> = output[list]
            .as_array()
            .into_iter()
            .flatten()
            .map(line)
            .collect();
        lines.sort();
        seen = lines.join("\n");
        Ok((seen == wanted).then_some(()))
    };
    match until_some(command, PATIENCE, look).await {
        Err(failure) if failure.exit() != Exit::Deadline => Err(failure),
        _ => Ok(seen),
    }
}

/// Runs this program as a client of one node, and returns its JSON output even if the command
/// skipped some items. A cluster that has just started may not be ready, so the command is repeated.
async fn quorate(cluster: &Cluster, node: &str, args: &[&str]) -> Outcome<Value> {
    let what = format!("`{}`", args.join(" "));
    let cannot = |e| Failure::failed(format!("cannot run {what}: {e}"));
    let mut command = Command::new(std::env::current_exe().map_err(cannot)?);
    command
        .args(args)
        .args(["--json", "--node", node])
        .current_dir(cluster.layout().root())
        .env("QUORATE_CONFIG", CONTEXTS)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    until_some(&what, PATIENCE, async || {
        let output = command.output().await.map_err(cannot)?;
        let error = String::from_utf8_lossy(&output.stderr);
        if output.status.code() == Some(Exit::Unavailable as i32)
            || error.contains("UPGRADE_PENDING")
        {
            return Ok(None);
        }
        serde_json::from_slice(&output.stdout)
            .map(Some)
            .map_err(|_| Failure::failed(format!("{what} failed: {error}")))
    })
    .await
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}
