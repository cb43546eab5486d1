//! `quorate vote` submits a vote to the nodes of one or more trustees.

mod pay;

use clap::{ArgGroup, Args, ValueEnum};
use futures_util::future::join_all;
use quorate_console::doubts::first_rules;
use quorate_protocol::choice::MAX_DATA_LEN;
use quorate_protocol::{TxId, command};
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{self, SubmitRequest, SubmitResponse, WaitFor};
use serde_json::json;

use crate::args::parse_tx_id;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::files;
use crate::output::{Out, Tone, choice_text, encoding_of, message_json, print_ballot, state_word};
use crate::remote::{RemoteArgs, Target};
use quorate_ethereum_commands::calls::{self, CallArgs};

const EXAMPLES: &str = "\
Examples:
  quorate vote --tx-id tx_001 --value 42
  quorate vote tx_001 --value 42 --node node1,node2,node3,node4 --wait confirmed
  quorate vote tx_002 --data @release.sha256
  quorate vote tx_003 --abstain
  quorate vote invoice-16 --pay bc1q… --amount '0.05 BTC'
  quorate vote invoice-17 --call 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --amount 0.1ether
  quorate vote invoice-18 --call 0xTOKEN --function 'transfer(address,uint256)' --args 0x…,25000000
  quorate vote --again invoice-17            retry a FAILED or stuck payment, without paying twice

It is always safe to repeat the same vote. The node's sign guard refuses a second, different
value for the same transaction. `quorate test-byzantine` shows what happens to a trustee that
signs two values.

The exit code is 0 once the vote is recorded, even if the ballot is aborted. With
--require-confirmed, the exit code is 0 only if the ballot is CONFIRMED.

Before it votes for a payment or a call (--pay, --call, --again), the command prints it, compares it
with the latest 1,000 ballots, and simulates it through the node or at --rpc-url. If
something looks wrong, or if the simulation is not possible, it asks you to confirm. Without a
terminal it fails instead, unless you give --yes.";

/// What can be voted for: one of these must be given.
const WHAT: [&str; 6] = ["value", "data", "abstain", "call", "again", "pay"];

/// Vote on a transaction
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("what").required(true).multiple(true).args(WHAT))]
pub(crate) struct VoteArgs {
    /// The transaction id
    #[arg(value_name = "TX", value_parser = parse_tx_id, required_unless_present_any = ["tx_id", "again"])]
    tx: Option<TxId>,

    /// The transaction id, as a flag: 1 to 128 characters from A-Z a-z 0-9 . _ : -
    #[arg(long, value_name = "TX", value_parser = parse_tx_id, allow_hyphen_values = true, conflicts_with = "tx")]
    tx_id: Option<TxId>,

    #[command(flatten)]
    choice: ChoiceArgs,

    /// Vote for a payment of --amount to this address, on any chain
    #[arg(long, value_name = "ADDRESS", requires = "amount")]
    #[arg(conflicts_with_all = ["value", "data", "abstain", "call", "again", "function", "call_data"])]
    pay: Option<String>,

    /// On Cosmos, the memo of that payment on the chain
    #[arg(long, value_name = "TEXT", requires = "pay")]
    #[arg(conflicts_with_all = ["value", "data", "abstain", "call", "again", "function", "call_data"])]
    chain_memo: Option<String>,

    /// The stage to wait for before the command returns
    #[arg(long, value_enum, default_value_t = Wait::Recorded)]
    wait: Wait,

    /// Wait until the ballot ends, and exit with 1 unless it is CONFIRMED
    #[arg(long, conflicts_with = "wait")]
    require_confirmed: bool,

    #[command(flatten)]
    call: CallArgs,

    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
struct ChoiceArgs {
    /// Vote for a number, 0 to 18446744073709551615
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = number)]
    value: Option<u64>,

    /// Vote for up to 1024 bytes, given in hexadecimal or as @FILE for a file's content
    #[arg(long, value_name = "HEX|@FILE")]
    data: Option<String>,

    /// Abstain. An abstention is final, and does not count as dissent
    #[arg(long)]
    abstain: bool,
}

