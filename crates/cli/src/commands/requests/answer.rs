//! `quorate approve`, `quorate decline` and `quorate withdraw` answer requests for one trustee.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use quorate_protocol::TxId;
use quorate_wire::v1::{AnswerRequestsRequest, ItemReview, Payment, RequestAct, RequestName};
use serde_json::{Value, json};

use super::{CHUNK, count, is_open, is_paid, payments_json, progress, review, show};
use crate::args::parse_tx_id;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone};
use crate::remote::RemoteArgs;

const APPROVE: &str = "\
Examples:
  quorate approve inv-17
  quorate approve inv-17 inv-18 inv-19       one review with totals, and one question
  quorate approve --file march.csv           only what matches your own copy

The command shows a review and asks you to confirm. Without a terminal it fails instead, unless
you give --yes. When enough trustees have approved a request, their nodes vote for it.

With --file, your node encodes each row with its own address book, and approves a row only if a
request has exactly that id and value. Memos are not compared. The command lists the rows that
differ, that nobody has requested or that you have declined, and then exits with 1.";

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

/// Review requests and approve them for this trustee
#[derive(Debug, Args)]
#[command(after_help = APPROVE)]
#[command(mut_arg("ids", |ids| ids.required(false).required_unless_present("file")))]
pub(crate) struct ApproveArgs {
    /// Approve the requests that match the rows of this CSV or xlsx file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["ids", "digest"])]
    file: Option<PathBuf>,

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
            let payments = client.get_payment(id.as_str()).await?.payments;
            let payment = self.choose(id, payments, act)?;
            if seen.insert(payment.tx_id.clone()) {
                found.push(payment);
            }
        }
        Ok(found)
    }

    fn choose(&self, id: &TxId, mut all: Vec<Payment>, act: RequestAct) -> Outcome<Payment> {
        all.retain(|it| it.request.is_some() && self.digest.is_none_or(|d| it.digest == d));
        let is_answered = |it: &Payment| it.own_answer() != RequestAct::Unspecified;
        if all.iter().any(is_open) {
            all.retain(is_open);
            if act == RequestAct::Withdraw && all.iter().any(is_answered) {
                all.retain(is_answered);
            }
        } else {
            all.sort_by_key(|it| !is_paid(it));
            all.truncate(1);
        }
        if all.len() > 1 {
            let line =
                |it: &Payment| format!("\n  {}  {}", hex::encode(&it.digest), it.description);
            let lines: String = all.iter().map(line).collect();
            let message = format!("{id} has requests for different values:{lines}\n");
            return Err(Failure::named("COMPETING_REQUESTS", message)
                .hint("check which value is right, and add --digest with its digest"));
        }
        all.pop().ok_or_else(|| {
            let with = self.digest.map_or("", |_| " with this digest");
            Failure::failed(format!("{id} has no request{with}")).hint(format!(
                "run `quorate status {id}`. A ballot without a request takes `quorate vote`"
            ))
        })
    }
}

/// What became of the requests that a command was asked to answer.
#[derive(Default)]
struct Report {
    answered: Vec<Payment>,
    /// How many need no approval any more.
    paid: usize,
    /// The ones that were not answered, as JSON.
    skipped: Vec<Value>,
    /// The ones that the trustee's policy holds, as JSON.
    held: Vec<Value>,
}

impl Report {
    fn skip(&mut self, out: Out, tx_id: &str, row: Option<usize>, reason: &str, message: &str) {
        let place = row.map(|row| format!("row {row}, ")).unwrap_or_default();
        let id = tx_id.escape_debug();
        out.line(out.paint(Tone::Bad, format!("skipped: {place}{id}: {message}")));
        self.skipped
            .push(json!({ "tx_id": tx_id, "row": row, "reason": reason, "message": message }));
    }

    async fn answer(
        &mut self,
        client: &Client,
        (act, reason): (RequestAct, &str),
        payments: &[Payment],
        out: Out,
    ) -> Outcome {
        let bar = progress(out, "signing", payments.len());
        for chunk in payments.chunks(CHUNK) {
            let name = |it: &Payment| RequestName {
                tx_id: it.tx_id.clone(),
                digest: it.digest.clone(),
            };
            let request = AnswerRequestsRequest {
                act: act.into(),
                requests: chunk.iter().map(name).collect(),
                reason: reason.to_owned(),
            };
            let answer = client.answer_requests(request).await;
            let answer = answer.map_err(|failure| match self.answered.len() {
                0 => failure,
                done => failure.hint(format!(
                    "{done} answers are recorded. Repeating the command is safe, and sends the \
                     others"
                )),
            })?;
            for (asked, result) in chunk.iter().zip(answer.results) {
                let is_paid = result.payment.as_ref().is_some_and(is_paid);
                match result.error {
                    None if !result.held.is_empty() => {
                        let line = format!("held: {}: {}", asked.tx_id, result.held);
                        bar.suspend(|| out.line(out.paint(Tone::Warn, line)));
                        self.held
                            .push(json!({ "tx_id": asked.tx_id, "message": result.held }));
                    }
                    None => self.answered.extend(result.payment),
                    // The others were faster, and the outcome is the one that this trustee wants.
                    Some(_) if act == RequestAct::Approve && is_paid => self.paid += 1,
                    Some(error) => bar.suspend(|| {
                        self.skip(out, &asked.tx_id, None, &error.reason, &error.message);
                    }),
                }
            }
            bar.inc(chunk.len() as u64);
        }
        Ok(())
    }

