//! `quorate send` delivers an operator's message to another trustee's node.

use std::io::Read as _;
use std::path::Path;

use clap::Args;
use quorate_protocol::NodeId;
use quorate_wire::v1::SendRequest;
use serde_json::json;

use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::operator::as_operator;
use crate::output::Out;
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate send node2 'restarting at 14:00'
  quorate send node2 @notice.txt
  echo hello | quorate send node2 -
  quorate watch --node node2             show the messages that node2 receives

A message can have at most 64 KiB. The receiving node acknowledges it and shows it to anyone who
is running `quorate watch` there. The message is not stored.";

/// Send a message to another trustee's node
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct SendArgs {
    /// The trustee whose node receives the message
    #[arg(value_name = "NODE_ID")]
    to: NodeId,

    /// The message: text, @FILE for a file's content, or - for standard input
    #[arg(value_name = "TEXT|@FILE|-", allow_hyphen_values = true)]
    message: String,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(crate) async fn run(args: SendArgs, out: Out) -> Outcome {
    let target = as_operator(args.remote.target()?)?;
    let data = read(&args.message)?;
    let bytes = data.len();
    let request = SendRequest {
        node_id: args.to.to_string(),
        data,
    };
    let answer = Client::connect(&target)?.send(request).await?;
    let took_ms = answer.round_trip_ms;
    out.line(format!(
        "{} has acknowledged {bytes} bytes after {took_ms} ms",
        args.to
    ));
    out.json_pretty(&json!({
        "to": args.to.as_str(),
        "bytes": bytes,
        "round_trip_ms": took_ms,
    }));
    Ok(())
}

fn read(message: &str) -> Outcome<Vec<u8>> {
    // Reading one byte more than the limit shows that the input is too long.
    const LIMIT: usize = quorate_engine::MAX_MESSAGE;
    let data = match (message, message.strip_prefix('@')) {
        ("-", _) => {
            let mut data = Vec::new();
            let mut input = std::io::stdin().lock().take(LIMIT as u64 + 1);
            input
                .read_to_end(&mut data)
                .map_err(|e| Failure::failed(format!("cannot read standard input: {e}")))?;
            data
        }
        (_, Some(path)) => files::read(Path::new(path))?,
        (text, None) => text.as_bytes().to_vec(),
    };
    if data.is_empty() || data.len() > LIMIT {
        return Err(Failure::usage(format!(
            "a message must have 1 to {LIMIT} bytes, but this one has {}",
            if data.is_empty() { "none" } else { "more" }
        ))
        .hint("send a message of that size, such as a part of the content or a link to it"));
    }
    Ok(data)
}
