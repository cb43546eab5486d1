//! `quorate give-up` records that a trustee wants to cancel a submitted payment. A cancellation is
//! sent to the chain once t trustees have asked for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use clap::{Args, ValueEnum};
use quorate_protocol::words::relation;
use quorate_wire::v1::{
    GiveUpRequest, GiveUpResponse, RelatedChoice, RelatedPayment, ResolveRelatedRequest,
    ResolveRelatedResponse,
};
use serde_json::json;

use crate::args::TxArg;
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::{Out, Tone};
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate give-up invoice-17          ask as the trustee of the current context
  quorate give-up invoice-17 --all    ask at every node that you have an operator certificate for
  quorate give-up invoice-17 --node node1,node2
  quorate give-up invoice-17 --dry-run            only list the related payments
  quorate give-up invoice-17 --related pay        let them be paid, even during a pause
  quorate give-up invoice-17 --related give-up --only invoice-16

Use this command for a payment that is SUBMITTED but is no longer wanted, or that
blocks the payments after it. When t trustees have asked, the cluster sends a cancellation
with the same nonce. Whichever of the two reaches the chain first takes effect, so the payment
may still be made until the ballot is FAILED.

Related payments are those that come before it or share its transaction. The cancellation can
make them arrive sooner, so a paused node signs for them only after your choice.

It is safe to repeat the command. You cannot withdraw the request.";

/// Ask to cancel a submitted payment. It takes t trustees, and the payment may still be made first
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GiveUpArgs {
    #[command(flatten)]
    tx: TxArg,

    /// What becomes of the payments that come before it or share its transaction
    #[arg(long, value_name = "CHOICE")]
    related: Option<Related>,

    /// Apply that choice only to these related payments
    #[arg(
        long,
        value_name = "TX,...",
        value_delimiter = ',',
        requires = "related"
    )]
    only: Vec<String>,

    /// List the related payments, and give nothing up
    #[arg(long, conflicts_with = "related")]
    dry_run: bool,

    #[command(flatten)]
    operator: OperatorArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Related {
    /// Give them up too, except those that you have let be paid
    GiveUp,
    /// Let them be paid, except those that you have given up
    Pay,
}

/// Applies the choice at one node, if there is one. Returns the related payments as they were before, so
/// that those which are now given up are still shown.
async fn resolve(args: &GiveUpArgs, target: &Target) -> Outcome<ResolveRelatedResponse> {
    let client = Client::connect(target)?;
    let mut request = ResolveRelatedRequest {
        tx_id: args.tx.tx_id(),
        ..ResolveRelatedRequest::default()
    };
    let mut listed = client.resolve_related(request.clone()).await?;
    let (ids, choice) = match args.related {
        None => return Ok(listed),
        Some(Related::GiveUp) => (&mut request.give_up, RelatedChoice::GiveUp),
        Some(Related::Pay) => (&mut request.let_pay, RelatedChoice::LetPay),
    };
    ids.extend(args.only.iter().map(|it| it.trim().to_owned()));
    for it in &mut listed.related {
        if args.only.is_empty() && it.choice() == RelatedChoice::Unspecified {
            ids.push(it.tx_id.clone());
        }
        if ids.contains(&it.tx_id) {
            it.set_choice(choice);
        }
    }
    client.resolve_related(request).await?;
    Ok(listed)
}

fn show_related<'a>(out: Out, all: impl Iterator<Item = &'a RelatedPayment>) {
    let rows = BTreeMap::from_iter(all.map(|it| ((it.nonce, it.choice), it)));
    let mut table = out.table(&["related", "payment", "relation", "your choice"]);
    for it in rows.values() {
        let choice = match it.choice() {
            RelatedChoice::Unspecified => "none",
            RelatedChoice::GiveUp => "give it up",
            RelatedChoice::LetPay => "let it be paid",
        };
        table.add_row(
            [&*it.tx_id, &it.description, relation(it), choice].map(|it| out.cell(Tone::Plain, it)),
        );
    }
    if !rows.is_empty() {
        out.line(table);
    }
}