/// The stage of a ballot that `vote` waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Wait {
    /// Wait until the vote is recorded in the replicated log
    Recorded,
    /// Wait until the ballot is submitted or has ended
    Decided,
    /// Wait until the chain has confirmed the transaction, or the ballot has ended
    Confirmed,
}

impl From<Wait> for WaitFor {
    fn from(wait: Wait) -> Self {
        match wait {
            Wait::Recorded => Self::Recorded,
            Wait::Decided => Self::Decided,
            Wait::Confirmed => Self::Confirmed,
        }
    }
}

/// Parses a number. It may be in quotes, because that is how jq prints a value from `--json`.
pub(super) fn number(text: &str) -> Result<u64, String> {
    let quoted = text
        .strip_prefix('"')
        .and_then(|text| text.strip_suffix('"'));
    quoted.unwrap_or(text).parse().map_err(|_| {
        format!(
            "it must be a whole number, 0 to {}. To vote for bytes, use --data",
            u64::MAX
        )
    })
}

impl ChoiceArgs {
    fn vote(&self) -> Outcome<Vote> {
        if let Some(number) = self.value {
            return Ok(Vote::Number(number));
        }
        let Some(data) = &self.data else {
            return Ok(Vote::Abstention(v1::Abstention {}));
        };
        self::data(data).map(Vote::Data)
    }
}

/// Reads the bytes that `--data` gives.
pub(super) fn data(data: &str) -> Outcome<Vec<u8>> {
    let bytes = match data.strip_prefix('@') {
        Some(path) => files::read(path.as_ref())?,
        None => hex::decode(data.strip_prefix("0x").unwrap_or(data)).map_err(|e| {
            Failure::usage(format!("--data is not hexadecimal: {e}"))
                .hint("give pairs of hexadecimal digits, or @FILE for a file's content")
        })?,
    };
    if bytes.is_empty() || bytes.len() > MAX_DATA_LEN {
        let message = format!(
            "--data must be 1 to {MAX_DATA_LEN} bytes, not {}",
            bytes.len()
        );
        return Err(Failure::usage(message).hint(match bytes.len() {
            0 => "give at least one byte",
            _ => "give the checksum of the content instead",
        }));
    }
    Ok(bytes)
}

/// The ballot, the vote, and the nodes to vote at.
async fn wanted(args: &VoteArgs, out: Out) -> Outcome<(Option<TxId>, Vote, Vec<Target>)> {
    let (tx_id, mut call) = (args.tx.clone().or(args.tx_id.clone()), args.call.clone());
    if !call.is_given() {
        return Ok((tx_id, args.choice.vote()?, args.remote.targets()?));
    }
    let several = args.remote.targets().unwrap_or_default();
    if let Some(target) = several.iter().find(|it| !it.context.accounts.is_empty()) {
        Client::connect(target)?.announce(out).await?;
    }
    if let (Some(tx_id), Some(payee), Some(amount)) = (&tx_id, &args.pay, &call.amount) {
        let targets = args.remote.targets()?;
        let (client, rules) = first_rules(&targets).await?;
        if rules.chain().kind() != v1::ChainKind::Ethereum || args.chain_memo.is_some() {
            let typed = pay::Typed {
                tx_id,
                payee,
                amount,
                memo: args.chain_memo.as_deref().map(str::trim),
                yes: call.yes,
            };
            let value = typed.checked(&client, &rules, out).await?;
            return Ok((Some(tx_id.clone()), Vote::Data(value), targets));
        }
        call.call = Some(payee.clone());
    }
    let (wanted, targets) = calls::wanted(&call, tx_id, &args.remote, out).await?;
    Ok((Some(wanted.tx_id), Vote::Data(wanted.value), targets))
}

