//! `quorate certificate` saves the proof of how a ballot ended, and the evidence of every lie in
//! it. It asks a node, or reads a node's journal when no node runs.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate_console::configs;
use quorate_console::proofs::{proof_of, save_evidence, save_proof, word};
use quorate_console::tries::{Proofs, Subject, TryArg};
use quorate_invoice::Status;
use quorate_node::Config;
use quorate_node::offline::proofs::{Found, from_journal};
use quorate_protocol::command;
use quorate_wire::v1::proof::Kind;
use quorate_wire::v1::{Ballot, BallotState, GetCertificateResponse, ListRequest};
use serde_json::json;

use crate::accounts::{own_dir, proof_file, read_each};
use crate::args::TxArg;
use crate::client::{Client, current};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, message_json};
use crate::remote::RemoteArgs;
use crate::scope::Scope;
use quorate_ethereum_commands::calls::{RpcArgs, Sendable, verified};

/// The pauses between two questions to the node. People take long, so most waits are long.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

const EXAMPLES: &str = "\
Examples:
  quorate certificate tx_001 -o tx_001.proof
  quorate certificate release-3 --wait --timeout 3600 -o release-3.proof
  quorate certificate tx_002 --evidence-dir lies/      save the evidence of every lie in the ballot
  quorate certificate tx_001 --json                    show the proof in readable form
  quorate certificate invoice-17 --try 1               the proof of a request's first try
  quorate certificate invoice-17 --transaction         show a transaction that any wallet can send
  quorate certificate invoice-17 --transaction --config node.toml      the same while no node runs

If a request needed several tries, the proof is that of the try that has decided it.

With --wait, the command saves a proof only if the id ends as CONFIRMED. It exits with 1 if the id ends
in any other way, and with 5 after --timeout. Without --wait, it also saves an abort proof.

Each file holds one quorate.v1.Proof, which anybody can verify offline:
  quorate verify tx_001.proof --cluster-id HEX
On Ethereum a decision certificate makes the payment, whoever sends it. Nodes that have a gas wallet
send it themselves, so you need --transaction only when none of them can.";

/// Save a payment's decision certificate or abort proof, and the evidence of lies
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CertificateArgs {
    #[command(flatten)]
    tx: TxArg,

    #[command(flatten)]
    one_try: TryArg,

    /// Where to save the certificate or abort proof
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Wait until the id has ended, for up to --timeout, and accept only a decision certificate
    #[arg(long, conflicts_with_all = ["number", "config"])]
    wait: bool,

    /// Where to save the evidence, one file per lie
    #[arg(long, value_name = "DIR")]
    evidence_dir: Option<PathBuf>,

    /// Print the Ethereum transaction that makes the payment, and the ballots to be paid before it
    #[arg(long)]
    transaction: bool,

    /// Read the journal of the node with this configuration, instead of asking a running node
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    rpc: RpcArgs,

    #[command(flatten)]
    remote: RemoteArgs,
}

impl CertificateArgs {
    /// A wait follows one account, because another one's outage must not hold a gate up.
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(self.wait)
    }
}

/// Where the proofs come from.
enum Source {
    Node(Box<Client>),
    Journal(Box<Found>),
}

async fn read_journal(config: &Path, subject: &Subject, out: Out) -> Outcome<Found> {
    let tx_id = subject.id();
    let config = Config::load(Some(config), &[]).map_err(Failure::usage)?;
    let dir = config.node.data_dir.display().to_string();
    out.note(format!(
        "reading the journal in {dir}; this takes longer the more ballots it holds"
    ));
    let mut found = from_journal(config, tx_id).await.map_err(Failure::failed)?;
    if let (Subject::Try(_), Some(found)) = (subject, &mut found) {
        found.tries.retain(|(ballot_id, _)| ballot_id == tx_id);
    }
    found
        .filter(|found| !found.tries.is_empty())
        .ok_or_else(|| {
            Failure::new(
                Exit::NotFound,
                format!("the journal in {dir} has no ballot {tx_id}"),
            )
            .hint("check the tx_id, and add --account NAME for another of this trustee's accounts. A request \
             has no ballot before t trustees approve it, and may still be paid. If this node stopped \
             before the ballot, ask another trustee")
        })
}

