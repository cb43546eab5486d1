//! `quorate list` shows ballots of any age, newest first.

use clap::{Args, ValueEnum};
use comfy_table::ColumnConstraint;
use quorate_protocol::command;
use quorate_wire::v1::{Ballot, BallotState, ListRequest, ListResponse, PayloadEncoding, Standing};

use crate::accounts::read_each;
use crate::client::Client;
use crate::failure::Outcome;
use crate::output::{Out, Tone, ago, choice_text, clock_ms, encoding_of, message_json, state_word};
use crate::remote::RemoteArgs;
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate list
  quorate list --state collecting,submitted       ballots that are still under way
  quorate list --unvoted                          open ballots that lack your vote
  quorate list --limit 10 --json | jq '.ballots[].tx_id'";

/// List ballots of any age, newest first
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ListArgs {
    /// Show only ballots in this state; may be repeated, or given as a list with commas
    #[arg(long, value_enum, value_delimiter = ',', ignore_case = true)]
    state: Vec<State>,

    /// Show only open ballots on which this trustee has not voted
    #[arg(long, conflicts_with = "state")]
    unvoted: bool,

    /// Show at most this many ballots
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,

    /// Continue an earlier list, with the token that it printed
    #[arg(
        long,
        value_name = "TOKEN",
        default_value = "",
        hide_default_value = true
    )]
    page_token: String,

    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum State {
    Collecting,
    #[value(alias = "threshold_reached")]
    ThresholdReached,
    Submitted,
    Confirmed,
    Failed,
    #[value(alias = "aborted_byzantine")]
    AbortedByzantine,
    #[value(alias = "aborted_split")]
    AbortedSplit,
    #[value(alias = "aborted_timeout")]
    AbortedTimeout,
}

impl From<State> for BallotState {
    fn from(state: State) -> Self {
        match state {
            State::Collecting => Self::Collecting,
            State::ThresholdReached => Self::ThresholdReached,
            State::Submitted => Self::Submitted,
            State::Confirmed => Self::Confirmed,
            State::Failed => Self::Failed,
            State::AbortedByzantine => Self::AbortedByzantine,
            State::AbortedSplit => Self::AbortedSplit,
            State::AbortedTimeout => Self::AbortedTimeout,
        }
    }
}

impl ListArgs {
    /// A page token belongs to the list of one account.
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(!self.page_token.is_empty())
    }
}

pub(crate) async fn run(args: ListArgs, out: Out) -> Outcome {
    if args.scope() == Scope::OneAccount {
        return show(&args, &args.remote, out).await;
    }
    read_each(&args.remote, out, async |remote| {
        show(&args, remote, out).await
    })
    .await
}

async fn show(args: &ListArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let client = Client::connect(&remote.target()?)?;
    let rules = client.rules().await?;
    let encoding = rules.summary.unwrap_or_default().encoding();
    let own = rules.node_id;
    let page = fetch(&client, args, &own).await?;
    out.json_pretty(&message_json("ListResponse", &page));
    let account = client.account();
    if page.ballots.is_empty() {
        out.line(match (args.unvoted, args.state.is_empty()) {
            (true, _) => "no open ballot lacks this trustee's vote".to_owned(),
            (_, true) => no_ballots(encoding, account),
            (_, false) => "no ballots are in such a state".to_owned(),
        });
        return Ok(());
    }
    let now = clock_ms();
    let mut table = out.table(&[
        "transaction",
        "state",
        "value",
        "votes",
        "own vote",
        "opened",
        "violations",
    ]);
    // A state must not be wrapped, so a long tx_id is wrapped instead.
    if let Some(states) = table.column_mut(1) {
        states.set_constraint(ColumnConstraint::ContentWidth);
    }
    for ballot in &page.ballots {
        let (state, tone) = state_word(ballot.state());
        let labels = quorate_invoice::outcome::labels(ballot.failure(), ballot.undone_ms);
        let state = labels.fold(state.to_owned(), |all, it| format!("{all}\n({it})"));
        table.add_row([
            out.cell(Tone::Plain, &ballot.tx_id),
            out.cell(tone, state),
            out.cell(Tone::Plain, value(ballot)),
            out.cell(Tone::Plain, votes(ballot)),
            out.cell(
                Tone::Plain,
                if lacks(ballot, &own) { "missing" } else { "" },
            ),
            out.cell(Tone::Faint, ago(ballot.opened_ms, now)),
            out.cell(Tone::Bad, violators(ballot)),
        ]);
    }
    out.line(table);
    if !page.next_page_token.is_empty() {
        let token = &page.next_page_token;
        let states = args.state.iter().filter_map(State::to_possible_value);
        let states = Vec::from_iter(states.map(|state| state.get_name().to_owned()));
        let more = match args.unvoted {
            true => command!(on account, "quorate list --unvoted --page-token {}", token),
            false => command!(on account, "quorate list --state {} --page-token {}", states, token),
        };
        out.line(format!("more: {}", more.line()));
    }
    Ok(())
}

