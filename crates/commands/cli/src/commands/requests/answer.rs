//! `quorate approve`, `quorate decline` and `quorate withdraw` answer requests for one trustee, and
//! `quorate cancel` ends a request.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use quorate_console::prospects;
use quorate_invoice::text;
use quorate_protocol::{TxId, command, reasons};
use quorate_review::{
    Answered, Held, Pick, Skipped, exact, has_threshold, is_open, is_unconfirmed, stops,
};
use quorate_wire::v1::choice::Kind;
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{
    Choice, GetCallerRequest, Payment, PaymentOutcome, RequestAct, RequestItem,
};
use serde_json::{Value, json};

use super::file::{self, ReadArgs};
use super::review::Part;
use super::{count, payments_json, progress, review, show};
use crate::args::parse_tx_id;
use crate::client::Client;
use crate::commands::vote;
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::{Out, Tone, message_json};
use crate::remote::{RemoteArgs, Target};

const APPROVE: &str = "\
Examples:
  quorate approve inv-17
  quorate approve inv-17 inv-18 inv-19       one review with totals, and one question
  quorate approve inv-17 --overrule          although a colleague has stopped it
  quorate approve --file march.csv           only what matches your own copy
  quorate approve bip-218 --batch bip-218.json   only if the calls are those of your own copy
  quorate approve release-3 --data @release.sha256   only if the value is your own copy

The command shows a review and asks you to confirm. Without a terminal it fails instead, unless
you give --yes. A request that gets a new decisive warning while you read is left out, so that you
can review it again. When enough trustees have approved a request, their nodes vote for it.

An approval by id ends your own decline or withdrawal. A colleague's stays in force, also with
--yes, unless you give --overrule. Callers who share a TLS certificate count as one. If a colleague
has declined another value under the same id, you must confirm the review yourself, without --yes.

With --file, your node encodes each row with its own address book, and approves a row only if a
request has exactly that id and value. Memos are not compared. The command lists the rows that
differ, that nobody has requested, that you have declined, that a colleague has stopped, or that may
repeat an earlier payment, and then exits with 1. A file with hidden rows, doubtful ids or a
doubtful number format is refused even with --yes.";

const DECLINE: &str = "\
Examples:
  quorate decline inv-17 --reason \"We paid this in February\"
  quorate decline inv-18 inv-19

Nobody is banned for declining, and you can still approve later. A decline is not a veto: the
request is paid if enough other trustees approve it. The command says whether that is so, and
`results[].outcome.prospect.kind` says the same in JSON. Its exit code is 0 in both cases.

Exit code 3 with `stop_unpublished` in the JSON means that your node obeys, but that the other
trustees have not heard of it yet.";

const WITHDRAW: &str = "\
Examples:
  quorate withdraw inv-17

A withdrawal stops the payment at this trustee, even if it takes back your decline. The stop lasts
until you approve, or until a colleague overrules it.

Once enough trustees have approved a request, their nodes vote, and a vote cannot be taken back.
The command says whether the request will still be paid.

Exit code 3 with `stop_unpublished` in the JSON means that your node obeys, but that the other
trustees have not heard of it yet.";

const CANCEL: &str = "\
Examples:
  quorate cancel inv-17
  quorate request inv-17 --pay acme --amount \"1205.50 USDC\"      the correction has the same id

You can cancel a request that you have made, until its payment is decided. An operator can cancel any
request of its trustee. The approvals do not carry over to the correction. While a request has enough
approvals, your trustee can cancel it only once for each id.

Anybody can request a cancelled id again, so a cancellation does not make a refund safe.";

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

    /// Approve the request only if its value is exactly these bytes, in hexadecimal or as @FILE
    #[arg(long, value_name = "HEX|@FILE", conflicts_with_all = ["file", "batch", "digest", "reading"])]
    data: Option<String>,

    #[command(flatten)]
    reading: ReadArgs,

    /// Do not ask for confirmation, even if the review has warnings
    #[arg(long, short)]
    yes: bool,

    /// End the declines and withdrawals of colleagues that the review shows. Never put this flag
    /// into a script, because nobody reads the review there
    #[arg(long, conflicts_with = "file")]
    overrule: bool,

    #[command(flatten)]
    which: Which,
}

