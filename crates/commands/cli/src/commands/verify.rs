//! `quorate verify` checks a proof offline. The cluster id is the only thing that it must trust.

use std::path::PathBuf;

use clap::Args;
use prost::Message;
use quorate_chains::CHAINS;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::command;
use quorate_protocol::proof::{self, Fact, Verified};
use quorate_protocol::words::{abort_word, violation_word};
use quorate_protocol::{ClusterId, rules::digest_of};
use quorate_wire::v1::{Proof, RulesChain, proof::Kind};
use serde_json::{Value, json};

use crate::failure::{Exit, Failure, Outcome};
use crate::files;
use crate::output::{Out, Tone, message_json, message_json_as, short_hex};
use quorate_ethereum_commands::calls::{RpcArgs, Sendable};

const EXAMPLES: &str = "\
Examples:
  quorate verify tx_001.proof --cluster-id HEX
  quorate verify lies/tx_002.evidence-1.proof --cluster-id HEX
  quorate verify tx_001.proof --cluster-id HEX --min-epoch 3
  quorate verify invoice-17.proof --cluster-id HEX --transaction

The command contacts no node and reads no other file. It uses the network only to measure the
gas, when you give --transaction with --rpc-url.

Take the cluster id from a source that you trust, such as `quorate rules show` on your own node,
a contract or a letter. Never take it from the sender of the proof. Without --cluster-id, the
command can only check that the proof is consistent with itself, and the exit code is 6.";

/// Verify a decision certificate, an abort proof, evidence or an accusation proof, offline
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct VerifyArgs {
    /// The proof file, which contains one serialised quorate.v1.Proof
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// The cluster id that you trust, as 64 hexadecimal digits
    #[arg(long, value_name = "HEX", env = "QUORATE_CLUSTER_ID")]
    cluster_id: Option<ClusterId>,

    /// Refuse proofs from an earlier epoch than this one. Keys that have since been removed can
    /// still sign for their old epoch
    #[arg(long, alias = "least-epoch", value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    min_epoch: Option<u64>,

    /// Also print the Ethereum transaction that makes the payment, which any wallet can send
    #[arg(long)]
    transaction: bool,

    #[command(flatten)]
    rpc: RpcArgs,
}

pub(crate) async fn run(args: VerifyArgs, out: Out) -> Outcome {
    let endpoint = args
        .transaction
        .then(|| args.rpc.open())
        .transpose()?
        .flatten();
    let bytes = files::read(&args.file)?;
    let cluster_id = match args.cluster_id {
        Some(pinned) => pinned,
        None => claimed_cluster(&bytes)?,
    };
    let verified = proof::verify(
        &bytes,
        &cluster_id,
        args.min_epoch,
        CHAINS,
        &Ed25519Verifier,
    )
    .map_err(|e| {
        let hint = match e {
            proof::ProofError::OldEpoch { .. } => {
                "ask the node of a current trustee about this ballot, because keys that have \
                     since been removed could have signed this proof"
            }
            _ => {
                "compare the cluster id with the one that you trust. If it is right, the \
                     file was modified or is incomplete"
            }
        };
        Failure::failed(format!("{} is not a valid proof: {e}", args.file.display())).hint(hint)
    })?;
    let pinned = args.cluster_id.is_some();
    let sendable = match args.transaction {
        true => {
            let proof = Proof::decode(&*bytes).map_err(Failure::failed)?;
            let mut sendable = Sendable::of(&proof, &verified)?;
            sendable.measure(endpoint, None, out).await;
            Some(sendable)
        }
        false => None,
    };
    print(out, &verified, pinned, sendable.as_ref());
    if pinned {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Unpinned,
        format!(
            "NO CLUSTER ID WAS GIVEN, so anybody could have created this file. It is a valid \
             proof only if you trust the cluster {cluster_id}"
        ),
    )
    .hint("give --cluster-id with the id of the cluster that you trust"))
}

/// The cluster id that a proof claims, which is the digest of the genesis rules inside it.
fn claimed_cluster(bytes: &[u8]) -> Outcome<ClusterId> {
    let no_proof = |why: &str| Failure::failed(format!("the file is not a valid proof: {why}"));
    let proof = Proof::decode(bytes).map_err(|e| no_proof(&e.to_string()))?;
    let rules = match proof.kind {
        Some(Kind::Certificate(proof)) => proof.rules,
        Some(Kind::Abort(proof)) => proof.rules,
        Some(Kind::Evidence(proof)) => proof.rules,
        Some(Kind::Accusation(proof)) => proof.rules,
        None => None,
    };
    let genesis = rules
        .as_ref()
        .and_then(|RulesChain { links }| links.first());
    let genesis = genesis.ok_or_else(|| no_proof("it contains no rules document"))?;
    Ok(ClusterId(digest_of(&genesis.document).0))
}

