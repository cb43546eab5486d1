//! `quorate give-up` records that a trustee wants to cancel a submitted payment. A cancellation is
//! sent to the chain once t trustees have asked for it.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use clap::Args;
use quorate_wire::v1::{GiveUpRequest, GiveUpResponse};
use serde_json::json;

use crate::args::TxArg;
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate give-up invoice-17          ask as the trustee of the current context
  quorate give-up invoice-17 --all    ask at every node that you have an operator certificate for
  quorate give-up invoice-17 --node node1,node2

Use this command for a payment that is SUBMITTED but is no longer wanted, or that
blocks the payments after it. When t trustees have asked, the cluster sends a cancellation
with the same nonce. Whichever of the two reaches the chain first takes effect, so the payment
may still be made until the ballot is FAILED.

It is safe to repeat the command. You cannot withdraw the request.";

/// Ask to cancel a submitted payment. It takes t trustees, and the payment may still be made first
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GiveUpArgs {
    #[command(flatten)]
    tx: TxArg,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(args: GiveUpArgs, out: Out) -> Outcome {
    let tx_id = args.tx.tx_id();
    let unknown = OnceLock::new();
    let act = async |target: &Target| {
        let tx_id = tx_id.clone();
        let request = GiveUpRequest { tx_id };
        let answer = Client::connect(target)?.give_up(request).await;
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
    let shown = round.shown_until(|answer| answer.given_up, out, told);
    if is_imminent {
        out.line(format!(
            "together, {askers} trustees have asked, which is enough to approve the cancellation"
        ));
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
