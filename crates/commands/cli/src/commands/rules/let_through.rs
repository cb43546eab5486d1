//! `quorate rules let-through` lets one change of the rules through a trustee's pause.

use clap::Args;
use quorate_protocol::{RulesDigest, command};
use quorate_wire::v1::{LetRulesThroughRequest, RelatedChoice};
use serde_json::json;

use crate::client::Client;
use crate::commands::give_up::show_related;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate rules let-through HEX                        use the digest from `quorate rules diff`
  quorate rules let-through HEX --let-pay invoice-14   also pay what waits before the change

To remove a stolen key, use `quorate rules evict`, which does all of this for you. With this command,
your paused node can vote for one change, and signs and sends its handover. You must still vote, and your policy still applies.
Run it at every paused trustee before anybody votes, because a paused node abstains after half of
the vote timeout.

The handover waits for all SUBMITTED payments, which the command lists. For each one, t trustees
must either give it up or name it with --let-pay.

The node forgets all this when it restarts, at each pause or resume, and when you let another
change through. It is safe to repeat the command.";

/// Let one proposed change of the rules through this trustee's pause
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct LetThroughArgs {
    /// The digest of the proposed rules
    #[arg(value_name = "DIGEST")]
    digest: RulesDigest,

    /// Let these SUBMITTED payments be paid, even if nobody has signed them yet
    #[arg(long, value_name = "TX,...", value_delimiter = ',')]
    let_pay: Vec<String>,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(super) async fn run(args: LetThroughArgs, out: Out) -> Outcome {
    let request = LetRulesThroughRequest {
        digest: args.digest.0.to_vec(),
        let_pay: args.let_pay.iter().map(|id| id.trim().to_owned()).collect(),
    };
    let targets = args.operator.targets()?;
    let account = targets
        .first()
        .and_then(|target| target.context.account.clone());
    let ask = async |target: &Target| {
        let answer = Client::connect(target)?
            .let_rules_through(request.clone())
            .await;
        answer.map_err(|failure| match failure.code() {
            Some(tonic::Code::Unimplemented) => {
                failure.hint("upgrade the node, which keeps its pause")
            }
            _ => failure,
        })
    };
    let round = each(targets, ask).await;
    let digest = args.digest.to_string();
    out.json_pretty(&json!({ "digest": digest, "nodes": round.json("LetRulesThroughResponse") }));
    let payments = Vec::from_iter(round.good().flat_map(|answer| answer.payments.clone()));
    let is_done = round.good().next().is_some();
    for (name, answer) in &round.answers {
        if let Ok(answer) = answer
            && !answer.warning.is_empty()
        {
            out.note(format!("warning: {name}: {}", answer.warning));
        }
    }
    let shown = round.shown(out, |answer| {
        format!(
            "stays paused, but lets this change through: {}",
            answer.changes
        )
    });
    show_related(out, payments.iter());
    if payments
        .iter()
        .any(|payment| payment.choice() == RelatedChoice::Unspecified)
    {
        out.line(format!(
            "The handover waits until these payments have ended. Agree on each with the other \
             trustees. Cancel an unwanted payment with {}, and pay a wanted one with {}",
            command!(on account.as_deref(), "quorate give-up TX"),
            command!(on account.as_deref(), "quorate rules let-through {} --let-pay TX", digest)
        ));
    }
    if is_done {
        out.line("This is not a vote. If you have not voted yet, do so when the other paused trustees have let the change through too.");
    }
    shown
}
