//! `quorate verify` checks a proof offline. The cluster id is the only thing that it must trust.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use prost::Message;
use quorate_chains::CHAINS;
use quorate_crypto::Ed25519Verifier;
use quorate_invoice::text;
use quorate_protocol::command;
use quorate_protocol::proof::{self, Fact, Verified};
use quorate_protocol::words::{abort_word, violation_word};
use quorate_protocol::{ClusterId, TxId, Value as Decided, rules::digest_of};
use quorate_wire::v1::{Proof, RulesChain, proof::Kind};
use serde_json::{Value, json};

use super::vote;
use crate::args::parse_tx_id;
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
  quorate verify release-3.proof --cluster-id HEX --tx-id release-3 --data @release.sha256

Without --tx-id, the exit code is 0 for every valid proof, even for one that says that a ballot was
aborted. A script that acts on an approval must give --tx-id with --data or --value. The exit code is
then 0 only for a decision certificate of that id and value, and 1 for any other file.

The command contacts no node. It uses the network only to measure the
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

    #[command(flatten)]
    expected: ExpectedArgs,

    /// Also print the Ethereum transaction that makes the payment, which any wallet can send
    #[arg(long)]
    transaction: bool,

    #[command(flatten)]
    rpc: RpcArgs,
}

/// The decision that a script acts on.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("expected_value").args(["data", "value"]).requires("tx_id"))]
struct ExpectedArgs {
    /// Succeed only for a decision certificate of this id, or of one of its tries
    #[arg(long, value_name = "ID", value_parser = parse_tx_id, allow_hyphen_values = true, requires = "expected_value")]
    tx_id: Option<TxId>,

    /// The bytes that must have been decided, in hexadecimal or as @FILE
    #[arg(long, value_name = "HEX|@FILE")]
    data: Option<String>,

    /// The number that must have been decided
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = vote::number)]
    value: Option<u64>,
}

struct Expected {
    tx_id: TxId,
    value: Decided,
}

impl ExpectedArgs {
    fn read(&self) -> Outcome<Option<Expected>> {
        let Some(tx_id) = self.tx_id.clone() else {
            return Ok(None);
        };
        // A script that records ids would otherwise act once for the request, and once for its try.
        if let Some(own) = tx_id.tried_for() {
            let why = format!("{tx_id} is only one try, so give the id {own} instead");
            return Err(Failure::usage(why));
        }
        let value = match (&self.data, self.value) {
            (Some(data), _) => Decided::data(&vote::data(data)?).map_err(Failure::usage)?,
            (None, Some(number)) => Decided::Number(number),
            (None, None) => return Err(Failure::usage("--tx-id needs --data or --value")),
        };
        Ok(Some(Expected { tx_id, value }))
    }
}

impl Expected {
    /// Fails unless a valid proof is the decision certificate of this id and value.
    fn check(&self, verified: &Verified, is_pinned: bool) -> Outcome {
        let own = &self.tx_id;
        let why = match &verified.fact {
            _ if !is_pinned => {
                "no --cluster-id was given, so anybody could have made it".to_owned()
            }
            Fact::Decided { tx_id, .. } if tx_id.user_id() != *own => {
                format!("it is the decision certificate of {tx_id}")
            }
            Fact::Decided { value, .. } if *value != self.value => format!(
                "the trustees have decided {}, but you expect {}",
                value_text(verified, value),
                value_text(verified, &self.value)
            ),
            Fact::Decided { .. } => return Ok(()),
            _ => format!(
                "it is not a decision certificate, and says that {}",
                tell(verified).1
            ),
        };
        let message = format!("the proof does not approve {own} with your value, because {why}");
        Err(Failure::named("NOT_APPROVED", message)
            .ending(Exit::Failed)
            .hint("do not act on this proof"))
    }
}

pub(crate) async fn run(args: VerifyArgs, out: Out) -> Outcome {
    let expected = args.expected.read()?;
    let endpoint = args
        .transaction
        .then(|| args.rpc.open())
        .transpose()?
        .flatten();
    let bytes = files::read(&args.file).map_err(|failure| match expected {
        Some(_) => Failure::failed(failure.message()),
        None => failure,
    })?;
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
    if let Some(expected) = &expected {
        expected.check(&verified, pinned)?;
    }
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
            let text = value_text(verified, value);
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

/// What a value does, or else its number, its text or its bytes.
fn value_text(verified: &Verified, value: &Decided) -> String {
    let words = verified.rules.settlement().words(value);
    words.unwrap_or_else(|| match value {
        Decided::Number(number) => number.to_string(),
        Decided::Data(data) => {
            text::phrase(data, text::WHOLE).unwrap_or_else(|| format!("0x{}", short_hex(data)))
        }
    })
}
