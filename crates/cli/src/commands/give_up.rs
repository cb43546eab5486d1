//! `quorate give-up`: a trustee's part of cancelling a payment; t of them cancel it.

use clap::Args;
use quorate_wire::v1::{GiveUpRequest, GiveUpResponse};
use serde_json::json;

use crate::args::TxArg;
use crate::failure::Outcome;
use crate::operator::{Operator, OperatorArgs};
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate give-up invoice-17                 the part of the current context's trustee
  quorate give-up invoice-17 --all           of every trustee whose operator certificate is held here
  quorate give-up invoice-17 --node node1,node2

For a payment on Ethereum that is SUBMITTED and that nobody wants any more, or that holds up those
behind it. When t trustees say so, an empty transaction takes its place, and whichever of the two is
first on the chain counts: until the ballot is FAILED the payment may still come. Repeating it is
safe; taking it back is not possible.";

/// Say that a payment be cancelled; t who say so cancel it, unless it comes first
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
    let act = async |target: &Target| {
        let tx_id = tx_id.clone();
        let request = GiveUpRequest { tx_id };
        Operator::connect(target)?.give_up(request).await
    };
    let round = each(args.operator.targets()?, act).await;
    out.json_pretty(&json!({
        "tx_id": tx_id,
        "given_up": round.good().any(|answer| answer.given_up),
        "nodes": round.json("GiveUpResponse"),
    }));
    let is_said = round.good().next().is_some();
    let shown = round.shown_until(|answer| answer.given_up, out, told);
    if is_said {
        out.line(format!(
            "until {tx_id} is FAILED, the payment may still come: quorate watch {tx_id} --until-final"
        ));
    }
    shown
}

fn told(answer: &GiveUpResponse) -> String {
    let count = format!(
        "{} of {} give it up: {}",
        answer.acts_by.len(),
        answer.threshold,
        answer.acts_by.join(", ")
    );
    match answer.given_up {
        true => format!("{count}; its cancellation goes to the chain"),
        false => format!("said so; {count}"),
    }
}
