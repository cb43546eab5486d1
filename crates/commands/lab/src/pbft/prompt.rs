//! The interactive prompt of a PBFT node, which submits notes and shows the node's status.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use quorate_protocol::NodeId;
use quorate_protocol::wire::{AddNotesRequest, GetReplicaRequest, PbftPeer};
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::home::Home;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::pbft_text;
use crate::output::{Out, message_json};

/// Linux drops what is typed into a line beyond so many bytes.
const LONGEST_TYPED_LINE: usize = 4_095;

const HELP: &str = "\
submit TEXT  (s)   add a note to the replicated log, and wait until it is committed
status       (st)  show the state of this node
peers        (p)   show the state of the other nodes
help         (h)
quit         (q)";

const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Ended {
    /// By `quit`, or Ctrl-D at a terminal.
    pub(super) quit: bool,
    /// How a line of a script has failed.
    pub(super) failed: Option<Exit>,
}

pub(super) async fn run(home: &Home, id: &NodeId, out: Out) -> Ended {
    let (mut lines, is_person) = (
        BufReader::new(tokio::io::stdin()).split(b'\n'),
        std::io::stdin().is_terminal(),
    );
    let mut ended = Ended::default();
    if is_person {
        out.line(HELP);
    }
    loop {
        if is_person {
            let _ = std::io::stderr().write_all(b"\r> ");
        }
        let Ok(Some(line)) = lines.next_segment().await else {
            return Ended {
                quit: is_person,
                ..ended
            };
        };
        if is_person && line.len() >= LONGEST_TYPED_LINE {
            let why = "the terminal may have cut this long line short, so it was ignored";
            out.failure(&Failure::usage(why).hint("send a long note through a pipe"));
            continue;
        }
        let line = String::from_utf8_lossy(&line);
        let line = line.trim_start_matches('\u{feff}').trim();
        let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if matches!(word, "quit" | "q") {
            return Ended {
                quit: true,
                ..ended
            };
        }
        if let Err(failure) = obey(home, id, word, rest.trim_start(), out).await {
            out.failure(&failure);
            ended.failed = (!is_person).then_some(failure.exit());
        }
    }
}

async fn obey(home: &Home, id: &NodeId, word: &str, rest: &str, out: Out) -> Outcome {
    match word {
        "" => {}
        "help" | "h" => out.line(HELP),
        "submit" | "s" if rest.is_empty() => {
            return Err(Failure::usage(
                "submit needs a text, for example: submit hello world",
            ));
        }
        "submit" | "s" => {
            let late = |_| {
                Err(Failure::failed(
                    "the note was not committed within 30 s, but it may still be \
                     committed later",
                )
                .hint("status"))
            };
            tokio::time::timeout(PATIENCE, submit(home, id, rest, out))
                .await
                .unwrap_or_else(late)?;
        }
        "status" | "st" | "peers" | "p" => {
            let status = home.ask(id).await?.status.unwrap_or_default();
            out.json(&message_json("PbftStatus", &status));
            match word {
                "peers" | "p" => status
                    .peers
                    .iter()
                    .for_each(|peer| out.line(peer_text(peer))),
                _ => out.line(format!("{id}: {}", pbft_text(&status))),
            }
        }
        _ => return Err(Failure::usage(format!("there is no command {word:.40?}")).hint("help")),
    }
    Ok(())
}

async fn submit(home: &Home, id: &NodeId, text: &str, out: Out) -> Outcome {
    let (mut client, failed) = (home.client(id)?, |status: tonic::Status| {
        Failure::failed(status.message())
    });
    // Connect first, so that the handshake is not measured.
    let status = client
        .get_replica(GetReplicaRequest {})
        .await
        .map_err(failed)?
        .into_inner()
        .status
        .unwrap_or_default();
    let (began, notes) = (Instant::now(), vec![text.to_owned().into()]);
    let number = client
        .add_notes(AddNotesRequest { notes })
        .await
        .map_err(|it| failed(it).hint("submit the note again if no terminal shows it"))?
        .into_inner()
        .number;
    let ms = began.elapsed().as_millis();
    out.json(&json!({ "segment": number, "ms": ms }));
    // The note may have been printed already, with a new prompt after it.
    let over_prompt = if out.is_live() { "\r" } else { "" };
    out.line(format!(
        "{over_prompt}segment {number}, {ms} ms, on at least {} of {} nodes",
        status.quorum,
        home.ids.len()
    ));
    Ok(())
}

fn peer_text(peer: &PbftPeer) -> String {
    let PbftPeer {
        node_id,
        view,
        number,
        heard_ms,
        address,
    } = peer;
    match heard_ms {
        None => format!("{node_id}  no message received yet"),
        Some(ms) => format!(
            "{node_id}  {address}  segment {number}  view {view}  heard {:.1} s ago",
            *ms as f64 / 1e3
        ),
    }
}