async fn list(args: &GiveUpArgs, out: Out) -> Outcome {
    let round = each(args.operator.targets()?, async |it: &Target| {
        resolve(args, it).await
    })
    .await;
    out.json_pretty(
        &json!({ "tx_id": args.tx.tx_id(), "nodes": round.json("ResolveRelatedResponse") }),
    );
    show_related(out, round.good().flat_map(|it| &it.related));
    round.shown(out, |it| {
        format!(
            "nothing was given up; related payments: {}",
            it.related.len()
        )
    })
}

pub(crate) async fn run(args: GiveUpArgs, out: Out) -> Outcome {
    if args.dry_run {
        return list(&args, out).await;
    }
    let tx_id = args.tx.tx_id();
    let unknown = OnceLock::new();
    let act = async |target: &Target| {
        let tx_id = tx_id.clone();
        let request = GiveUpRequest { tx_id };
        let answer: Outcome<GiveUpResponse> = async {
            let resolved = match args.related {
                Some(_) => Some(resolve(&args, target).await?),
                None => None,
            };
            let answer = Client::connect(target)?.give_up(request).await?;
            let related = resolved.map_or(answer.related, |it| it.related);
            Ok(GiveUpResponse { related, ..answer })
        }
        .await;
        if answer
            .as_ref()
            .is_err_and(|it| it.reason() == Some("UNKNOWN_TRANSACTION"))
        {
            unknown.get_or_init(|| ());
        }
        answer
    };
    let round = each(args.operator.targets()?, act).await;
    out.json_pretty(&json!({
        "tx_id": tx_id,
        "given_up": round.good().any(|answer| answer.given_up),
        "nodes": round.json("GiveUpResponse"),
    }));
    let is_said = round.good().next().is_some();
    // Nodes that are asked at the same time answer before they have heard of each other.
    let askers = BTreeSet::from_iter(round.good().flat_map(|it| &it.acts_by)).len();
    let is_enough = |it: &GiveUpResponse| !it.given_up && askers >= it.threshold as usize;
    let is_imminent = is_said && round.good().all(is_enough);
    show_related(out, round.good().flat_map(|it| &it.related));
    // A paused node has the most to say.
    let warning = round
        .good()
        .map(|it| it.warning.clone())
        .max_by_key(String::len);
    // Each paused node needs its own choice, even after t trustees have asked.
    let shown = round.shown_until(
        |answer| answer.given_up && args.related.is_none(),
        out,
        told,
    );
    if is_imminent {
        out.line(format!(
            "together, {askers} trustees have asked, which is enough to approve the cancellation"
        ));
    }
    if let Some(warning) = warning.filter(|it| !it.is_empty()) {
        out.note(format!("warning: {warning} To choose, repeat the command with --related pay or --related give-up, and --only for single payments"));
    }
    if is_said {
        out.line(format!(
            "the payment may still be made until {tx_id} is FAILED. Follow it with `quorate \
             watch {tx_id} --until-final`"
        ));
    } else if unknown.get().is_some() {
        let hint = format!(
            "only a SUBMITTED payment can be given up. If `quorate status {tx_id}` shows a request \
             that still waits, each trustee that has approved it can run `quorate withdraw {tx_id}`"
        );
        return shown.map_err(|it| it.hint(hint));
    }
    shown
}

fn told(answer: &GiveUpResponse) -> String {
    let count = format!(
        "{} of {} trustees have asked to cancel: {}",
        answer.acts_by.len(),
        answer.threshold,
        answer.acts_by.join(", ")
    );
    match answer.given_up {
        true => format!(
            "{count}; the cancellation is approved, and `quorate status ID` shows what it waits for"
        ),
        false => format!("request recorded; {count}"),
    }
}
