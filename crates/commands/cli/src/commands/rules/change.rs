//! `quorate rules propose` proposes a change of the trustees, their keys, the threshold t, or the
//! timeouts and policies. `quorate rules diff` reviews the proposals.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{ArgGroup, Args};
use quorate_bitcoin_commands::{OutPoint, parse_coin};
use quorate_crypto::Ed25519Verifier;
use quorate_crypto::member::read_member;
use quorate_protocol::rules::{Member, Settings};
use quorate_protocol::{NodeId, Rules};
use quorate_wire::v1::{InfoRequest, ProposeRulesRequest, RulesProposal, SignedMemberRecord};
use serde_json::json;

use super::assets::{self, Handover};
use super::consequences::{Consent, Forecast};
use super::init::{Dissent, Silence};
use super::review::{Review, preview};
use super::start;
use super::start::Access;
use crate::accounts::read_each;
use crate::chains::{confirm_threshold, needs_verified_creation};
use crate::client::{Client, current};
use crate::failure::{Failure, Outcome};
use crate::operator::as_operator;
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};
use crate::setup_files::Enrolment;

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
    /// of your address book and of earlier handovers that the account holds]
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
        let node = Client::connect(target)?;
        let handover = Handover {
            moves: assets::tokens(&node, now, "--move", &self.moves).await?,
            moves_no_others: !self.moves.is_empty(),
            ..Handover::default()
        };
        let handover = (!self.no_handover).then_some(&handover);
        with_new_start(now, (records, t, settings), handover, &node, access).await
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

/// The same with a starting point from the endpoint.
pub(super) async fn with_new_start(
    now: &Arc<Rules>,
    terms: Terms,
    handover: Option<&Handover>,
    node: &Client,
    access: &Access,
) -> Outcome<Rules> {
    let epoch = now.epoch() + 1;
    let draft = amended(now, terms.clone(), (&format!("{epoch}/0"), &[]))?;
    let number = start::number(access, &draft).await?;
    let assets = match handover {
        Some(handover) => handover.assets(node, &draft).await?,
        None => Vec::new(),
    };
    amended(now, terms, (&format!("{epoch}/{number}"), &assets))
}

/// Whether `next` changes nothing but these terms, and hands the money over.
pub(super) fn has_terms(now: &Arc<Rules>, terms: &Terms, next: &Rules) -> bool {
    let chain = next.chain();
    let is_numbered = start::is_numbered(now);
    let start = match is_numbered {
        true => &chain.start,
        false => &now.chain().start,
    };
    is_numbered != chain.handover_assets.is_empty()
        && amended(now, terms.clone(), (start, &chain.handover_assets))
            .is_ok_and(|own| own.digest() == next.digest())
}

/// Creates the new account if necessary, and proposes the rules unless the chain contradicts them.
/// Returns the proposal, the protocol in force, and a warning if the chain was not checked in full.
pub(super) async fn check_and_propose(
    node: &Client,
    next: &Arc<Rules>,
    access: &Access,
    out: Out,
) -> Outcome<(RulesProposal, u32, Option<String>)> {
    start::create(access, next, out).await?;
    let warning = start::check(access, next).await?;
    let info = node.info(InfoRequest {}).await?;
    let document = next.document().to_vec();
    let answer = node.propose_rules(ProposeRulesRequest { document }).await?;
    Ok((answer.proposal.unwrap_or_default(), info.protocol, warning))
}

pub(super) async fn propose(mut args: ProposeArgs, out: Out) -> Outcome {
    args.remote.pair(&mut args.access.config)?;
    let target = as_operator(args.remote.target()?)?;
    let node = Client::connect(&target)?;
    let in_force = node.rules().await?;
    let now = current(&in_force)?;
    let access = args.access.or_of(&target);
    let next = Arc::new(args.applied(&now, &target, &access).await?);
    if args.dry_run {
        let about_start = match needs_verified_creation(&next) && next.starts_afresh() {
            true => Some("each proposal gets another address, so send no money to this one".into()),
            false => start::check(&access, &next).await?,
        };
        let forecast = Forecast::of(&node, &next, &Consent::default()).await?;
        preview(
            &next,
            in_force.protocol,
            target.account(),
            about_start,
            &forecast,
            out,
        );
        return Ok(());
    }
    confirm_threshold(&next, args.yes, out)?;
    let owners = |it: &Rules| (it.threshold(), it.records());
    if !target.context.accounts.is_empty() && owners(&next) != owners(&now) {
        out.note("warning: this changes only one of your accounts. `rules change` changes the members on all");
    }
    let (proposal, protocol, warning) = check_and_propose(&node, &next, &access, out).await?;
    let mut review = Review::new(&node, &now, in_force.protocol.max(protocol), proposal)?;
    review.warnings.extend(warning);
    review.try_at(&node, &Consent::default()).await?;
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
    let node = Client::connect(&target)?;
    let (epoch, mut all) = reviews(&node).await?;
    for review in &mut all {
        review.try_at(&node, &Consent::default()).await?;
    }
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
