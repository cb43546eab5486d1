//! `quorate monitor` polls one node and shows a live view of its ballots, trustees, bans and
//! queues.

use std::io::Read as _;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use quorate_wire::v1::{
    Ballot, InfoRequest, InfoResponse, ListRequest, PeerNode, PeersRequest, ReputationRequest,
    TrusteeReputation,
};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::info::{how_it_is, or_dash};
use super::reputation::{reputation_text, reputation_tone, standing};
use crate::accounts::{AccountsArgs, Results};
use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::as_operator;
use crate::output::{
    Out, Tone, ago, choice_text, clock, clock_ms, encoding_of, message_json, state_word,
    stream_word,
};
use crate::remote::{RemoteArgs, Target};
use crate::screen::Screen;
use crate::signals;

const EXAMPLES: &str = "\
Examples:
  quorate monitor
  quorate monitor --interval 10 --node node2
  quorate monitor --count 1 --json | jq .info.queues
  quorate monitor --interval 60 >> node1.log     one line a minute

On a terminal, the view is redrawn at every update. Press q or Ctrl-C to quit. When the output
is not a terminal, each update is one line, or one JSON object with --json.

If the command covers several accounts, each has its own line or JSON object, and the view shows
a summary of each. Name one with --account to see its trustees and ballots.";

/// Ballots in the view.
const BALLOTS: u32 = 12;

