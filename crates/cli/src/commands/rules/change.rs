//! `quorate rules propose`, `diff` and `vote` change the trustees, their keys, the threshold t, or
//! the timeouts and policies. One trustee proposes new rules, and every trustee reviews them, and
//! votes or abstains.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args};
use quorate_bitcoin_commands::{OutPoint, parse_coin};
use quorate_crypto::Ed25519Verifier;
use quorate_crypto::member::read_member;
use quorate_protocol::rules::{Member, Settings};
use quorate_protocol::{NodeId, Rules, TxId, command};
use quorate_wire::v1::submit_request::Vote;
use quorate_wire::v1::{
    InfoRequest, PeersRequest, ProposeRulesRequest, RulesProposal, SignedMemberRecord,
    SubmitRequest, WaitFor,
};
use serde_json::json;

use super::init::{Dissent, Silence};
use super::review::{Review, at_present, preview};
use super::start;
use super::start::Access;
use super::voter::{ALLOW, Voter, request};
use crate::accounts::read_each;
use crate::chains::{confirm_threshold, needs_verified_creation};
use crate::client::{Client, current};
use crate::commands::vote::{Wait, cast};
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::Out;
use crate::prompt;
use crate::remote::{RemoteArgs, Target};
use crate::setup_files::Enrolment;
use crate::waiting::until_some;

/// Propose a change of the trustees, their keys, t, a timeout or a policy. Nothing changes until t
/// trustees vote for it
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate rules propose --add node6.member --threshold 5
  quorate rules propose --remove node2 --threshold 3
  quorate rules propose --replace-key node3 new/node3.member
  quorate rules propose --vote-timeout-ms 600000 --dissent outvote
  quorate rules propose --remove node2 --dry-run             on Bitcoin, see the new address
  quorate rules propose --no-handover --start TXID:VOUT --config node.toml      name a root
  quorate rules propose --remove node2 --config node.toml    on Cosmos and Solana

A new trustee creates its file with `quorate setup join` or `quorate certs request`.
This command needs an operator
certificate, and it replaces this trustee's previous proposal. A proposal does not count as a
vote, so every trustee then runs `quorate rules vote`, with --abstain if it disagrees.")]
#[command(group = ArgGroup::new("what").required(true).multiple(true))]
pub(super) struct ProposeArgs {
    /// Add the trustee with this enrolment or member record. May be repeated
    #[arg(long, value_name = "FILE", group = "what")]
    add: Vec<PathBuf>,

    /// Remove this trustee. May be repeated
    #[arg(long, value_name = "NODE_ID", value_delimiter = ',', group = "what")]
    remove: Vec<NodeId>,

    /// Replace a trustee's keys with those in a new member record, in which all keys must be new.
    /// May be repeated
    #[arg(long, num_args = 2, value_names = ["NODE_ID", "FILE"], group = "what")]
    replace_key: Vec<String>,

    /// The new threshold: the number of equal votes that decide a ballot [default: unchanged]
    #[arg(long, value_name = "T", group = "what")]
    threshold: Option<usize>,

    /// The new vote timeout in milliseconds, from 100 to 86400000
    #[arg(long, value_name = "MS", group = "what")]
    vote_timeout_ms: Option<u64>,

    /// The new settle window in milliseconds, from 0 to 60000
    #[arg(long, value_name = "MS", group = "what")]
    settle_window_ms: Option<u64>,

    /// The new policy for a trustee that votes against a value with t votes
    #[arg(long, value_enum, group = "what")]
    dissent: Option<Dissent>,

    /// The new policy for a trustee that keeps missing votes
    #[arg(long, value_enum, group = "what")]
    silence: Option<Silence>,

    /// On Ethereum, the new gas that each call is guaranteed to get, from 100000 to 10000000
    #[arg(long, value_name = "GAS", group = "what")]
    call_gas: Option<u64>,

    /// On Bitcoin, the new root. It must be a confirmed deposit to the address of the new rules
    #[arg(long, value_name = "TXID:VOUT", value_parser = parse_coin)]
    #[arg(group = "what", requires = "no_handover")]
    start: Option<OutPoint>,

