//! `quorate peers` shows one node's connections to the other trustees' nodes.

use clap::Args;
use quorate_wire::v1::{PeerNode, PeersRequest};

use crate::accounts::read_each;
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::as_operator;
use crate::output::{Out, Tone, message_json, peer_trouble, short_hex, stream_word};
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate peers
  quorate peers --node node2
  quorate peers --json | jq '.peers[] | select(.connected | not) | .node_id'";

/// Show a node's connections to the other trustees' nodes
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PeersArgs {
    #[command(flatten)]
    remote: RemoteArgs,
}

pub(crate) async fn run(args: PeersArgs, out: Out) -> Outcome {
    read_each(&args.remote, out, async |remote| show(remote, out).await).await
}

async fn show(remote: &RemoteArgs, out: Out) -> Outcome {
    let target = as_operator(remote.target()?)?;
    let seen = Client::connect(&target)?.peers(PeersRequest {}).await?;
    out.json_pretty(&message_json("PeersResponse", &seen));
    let mut table = out.table(&["node", "stream", "address", "generation", "peer id"]);
    for peer in &seen.peers {
        let (stream, tone) = stream_word(peer);
        table.add_row([
            out.cell(Tone::Plain, &peer.node_id),
            out.cell(tone, stream),
            out.cell(Tone::Plain, address(peer)),
            out.cell(Tone::Faint, peer.generation),
            out.cell(Tone::Faint, short_hex(&peer.peer_id)),
        ]);
    }
    out.line(format!("the peers of {}", out.bold(&seen.node_id)));
    out.line(table);
    for peer in &seen.peers {
        if let Some(trouble) = peer_trouble(peer) {
            out.line(format!("{}: {trouble}", out.bold(&peer.node_id)));
        }
    }
    Ok(())
}

fn address(peer: &PeerNode) -> String {
    match (&*peer.remote_addr, peer.outgoing) {
        ("", _) if !peer.last_error_address.is_empty() => peer.last_error_address.clone(),
        ("", _) => "-".into(),
        (addr, true) => format!("to {addr}"),
        (addr, false) => format!("from {addr}"),
    }
}
