//! `quorate rules vote` shows a proposal, and votes for it or abstains.

use clap::Args;
use quorate_protocol::{TxId, command};
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{SubmitRequest, WaitFor};
use serde_json::json;

use super::change::reviews;
use super::consequences::Consent;
use super::review::Review;
use super::start::Access;
use super::voter::{ALLOW, Voter, request};
use crate::client::{Client, current};
use crate::commands::vote::{Wait, cast};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::prompt;
use crate::remote::{RemoteArgs, Target};
use crate::waiting::until_some;

/// Vote for proposed rules
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate rules vote rules:2:1
  quorate rules vote rules:2:1 --abstain       decline the proposal
  quorate rules vote                           possible only if there has been just one proposal

The command shows the change, and asks if it runs in a terminal. Compare each new peer id with
the one that its owner gives you. Your node verifies a new account on the chain before it votes.
It holds the vote for a change that needs missing keys, pays a declined request or leaves money
behind, until an operator names that consequence with --missing-key, --release or --leave.
Every trustee votes or abstains, because one that does neither counts as silent.")]
pub(super) struct VoteArgs {
    /// The id of the proposal's ballot, as `quorate rules diff` shows it
    #[arg(value_name = "TX")]
    tx_id: Option<TxId>,

    /// Decline the proposal by abstaining
    #[arg(long, conflicts_with_all = ["missing_key", "release"])]
    abstain: bool,

    /// Allow exactly this change although your policy refuses it. This works only on the node's
    /// machine, for a user who may replace the policy file
    #[arg(long)]
    allow: bool,

    /// Do not ask for confirmation. On Cosmos, also accept a threshold that tolerates no dishonest
    /// trustee, such as 2 of 3
    #[arg(long)]
    yes: bool,

    /// The stage to wait for before the command returns
    #[arg(long, value_enum, default_value_t = Wait::Recorded)]
    wait: Wait,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    access: Access,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(super) async fn vote(mut args: VoteArgs, out: Out) -> Outcome {
    args.remote.pair(&mut args.access.config)?;
    let targets = args.remote.targets()?;
    let client = Client::connect(
        targets
            .first()
            .ok_or_else(|| Failure::usage("no node was named"))?,
    )?;
    let voted = vote_at(args, &client, targets, out).await;
    voted.map_err(|it| match it.reason() {
        Some("POLICY_REFUSED") => it.hint(ALLOW),
        _ => it,
    })
}

/// Gives `quorate vote` the same review, question and certificates, if it votes for an open proposal.
pub(crate) async fn review_direct(
    targets: &mut [Target],
    request: &SubmitRequest,
    yes: bool,
    out: Out,
) -> Outcome {
    let (Some(Vote::Data(digest)), true) = (&request.vote, request.tx_id.starts_with("rules:"))
    else {
        return Ok(());
    };
    let mut is_shown = false;
    for target in targets {
        let all = match reviews(&Client::connect(target)?).await {
            // A script learns of the failure from the result of its vote.
            Err(_) if is_shown || !prompt::can_ask(out) => continue,
            answer => answer?.1,
        };
        let is_meant = |it: &Review| {
            it.is_open() && it.proposal.tx_id == request.tx_id && *digest == it.next.digest().0
        };
        if let Some(mut review) = all.into_iter().find(is_meant) {
            *target = review.voter(target).await?.target;
            if !std::mem::replace(&mut is_shown, true) {
                review
                    .try_at(&Client::connect(target)?, &Consent::default())
                    .await?;
                review.print_for_vote(out);
                review.confirm(yes || !prompt::can_ask(out), true, out)?;
            }
        }
    }
    Ok(())
}

async fn vote_at(args: VoteArgs, client: &Client, mut targets: Vec<Target>, out: Out) -> Outcome {
    let (epoch, mut all) = reviews(client).await?;
    // Any member could replace its proposal between this trustee's review and its vote.
    let first = TxId::rules(epoch + 1, 1);
    if args.tx_id.is_none() && all.iter().any(|it| it.proposal.tx_id != first.as_str()) {
        return Err(Failure::usage(
            "there has been more than one proposal, so you must name the one to vote for",
        )
        .hint(format!(
            "list the proposals with `quorate rules diff`, and then run {}",
            command!(on client.account(), "quorate rules vote TX")
        )));
    }
    let tx_id = args.tx_id.unwrap_or(first);
    let mut review = all
        .iter_mut()
        .find(|it| it.proposal.tx_id == tx_id.as_str());
    let value = match &mut review {
        Some(review) => {
            let is_deciding = review.is_open() && !args.abstain;
            if is_deciding {
                // Only the first node has said that it makes the check.
                review.proposal.checked_by_node &= targets.len() == 1;
                let checked = review.check_start(&args.access.or_of(&targets[0])).await?;
                review.warnings.extend(checked);
                review.try_at(client, &args.consent).await?;
            }
            review.print_for_vote(out);
            if is_deciding {
                review.check_consent()?;
                review.confirm(args.yes, true, out)?;
            }
            Some(review.next.digest())
        }
        // The change may be in force already. A trustee that votes now is counted as late, and not
        // as silent.
        None => {
            let now = current(&client.rules().await?)?;
            let enacted = now.history().find(|rules| {
                tx_id
                    .rules_change()
                    .is_some_and(|(epoch, _)| epoch == rules.epoch())
            });
            enacted.map(|rules| rules.digest())
        }
    };
    let digest = value.ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("no rules are proposed as {tx_id}; epoch {epoch} is in force"),
        )
        .hint("list the proposals with `quorate rules diff`")
    })?;
    // The other nodes may lag a little behind the first. A node that does not catch up reports the
    // reason when it gets the vote.
    for target in targets.iter().skip(1) {
        let other = Client::connect(target)?;
        let has_read = async || {
            let rules = other.rules().await?;
            let is_there = rules.proposals.iter().any(|it| it.tx_id == tx_id.as_str());
            Ok((is_there || rules.rules_digest == digest.0).then_some(()))
        };
        let _ = until_some("the proposal", target.timeout, has_read).await;
    }
    let mut choice = (!args.abstain).then_some(digest);
    let mut permits = Vec::new();
    let is_open = review.as_ref().is_some_and(|it| it.is_open());
    for target in &mut targets {
        let voter = Voter::new(target, tx_id.clone(), digest).await;
        let needs_permit = args.allow && voter.refusal.is_some();
        if !args.abstain && (needs_permit || !args.consent.is_empty()) {
            if is_open && needs_permit {
                let path = voter.check(true, args.access.config.as_deref()).await?;
                permits.push(voter.allow(path, out).await?);
            }
            args.consent.give(target, digest).await?;
            if voter.is_too_late().await? {
                out.line(format!(
                    "{tx_id} no longer needs your vote, so your node abstains."
                ));
                choice = None;
            }
        }
        *target = voter.target;
    }
    let request = SubmitRequest {
        wait: WaitFor::from(args.wait).into(),
        ..request(tx_id.as_str(), choice)
    };
    let json = json!({ "warnings": review.map_or(&[][..], |it| &it.warnings) });
    cast(&targets, request, json, out).await.map(drop)
}
