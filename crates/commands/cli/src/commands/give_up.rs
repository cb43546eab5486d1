//! `quorate give-up` records that a trustee wants to cancel a submitted payment. A cancellation is
//! sent to the chain once t trustees have asked for it. [`for_good`] ends an id at any stage.

mod for_good;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use clap::{Args, ValueEnum};
use quorate_console::prospects;
use quorate_protocol::TxId;
use quorate_protocol::advice::Command;
use quorate_protocol::command;
use quorate_protocol::words::relation;
use quorate_wire::v1::{
    GiveUpRequest, GiveUpResponse, OverruleGiveUpRequest, OverruleGiveUpResponse, PaymentOutcome,
    RelatedChoice, RelatedPayment, ResolveRelatedRequest, ResolveRelatedResponse,
};
use serde_json::json;

use crate::accounts::read_each_as_operator;
use crate::args::TxArg;
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::{Out, Tone, message_json};
use crate::reasons;
use crate::remote::Target;
use crate::rounds::each;
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate give-up invoice-17          ask as the trustee of the current context
  quorate give-up invoice-17 --all    ask at every node that you have an operator certificate for
  quorate give-up invoice-17 --node node1,node2
  quorate give-up invoice-17 --dry-run            only list the related payments
  quorate give-up invoice-17 --related pay        let them be paid, even during a pause
  quorate give-up invoice-17 --also invoice-16 --let-pay invoice-14,invoice-15
  quorate give-up invoice-17 --for-good           end the id at any stage, as before a refund
  quorate give-up invoice-17 --overrule           the payment is wanted after all

Use this command for a payment that is SUBMITTED but is no longer wanted, or that
blocks the payments after it. When t trustees have asked, the cluster sends a cancellation
with the same nonce. Whichever of the two reaches the chain first takes effect, so the payment
may still be made until the ballot is FAILED.

With --for-good, the payment need not be SUBMITTED. When t trustees have given it up before it has
a nonce, its requests end as FAILED, and nobody can use the id again. Until then, your own node
neither approves it nor votes for it. The command ends with what will become of the id.

Related payments are those that come before it or share its transaction. The cancellation can
make them arrive sooner, so a paused node signs and sends them only after your choice. Later
payments that are already signed are listed too, because anybody with the signatures can send them.

A node that cannot publish your give-up now keeps it, says so, and publishes it later.
Until the payment has a nonce, that node neither approves it nor votes for it.
It is safe to repeat the command.

--overrule ends your trustee's give-up. It is refused once t trustees have given the payment
up, and a give-up that your node has already published still counts.";

fn advice_for_old_node(account: Option<&str>) -> String {
    format!(
        "nothing was given up at this node. To cancel now, run {} for each unwanted payment, \
         although a cancellation can make the others arrive sooner. On Ethereum and Cosmos, give \
         up a stuck payment last, because it holds back the signed payments after it. To list or \
         choose related payments, upgrade the node",
        command!(on account, "quorate give-up TX")
    )
}

fn advice_for_unpublished(account: Option<&str>) -> String {
    format!(
        "tell the other trustees yourself. You need not repeat the give-up. If the node is cut off \
         or cannot sign, {} says why",
        command!(on account, "quorate doctor")
    )
}