fn offer_journal(failure: Failure) -> Failure {
    match failure.exit() == Exit::Unavailable && failure.reason().is_none() {
        true => failure
            .hint("if the node does not run, add --config FILE on its machine to read its journal"),
        false => failure,
    }
}

pub(crate) async fn run(mut args: CertificateArgs, out: Out) -> Outcome {
    args.remote.pair(&mut args.config)?;
    if args.config.is_some() || args.wait {
        return show(&args, &args.remote, out).await;
    }
    read_each(&args.remote, out, async |remote| {
        show(&args, remote, out).await
    })
    .await
}

async fn show(args: &CertificateArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let subject = args.one_try.subject(&args.tx.tx_id())?;
    let tx_id = subject.id().to_string();
    let endpoint = args
        .transaction
        .then(|| args.rpc.open())
        .transpose()?
        .flatten();
    let source = match &args.config {
        Some(config) => Source::Journal(Box::new(read_journal(config, &subject, out).await?)),
        None => Source::Node(Box::new(Client::connect(&remote.target()?)?)),
    };
    let (proofs, client) = match &source {
        Source::Journal(found) => (
            Proofs::of(&subject, found.tries.clone(), found.outcome.clone()),
            None,
        ),
        Source::Node(client) if args.wait => {
            (wait(client, &subject, args, out).await?, Some(client))
        }
        Source::Node(client) => (
            subject
                .proofs(client, args.evidence_dir.is_some())
                .await
                .map_err(offer_journal)?,
            Some(client),
        ),
    };
    let answer = proofs.all;
    if !proofs.ballot_id.is_empty() && proofs.ballot_id != tx_id {
        out.line(format!(
            "The deciding try of {tx_id} is {}.",
            proofs.ballot_id
        ));
    }
    if let Some(caveat) = proofs.outcome.and_then(|outcome| subject.caveat(&outcome)) {
        out.line(caveat);
    }
    let configured = args.config.as_deref().and_then(configs::account_of);
    let account = client.map_or(configured.as_deref(), |client| client.account());
    let mut files = Vec::new();
    if let Some(file) = &args.output {
        let file = match client {
            Some(client) => proof_file(file, client, &tx_id, out).await?,
            None => file.clone(),
        };
        let what = save_proof(&tx_id, &answer, &file, account)?;
        out.line(format!("{what} saved to {}", file.display()));
        if !args.wait {
            out.line(format!(
                "The proof does not show whether the payment was made: see {}.",
                command!(on account, "quorate status {}", tx_id)
            ));
        }
        files.push(file);
    }
    if let Some(dir) = &args.evidence_dir {
        for file in save_evidence(&tx_id, &answer, &own_dir(dir, out))? {
            out.line(format!("evidence saved to {}", file.display()));
            files.push(file);
        }
    }
    let mut json = message_json("GetCertificateResponse", &answer);
    json["files"] = json!(files);
    json["ballot_id"] = json!(proofs.ballot_id);
    if args.transaction {
        let (mut sendable, before) = sendable(&source, &tx_id, &answer, account).await?;
        sendable
            .measure(endpoint, client.map(Box::as_ref), out)
            .await;
        json["transaction"] = sendable.json(&before);
        out.json_pretty(&json);
        sendable.print(out, &before);
        return Ok(());
    }
    out.json_pretty(&json);
    if files.is_empty() {
        out.line(summary(&tx_id, &answer));
    } else if args.wait {
        out.line(format!(
            "before you act, run {}",
            command!(
                "quorate verify {} --cluster-id HEX --tx-id {} --data @FILE",
                files[0],
                tx_id
            )
            .line()
        ));
    } else {
        out.line(format!(
            "check it with the cluster id from {}: {}",
            command!(on account, "quorate rules show"),
            command!("quorate verify {} --cluster-id HEX", files[0]).line()
        ));
    }
    Ok(())
}