    /// Move no money to the new rules' address, and continue from a new starting point instead. On
    /// Bitcoin, name it with --start
    #[arg(long, group = "what")]
    no_handover: bool,

    /// On Cosmos and Solana, the tokens that the handover moves beside the native asset [default: those
    /// of your address book that the account holds]
    #[arg(
        long = "move",
        value_name = "ASSET",
        value_delimiter = ',',
        conflicts_with = "no_handover"
    )]
    moves: Vec<String>,

    /// On Cosmos, accept a threshold that tolerates no dishonest trustee, such as 2 of 3
    #[arg(long)]
    yes: bool,

    /// Only show what would change, and the account's address after the change
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    access: Access,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// Show the proposed rule changes, who has voted for them, and who must act next
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  quorate rules diff")]
pub(super) struct DiffArgs {
    #[command(flatten)]
    access: Access,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// Vote for proposed rules
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate rules vote rules:2:1
  quorate rules vote rules:2:1 --abstain       decline the proposal
  quorate rules vote                           possible only if there has been just one proposal

The command shows the change, and asks if it runs in a terminal. Compare each new peer id with
the one that its owner gives you. Your node verifies a new account on the chain before it votes.
Every trustee votes or abstains, because one that does neither counts as silent.")]
pub(super) struct VoteArgs {
    /// The id of the proposal's ballot, as `quorate rules diff` shows it
    #[arg(value_name = "TX")]
    tx_id: Option<TxId>,