/// Ask to cancel a submitted payment, or to end an id for good. It takes t trustees
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GiveUpArgs {
    #[command(flatten)]
    tx: TxArg,

    /// What becomes of the other payments that come before it or share its transaction
    #[arg(long, value_name = "CHOICE")]
    related: Option<Related>,

    /// Give these SUBMITTED payments up too, whether or not they are related
    #[arg(long, value_name = "TX,...", value_delimiter = ',')]
    also: Vec<String>,

    /// Let these related payments be paid
    #[arg(long, value_name = "TX,...", value_delimiter = ',')]
    let_pay: Vec<String>,

    /// Show the related payments with the choices that these flags would make, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Give the id up at any stage, also before it has a nonce or after its request has ended
    #[arg(long, conflicts_with_all = ["related", "also", "let_pay", "dry_run", "overrule"])]
    for_good: bool,

    /// With --for-good, do not ask before giving up an id that this account has never seen
    #[arg(long, requires = "for_good")]
    even_if_unknown: bool,

    /// End this trustee's give-up, so that its node can approve and vote for the payment again
    #[arg(long, conflicts_with_all = ["related", "also", "let_pay", "dry_run"])]
    overrule: bool,

    #[command(flatten)]
    operator: OperatorArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Related {
    /// Give them up too
    GiveUp,
    /// Let them be paid, except those that you have given up
    Pay,
}

fn without_choice(args: &GiveUpArgs) -> ResolveRelatedRequest {
    ResolveRelatedRequest {
        tx_id: args.tx.tx_id(),
        ..ResolveRelatedRequest::default()
    }
}

/// The id under which the node lists a payment. It differs from the typed id after the first try.
fn listed_id(related: &[RelatedPayment], typed: &str) -> String {
    let user_id = |id: &str| TxId::new(id).ok().map(|it| it.user_id());
    let ids = related.iter().map(|it| it.tx_id.as_str());
    let tries = ids.filter(|it| user_id(it) == user_id(typed));
    tries.min_by_key(|it| *it != typed).unwrap_or(typed).into()
}

/// Applies the choice at one node, if there is one. Returns the related payments as they were before, so
/// that those which are now given up are still shown.
async fn resolve(args: &GiveUpArgs, target: &Target) -> Outcome<ResolveRelatedResponse> {
    let client = Client::connect(target)?;
    let mut request = without_choice(args);
    let listed = client.resolve_related(request.clone()).await;
    let mut listed = listed.map_err(|it| match it.code() {
        Some(tonic::Code::Unimplemented) => it.hint(advice_for_old_node(client.account())),
        _ => it,
    })?;
    [request.give_up, request.let_pay] = [&args.also, &args.let_pay]
        .map(|all| Vec::from_iter(all.iter().map(|it| listed_id(&listed.related, it.trim()))));
    for it in listed
        .related
        .iter_mut()
        .filter(|it| it.choice() != RelatedChoice::GiveUp)
    {
        let is_named = request.give_up.contains(&it.tx_id) || request.let_pay.contains(&it.tx_id);
        match args.related.filter(|_| !is_named) {
            Some(Related::GiveUp) if it.comes_before || it.shares_transaction => {
                request.give_up.push(it.tx_id.clone())
            }
            Some(Related::Pay) => request.let_pay.push(it.tx_id.clone()),
            _ => {}
        }
        if request.give_up.contains(&it.tx_id) {
            it.set_choice(RelatedChoice::GiveUp);
        } else if request.let_pay.contains(&it.tx_id) {
            it.set_choice(RelatedChoice::LetPay);
        }
    }
    if !args.dry_run {
        client.resolve_related(request).await?;
    }
    Ok(listed)
}

pub(super) fn show_related<'a>(out: Out, all: impl Iterator<Item = &'a RelatedPayment>) {
    let all = Vec::from_iter(all);
    let rows = BTreeMap::from_iter(all.iter().map(|row| ((row.nonce, &row.tx_id), *row)));
    let mut table = out.table(&["related", "value", "relation", "your choice"]);
    for it in rows.values() {
        let differs = all
            .iter()
            .any(|other| other.tx_id == it.tx_id && other.choice != it.choice);
        let choice = match it.choice() {
            _ if differs => "differs between the nodes",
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

async fn list(args: &GiveUpArgs, operator: &OperatorArgs, out: Out) -> Outcome {
    let round = each(operator.targets()?, async |it: &Target| {
        resolve(args, it).await
    })
    .await;
    // Among several accounts, one that lacks the payment prints nothing.
    if out.section_account().is_some()
        && round
            .answers
            .iter()
            .all(|(_, answer)| matches!(answer, Err(failure) if failure.is_absence()))
        && let Some((_, Err(failure))) = round.answers.first()
    {
        return Err(failure.clone());
    }
    out.json_pretty(
        &json!({ "tx_id": args.tx.tx_id(), "nodes": round.json("ResolveRelatedResponse") }),
    );
    show_related(out, round.good().flat_map(|it| &it.related));
    round.shown(out, |it| {
        format!(
            "nothing was given up or chosen; related payments: {}",
            it.related.len()
        )
    })
}

fn account_of(targets: &[Target]) -> Option<String> {
    targets.first()?.context.account.clone()
}

fn outcome_json(outcome: Option<&PaymentOutcome>) -> serde_json::Value {
    json!(outcome.map(|outcome| message_json("PaymentOutcome", outcome)))
}

async fn overrule(args: &GiveUpArgs, out: Out) -> Outcome {
    let tx_id = args.tx.tx_id();
    let act = async |target: &Target| {
        let tx_id = tx_id.clone();
        let client = Client::connect(target)?;
        client
            .overrule_give_up(OverruleGiveUpRequest { tx_id })
            .await
    };
    let targets = args.operator.targets()?;
    let account = account_of(&targets);
    let round = each(targets, act).await;
    let outcome = prospects::furthest(round.good().flat_map(|answer| &answer.outcome)).cloned();
    out.json_pretty(&json!({
        "tx_id": tx_id,
        "nodes": round.json("OverruleGiveUpResponse"),
        "outcome": outcome_json(outcome.as_ref()),
    }));
    let shown = round.shown(out, told_overruled);
    prospects::print_all(out, outcome.as_slice(), account.as_deref());
    shown
}

fn told_overruled(answer: &OverruleGiveUpResponse) -> String {
    let tx_id = &answer.tx_id;
    match (answer.overruled, answer.may_still_count) {
        (false, _) => {
            format!("this node keeps no give-up of {tx_id} on this account, so nothing was changed")
        }
        (true, true) => format!(
            "the node no longer keeps the give-up of {tx_id}. If the node has published it, it \
             still counts, so the payment is stopped if enough other trustees give it up too"
        ),
        (true, false) => format!(
            "the give-up of {tx_id} has ended, so the payment can be made. The give-up has dropped \
             all approvals at this trustee, so approve or vote again. A rule, a watcher or a \
             program that approves by itself can do so at once"
        ),
    }
}

impl GiveUpArgs {
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(!self.dry_run)
    }
}

pub(crate) async fn run(args: GiveUpArgs, out: Out) -> Outcome {
    if args.overrule {
        return overrule(&args, out).await;
    }
    if args.for_good {
        return for_good::run(&args, out).await;
    }
    if args.dry_run {
        let list_one = async |operator: &OperatorArgs| list(&args, operator, out).await;
        return read_each_as_operator(&args.operator, out, list_one).await;
    }
    let tx_id = args.tx.tx_id();
    let (unknown, old_node) = (OnceLock::new(), OnceLock::new());
    let has_choice = args.related.is_some() || !args.also.is_empty() || !args.let_pay.is_empty();
    let targets = args.operator.targets()?;
    let account = account_of(&targets);
    let account = account.as_deref();
    let status = command!(on account, "quorate status {}", tx_id);
    let act = async |target: &Target| {
        let tx_id = tx_id.clone();
        let request = GiveUpRequest { tx_id };
        let answer: Outcome<GiveUpResponse> = async {
            let resolved = match has_choice {
                true => Some(resolve(&args, target).await?),
                false => None,
            };
            let client = Client::connect(target)?;
            let answer = client.give_up(request).await?;
            // An older node answers as if no payments were related.
            if !has_choice && answer.related.is_empty() {
                let listed = client.resolve_related(without_choice(&args)).await;
                if listed.is_err_and(|it| it.code() == Some(tonic::Code::Unimplemented)) {
                    old_node.get_or_init(|| target.name.clone());
                }
            }
            let related = resolved.map_or(answer.related, |it| it.related);
            Ok(GiveUpResponse { related, ..answer })
        }
        .await;
        if answer
            .as_ref()
            .is_err_and(|it| it.reason() == Some(reasons::UNKNOWN_TRANSACTION))
        {
            unknown.get_or_init(|| ());
        }
        answer.map_err(|failure| match failure.reason() {
            Some(reasons::NOT_RECORDED) => failure.hint(advice_for_unpublished(account)),
            _ => failure,
        })
    };
    let round = each(targets, act).await;
    let outcome = prospects::furthest(round.good().flat_map(|answer| &answer.outcome)).cloned();
    out.json_pretty(&json!({
        "tx_id": tx_id,
        "outcome": outcome_json(outcome.as_ref()),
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
        |answer| answer.given_up && !has_choice,
        out,
        |answer| told(answer, &status),
    );
    if is_imminent {
        out.line(format!(
            "together, {askers} trustees have asked, which is enough to approve the cancellation"
        ));
    }
    if let Some(warning) = warning.filter(|it| !it.is_empty()) {
        out.note(format!("warning: {warning} To choose, repeat the command with --also TX or --let-pay TX. --related give-up covers only the payments that come before {tx_id} or share its transaction"));
    }
    if let Some(name) = old_node.get() {
        out.note(format!("warning: the node {name} must be upgraded to list related payments. If there are any, they can hold the cancellation up, and the cancellation can make them arrive sooner"));
    }
    if is_said {
        if !args.also.is_empty() {
            out.line(format!("your request also covers {}", args.also.join(", ")));
        }
        if !is_imminent {
            prospects::print_all(out, outcome.as_slice(), account);
        }
        out.line(format!(
            "the payment may still be made until {tx_id} is FAILED. Follow it with {}",
            command!(on account, "quorate watch {} --until-final", tx_id)
        ));
    } else if unknown.get().is_some() {
        let hint = format!(
            "only a SUBMITTED payment can be cancelled on the chain. If {status} shows a request \
             that still waits, each trustee that has approved it can run {}. To end the id for \
             good, run {}",
            command!(on account, "quorate withdraw {}", tx_id),
            command!(on account, "quorate give-up {} --for-good", tx_id)
        );
        return shown.map_err(|it| it.hint(hint));
    }
    shown
}

fn told(answer: &GiveUpResponse, status: &Command) -> String {
    let count = format!(
        "{} of {} trustees have asked to cancel: {}",
        answer.acts_by.len(),
        answer.threshold,
        answer.acts_by.join(", ")
    );
    match answer.given_up {
        true => {
            format!("{count}; the cancellation is approved, and {status} shows what it waits for")
        }
        false => format!("request recorded; {count}"),
    }
}
