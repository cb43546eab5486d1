//! `quorate approve`, `quorate decline` and `quorate withdraw` answer requests for one trustee, and
//! `quorate cancel` ends a request.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use quorate_protocol::{TxId, command};
use quorate_review::{
    Answered, Held, Pick, Skipped, exact, has_threshold, is_open, is_unconfirmed,
};
use quorate_wire::v1::{Payment, RequestAct, RequestItem};
use serde_json::{Value, json};

use super::file::{self, ReadArgs};
use super::review::Part;
use super::{count, payments_json, progress, review, show};
use crate::args::parse_tx_id;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::{Out, Tone};
use crate::remote::{RemoteArgs, Target};

const APPROVE: &str = "\
Examples:
  quorate approve inv-17
  quorate approve inv-17 inv-18 inv-19       one review with totals, and one question
  quorate approve --file march.csv           only what matches your own copy
  quorate approve bip-218 --batch bip-218.json   only if the calls are those of your own copy

The command shows a review and asks you to confirm. Without a terminal it fails instead, unless
you give --yes. A request that gets a new decisive warning while you read is left out, so that you
can review it again. When enough trustees have approved a request, their nodes vote for it.

With --file, your node encodes each row with its own address book, and approves a row only if a
request has exactly that id and value. Memos are not compared. The command lists the rows that
differ, that nobody has requested or that you have declined, and then exits with 1. A file with
hidden rows, doubtful ids or a doubtful number format is refused even with --yes.";

const DECLINE: &str = "\
Examples:
  quorate decline inv-17 --reason \"We paid this in February\"
  quorate decline inv-18 inv-19

Nobody is banned for declining, and you can still approve later. A decline is not a veto: the
request is paid if enough other trustees approve it.";

const WITHDRAW: &str = "\
Examples:
  quorate withdraw inv-17

Once enough trustees have approved a request, their nodes vote, and a vote cannot be taken back.
Run `quorate status ID` afterwards to see whether the request was paid.";

const CANCEL: &str = "\
Examples:
  quorate cancel inv-17
  quorate request inv-17 --pay acme --amount \"1205.50 USDC\"      the correction has the same id

You can cancel a request that you have made, until it has had enough approvals. An operator can
cancel any request of its trustee. The approvals do not carry over to the correction.";

/// Review requests and approve them for this trustee
#[derive(Debug, Args)]
#[command(after_help = APPROVE)]
#[command(mut_arg("ids", |ids| ids.required(false).conflicts_with("reading").required_unless_present("file")))]
pub(crate) struct ApproveArgs {
    /// Approve the requests that match the rows of this CSV or xlsx file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["ids", "digest"])]
    file: Option<PathBuf>,

    /// Approve the request only if its calls are those of this Transaction Builder file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["file", "digest", "reading"])]
    batch: Option<PathBuf>,

    #[command(flatten)]
    reading: ReadArgs,

    /// Do not ask for confirmation, even if the review has warnings
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    which: Which,
}

/// Decline requests for this trustee
#[derive(Debug, Args)]
#[command(after_help = DECLINE)]
pub(crate) struct DeclineArgs {
    /// The reason to show to the other trustees: one line of at most 256 bytes
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,

    #[command(flatten)]
    which: Which,
}

/// Take back this trustee's approval or decline of requests
#[derive(Debug, Args)]
#[command(after_help = WITHDRAW)]
pub(crate) struct WithdrawArgs {
    #[command(flatten)]
    which: Which,
}

/// End your own mistaken requests, so that their ids can be used again
#[derive(Debug, Args)]
#[command(after_help = CANCEL)]
pub(crate) struct CancelArgs {
    /// Call with the context's operator certificate, to cancel what a colleague has requested
    #[arg(long)]
    operator: bool,

    #[command(flatten)]
    which: Which,
}

#[derive(Debug, Args)]
struct Which {
    /// The ids of the requests
    #[arg(value_name = "ID", value_parser = parse_tx_id, required = true)]
    ids: Vec<TxId>,

    /// Answer only the request with this digest, which `quorate status ID` shows. It is needed if
    /// several requests have the same id
    #[arg(long, value_name = "HEX", value_parser = digest)]
    digest: Option<[u8; 32]>,

    #[command(flatten)]
    remote: RemoteArgs,
}

fn digest(text: &str) -> Result<[u8; 32], String> {
    let bytes = hex::decode(text.strip_prefix("0x").unwrap_or(text)).ok();
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| "give the 64 hexadecimal digits that `quorate status ID` shows".into())
}

