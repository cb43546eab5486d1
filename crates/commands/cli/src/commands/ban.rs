//! `quorate ban` makes a node refuse and accuse a trustee. The cluster bans the trustee once t
//! trustees have accused it.

use clap::Args;
use quorate_protocol::NodeId;
use quorate_wire::v1::{BanRequest, BanResponse};
use serde_json::json;

use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate ban node3                accuse node3 at the node of the current context
  quorate ban node3 --all          accuse it at every node that you have an operator certificate for
  quorate ban node3 --node node1,node2

The command acts on your own node. The node refuses the trustee at once, and writes a signed
accusation to the replicated log. The cluster bans the trustee when t trustees have accused it.

Agree with the other operators first, because you cannot take an accusation back alone. Your
node keeps refusing the trustee until t trustees have banned it and t trustees have then lifted
the ban. It is safe to repeat the command.";

/// Refuse and accuse a trustee. The cluster bans it after t accusations
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BanArgs {
    /// The trustee to accuse
    #[arg(value_name = "NODE_ID")]
    trustee: NodeId,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(args: BanArgs, out: Out) -> Outcome {
    let mut targets = args.operator.targets()?;
    if args.operator.all {
        // Its own node would refuse to ban itself.
        targets.retain(|target| target.name != args.trustee.as_str());
    }
    let node_id = args.trustee.to_string();
    let act = async |target: &Target| {
        let node_id = node_id.clone();
        Client::connect(target)?.ban(BanRequest { node_id }).await
    };
    let round = each(targets, act).await;
    out.json_pretty(&json!({
        "trustee": node_id,
        "banned": round.good().any(|answer| answer.banned),
        "nodes": round.json("BanResponse"),
    }));
    round.shown_until(|answer| answer.banned, out, told)
}

fn told(answer: &BanResponse) -> String {
    let count = format!(
        "{} of the {} accusations needed for a ban",
        answer.accused_by.len(),
        answer.threshold
    );
    match (answer.banned, answer.accused) {
        (true, _) => format!("{} is banned by the cluster", answer.node_id),
        (false, true) => format!("refused and accused; {count}"),
        (false, false) => {
            format!(
                "refused, and the accusation will be written to the replicated log later; {count}"
            )
        }
    }
}