/// The proofs of an id that is CONFIRMED, or else where it stands. It fails if the id has ended unpaid.
async fn look(
    client: &Client,
    subject: &Subject,
    needs_evidence: bool,
) -> Outcome<ControlFlow<Proofs, String>> {
    let tx_id = subject.id();
    let too_old = || Failure::failed("this node is too old to say how an id has ended");
    let outcome = subject.outcome(client).await?.ok_or_else(too_old)?;
    let status = &outcome.status;
    if !outcome.ended {
        return Ok(ControlFlow::Continue(format!("it is {status}")));
    }
    if Status::named(status) != Status::Confirmed {
        let message = format!("{tx_id} has ended as {status}, so no proof was saved");
        return Err(Failure::named("NOT_APPROVED", message)
            .ending(Exit::Failed)
            .hint(format!(
                "do not act on it. {} says whether it can still be decided",
                command!(on client.account(), "quorate status {}", tx_id)
            )));
    }
    let proofs = subject.proofs(client, needs_evidence).await?;
    let kind = proofs.all.proof.as_ref().and_then(|it| it.kind.as_ref());
    Ok(match kind {
        Some(Kind::Certificate(_)) => ControlFlow::Break(proofs),
        _ => ControlFlow::Continue("its decision certificate is not complete yet".to_owned()),
    })
}

/// Follows an id to its end, also through a restart of the node.
async fn wait(
    client: &Client,
    subject: &Subject,
    args: &CertificateArgs,
    out: Out,
) -> Outcome<Proofs> {
    let tx_id = subject.id();
    if let Subject::Try(_) = subject {
        let why = format!(
            "--wait follows all tries, so give the id {}",
            tx_id.user_id()
        );
        return Err(Failure::usage(why));
    }
    let patience = Duration::from_secs(args.remote.timeout);
    let mut standing = "the node has not answered".to_owned();
    let following = async {
        let mut pause = FIRST_PAUSE;
        loop {
            let now = match look(client, subject, args.evidence_dir.is_some()).await {
                Ok(ControlFlow::Break(proofs)) => return Ok(proofs),
                Ok(ControlFlow::Continue(now)) => now,
                Err(failure) if matches!(failure.exit(), Exit::Unavailable | Exit::Deadline) => {
                    failure.message().to_owned()
                }
                Err(failure) => return Err(failure),
            };
            if now != standing {
                out.note(format!("waiting for {tx_id}: {now}"));
                standing = now;
            }
            tokio::time::sleep(pause).await;
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    };
    let ended = tokio::time::timeout(patience, following).await;
    ended.unwrap_or_else(|_| {
        let seconds = patience.as_secs();
        let message = format!("{tx_id} has not ended within {seconds} s: {standing}");
        Err(Failure::new(Exit::Deadline, message)
            .hint("it can still be decided, so wait again, with a longer --timeout"))
    })
}

/// The transaction that pays, and the ballots that must be paid before it.
async fn sendable(
    source: &Source,
    tx_id: &str,
    answer: &GetCertificateResponse,
    account: Option<&str>,
) -> Outcome<(Sendable, Vec<String>)> {
    let proof = proof_of(tx_id, answer, account)?;
    let (rules, submitted) = match source {
        Source::Journal(found) => (found.rules.clone(), found.submitted.clone()),
        Source::Node(client) => (current(&client.rules().await?)?, submitted(client).await?),
    };
    let sendable = Sendable::of(proof, &verified(proof, &rules)?)?;
    let behind = submitted.into_iter().filter(|it| sendable.is_behind(it));
    let behind = behind.filter_map(|it| Some((it.submission?.reservation?.nonce, it.tx_id)));
    let mut before: Vec<_> = behind.collect();
    before.sort_unstable();
    let before = before.into_iter().map(|(_, tx_id)| tx_id);
    Ok((sendable, before.collect()))
}

async fn submitted(client: &Client) -> Outcome<Vec<Ballot>> {
    let mut request = ListRequest {
        states: vec![BallotState::Submitted.into()],
        page_size: 1000,
        ..ListRequest::default()
    };
    let mut ballots = Vec::new();
    loop {
        let page = client.list(request.clone()).await?;
        ballots.extend(page.ballots);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(ballots);
        }
    }
}

fn summary(tx_id: &str, answer: &GetCertificateResponse) -> String {
    let proof = answer
        .proof
        .as_ref()
        .map_or("no certificate and no abort proof yet", word);
    format!(
        "{tx_id}: {proof}, {} pieces of evidence; save them with -o FILE and --evidence-dir DIR",
        answer.evidence.len()
    )
}