fn print(out: Out, verified: &Verified, pinned: bool, sendable: Option<&Sendable>) {
    let rules = &verified.rules;
    let (kind, sentence, fact) = tell(verified);
    let mut json = json!({
        "holds": true,
        "cluster_id_given": pinned,
        "cluster_id": rules.cluster_id().to_string(),
        "cluster_name": rules.cluster_name(),
        "epoch": rules.epoch(),
        "threshold": rules.threshold(),
        "total_nodes": rules.total(),
        "kind": kind,
        "fact": fact,
    });
    if let Some(sendable) = sendable {
        json["transaction"] = sendable.json(&[]);
    }
    out.json_pretty(&json);
    let holds = match pinned {
        true => out.paint(Tone::Good, "holds"),
        false => out.paint(Tone::Warn, "self-consistent only"),
    };
    out.line(format!("{holds}: {sentence}"));
    out.line(format!(
        "  cluster {} ({}), rules of epoch {}, t = {} of N = {}",
        rules.cluster_name(),
        rules.cluster_id(),
        rules.epoch(),
        rules.threshold(),
        rules.total()
    ));
    if let Some(sendable) = sendable {
        sendable.print(out, &[]);
    }
}

fn tell(verified: &Verified) -> (&'static str, String, Value) {
    let names = |nodes: &[quorate_protocol::NodeId]| -> Vec<String> {
        nodes.iter().map(ToString::to_string).collect()
    };
    match &verified.fact {
        Fact::Decided {
            tx_id,
            value,
            reservation,
            voters,
        } => {
            let place = match reservation {
                Some(place) => format!(
                    ", reserved as nonce {} of account {}",
                    place.nonce, place.account
                ),
                None => String::new(),
            };
            let voters = names(voters);
            let text = verified.rules.settlement().words(value);
            let text = text.unwrap_or_else(|| value_text(value));
            let sentence = format!(
                "{tx_id} was decided for {text}{place}, by the votes of {}",
                voters.join(", ")
            );
            let fact = json!({
                "tx_id": tx_id.to_string(),
                "value": message_json_as(
                    verified.rules.chain().encoding(),
                    "Choice",
                    &quorate_wire::v1::Choice::from(value),
                ),

                "reservation": reservation.as_ref().map(|r| message_json("Reservation", r)),
                "voters": voters,
            });
            ("certificate", sentence, fact)
        }
        Fact::Dead { tx_id, reasons } => {
            let said: Vec<_> = reasons
                .iter()
                .map(|(node, reason)| {
                    let reason = abort_word(*reason);
                    json!({ "node_id": node.to_string(), "reason": reason })
                })
                .collect();
            let sentence = format!(
                "the ballot {tx_id} is aborted for good: {} members will never sign a decision for it. The \
                 proof does not cover other tries, so run {} before you \
                 repeat the payment",
                said.len(),
                command!("quorate status {}", tx_id)
            );
            (
                "abort",
                sentence,
                json!({ "tx_id": tx_id.to_string(), "said_by": said }),
            )
        }
        Fact::Lied(conviction) => {
            let kind = violation_word(conviction.kind);
            let sentence = format!(
                "{} lied in {}: {kind}, proven by its own signatures",
                conviction.node_id, conviction.tx_id
            );
            let fact = json!({
                "node_id": conviction.node_id.to_string(),
                "tx_id": conviction.tx_id.to_string(),
                "violation": kind,
            });
            ("evidence", sentence, fact)
        }
        Fact::Accused { node_id, by } => {
            let by = names(by);
            let sentence = format!(
                "{node_id} is accused by {}. The cluster banned it under its rules, but this \
                 does not prove that it lied",
                by.join(", ")
            );
            (
                "accusation",
                sentence,
                json!({ "node_id": node_id.to_string(), "by": by }),
            )
        }
    }
}

fn value_text(value: &quorate_protocol::Value) -> String {
    match value {
        quorate_protocol::Value::Number(number) => number.to_string(),
        quorate_protocol::Value::Data(data) => format!("0x{}", short_hex(data)),
    }
}
