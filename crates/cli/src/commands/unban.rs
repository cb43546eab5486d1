//! `quorate unban`: a node's part of lifting a ban; t of them lift it.

use clap::Args;
use prost::Message as _;
use quorate_protocol::NodeId;
use quorate_wire::v1::{ReputationRequest, SignedStatement, UnbanRequest, UnbanResponse};
use serde_json::json;

use crate::args::parse_node_id;
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::{Operator, OperatorArgs};
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::in_turn;

const EXAMPLES: &str = "\
Examples:
  quorate unban node3                    the part of the current context's trustee
  quorate unban node3 --all              of every trustee whose operator certificate is held here
  quorate unban node3 --pardon <digest>  only if the ban rests on this proof

Lifting a ban takes t trustees, and banned ones count. Other nodes do not listen to a banned trustee,
so its operator is given a command with --act to send to a colleague who is not banned.
What is pardoned cannot ban again; `quorate violations` shows a ban's digest.";

/// Say that a trustee's ban be lifted; t who say so lift it
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UnbanArgs {
    /// The trustee
    #[arg(value_name = "NODE_ID", value_parser = parse_node_id)]
    trustee: NodeId,

    /// Digest of the ban's proof, 64 hexadecimal digits; may be repeated [default: that of
    /// the ban in force]
    #[arg(long, value_name = "DIGEST", value_parser = parse_digest)]
    pardon: Vec<Digest>,

    /// Hand in the signed act of a banned trustee too, as its `quorate unban` printed it; may be
    /// repeated
    #[arg(long, value_name = "HEX", value_parser = parse_act)]
    act: Vec<SignedStatement>,

    #[command(flatten)]
    operator: OperatorArgs,
}

type Digest = [u8; 32];

fn parse_digest(text: &str) -> Result<Digest, String> {
    let bytes = hex::decode(text).ok();
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| "must be 64 hexadecimal digits, as `quorate violations` shows them".into())
}

fn parse_act(text: &str) -> Result<SignedStatement, String> {
    let act = hex::decode(text.trim())
        .ok()
        .and_then(|bytes| SignedStatement::decode(&*bytes).ok());
    act.ok_or_else(|| "it is not a signed act. Copy all of what `quorate unban` printed".into())
}

/// The command that hands in a node's act, if the other nodes do not listen to that node.
async fn to_hand_on(target: &Target, answer: &UnbanResponse) -> Option<String> {
    let act = answer.act.as_ref().filter(|_| !answer.lifted)?;
    let node_id = Client::connect(target).ok()?.rules().await.ok()?.node_id;
    let own = Operator::connect(target)
        .ok()?
        .reputation(ReputationRequest { node_id })
        .await
        .ok()?;
    let act = hex::encode(act.encode_to_vec());
    let is_banned = own.trustees.iter().any(|trustee| trustee.banned);
    is_banned.then(|| format!("quorate unban {} --act {act}", answer.node_id))
}

pub(crate) async fn run(args: UnbanArgs, out: Out) -> Outcome {
    let node_id = args.trustee.to_string();
    let (mut acts, mut hand_on) = (args.act.clone(), Vec::new());
    let act = async |target: &Target| {
        let request = UnbanRequest {
            node_id: node_id.clone(),
            pardoned: args.pardon.iter().map(|digest| digest.to_vec()).collect(),
            acts: acts.clone(),
        };
        let answer = Operator::connect(target)?.unban(request).await?;
        acts.extend(answer.act.clone());
        hand_on.extend(to_hand_on(target, &answer).await);
        Ok(answer)
    };
    let round = in_turn(args.operator.targets()?, act).await;
    if round.good().any(|answer| answer.lifted) {
        hand_on.clear();
    }
    out.json_pretty(&json!({
        "trustee": node_id,
        "hand_on": hand_on,
        "lifted": round.good().any(|answer| answer.lifted),
        "nodes": round.json("UnbanResponse"),
    }));
    let was_banned = round.good().any(|answer| !answer.lifted);
    let lifted = was_banned && round.good().any(|answer| answer.lifted);
    let shown = round.shown_until(|answer| answer.lifted, out, told);
    if !hand_on.is_empty() {
        out.line(
            "This trustee is banned, so its act does not reach the other nodes by itself. Send this \
             command to an operator who is not banned, and who agrees to lift the ban:",
        );
        hand_on
            .iter()
            .for_each(|command| out.line(format!("  {command}")));
    }
    if lifted {
        out.line(format!("the ban of {node_id} is lifted"));
    }
    shown
}

fn told(answer: &UnbanResponse) -> String {
    if answer.lifted {
        return format!("{} is not banned (any more)", answer.node_id);
    }
    format!(
        "said so; {} of {} have: {}",
        answer.acts_by.len(),
        answer.threshold,
        answer.acts_by.join(", ")
    )
}
