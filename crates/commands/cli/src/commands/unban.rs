//! `quorate unban` signs this trustee's wish to lift a ban. The ban is lifted once t trustees
//! have signed.

use clap::Args;
use prost::Message as _;
use quorate_protocol::NodeId;
use quorate_protocol::command;
use quorate_wire::v1::{SignedStatement, UnbanRequest, UnbanResponse};
use serde_json::json;

use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::in_turn;

const EXAMPLES: &str = "\
Examples:
  quorate unban node3                    sign for the trustee of the current context
  quorate unban node3 --all              sign for every trustee whose operator certificate is here
  quorate unban node3 --pardon DIGEST    sign only if the ban rests on this proof

Each of t trustees runs this command on its own host. Banned trustees count too, also for their
own ban. A pardoned proof cannot cause a ban again. `quorate violations` shows a ban's digest.";

/// Sign that a trustee's ban should be lifted; this takes t trustees
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UnbanArgs {
    /// The banned trustee
    #[arg(value_name = "NODE_ID")]
    trustee: NodeId,

    /// The digest of the ban's proof, as 64 hexadecimal digits; may be repeated [default: the
    /// digest of the current ban]
    #[arg(long, value_name = "DIGEST", value_parser = parse_digest)]
    pardon: Vec<Digest>,

    /// Also pass on the signed act of a banned trustee whose node reached no other node, as its
    /// `quorate unban` printed it; may be repeated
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
    act.ok_or_else(|| "it is not a signed act. Copy all of what `unban` printed".into())
}

/// The command with which a colleague passes on an act that reached no other node.
fn to_hand_on(answer: &UnbanResponse, account: Option<&str>) -> Option<String> {
    let act = answer.act.as_ref().filter(|_| answer.undelivered)?;
    let act = hex::encode(act.encode_to_vec());
    let unban = command!(on account, "quorate unban {} --act {}", answer.node_id, act);
    Some(unban.line().to_owned())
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
        let answer = Client::connect(target)?.unban(request).await?;
        acts.extend(answer.act.clone());
        hand_on.extend(to_hand_on(&answer, target.account()));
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
            "This trustee is banned, and its node could not reach any other node, so its act does \
             not count yet. Run the command again later, or send this command to an operator who \
             agrees to lift the ban:",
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
        "signed; {} of the {} trustees needed have signed: {}",
        answer.acts_by.len(),
        answer.threshold,
        answer.acts_by.join(", ")
    )
}
