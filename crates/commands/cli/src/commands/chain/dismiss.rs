//! `quorate chain dismiss` ends a node's report of money at an old address.

use clap::Args;
use quorate_wire::v1::DismissLeftBehindRequest;
use serde_json::json;

use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::as_operator;
use crate::output::Out;
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Example:
  quorate chain dismiss USDC --epoch 2

Use this command for money that you cannot move, or that is not worth moving. The money stays where
it is, and the old keys can still spend it. Only your own node stops reporting it, and the report
returns when more of that asset arrives. This command needs an operator certificate.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct DismissArgs {
    /// The asset's symbol or address
    #[arg(value_name = "ASSET")]
    asset: String,

    /// The epoch of the old address, as `quorate status` shows it
    #[arg(long, value_name = "N")]
    epoch: u64,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn run(args: DismissArgs, out: Out) -> Outcome {
    let node = Client::connect(&as_operator(args.remote.target()?)?)?;
    let request = DismissLeftBehindRequest {
        epoch: args.epoch,
        asset: args.asset,
    };
    let dismissed = node.dismiss_left_behind(request).await?.dismissed;
    out.json_pretty(&json!({ "dismissed": dismissed }));
    out.line(format!(
        "Your node no longer reports that {dismissed}. The old keys can still spend it."
    ));
    Ok(())
}