impl Which {
    /// Finds the one request that each id means.
    async fn find(&self, client: &Client, act: RequestAct) -> Outcome<Vec<Payment>> {
        if self.digest.is_some() && self.ids.len() > 1 {
            return Err(Failure::usage(
                "--digest names one request, so give only one id with it",
            ));
        }
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        for id in &self.ids {
            let unknown = format!("nothing was changed, because the node knows no request {id}");
            let known = client.get_payment(id.as_str()).await;
            let known = known.map_err(|it| client.if_unknown(it, &unknown));
            let explain = |it: Failure| match it.exit() {
                Exit::NotFound => it.hint("check the id. `quorate inbox` lists the open requests"),
                _ => it,
            };
            let known = known.map_err(explain)?;
            let payment = self.choose(id, known.payments, act, client.account())?;
            if seen.insert(payment.tx_id.clone()) {
                found.push(payment);
            }
        }
        Ok(found)
    }

    fn choose(
        &self,
        id: &TxId,
        mut all: Vec<Payment>,
        act: RequestAct,
        account: Option<&str>,
    ) -> Outcome<Payment> {
        all.retain(|it| it.request.is_some() && self.digest.is_none_or(|d| it.digest == d));
        let is_answered = |it: &Payment| {
            it.own_answer() != RequestAct::Unspecified || !it.approved_by_people.is_empty()
        };
        if all.iter().any(is_open) {
            all.retain(is_open);
            if act == RequestAct::Withdraw && all.iter().any(is_answered) {
                all.retain(is_answered);
            }
        } else {
            all.sort_by_key(|it| !has_threshold(it));
            all.truncate(1);
        }
        if all.len() > 1 {
            let line =
                |it: &Payment| format!("\n  {}  {}", hex::encode(&it.digest), it.description);
            let lines: String = all.iter().map(line).collect();
            let message = format!("{id} has requests for different values:{lines}\n");
            let which = match act {
                RequestAct::Cancel => "the mistaken request, which will be cancelled",
                RequestAct::Decline => "the request that must not be paid",
                RequestAct::Withdraw => "the request whose approval or decline you take back",
                _ => "the request that should be paid",
            };
            return Err(Failure::named("COMPETING_REQUESTS", message).hint(format!(
                "check the values, and add --digest with the digest of {which}"
            )));
        }
        all.pop().ok_or_else(|| {
            let with = self.digest.map_or("", |_| " with this digest");
            Failure::failed(format!("{id} has no request{with}")).hint(format!(
                "run {}. A ballot without a request takes the command `vote`",
                command!(on account, "quorate status {}", id)
            ))
        })
    }
}

/// Sends the answers, and prints those that are held or had no effect.
async fn send(
    client: &Client,
    (act, reason): (RequestAct, &str),
    picks: Vec<Pick>,
    out: Out,
) -> Outcome<Answered> {
    let report = client
        .session(&progress(out, "signing"))
        .answer(act, reason, &picks)
        .await;
    let report = report.or_else(|it| client.interrupted(it))?;
    for Held { tx_id, ruling } in &report.held {
        let why = &ruling.message;
        out.line(out.paint(Tone::Warn, format!("held: {tx_id}: {why}")));
    }
    review::print_skipped(out, &report.skipped);
    Ok(report)
}

fn to_json(report: &Answered, out: Out) -> Value {
    let skipped = |Skipped { tx_id, row, error }: &Skipped| json!({ "tx_id": tx_id, "row": row, "reason": error.reason, "message": error.message });
    json!({
        "answered": report.recorded.len(),
        "skipped": report.skipped.iter().map(skipped).collect::<Value>(),
        "payments": payments_json(report.recorded.iter().filter(|_| out.is_json())),
    })
}

/// Counts decided payments for a summary. Only the confirmed ones are called paid.
pub(super) fn already_paid(decided: usize, unconfirmed: usize) -> String {
    let waiting = format!("{unconfirmed} already decided but not yet confirmed");
    match (decided - unconfirmed, unconfirmed) {
        (paid, 0) => format!("{paid} already paid"),
        (0, _) => waiting,
        (paid, _) => format!("{paid} already paid, {waiting}"),
    }
}

/// Prints the summary, and fails if anything was skipped.
fn finish(client: &Client, report: &Answered, out: Out, (label, done): (&str, &str)) -> Outcome {
    let paid = match report.paid {
        0 => String::new(),
        paid => format!(", {}", already_paid(paid, report.unconfirmed)),
    };
    let held = match report.held.len() {
        0 => String::new(),
        held => format!(", {held} held by your policy"),
    };
    out.line(format!(
        "{label}{} {done}{held}{paid}",
        report.recorded.len()
    ));
    if let [only] = &report.recorded[..]
        && !only.waits_for.is_empty()
    {
        out.line(format!("{}: {}", only.tx_id, only.waits_for));
    }
    match report.skipped.len() {
        0 => Ok(()),
        skipped => {
            let status = command!(on client.account(), "quorate status ID");
            let hint = format!("the output says why for each, and {status} shows the details");
            Err(
                Failure::failed(format!("{} could not be {done}", count(skipped, "item")))
                    .hint(hint),
            )
        }
    }
}