pub(crate) async fn run(args: VoteArgs, out: Out) -> Outcome {
    let (tx_id, vote, mut targets) = wanted(&args, out).await?;
    let request = SubmitRequest {
        // Clap requires one where none follows from --again.
        tx_id: tx_id.map(|tx_id| tx_id.to_string()).unwrap_or_default(),
        vote: Some(vote),
        wait: WaitFor::from(if args.require_confirmed {
            Wait::Confirmed
        } else {
            args.wait
        })
        .into(),
    };
    super::rules::review_direct(&mut targets, &request, args.call.yes, out).await?;
    let answers = cast(&targets, request, json!({}), out).await?;
    let mut ballots = answers.iter().filter_map(|answer| answer.ballot.as_ref());
    match ballots
        .find(|ballot| args.require_confirmed && ballot.state() != v1::BallotState::Confirmed)
    {
        None => Ok(()),
        Some(ballot) => {
            let (tx_id, (state, _)) = (&ballot.tx_id, state_word(ballot.state()));
            let mut contexts = targets.iter().map(|target| &target.context);
            let with_several = contexts.find(|context| !context.accounts.is_empty());
            let account = with_several.and_then(|context| context.account.as_deref());
            let status = command!(on account, "quorate status {}", tx_id);
            Err(
                Failure::failed(format!("{tx_id} is {state}: {}", ballot.reason))
                    .hint(format!("run {status} for details. The vote is recorded")),
            )
        }
    }
}

/// Submits the vote to each node, and prints the results.
/// The votes are added to `json`, which holds the other fields of the JSON output.
pub(super) async fn cast(
    targets: &[Target],
    request: SubmitRequest,
    json: serde_json::Value,
    out: Out,
) -> Outcome<Vec<SubmitResponse>> {
    // Submit concurrently, because with --wait each call waits for the other nodes' votes.
    let answers = join_all(targets.iter().map(|target| submit(target, request.clone()))).await;
    print(out, targets, &answers, json);
    answers.into_iter().collect()
}

async fn submit(target: &Target, request: SubmitRequest) -> Outcome<SubmitResponse> {
    Client::connect(target)?.submit(request).await
}

fn print(
    out: Out,
    targets: &[Target],
    answers: &[Outcome<SubmitResponse>],
    mut json: serde_json::Value,
) {
    let votes: Vec<_> = targets
        .iter()
        .zip(answers)
        .map(|(t, a)| vote_json(t, a))
        .collect();
    json["votes"] = votes.into();
    out.json_pretty(&json);
    if let [Err(_)] = answers {
        // The error says it all.
        return;
    }
    let mut table = out.table(&["trustee's node", "endpoint", "vote", "ballot"]);
    for (target, answer) in targets.iter().zip(answers) {
        let (tone, vote, (state, state_tone)) = match answer {
            Err(failure) => (Tone::Bad, failure.to_string(), ("-", Tone::Faint)),
            Ok(answer) => {
                let done = if answer.repeated {
                    "already recorded"
                } else {
                    "recorded"
                };
                let state = answer.ballot.as_ref().map(v1::Ballot::state);
                let vote = format!("{}, {done}", own_choice(answer));
                (Tone::Good, vote, state_word(state.unwrap_or_default()))
            }
        };
        table.add_row([
            out.cell(Tone::Plain, &target.name),
            out.cell(Tone::Faint, &target.context.endpoint),
            out.cell(tone, vote),
            out.cell(state_tone, state),
        ]);
    }
    out.line(table);
    let latest = answers
        .iter()
        .flatten()
        .filter_map(|answer| answer.ballot.as_ref());
    if let Some(ballot) = latest.max_by_key(|ballot| ballot.revision) {
        let several = targets.iter().find(|it| !it.context.accounts.is_empty());
        let account = several.and_then(|it| it.context.account.as_deref());
        print_ballot(out, ballot, account);
    }
}

/// The choice in the recorded vote, which may be an earlier vote of the same trustee.
fn own_choice(answer: &SubmitResponse) -> String {
    use prost::Message;
    let statement = answer
        .vote
        .as_ref()
        .map(|vote| &*vote.statement)
        .unwrap_or_default();
    let vote = v1::VoteStatement::decode(statement).unwrap_or_default();
    let encoding = answer.ballot.as_ref().map(encoding_of);
    choice_text(encoding.unwrap_or_default(), vote.choice.as_ref())
}

fn vote_json(target: &Target, answer: &Outcome<SubmitResponse>) -> serde_json::Value {
    let mut json = match answer {
        Ok(answer) => message_json("SubmitResponse", answer),
        Err(failure) => json!({ "error": failure.to_json() }),
    };
    json["node"] = json!(target.name);
    json["endpoint"] = json!(target.context.endpoint);
    json
}