impl ApproveArgs {
    /// The approver's own copy of one request's value, if a flag gives it.
    fn own_copy(&self) -> Outcome<Option<What>> {
        if let Some(data) = &self.data {
            let kind = Some(Kind::Data(vote::data(data)?));
            return Ok(Some(What::Value(Choice { kind })));
        }
        self.batch
            .as_deref()
            .map(|path| file::batch(path, 0))
            .transpose()
    }
}

/// Decline requests for this trustee
#[derive(Debug, Args)]
#[command(after_help = DECLINE)]
pub(crate) struct DeclineArgs {
    /// The reason to show to the other trustees: one line of at most 256 bytes
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,

    #[command(flatten)]
    _unasked: Unasked,

    #[command(flatten)]
    which: Which,
}

/// Take back this trustee's approval of requests, or your own decline
#[derive(Debug, Args)]
#[command(after_help = WITHDRAW)]
pub(crate) struct WithdrawArgs {
    #[command(flatten)]
    _unasked: Unasked,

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
    _unasked: Unasked,

    #[command(flatten)]
    which: Which,
}

#[derive(Debug, Args)]
struct Unasked {
    /// Has no effect, because this command never asks for confirmation
    #[arg(id = "yes", long = "yes", short = 'y')]
    _yes: bool,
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

/// Explains that the node does not know an id.
fn explain_unknown(client: &Client, failure: Failure, id: &TxId, act: RequestAct) -> Failure {
    let check =
        "check the id, and repeat the command. `quorate inbox --all` lists the open requests";
    if act == RequestAct::Approve {
        let message = format!("nothing was changed, because the node knows no request {id}");
        return client.if_unknown(failure, &message).hint(check);
    }
    let message = format!("the node knows no request {id}");
    client.if_unknown(failure, &message).hint(format!(
        "{check}. If the id is right, the node may be cut off from the other trustees. Its \
         policy may then approve the request when it arrives, and it still sends a direct vote \
         that it has accepted. To prevent that, run {}",
        command!(on client.account(), "quorate pause")
    ))
}

/// What the ids of a command mean.
#[derive(Default)]
struct Found {
    payments: Vec<Payment>,
    /// The ids that name no request or several, each with its failure.
    missed: Vec<(TxId, Failure)>,
}

impl Found {
    /// Fails like the first missed id, and says what was and was not stopped.
    fn check_complete(&self, report: &Answered) -> Outcome {
        let Some((_, first)) = self.missed.first() else {
            return Ok(());
        };
        let stopped = report.recorded.iter().chain(&report.unpublished);
        let stopped = Vec::from_iter(stopped.map(|payment| payment.tx_id.as_str())).join(", ");
        let missed = Vec::from_iter(self.missed.iter().map(|(id, _)| id.as_str())).join(", ");
        let causes = self.missed.iter().map(|(_, failure)| failure.message());
        let causes = Vec::from_iter(causes).join(", and ");
        let message = if self.payments.is_empty() {
            format!("nothing was stopped, because {causes}")
        } else if stopped.is_empty() {
            format!("your node has not stopped {missed}, because {causes}")
        } else {
            format!("your node has stopped {stopped}, but not {missed}, because {causes}")
        };
        Err(first.clone().reworded(message))
    }
}

impl Which {
    /// Finds the one request that each id means. A wrong id prevents all approvals, but no other stop.
    async fn find(&self, client: &Client, act: RequestAct) -> Outcome<Found> {
        if self.digest.is_some() && self.ids.len() > 1 {
            return Err(Failure::usage(
                "--digest names one request, so give only one id with it",
            ));
        }
        let mut found = Found::default();
        let mut seen = BTreeSet::new();
        for id in &self.ids {
            let chosen = match client.get_payment(id.as_str()).await {
                Ok(known) => self.choose(id, known.payments, act, client.account()),
                Err(failure) if failure.exit() == Exit::NotFound => {
                    Err(explain_unknown(client, failure, id, act))
                }
                Err(failure) => return Err(failure),
            };
            match chosen {
                Ok(payment) if seen.insert(payment.tx_id.clone()) => found.payments.push(payment),
                Ok(_) => {}
                Err(failure) if act == RequestAct::Approve => return Err(failure),
                Err(failure) => found.missed.push((id.clone(), failure)),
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
            let line = |it: &Payment| {
                format!(
                    "\n  {}  {}",
                    hex::encode(&it.digest),
                    text::value_of(it, text::WHOLE)
                )
            };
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
    let skipped = |Skipped {
                       tx_id, row, error, ..
                   }: &Skipped| json!({ "tx_id": tx_id, "row": row, "reason": error.reason, "message": error.message });
    let payments = report.recorded.iter().chain(&report.unpublished);
    json!({
        "answered": report.recorded.len(),
        "skipped": report.skipped.iter().map(skipped).collect::<Value>(),
        "payments": payments_json(payments.filter(|_| out.is_json())),
    })
}

fn stops_json(payment: &Payment) -> impl Iterator<Item = Value> {
    payment.stops.iter().map(|stop| {
        let mut json = message_json("Stop", stop);
        json["tx_id"] = payment.tx_id.as_str().into();
        json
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

/// Prints the summary, and fails if anything was skipped or is unpublished.
fn finish(client: &Client, report: &Answered, out: Out, (label, done): (&str, &str)) -> Outcome {
    let paid = match report.paid {
        0 => String::new(),
        paid => format!(", {}", already_paid(paid, report.unconfirmed)),
    };
    let held = match report.held.len() {
        0 => String::new(),
        held => format!(", {held} held by your policy"),
    };
    let unpublished = match report.unpublished.len() {
        0 => String::new(),
        unpublished => format!(" ({unpublished} only at this node so far)"),
    };
    out.line(format!(
        "{label}{} {done}{unpublished}{held}{paid}",
        report.recorded.len() + report.unpublished.len()
    ));
    if let [only] = &report.recorded[..]
        && !only.waits_for.is_empty()
        && stops::caveat(only).is_none()
        && report.outcomes.is_empty()
    {
        out.line(format!("{}: {}", only.tx_id, only.waits_for));
    }
    if !report.skipped.is_empty() {
        let items = count(report.skipped.len(), "item");
        let failure = Failure::failed(format!("{items} could not be {done}"));
        return Err(failure.hint(advice_for(&report.skipped, client.account())));
    }
    let Some(first) = report.unpublished.first() else {
        return Ok(());
    };
    let threshold = first
        .request
        .as_ref()
        .map_or(0, |request| request.threshold);
    let message = format!(
        "your node obeys, but the other trustees have not heard of it yet, and {threshold} of them \
         can still pay"
    );
    Err(Failure::unpublished_stop(message).hint(format!(
        "tell the other trustees yourself. You need not repeat the command now. {} says what keeps \
         your node from publishing",
        command!(on client.account(), "quorate doctor")
    )))
}

fn advice_for(skipped: &[Skipped], account: Option<&str>) -> String {
    let status = command!(on account, "quorate status ID");
    let advice = format!("the output says why for each, and {status} shows the details");
    match skipped
        .iter()
        .find(|item| item.error.reason == reasons::DECLINED)
    {
        None => advice,
        Some(stopped) => format!(
            "{advice}. Ask whoever has stopped the payment. Only if it should be paid even so, run {}",
            command!(on account, "quorate approve {} --overrule", stopped.tx_id)
        ),
    }
}

pub(crate) async fn approve(args: ApproveArgs, out: Out) -> Outcome {
    let (act, remote) = (RequestAct::Approve, &args.which.remote);
    let parts = match &args.file {
        Some(path) => {
            let is_person = !args.yes && crate::prompt::can_ask(out);
            let file = args.reading.read(path, act, remote, is_person, out).await?;
            let mut parts = Part::of_file(&file.parts, act, &Default::default(), out).await?;
            for part in &mut parts {
                part.plan
                    .note_columns(part.client.session(&|_, _| ()), file.used.as_ref())
                    .await;
            }
            parts
        }
        None => {
            let client = Client::connect(&remote.target()?)?;
            let items = match (args.own_copy()?, &args.which.ids[..]) {
                (Some(what), [id]) => vec![RequestItem {
                    tx_id: id.to_string(),
                    what: Some(what),
                    memo: String::new(),
                }],
                (Some(_), _) => {
                    let flag = if args.data.is_some() {
                        "--data"
                    } else {
                        "--batch"
                    };
                    let why = format!("{flag} is for one request, so give only one id with it");
                    return Err(Failure::usage(why));
                }
                (None, _) => Vec::from_iter(
                    args.which
                        .find(&client, act)
                        .await?
                        .payments
                        .iter()
                        .map(|it| exact(it, "")),
                ),
            };
            Part::of_items(client, act, &items, out).await?
        }
    };
    let verb = match args.overrule {
        true => "Overrule any stops shown above, and approve",
        false => "Approve",
    };
    review::confirm(out, &parts, verb, args.yes).await?;
    let mut results = Part::results(&parts, remote);
    for mut part in parts {
        let (approved, account) = (
            approve_part(&mut part, &args, out).await,
            part.client.account(),
        );
        if approved.is_ok() && !part.plan.entries.is_empty() {
            super::columns::remember(&part.client, part.plan.columns.take(), out).await;
        }
        if let Ok((report, _)) = &approved
            && let Err(failure) = finish(&part.client, report, out, (&part.label(), "approved"))
        {
            results.fail(account, failure);
        }
        results.add(account, approved.map(|it| it.1));
    }
    results.end(out)
}

/// Whether a node before release 0.3.0 has a colleague's decline, which it lets any approval replace.
async fn has_unguarded_decline(client: &Client, payment: &Payment) -> Outcome<bool> {
    if payment.states_facts || payment.declined_by_person.is_empty() {
        return Ok(false);
    }
    let node = client.session(&|_, _| ()).client;
    let caller = client.explained(node.get_caller(GetCallerRequest {}).await)?;
    Ok(caller.name != payment.declined_by_person)
}

async fn approve_part(
    Part { client, plan, .. }: &mut Part,
    args: &ApproveArgs,
    out: Out,
) -> Outcome<(Answered, Value)> {
    let mut picks = plan.picks();
    for (pick, entry) in picks.iter_mut().zip(&plan.entries) {
        if args.yes {
            // `--yes` accepts every warning, whenever it has arisen. Nobody has read them, so it
            // does not pass a colleague's decline of another value.
            pick.name.shown = None;
        }
        if args.overrule {
            pick.overrule(&entry.payment);
        } else if has_unguarded_decline(client, &entry.payment).await? {
            pick.replaces_decline = false;
        }
    }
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
    let reviewed = plan.entries.iter().map(|entry| &entry.payment);
    json["reviewed_stops"] = reviewed.flat_map(stops_json).collect();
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
    let found = which.find(&client, act.0).await?;
    let payments = &found.payments;
    if payments.is_empty() {
        return found.check_complete(&Answered::default());
    }
    // The name of the network is only a heading, and its lack must not prevent a stop.
    let _ = client.announce(out).await;
    let mut report = send(&client, act, payments.iter().map(Pick::from).collect(), out).await?;
    for outcome in &mut report.outcomes {
        client.check_other_accounts(outcome).await;
    }
    show::print_table(out, &report.recorded);
    show::print_table(out, &report.unpublished);
    let mut json = to_json(&report, out);
    json["stop_unpublished"] = (!report.unpublished.is_empty()).into();
    let result = |outcome: &PaymentOutcome| json!({ "tx_id": outcome.tx_id, "outcome": message_json("PaymentOutcome", outcome) });
    json["results"] = report.outcomes.iter().map(result).collect();
    out.json_pretty(&json);
    let finished = finish(&client, &report, out, ("", done));
    prospects::print_all(out, &report.outcomes, client.account());
    if let Err(failure) = &finished
        && !found.missed.is_empty()
    {
        out.note(format!("warning: {failure}"));
    }
    found.check_complete(&report).and(finished)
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
