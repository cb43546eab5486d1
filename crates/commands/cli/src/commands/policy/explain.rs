//! `quorate policy explain` shows the policy that is in force on a node, and what it does with a
//! value.

use clap::{ArgGroup, Args};
use quorate_protocol::TxId;
use quorate_protocol::words::{policy_mode, span};
use quorate_wire::v1::request_item::What;
use quorate_wire::v1::{
    ExplainPolicyRequest, ExplainPolicyResponse, GetPolicyRequest, GetPolicyResponse, RequestItem,
};
use serde_json::json;

use crate::accounts::read_each;
use crate::args::parse_tx_id;
use crate::client::Client;
use crate::commands::requests::request::ValueArgs;
use crate::failure::Outcome;
use crate::output::{Out, Tone, message_json};
use crate::reasons;
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate policy explain                     the policy's state, and what is left of each limit
  quorate policy explain inv-17              the value of a request or a ballot
  quorate policy explain --pay acme --amount \"1250.50 USDC\" --client ann";

/// Show which rule decides a value, and how much of each limit is left
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("what").args(["id", "pay", "call", "batch", "value", "data"]))]
pub(super) struct ExplainArgs {
    /// The id of a request or a ballot
    #[arg(value_name = "ID", value_parser = parse_tx_id)]
    id: Option<TxId>,

    #[command(flatten)]
    value: ValueArgs,

    /// Explain it for the client with this name [default: the name in your TLS certificate]
    #[arg(long, value_name = "NAME", requires = "what")]
    client: Option<String>,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn run(args: ExplainArgs, out: Out) -> Outcome {
    read_each(&args.remote, out, async |remote| {
        show(&args, remote, out).await
    })
    .await
}

async fn show(args: &ExplainArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let client = Client::connect(&remote.target()?)?;
    let mut values = Vec::from_iter(args.value.what()?);
    if let Some(id) = &args.id {
        let payments = client.get_payment(id.as_str()).await?.payments;
        values.extend(
            payments
                .into_iter()
                .filter_map(|it| it.value)
                .map(What::Value),
        );
    }
    let mut explained = Vec::new();
    for what in values {
        let tx_id = args.id.as_ref().map_or("example", TxId::as_str).to_owned();
        let item = Some(RequestItem {
            tx_id,
            what: Some(what),
            memo: String::new(),
        });
        let request = ExplainPolicyRequest {
            item,
            client: args.client.clone().unwrap_or_default(),
        };
        let answer = client.explain_policy(request).await;
        explained.push(answer.map_err(|failure| match failure.reason() {
            Some(reasons::UNKNOWN_ASSET) => failure.for_another_account(),
            _ => failure,
        })?);
    }
    let policy = client.get_policy(GetPolicyRequest {}).await?;
    let values: Vec<_> = explained
        .iter()
        .map(|it| message_json("ExplainPolicyResponse", it))
        .collect();
    out.json_pretty(
        &json!({ "policy": message_json("GetPolicyResponse", &policy), "values": values }),
    );
    explained.into_iter().for_each(|it| print_value(out, it));
    print_state(out, &policy);
    Ok(())
}

fn print_value(out: Out, answer: ExplainPolicyResponse) {
    let payment = answer.payment.unwrap_or_default();
    let mut rows = vec![(
        "value",
        Tone::Plain,
        quorate_invoice::text::value_of(&payment, quorate_invoice::text::WHOLE),
    )];
    for signal in quorate_review::merged(&payment.signals) {
        rows.push(("signal", Tone::Warn, signal.message));
    }
    for skipped in answer.skipped {
        rows.push(("skipped", Tone::Faint, skipped));
    }
    for (name, ruling) in [
        ("as a request", payment.policy),
        ("as a direct vote", answer.direct_vote),
    ] {
        rows.extend(ruling.map(|it| {
            let tone = if it.result == "refuse" {
                Tone::Bad
            } else {
                Tone::Plain
            };
            (name, tone, format!("{}: {}", it.result, it.message))
        }));
    }
    for limit in answer.limits {
        rows.push(("counts against", Tone::Plain, limit));
    }
    out.line(format!("{}\n", out.pairs(rows)));
}

fn print_state(out: Out, policy: &GetPolicyResponse) {
    out.line(policy_mode(policy.mode()));
    let mut rows = vec![
        ("file", Tone::Plain, policy.path.clone()),
        ("fingerprint", Tone::Plain, policy.fingerprint.clone()),
        ("error", Tone::Bad, policy.error.clone()),
    ];
    for warning in &policy.warnings {
        rows.push(("warning", Tone::Warn, warning.clone()));
    }
    for pause in policy.paused.iter().flat_map(|pauses| pauses.all()) {
        let text = crate::commands::pause::describe(pause);
        rows.push(("paused", Tone::Bad, text));
    }
    for program in &policy.programs {
        let (tone, text) = match (&*program.trouble, program.block) {
            ("", 0) => (Tone::Plain, "is running".to_owned()),
            ("", block) => (Tone::Plain, format!("has read up to block {block}")),
            (why, _) => (Tone::Bad, format!("is held up, because {why}")),
        };
        rows.push((&program.name, tone, text));
    }
    for signal in &policy.signals {
        rows.push(("signal", Tone::Warn, signal.message.clone()));
    }
    rows.retain(|(.., text)| !text.is_empty());
    out.line(out.pairs(rows));
    if !policy.limits.is_empty() {
        let mut table = out.table(&["limit", "amount", "window", "paid", "pending", "left"]);
        for it in &policy.limits {
            let amount = format!("{} {}", it.amount, it.asset);
            table.add_row([
                &it.name,
                &amount,
                &span(it.window_ms),
                &it.paid,
                &it.pending,
                &it.left,
            ]);
        }
        out.line(format!("\n{table}"));
    }
}