    /// Decline the proposal by abstaining
    #[arg(long)]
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
    access: Access,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// Reads a member record, or the one in an enrolment.
pub(super) fn member_in(
    file: &Path,
    now: &Rules,
    target: &Target,
) -> Outcome<(SignedMemberRecord, Member)> {
    match Enrolment::read_all(file) {
        Ok(_) => Enrolment::read_for(file, target.context.added_account())?
            .open(now.cluster_name(), file),
        Err(failure) if file.extension().is_some_and(|it| it == "enrolment") => Err(failure),
        Err(_) => read_member(file).map_err(Failure::usage),
    }
}

impl ProposeArgs {
    /// Applies these flags to the current rules, and returns the new rules.
    async fn applied(&self, now: &Arc<Rules>, target: &Target, access: &Access) -> Outcome<Rules> {
        let (mut records, mut named) = (now.records(), BTreeSet::new());
        let mut name = |node_id: &NodeId, is_member: bool| {
            let members: Vec<_> = now
                .members()
                .map(|member| member.node_id.as_str())
                .collect();
            Err(match (now.is_member(node_id), is_member) {
                _ if !named.insert(node_id.clone()) => {
                    Failure::usage(format!("{node_id} is named twice")).hint(
                        "name each trustee only once. To give a trustee new keys, use \
                             --replace-key",
                    )
                }
                (false, true) => Failure::usage(format!(
                    "{node_id} is not a trustee. The trustees are {}",
                    members.join(", ")
                )),
                (true, false) => Failure::usage(format!("{node_id} is already a trustee"))
                    .hint("use --replace-key to give it new keys"),
                _ => return Ok(()),
            })
        };
        for node_id in &self.remove {
            name(node_id, true)?;
            records.remove(node_id);
        }
        for file in &self.add {
            let (record, member) = member_in(file, now, target)?;
            name(&member.node_id, false)?;
            records.insert(member.node_id, record);
        }
        for [node_id, file] in self.replace_key.as_chunks().0 {
            let (record, member) = member_in(file.as_ref(), now, target)?;
            if member.node_id.as_str() != node_id {
                return Err(Failure::usage(format!(
                    "{file} is the member record of {}, not of {node_id}",
                    member.node_id
                )));
            }
            if now.member(&member.node_id) == Some(&member) {
                return Err(Failure::usage(format!(
                    "{file} contains the keys that {node_id} already has"
                ))
                .hint(
                    "create new keys as \"Replace a lost key\" in docs/operate/rules.md describes",
                ));
            }
            name(&member.node_id, true)?;
            records.insert(member.node_id, record);
        }
        let (n, t) = (records.len(), self.threshold.unwrap_or(now.threshold()));
        if n > 0 && !(1..=n).contains(&t) {
            return Err(
                Failure::usage(format!("{n} trustees cannot decide with t = {t}"))
                    .hint(format!("give a --threshold from 1 to {n}")),
            );
        }
        if self.call_gas.is_some() && now.settings().call_gas == 0 {
            return Err(Failure::usage(
                "--call-gas applies only to a cluster that pays on Ethereum",
            ));
        }
        if self.no_handover && now.settlement().attempts().is_none() {
            return Err(Failure::usage(
                "--no-handover and --start apply only to a cluster that pays on Bitcoin, Cosmos or Solana",
            ));
        }
        let (is_numbered, moves) = (
            start::is_numbered(now),
            records != now.records() || t != now.threshold(),
        );
        if self.no_handover && self.start.is_some() == is_numbered {
            return Err(Failure::usage(
                "--no-handover needs --start on Bitcoin, and finds the starting point itself elsewhere",
            ));
        }
        if !(self.moves.is_empty() || is_numbered && moves) {
            return Err(Failure::usage(
                "--move applies only to a change of the keys or the threshold on Cosmos and Solana",
            ));
        }
        let start = self
            .start
            .map_or(now.chain().start.clone(), |it| it.to_string());
        if self.start.is_some() && start == now.chain().start {
            return Err(
                Failure::usage(format!("{start} is already the root")).hint("name a new deposit")
            );
        }
        let old = now.settings();
        let settings = Settings {
            vote_timeout_ms: self.vote_timeout_ms.unwrap_or(old.vote_timeout_ms),
            settle_window_ms: self.settle_window_ms.unwrap_or(old.settle_window_ms),
            dissent: self.dissent.map_or(old.dissent, Into::into),
            silence: self.silence.map_or(old.silence, Into::into),
            call_gas: self.call_gas.unwrap_or(old.call_gas),
        };
        if !(is_numbered && (moves || self.no_handover)) {
            return amended(now, (records, t, settings), (&start, &[]));
        }
        let moves = Some(&self.moves[..]).filter(|_| !self.no_handover);
        with_new_start(now, (records, t, settings), moves, target, access).await
    }
}

/// The members, the threshold and the settings of new rules.
pub(super) type Terms = (BTreeMap<NodeId, SignedMemberRecord>, usize, Settings);

/// The rules with these terms, this starting point and these assets in their handover.
pub(super) fn amended(
    now: &Arc<Rules>,
    (records, t, settings): Terms,
    start: (&str, &[String]),
) -> Outcome<Rules> {
    now.proposed(
        &now.amended_from(records, t, settings, start),
        &Ed25519Verifier,
    )
    .map_err(Failure::usage)
}

/// The same with a starting point from the endpoint. Without `moves` there is no handover.
pub(super) async fn with_new_start(
    now: &Arc<Rules>,
    terms: Terms,
    moves: Option<&[String]>,
    target: &Target,
    access: &Access,
) -> Outcome<Rules> {
    let epoch = now.epoch() + 1;
    let number = start::number(
        access,
        &amended(now, terms.clone(), (&format!("{epoch}/0"), &[]))?,
    )
    .await?;
    let assets = match moves {
        Some(named) => start::assets(now, named, target).await?,
        None => Vec::new(),
    };
    amended(now, terms, (&format!("{epoch}/{number}"), &assets))
}

/// Creates the new account if necessary, and proposes the rules unless the chain contradicts them.
/// Returns the proposal, the protocol in force, and the warnings that only the proposer gets.
pub(super) async fn check_and_propose(
    node: &Client,
    next: &Arc<Rules>,
    access: &Access,
    out: Out,
) -> Outcome<(RulesProposal, u32, Vec<String>)> {
    start::create(access, next, out).await?;
    let mut warnings = Vec::from_iter(start::check(access, next).await?);
    let info = node.info(InfoRequest {}).await?;
    let peers = node.peers(PeersRequest {}).await?.peers;
    let document = next.document().to_vec();
    let answer = node.propose_rules(ProposeRulesRequest { document }).await?;
    let connected = peers.iter().filter(|it| it.connected);
    let running = Vec::from_iter(connected.map(|it| &*it.node_id).chain([&*info.node_id]));
    warnings.extend(at_present(next, &info, &running, node.account()));
    Ok((answer.proposal.unwrap_or_default(), info.protocol, warnings))
}

pub(super) async fn propose(mut args: ProposeArgs, out: Out) -> Outcome {
    args.remote.pair(&mut args.access.config)?;
    let target = as_operator(args.remote.target()?)?;
    let in_force = Client::connect(&target)?.rules().await?;
    let now = current(&in_force)?;
    let access = args.access.or_of(&target);
    let next = Arc::new(args.applied(&now, &target, &access).await?);
    if args.dry_run {
        let about_start = match needs_verified_creation(&next) && next.starts_afresh() {
            true => Some("each proposal gets another address, so send no money to this one".into()),
            false => start::check(&access, &next).await?,
        };
        preview(&next, in_force.protocol, target.account(), about_start, out);
        return Ok(());
    }
    confirm_threshold(&next, args.yes, out)?;
    let owners = |it: &Rules| (it.threshold(), it.records());
    if !target.context.accounts.is_empty() && owners(&next) != owners(&now) {
        out.note("warning: this changes only one of your accounts. `rules change` changes the members on all");
    }
    let node = Client::connect(&target)?;
    let (proposal, protocol, warnings) = check_and_propose(&node, &next, &access, out).await?;
    let mut review = Review::new(&node, &now, in_force.protocol.max(protocol), proposal)?;
    review.warnings.extend(warnings);
    review.voter(&args.remote.target()?).await?;
    out.json_pretty(&review.json());
    review.print(out);
    Ok(())
}

/// The epoch in force, and what is proposed for the next.
pub(super) async fn reviews(client: &Client) -> Outcome<(u64, Vec<Review>)> {
    let answer = client.rules().await?;
    let now = current(&answer)?;
    let all = answer
        .proposals
        .into_iter()
        .map(|proposal| Review::new(client, &now, answer.protocol, proposal));
    Ok((now.epoch(), all.collect::<Outcome<_>>()?))
}

pub(super) async fn diff(mut args: DiffArgs, out: Out) -> Outcome {
    args.remote.pair(&mut args.access.config)?;
    let diff_one = async |remote: &RemoteArgs| diff_at(&args, remote, out).await;
    read_each(&args.remote, out, diff_one).await
}

async fn diff_at(args: &DiffArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let target = remote.target()?;
    let (epoch, mut all) = reviews(&Client::connect(&target)?).await?;
    for review in all.iter_mut().filter(|it| it.is_open()) {
        review.voter(&target).await?;
        let checked = review.check_start(&args.access.or_of(&target)).await;
        review.warnings.extend(checked.unwrap_or_else(|it| {
            Some(match it.reason() {
                Some(start::BAD_ROOT) => format!("do not vote for these rules: {}", it.message()),
                _ if start::is_numbered(&review.next) => {
                    format!("the starting point was not checked: {}", it.message())
                }
                _ => format!("the root was not checked: {}", it.message()),
            })
        }));
    }
    let proposals: Vec<_> = all.iter().map(Review::json).collect();
    out.json_pretty(&json!({ "epoch": epoch, "proposals": proposals }));
    all.iter().for_each(|review| review.print(out));
    if all.is_empty() {
        out.line(format!("nothing is proposed; epoch {epoch} is in force"));
    }
    Ok(())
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
            }
            review.print_for_vote(out);
            if is_deciding {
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
    let (mut choice, mut permits) = (Some(digest).filter(|_| !args.abstain), Vec::new());
    let is_open = review.as_ref().is_some_and(|it| it.is_open());
    for target in &mut targets {
        let voter = Voter::new(target, tx_id.clone(), digest).await;
        if args.allow && !args.abstain && voter.refusal.is_some() {
            if is_open {
                let path = voter.check(true, args.access.config.as_deref()).await?;
                permits.push(voter.allow(path, out).await?);
            }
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