    fn json(&self, out: Out) -> Value {
        json!({
            "answered": self.answered.len(),
            "skipped": self.skipped,
            "payments": payments_json(self.answered.iter().filter(|_| out.is_json())),
        })
    }

    /// Prints the summary, and fails if anything was skipped.
    fn finish(&self, out: Out, done: &str) -> Outcome {
        let paid = match self.paid {
            0 => String::new(),
            paid => format!(", {paid} already paid"),
        };
        let held = match self.held.len() {
            0 => String::new(),
            held => format!(", {held} held by your policy"),
        };
        out.line(format!("{} {done}{held}{paid}", self.answered.len()));
        if let [only] = &self.answered[..]
            && !only.waits_for.is_empty()
        {
            out.line(format!("{}: {}", only.tx_id, only.waits_for));
        }
        match self.skipped.len() {
            0 => Ok(()),
            skipped => Err(Failure::failed(format!(
                "{} could not be {done}",
                count(skipped, "item")
            ))
            .hint("the output says why for each, and `quorate status ID` shows the details")),
        }
    }
}

/// Says why an item cannot be approved, as a stable reason and a message.
fn difference(review: &ItemReview, from_file: bool) -> Option<(String, String)> {
    let because = |reason: &str, message: String| Some((reason.to_owned(), message));
    let own = review.payment.as_ref();
    if let Some(error) = &review.error {
        return because(&error.reason, error.message.clone());
    }
    let own = own?;
    if is_paid(own) {
        return None;
    }
    if is_open(own) {
        // A file is approved again and again, and must not undo a decision about one of its rows.
        if from_file && own.own_answer() == RequestAct::Decline {
            let id = &own.tx_id;
            let message = format!(
                "this trustee has declined the request. To change that, run `quorate approve {id}`"
            );
            return because("DECLINED", message);
        }
        return None;
    }
    if !review.others.is_empty() {
        let line = |it: &Payment| format!("\n    requested: {}", it.description);
        let others: String = review.others.iter().map(line).collect();
        let own = &own.description;
        let message = format!("the request has another value\n    expected:  {own}{others}");
        return because("DIFFERENT", message);
    }
    match own.request {
        Some(_) => because("ENDED", format!("the request has ended as {}", own.status)),
        None => because("NOT_REQUESTED", "this value has no open request".into()),
    }
}

pub(crate) async fn approve(args: ApproveArgs, out: Out) -> Outcome {
    let sheet = args.file.as_deref().map(review::read_sheet).transpose()?;
    let client = Client::connect(&args.which.remote.target()?)?;
    let items: Vec<_> = match &sheet {
        Some(sheet) => sheet.rows.iter().map(|row| row.item.clone()).collect(),
        None => {
            let found = args.which.find(&client, RequestAct::Approve).await?;
            found.iter().map(|it| review::exact(it, "")).collect()
        }
    };
    let mut review = review::review(&client, &items, out).await?;
    let (mut report, mut open, mut differences) = (Report::default(), Vec::new(), Vec::new());
    for (index, item) in review.reviews.drain(..).enumerate() {
        match (difference(&item, sheet.is_some()), item.payment) {
            (Some(difference), _) => differences.push((index, difference)),
            // One that this trustee has approved is sent again, which a restored node needs.
            (None, Some(payment)) if !is_paid(&payment) => open.push(payment),
            (None, _) => report.paid += 1,
        }
    }
    if !differences.is_empty() {
        // The totals must cover only what will be approved.
        let matching: Vec<_> = open.iter().map(|it| review::exact(it, "")).collect();
        review = review::review(&client, &matching, out).await?;
    }
    review::print(out, &open, &review);
    for (index, (reason, message)) in differences {
        let row = sheet.as_ref().map(|sheet| sheet.rows[index].line);
        report.skip(out, &items[index].tx_id, row, &reason, &message);
    }
    if !open.is_empty() {
        let question = format!("Approve {}?", count(open.len(), "request"));
        crate::prompt::confirm(out, &question, args.yes)?;
    }
    let act = (RequestAct::Approve, "");
    report.answer(&client, act, &open, out).await?;
    let mut json = review::with_totals(report.json(out), &review);
    json["held"] = report.held.clone().into();
    json["already_paid"] = report.paid.into();
    out.json_pretty(&json);
    report.finish(out, "approved")
}

pub(crate) async fn decline(args: DeclineArgs, out: Out) -> Outcome {
    let act = (RequestAct::Decline, args.reason.as_deref().unwrap_or(""));
    answer(&args.which, act, "declined", out).await
}

pub(crate) async fn withdraw(args: WithdrawArgs, out: Out) -> Outcome {
    answer(&args.which, (RequestAct::Withdraw, ""), "withdrawn", out).await
}

async fn answer(which: &Which, act: (RequestAct, &str), done: &str, out: Out) -> Outcome {
    let client = Client::connect(&which.remote.target()?)?;
    let payments = which.find(&client, act.0).await?;
    let mut report = Report::default();
    report.answer(&client, act, &payments, out).await?;
    show::print_table(out, &report.answered);
    out.json_pretty(&report.json(out));
    report.finish(out, done)
}
