//! `quorate policy replay` evaluates a policy file on the payments that the cluster has made.

use std::collections::BTreeMap;

use clap::Args;
use quorate_engine::policy::{Action, Case, Usage, Verdict};
use quorate_engine::signals::{Habits, Known};
use quorate_protocol::{Rules, TxId, Value};
use quorate_wire::v1::ListPaymentsRequest;
use serde_json::json;

use super::{FileArgs, warn};
use crate::accounts::read_each;
use crate::client::Client;
use crate::commands::requests::count;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, clock_ms};
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate policy replay data/draft.toml
  quorate policy replay data/draft.toml --days 365 --client ann

The command lists the confirmed payments that the policy would have held, delayed or refused. Each
is judged at the time of its confirmation, after all earlier payments of the period as they were
really made. Nothing changes on the node. One replay takes at most 200,000 payments.";

const MOST: usize = 200_000;

/// How many payments the text lists. The JSON has all of them.
const SHOWN: usize = 100;

/// Show what a policy would have done to past payments
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ReplayArgs {
    #[command(flatten)]
    policy: FileArgs,

    /// How many days to go back
    #[arg(long, value_name = "DAYS", default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,

    /// Assume that this client asked for every payment [default: any client that a rule allows]
    #[arg(long, value_name = "NAME")]
    client: Option<String>,

    #[command(flatten)]
    remote: RemoteArgs,
}

struct Past {
    time_ms: u64,
    tx_id: TxId,
    action: Action,
    description: String,
    was_requested: bool,
}

/// The confirmed payments from a time on, oldest first.
async fn history(client: &Client, rules: &Rules, from_ms: u64, out: Out) -> Outcome<Vec<Past>> {
    let mut request = ListPaymentsRequest {
        from_ms,
        confirmed_only: true,
        page_size: 1_000,
        ..ListPaymentsRequest::default()
    };
    let mut all = Vec::new();
    let bar = match out.is_live() {
        true => indicatif::ProgressBar::new_spinner(),
        false => indicatif::ProgressBar::hidden(),
    };
    loop {
        let page = client.list_payments(request.clone()).await?;
        for payment in page.payments {
            let tx_id = TxId::new(&payment.tx_id).map_err(Failure::failed)?;
            let value =
                Value::try_from(&payment.value.unwrap_or_default()).map_err(Failure::failed)?;
            let mut action = rules.action(&tx_id, &value);
            rules.add_calls(&mut action, payment.attachment.as_ref());
            all.push(Past {
                time_ms: payment.ended_ms,
                action,
                tx_id,
                description: payment.description,
                was_requested: payment.request.is_some(),
            });
        }
        bar.set_message(format!("{} payments read", all.len()));
        if all.len() > MOST {
            let message = format!("the period has more than {MOST} payments");
            return Err(Failure::named("TOO_MANY_PAYMENTS", message)
                .hint("choose a shorter period with --days"));
        }
        if page.next_page_token.is_empty() {
            all.reverse();
            all.sort_by_key(|it| it.time_ms);
            return Ok(all);
        }
        request.page_token = page.next_page_token;
    }
}

pub(super) async fn run(args: ReplayArgs, out: Out) -> Outcome {
    read_each(&args.remote, out, async |remote| {
        replay(&args, remote, out).await
    })
    .await
}

async fn replay(args: &ReplayArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    if out.section_account().is_some() && args.policy.names_its_account() {
        args.policy.check_account(remote).await?;
    }
    let from_ms = clock_ms().saturating_sub(u64::from(args.days) * 86_400_000);
    let (loaded, node) = args.policy.load_for(remote).await?;
    let (client, rules) = node?;
    let (policy, known) = (
        &loaded.policy,
        Known::from_iter(loaded.known.iter().cloned()),
    );
    let all = history(&client, &rules, from_ms, out).await?;
    let mut usages: Vec<_> = policy.limits.iter().cloned().map(Usage::new).collect();
    let (total, asking) = (all.len(), args.client.as_deref().map(|it| [it]));
    let (mut habits, mut counts, mut affected) = (Habits::default(), BTreeMap::new(), Vec::new());
    for past in all {
        let case = Case {
            action: &past.action,
            clients: asking.as_ref().map(|it| &it[..]),
            now_ms: past.time_ms,
            signals: &|it| habits.signals(it, &known),
        };
        let ruling = if past.was_requested {
            policy.rule(&case)
        } else {
            policy.rule_direct(&case)
        };
        let mut view = policy.view(ruling);
        for usage in &mut usages {
            let Some(units) = usage.limit.counts(&past.action) else {
                continue;
            };
            usage.spend(units, past.time_ms);
            if *ruling.verdict != Verdict::Refuse && usage.paid(past.time_ms) > usage.limit.most {
                (view.result, view.rule) = ("wait".into(), usage.limit.name.clone());
                view.message = format!(
                    "the policy's limit \"{}\" had no room for this value",
                    view.rule
                );
            }
        }
        *counts
            .entry((view.result.clone(), view.rule.clone()))
            .or_insert(0_usize) += 1;
        if !["approve", "allow"].contains(&&*view.result) {
            affected.push([
                past.tx_id.to_string(),
                past.description,
                view.result,
                view.message,
            ]);
        }
        habits.note(past.tx_id, past.action);
    }
    if out.is_json() {
        let results = counts.iter().map(
            |((result, rule), count)| json!({ "result": result, "rule": rule, "count": count }),
        );
        let each = affected.iter().map(|[tx_id, description, result, message]| {
            json!({ "tx_id": tx_id, "description": description, "result": result, "message": message })
        });
        let (results, each): (Vec<_>, Vec<_>) = (results.collect(), each.collect());
        out.json_pretty(&json!({ "payments": total, "results": results, "affected": each, "warnings": loaded.warnings }));
    }
    out.line(format!(
        "The policy would have held, delayed or refused {} of {}.",
        affected.len(),
        count(total, "payment")
    ));
    if total > 0 {
        let mut table = out.table(&["result", "rule or limit", "payments"]);
        table.add_rows(
            counts
                .into_iter()
                .map(|((result, rule), count)| [result, rule, count.to_string()]),
        );
        out.line(format!("\n{table}"));
    }
    if !affected.is_empty() {
        let mut table = out.table(&["id", "value", "result", "reason"]);
        table.add_rows(affected.iter().take(SHOWN));
        out.line(format!("\n{table}"));
    }
    if affected.len() > SHOWN {
        out.line(format!(
            "--json also lists the other {}.",
            affected.len() - SHOWN
        ));
    }
    warn(out, &loaded);
    Ok(())
}