/// Show a live view of a node's ballots, trustees, bans and queues
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MonitorArgs {
    /// Seconds between updates
    #[arg(long, value_name = "SECS", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    interval: u64,

    /// Exit after this many updates
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// The result of polling the node once.
struct Look {
    info: InfoResponse,
    peers: Vec<PeerNode>,
    trustees: Vec<TrusteeReputation>,
    ballots: Vec<Ballot>,
}

pub(crate) async fn run(args: MonitorArgs, out: Out) -> Outcome {
    let targets = AccountsArgs::from(args.remote).targets(out).await?;
    let targets = targets
        .into_iter()
        .map(as_operator)
        .collect::<Outcome<Vec<_>>>()?;
    let clients = targets
        .iter()
        .map(Client::connect)
        .collect::<Outcome<Vec<_>>>()?;
    let mut looks = join_all(clients.iter().map(look)).await;
    // If the first poll fails, the command fails. Later failures are only displayed.
    if let [Err(failure)] = looks.as_slice() {
        return Err(failure.clone());
    }
    let mut first_poll = Results::new(true);
    for (target, look) in targets.iter().zip(&looks) {
        if let Err(failure) = look {
            first_poll.fail(target.account(), failure.clone());
        }
    }
    if looks.iter().all(Result::is_err) {
        return first_poll.outcome();
    }
    let screen = match out.is_live() {
        true => Some(Screen::enter()?),
        false => None,
    };
    let told_to_stop = signals::until_terminated();
    tokio::pin!(told_to_stop);
    let mut keys = match screen.is_some() {
        true => Keys::read(),
        false => Keys(None),
    };
    for update in 1.. {
        match (&screen, looks.as_slice()) {
            (Some(screen), [look]) => {
                screen.draw(&view(&targets[0].name, look, args.interval, out))?
            }
            (Some(screen), _) => screen.draw(&overview(&targets, &looks, args.interval, out))?,
            (None, [look]) => print(&targets[0].name, None, look, out),
            (None, _) => {
                for (target, look) in targets.iter().zip(&looks) {
                    print(&target.name, target.account(), look, out);
                }
            }
        }
        if args.count == Some(update) || crate::output::is_closed() {
            break;
        }
        tokio::select! {
            () = tokio::time::sleep(Duration::from_secs(args.interval)) => {}
            _ = &mut told_to_stop => break,
            () = keys.until_end() => break,
        }
        looks = join_all(clients.iter().map(look)).await;
    }
    first_poll.outcome()
}

async fn look(operator: &Client) -> Outcome<Look> {
    let list = ListRequest {
        page_size: BALLOTS,
        ..ListRequest::default()
    };
    let (info, peers, said, page) = tokio::try_join!(
        operator.info(InfoRequest {}),
        operator.peers(PeersRequest {}),
        operator.reputation(ReputationRequest::default()),
        operator.list(list),
    )?;
    Ok(Look {
        info,
        peers: peers.peers,
        trustees: said.trustees,
        ballots: page.ballots,
    })
}

/// Waits for the key that closes the view, if the output is a terminal.
struct Keys(Option<oneshot::Receiver<()>>);

impl Keys {
    /// Reads keys in a separate thread, because a blocking read cannot be cancelled. The thread
    /// ends with the process.
    fn read() -> Self {
        let (end, ended) = oneshot::channel();
        std::thread::spawn(move || {
            for key in std::io::stdin().lock().bytes() {
                // 3 is Ctrl-C, 4 is Ctrl-D.
                if matches!(key, Ok(b'q' | b'Q' | 3 | 4) | Err(_)) {
                    break;
                }
            }
            // The view may have closed already.
            let _ = end.send(());
        });
        Self(Some(ended))
    }

    /// Waits for q, Ctrl-C or the end of the input.
    async fn until_end(&mut self) {
        match &mut self.0 {
            // The view closes whether the sender has sent or was dropped.
            Some(ended) => drop(ended.await),
            None => std::future::pending().await,
        }
    }
}

/// Prints one update. `label` is the account's name, if several accounts share the output.
fn print(name: &str, label: Option<&str>, look: &Outcome<Look>, out: Out) {
    let (line, json) = match look {
        Ok(look) => (line(look), object(name, look)),
        Err(failure) => {
            let time_ms = clock_ms();
            (
                format!("{}  {name}  {failure}", clock(time_ms)),
                json!({ "time_ms": time_ms, "node": name, "error": failure.to_json() }),
            )
        }
    };
    out.stream_entry(label, line, json);
}

/// Summarises each account in a few lines, because their full views would not fit on one screen.
fn overview(targets: &[Target], looks: &[Outcome<Look>], interval: u64, out: Out) -> Vec<String> {
    let mut lines = Vec::new();
    for (target, look) in targets.iter().zip(looks) {
        lines.push(out.bold(&target.name));
        match look {
            Ok(look) => {
                lines.push(line(look));
                for cause in &look.info.causes {
                    lines.push(
                        out.paint(Tone::Warn, format!("  {}: {}", cause.cause, cause.detail)),
                    );
                }
            }
            Err(failure) => lines.push(out.paint(Tone::Bad, failure)),
        }
        lines.push(String::new());
    }
    let foot = format!("updates every {interval} s; --account shows details; press q to quit");
    lines.push(out.paint(Tone::Faint, foot));
    lines
}

fn object(name: &str, look: &Look) -> Value {
    let list = |values: Vec<Value>| Value::Array(values);
    json!({
        "time_ms": look.info.server_time_ms,
        "node": name,
        "info": message_json("InfoResponse", &look.info),
        "peers": list(look.peers.iter().map(|p| message_json("PeerNode", p)).collect()),
        "trustees": list(look.trustees.iter().map(|t| message_json("TrusteeReputation", t)).collect()),
        "ballots": list(look.ballots.iter().map(|b| message_json("Ballot", b)).collect()),
    })
}

/// Formats one update as a single line.
fn line(look: &Look) -> String {
    let info = &look.info;
    let (how, _) = how_it_is(info);
    let banned = look.trustees.iter().filter(|trustee| trustee.banned);
    let banned: Vec<_> = banned.map(|trustee| &*trustee.node_id).collect();
    format!(
        "{}  {}  {how}  revision {}  {}  streams {}/{}  banned {}  {}",
        clock(info.server_time_ms),
        info.node_id,
        info.board_revision,
        counts(info),
        look.peers.iter().filter(|peer| peer.connected).count(),
        look.peers.len(),
        or_dash(&banned.join(",")),
        queues(info),
    )
}

fn counts(info: &InfoResponse) -> String {
    let counts = info.ballots.iter();
    let counts = counts.map(|b| format!("{} {}", state_word(b.state()).0, b.count));
    match counts.collect::<Vec<_>>().as_slice() {
        [] => "no ballots".to_owned(),
        counts => counts.join(" "),
    }
}

fn queues(info: &InfoResponse) -> String {
    let queues = info.queues.unwrap_or_default();
    format!(
        "queues: mailbox {} requests {} own {} held {} questions {} record -{}",
        queues.mailbox,
        queues.requests,
        queues.own_votes,
        queues.held_votes,
        queues.questions,
        queues.audit_lag
    )
}

/// Formats one update as a full screen.
fn view(name: &str, look: &Outcome<Look>, interval: u64, out: Out) -> Vec<String> {
    let foot = format!("updates every {interval} s; press q to quit");
    let look = match look {
        Ok(look) => look,
        Err(failure) => {
            let mut lines = vec![
                format!("{}  {}", out.bold(name), out.paint(Tone::Bad, failure)),
                String::new(),
            ];
            lines.extend(failure.advice().map(|advice| format!("try: {advice}")));
            lines.push(out.paint(Tone::Faint, foot));
            return lines;
        }
    };
    let info = &look.info;
    let (how, tone) = how_it_is(info);
    let mut lines = vec![format!(
        "{}  {}  {}  revision {}",
        out.bold(&info.node_id),
        out.paint(tone, how),
        out.paint(Tone::Faint, clock(info.server_time_ms)),
        info.board_revision
    )];
    for cause in &info.causes {
        let text = format!("  {}: {}", cause.cause, cause.detail);
        lines.push(out.paint(Tone::Warn, text));
    }
    lines.push(queues(info));
    lines.push(String::new());
    lines.push(out.bold("trustees"));
    for trustee in &look.trustees {
        lines.push(trustee_line(look, trustee, out));
    }
    lines.push(String::new());
    lines.push(format!("{}  {}", out.bold("ballots"), counts(info)));
    for ballot in &look.ballots {
        lines.push(ballot_line(ballot, info.server_time_ms, out));
    }
    lines.push(String::new());
    lines.push(out.paint(Tone::Faint, foot));
    lines
}

fn trustee_line(look: &Look, trustee: &TrusteeReputation, out: Out) -> String {
    let peer = look
        .peers
        .iter()
        .find(|peer| peer.node_id == trustee.node_id);
    let (stream, tone) = peer.map_or(("this node", Tone::Faint), stream_word);
    let (stands, stands_tone) = standing(trustee);
    format!(
        "  {:<16} {}  {}  {:>6} votes  {}",
        trustee.node_id,
        out.paint(reputation_tone(trustee), reputation_text(trustee)),
        out.paint(tone, format!("{stream:<20}")),
        trustee.total_votes,
        out.paint(stands_tone, stands),
    )
}

fn ballot_line(ballot: &Ballot, now_ms: u64, out: Out) -> String {
    let (state, tone) = state_word(ballot.state());
    let leading = ballot.tally.first();
    let needed = ballot.rules.as_ref().map_or(0, |rules| rules.threshold);
    format!(
        "  {:<24} {}  {} of {needed} for {}  {}",
        ballot.tx_id,
        out.paint(tone, format!("{state:<17}")),
        leading.map_or(0, |tally| tally.count),
        choice_text(
            encoding_of(ballot),
            leading.and_then(|tally| tally.value.as_ref())
        ),
        out.paint(Tone::Faint, ago(ballot.opened_ms, now_ms)),
    )
}

#[cfg(test)]
mod tests {
    use quorate_wire::v1::{BallotCount, BallotState, ViolationType};

    use super::*;

    fn found() -> Look {
        Look {
            info: InfoResponse {
                node_id: "node1".into(),
                in_service: true,
                ready: true,
                board_revision: 7,
                ballots: vec![BallotCount {
                    state: BallotState::Confirmed.into(),
                    count: 2,
                }],
                ..InfoResponse::default()
            },
            peers: vec![PeerNode {
                node_id: "node2".into(),
                connected: true,
                ..PeerNode::default()
            }],
            trustees: vec![TrusteeReputation {
                node_id: "node3".into(),
                banned: true,
                banned_for: ViolationType::DoubleVoting.into(),
                ..TrusteeReputation::default()
            }],
            ballots: vec![Ballot {
                tx_id: "tx_001".into(),
                state: BallotState::Confirmed.into(),
                ..Ballot::default()
            }],
        }
    }

    #[test]
    fn a_look_is_one_line_without_a_terminal() {
        let line = line(&found());
        for part in [
            "node1",
            "revision 7",
            "CONFIRMED 2",
            "streams 1/1",
            "banned node3",
        ] {
            assert!(line.contains(part), "{part}: {line}");
        }
        assert!(!line.contains('\n'));
    }

    #[test]
    fn a_screen_shows_ballots_trustees_bans_and_queues() {
        let out = Out::new(false);
        let screen = view("node1", &Ok(found()), 2, out).join("\n");
        let parts = [
            "tx_001",
            "node3",
            "banned for DOUBLE_VOTING",
            "mailbox 0",
            "press q to quit",
        ];
        for part in parts {
            assert!(screen.contains(part), "{part}: {screen}");
        }
        let failure = crate::failure::Failure::failed("gone").hint("start it");
        let screen = view("node1", &Err(failure), 2, out).join("\n");
        assert!(
            screen.contains("gone") && screen.contains("try: start it"),
            "{screen}"
        );
    }
}
