//! `quorate policy unpaid` reads a watcher's deposits from the source chain, and asks a node what has
//! become of each.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;

use clap::Args;
use quorate_invoice::{Finding, Status};
use quorate_node::policy::{Deposit, Sight, Watcher};
use quorate_protocol::command;
use quorate_protocol::{Rules, TxId, Value};
use quorate_review::has_threshold;
use quorate_wire::v1::{ListPaymentsRequest, Payment, PaymentScope};
use serde_json::json;

use super::FileArgs;
use crate::accounts::read_each;
use crate::client::Client;
use crate::commands::requests::count;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Tone};
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate policy unpaid /var/lib/quorate/policy.toml
  quorate policy unpaid policy.toml --watcher deposits --from-block 1200 --to-block 1300

The command asks the watcher's endpoints, so it must be able to read the files that the policy names.";

/// List the deposits that a watcher's cluster has not paid, and what to do about each
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct UnpaidArgs {
    #[command(flatten)]
    file: FileArgs,

    /// The watcher, if the policy has several
    #[arg(long, value_name = "NAME")]
    watcher: Option<String>,

    /// The first block of the source chain [default: the watcher's first block]
    #[arg(long, value_name = "NUMBER")]
    from_block: Option<u64>,

    /// The last block [default: the last final block]
    #[arg(long, value_name = "NUMBER")]
    to_block: Option<u64>,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn run(args: UnpaidArgs, out: Out) -> Outcome {
    read_each(&args.remote, out, async |remote| {
        list(&args, remote, out).await
    })
    .await
}

async fn list(args: &UnpaidArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let wanted = args.from_block.unwrap_or(0)..=args.to_block.unwrap_or(u64::MAX);
    if wanted.is_empty() {
        return Err(Failure::usage("--from-block must not be after --to-block"));
    }
    if out.section_account().is_some() {
        args.file.check_account(remote).await?;
    }
    let (loaded, node) = args.file.load_for(remote).await?;
    let mut watchers = loaded.watchers;
    if watchers.is_empty() {
        return Err(Failure::usage("the policy has no watcher")
            .hint("docs/build/bridge.md describes watchers"));
    }
    let short = |name: &str| name.trim_start_matches("watcher:").to_owned();
    let names: Vec<_> = watchers.iter().map(|it| short(&it.name)).collect();
    watchers.retain(|it| {
        args.watcher
            .as_ref()
            .is_none_or(|name| short(name) == short(&it.name))
    });
    let [watcher] = &mut watchers[..] else {
        return Err(Failure::usage(format!(
            "--watcher must name one of these: {}",
            names.join(", ")
        )));
    };

    let (client, rules) = node?;
    let unavailable = |error| Failure::new(Exit::Unavailable, error);
    let mut blocks = watcher.blocks(wanted).await.map_err(unavailable)?;
    let (from, to) = (*blocks.start(), *blocks.end());
    if blocks.is_empty() {
        return Err(Failure::usage(format!(
            "the range has no final block that the watcher pays: it would begin at {from} and end at {to}"
        )));
    }
    let (mut total, mut unpaid) = (0, Vec::new());
    let mut unchecked = Vec::new();
    let mut unlisted = requested(&client, watcher, &blocks).await?;
    while !blocks.is_empty() {
        for deposit in watcher.deposits(&mut blocks).await.map_err(unavailable)? {
            total += 1;
            if let Some(hash) = deposit.place.transaction {
                unlisted.remove(&hex::encode(hash));
            }
            let known = payments(&client, &rules, &deposit).await?;
            for payment in &known {
                let mut reasons = payment.warnings.iter().map(|warning| &warning.reason);
                if reasons.any(|reason| *reason == Finding::LogsUnread) {
                    unchecked.push(payment.tx_id.clone());
                }
            }
            let Some((status, advice)) = judge(&rules, &deposit, &known, client.account()) else {
                continue;
            };
            let (place, tx_id) = (deposit.place, deposit.tx_id.as_ref().map(TxId::as_str));
            let name = tx_id.map_or(place.to_string(), |id| {
                format!("{id} in block {}", place.block)
            });
            out.line(format!(
                "{} {name}\n  {advice}\n",
                out.paint(Tone::Warn, status)
            ));
            unpaid.push(json!({
                "tx_id": tx_id,
                "block": place.block,
                "transaction_hash": place.transaction.map(|it| format!("0x{}", hex::encode(it))),
                "status": status,
                "advice": advice,
            }));
        }
    }
    out.line(format!(
        "Blocks {from} to {to} have {}: {} paid and {} not paid.",
        count(total, "deposit"),
        total - unpaid.len(),
        unpaid.len()
    ));
    // An empty list must not reassure anybody whose watcher cannot see deposits.
    let mut warnings = Vec::new();
    if !unchecked.is_empty() {
        let why = format!(
            "the payments {} are confirmed, but the node could not read their logs, so a token may \
             have paid nothing. Give the node an endpoint that keeps these logs",
            quorate_invoice::listed(unchecked, 3)
        );
        out.line(out.paint(Tone::Warn, format!("warning: {why}")));
        warnings.push(why);
    }
    if !unlisted.is_empty() {
        let why = format!(
            "this list may be incomplete. The node knows requests for deposits in these blocks that the \
             endpoints' logs do not show, from the transactions {}. Unless those belong to another \
             watcher or are invented, add an endpoint with the full logs",
            quorate_invoice::listed(unlisted.iter().map(|hash| format!("0x{hash}")), 3)
        );
        out.line(out.paint(Tone::Warn, format!("warning: {why}")));
        warnings.push(why);
    }
    if total == 0 {
        for sight in watcher
            .examine(args.file.file.parent().unwrap_or(Path::new("")))
            .await
        {
            if let Sight::Doubtful(why) | Sight::Blind(why) = sight {
                out.line(out.paint(Tone::Warn, format!("warning: {why}")));
                warnings.push(why);
            }
        }
    }
    out.json_pretty(&json!({
        "watcher": watcher.name,
        "from_block": from,
        "to_block": to,
        "deposits": total,
        "unpaid": unpaid,
        "warnings": warnings,
    }));
    Ok(())
}

/// The hashes of the transactions in these blocks for which the node knows a request. An endpoint can
/// prune its logs without saying so, and these show that.
async fn requested(
    client: &Client,
    watcher: &Watcher,
    blocks: &RangeInclusive<u64>,
) -> Outcome<BTreeSet<String>> {
    let mut hashes = BTreeSet::new();
    for scope in [PaymentScope::Open, PaymentScope::History] {
        let mut request = ListPaymentsRequest {
            scope: scope.into(),
            text: watcher.id_prefix().into(),
            page_size: 1_000,
            ..ListPaymentsRequest::default()
        };
        loop {
            let page = client.list_payments(request.clone()).await?;
            for payment in &page.payments {
                if Watcher::claimed_block(payment).is_some_and(|block| blocks.contains(&block))
                    && let Some(rest) = payment.tx_id.strip_prefix(watcher.id_prefix())
                    && let Some((hash, _)) = rest.split_once(':')
                {
                    hashes.insert(hash.to_owned());
                }
            }
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
    }
    Ok(hashes)
}

/// The payments under a deposit's id, and those that repeat it after a failure.
async fn payments(client: &Client, rules: &Rules, deposit: &Deposit) -> Outcome<Vec<Payment>> {
    let Some(tx_id) = &deposit.tx_id else {
        return Ok(Vec::new());
    };
    let (mut all, mut id) = (Vec::<Payment>::new(), tx_id.to_string());
    for next in 2.. {
        let found = match client.get_payment(&id).await {
            Err(failure) if failure.exit() == Exit::NotFound => break,
            answer => answer?.payments,
        };
        all.extend(
            found
                .into_iter()
                .filter(|it| it.tx_id == tx_id.as_str() || deposit.matches(rules, it)),
        );
        if all.iter().all(|it| Status::of(it) != Status::Failed) {
            break;
        }
        id = format!("{tx_id}.{next}");
    }
    Ok(all)
}

/// The status of a deposit and what to do about it, unless it is paid.
fn judge(
    rules: &Rules,
    deposit: &Deposit,
    payments: &[Payment],
    account: Option<&str>,
) -> Option<(&'static str, String)> {
    let checked = deposit.value.clone().and_then(|it| {
        rules
            .settlement()
            .check(&it)
            .map(|_| it)
            .map_err(|why| why.to_string())
    });
    let status_of = |id: &str| command!(on account, "quorate status {}", id);
    let (id, request) = match (&deposit.tx_id, &checked) {
        (Some(id), Ok(Value::Data(data))) => {
            let data = format!("0x{}", hex::encode(data));
            (
                id,
                command!(on account, "quorate request {} --data {}", id, data),
            )
        }
        (Some(id), Ok(Value::Number(number))) => (
            id,
            command!(on account, "quorate request {} --value {}", id, number.to_string()),
        ),
        // People have settled it under its id.
        (Some(_), Err(_))
            if payments
                .iter()
                .any(|it| Status::of(it) == Status::Confirmed) =>
        {
            return None;
        }
        (Some(_), Err(why)) => {
            return Some((
                "UNPAYABLE",
                format!(
                    "No payment follows from the event, because {why}. If the depositor is owed money, \
             request it under this id."
                ),
            ));
        }
        (None, why) => {
            return Some((
                "UNREADABLE",
                format!(
                    "Its id is unknown, and it may have been paid, so do not pay it by hand. Add an endpoint \
             that has its receipt. The cause is that {}.",
                    why.as_ref().err()?
                ),
            ));
        }
    };
    let (own, others): (Vec<_>, Vec<_>) =
        payments.iter().partition(|it| deposit.matches(rules, it));
    let has = |status| own.iter().any(|it| Status::of(it) == status);
    let is_open =
        |it: &Payment| has_threshold(it) || it.request.as_ref().is_some_and(|it| !it.closed);
    Some(if has(Status::Confirmed) {
        let mut warnings = own.iter().flat_map(|payment| &payment.warnings);
        let flag = warnings.find(|warning| warning.reason == Finding::NotOnChain)?;
        (
            "NOT_ON_CHAIN",
            format!("Its payment is confirmed, but {}.", flag.message),
        )
    } else if others
        .iter()
        .any(|it| has_threshold(it) || Status::of(it) == Status::Failed)
    {
        (
            "ID_USED",
            format!(
                "Its id was used for another value. Run {}, and settle the difference \
             with the other trustees.",
                status_of(id.as_str())
            ),
        )
    } else if let Some(open) = own.iter().find(|it| is_open(it)) {
        (
            "WAITING",
            format!(
                "Its payment is {}. {} says what it waits for. It can still be paid, even after a \
             decline, so refund it only when that command calls a refund safe.",
                open.status,
                status_of(&open.tx_id)
            ),
        )
    } else if let Some(failed) = own.iter().rfind(|it| Status::of(it) == Status::Failed) {
        (
            "FAILED",
            format!(
                "Its payment has failed, and {} gives the cause. {}",
                status_of(&failed.tx_id),
                failed.advice
            ),
        )
    } else {
        (
            "NOT_REQUESTED",
            format!(
                "It has no open request. Run {request}, and the watchers check and \
             approve it."
            ),
        )
    })
}