pub(crate) async fn approve(args: ApproveArgs, out: Out) -> Outcome {
    let (act, remote) = (RequestAct::Approve, &args.which.remote);
    let parts = match &args.file {
        Some(path) => Part::of_file(args.reading.read(path, remote)?, act, out).await?,
        None => {
            let client = Client::connect(&remote.target()?)?;
            let items = match (&args.batch, &args.which.ids[..]) {
                (Some(path), [id]) => vec![RequestItem {
                    tx_id: id.to_string(),
                    what: Some(file::batch(path, 0)?),
                    memo: String::new(),
                }],
                (Some(_), _) => {
                    return Err(Failure::usage(
                        "--batch is for one request, so give only one id with it",
                    ));
                }
                (None, _) => Vec::from_iter(
                    args.which
                        .find(&client, act)
                        .await?
                        .iter()
                        .map(|it| exact(it, "")),
                ),
            };
            Part::of_items(client, act, &items, out).await?
        }
    };
    review::confirm(out, &parts, "Approve", args.yes).await?;
    let mut results = Part::results(&parts, remote);
    for mut part in parts {
        let (approved, account) = (
            approve_part(&mut part, args.yes, out).await,
            part.client.account(),
        );
        if let Ok((report, _)) = &approved
            && let Err(failure) = finish(&part.client, report, out, (&part.label(), "approved"))
        {
            results.fail(account, failure);
        }
        results.add(account, approved.map(|it| it.1));
    }
    results.end(out)
}

async fn approve_part(
    Part { client, plan, .. }: &mut Part,
    yes: bool,
    out: Out,
) -> Outcome<(Answered, Value)> {
    // `--yes` accepts every warning, whenever it has arisen.
    let picks = match yes {
        true => plan
            .entries
            .iter()
            .map(|it| Pick::from(&it.payment))
            .collect(),
        false => plan.picks(),
    };
    let mut report = send(client, (RequestAct::Approve, ""), picks, out).await?;
    report.paid += plan.done.len();
    report.unconfirmed += plan
        .done
        .iter()
        .filter(|it| is_unconfirmed(&it.payment))
        .count();
    report.skipped.splice(..0, plan.skipped.drain(..));
    let mut json = review::add_to(to_json(&report, out), plan);
    json["held"] = report
        .held
        .iter()
        .map(|held| json!({ "tx_id": held.tx_id, "message": held.ruling.message }))
        .collect();
    json["already_paid"] = report.paid.into();
    Ok((report, json))
}

pub(crate) async fn decline(args: DeclineArgs, out: Out) -> Outcome {
    let act = (RequestAct::Decline, args.reason.as_deref().unwrap_or(""));
    let target = args.which.remote.target()?;
    answer(&target, &args.which, act, "declined", out).await
}

pub(crate) async fn withdraw(args: WithdrawArgs, out: Out) -> Outcome {
    let act = (RequestAct::Withdraw, "");
    let target = args.which.remote.target()?;
    answer(&target, &args.which, act, "withdrawn", out).await
}

pub(crate) async fn cancel(args: CancelArgs, out: Out) -> Outcome {
    let target = args.which.remote.target()?;
    let target = if args.operator {
        as_operator(target)?
    } else {
        target
    };
    let act = (RequestAct::Cancel, "");
    answer(&target, &args.which, act, "cancelled", out).await
}

async fn answer(
    target: &Target,
    which: &Which,
    act: (RequestAct, &str),
    done: &str,
    out: Out,
) -> Outcome {
    let client = Client::connect(target)?;
    let payments = which.find(&client, act.0).await?;
    client.announce(out).await?;
    let report = send(&client, act, payments.iter().map(Pick::from).collect(), out).await?;
    show::print_table(out, &report.recorded);
    out.json_pretty(&to_json(&report, out));
    finish(&client, &report, out, ("", done))
}

#[cfg(test)]
mod tests {
    use super::already_paid;

    #[test]
    fn only_a_confirmed_payment_is_called_paid() {
        assert_eq!(already_paid(2, 0), "2 already paid");
        assert!(!already_paid(1, 1).contains("paid"));
        assert!(already_paid(3, 1).starts_with("2 already paid, 1 already decided"));
    }
}