/// Says how the first ballot opens. A cluster whose values are payments refuses a plain number.
fn no_ballots(encoding: PayloadEncoding, account: Option<&str>) -> String {
    match encoding {
        PayloadEncoding::QuorateV1 | PayloadEncoding::EvmTemplate => {
            let vote = command!(on account, "quorate vote tx_001 --value 42");
            format!("there are no ballots: open one with {vote}")
        }
        _ => "there are no ballots: a request opens one once it has enough approvals. \
              `quorate inbox` shows the requests that wait for you"
            .to_owned(),
    }
}

/// Fetches one page. With `--unvoted`, the node's pages are filtered until that page is full.
async fn fetch(client: &Client, args: &ListArgs, own: &str) -> Outcome<ListResponse> {
    let states = match args.unvoted {
        true => &[State::Collecting, State::ThresholdReached],
        false => &args.state[..],
    };
    let mut found = ListResponse {
        next_page_token: args.page_token.clone(),
        ..ListResponse::default()
    };
    loop {
        let request = ListRequest {
            states: states
                .iter()
                .map(|it| BallotState::from(*it).into())
                .collect(),
            page_size: args.limit - found.ballots.len() as u32,
            page_token: found.next_page_token,
            ..ListRequest::default()
        };
        let page = client.list(request).await?;
        let wanted = page
            .ballots
            .into_iter()
            .filter(|it| !args.unvoted || lacks(it, own));
        found.ballots.extend(wanted);
        found.next_page_token = page.next_page_token;
        let is_full = found.ballots.len() >= args.limit as usize;
        if !args.unvoted || is_full || found.next_page_token.is_empty() {
            return Ok(found);
        }
    }
}

/// Whether a ballot lacks a trustee's vote and would still record it.
fn lacks(ballot: &Ballot, own: &str) -> bool {
    let mut trustees = ballot.trustees.iter();
    trustees.any(|it| it.node_id == own && it.standing() == Standing::Missing)
}

/// The decided value, or else every value that has votes, with the leading one first.
fn value(ballot: &Ballot) -> String {
    let text = |value| choice_text(encoding_of(ballot), value);
    if ballot.value.is_some() || ballot.tally.is_empty() {
        return text(ballot.value.as_ref());
    }
    let values = ballot.tally.iter().map(|tally| text(tally.value.as_ref()));
    values.collect::<Vec<_>>().join(" or ")
}

fn votes(ballot: &Ballot) -> String {
    let leading = ballot.tally.first().map_or(0, |tally| tally.count);
    match &ballot.rules {
        Some(rules) => format!("{leading} of {} needed", rules.threshold),
        None => leading.to_string(),
    }
}

fn violators(ballot: &Ballot) -> String {
    let mut nodes: Vec<_> = ballot
        .violations
        .iter()
        .map(|v| v.node_id.as_str())
        .collect();
    nodes.dedup();
    nodes.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_that_takes_numbers_suggests_one() {
        assert!(no_ballots(PayloadEncoding::QuorateV1, None).contains("--value 42"));
        assert!(!no_ballots(PayloadEncoding::EvmCall, None).contains("--value"));
    }
}
