//! `quorate rules change` changes the members on all of a trustee's accounts. It keeps nothing, and
//! reads from each cluster how far the change has come, so it can be repeated at any time.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};
use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::{NodeId, Rules, TxId, command};
use quorate_wire::v1::{BallotState, GetRulesResponse};
use serde_json::{Value, json};

use super::assets::{self, Handover};
use super::change::{
    Terms, amended, check_and_propose, has_terms, member_in, reviews, with_new_start,
};
use super::consequences::{Consent, Forecast};
use super::review::{Review, print_warnings};
use super::start;
use super::start::Access;
use super::voter::{Voter, answer_late, request};
use crate::accounts::{Results, warn_of_missed};
use crate::client::{Client, current};
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::Out;
use crate::prompt;
use crate::remote::{RemoteArgs, Target};
use crate::setup_files::Enrolment;

/// An account that is down must not delay the change of the others for longer than this.
const QUICK_ANSWER: Duration = Duration::from_secs(5);

/// The way past a proposal that this command would make or choose again each time.
fn vote_by_name(account: Option<&str>) -> String {
    format!(
        "one trustee makes its own proposal, as `quorate rules propose --help` describes, and all \
         vote for that proposal with {}",
        command!(on account, "quorate rules vote TX")
    )
}

/// Change the trustees or t on all of your accounts: propose the change, and vote for it
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  quorate rules change --remove erin --add frank.enrolment --allow
  quorate rules change --threshold 3 --abstain
  quorate rules change --remove erin --leave USDC --account sol     leave a frozen token behind

Every trustee runs the same command, with --abstain if it disagrees, or it counts as silent.
On each account it votes for the proposal that has exactly
these members, and makes that proposal if there is none. Repeat the command to see how far each
handover has come, and to continue on an account that has failed. The exit code is 0 if every
account has your vote or has changed. This command needs an operator certificate.

Your node holds its vote for a change that needs missing keys, pays a declined request or leaves
money behind, until you name that consequence with --missing-key, --release or --leave.")]
#[command(group = ArgGroup::new("what").required(true).multiple(true))]
pub(super) struct ChangeArgs {
    /// Add a trustee, with its enrolment, or with one for each account
    #[arg(long, value_name = "FILE", num_args = 1.., group = "what")]
    add: Vec<PathBuf>,

    /// Replace a trustee's keys with those in this enrolment, on the accounts that it is for
    #[arg(long, value_name = "FILE", num_args = 1.., group = "what")]
    replace_key: Vec<PathBuf>,

    /// Remove this trustee. May be repeated
    #[arg(long, value_name = "NODE_ID", value_delimiter = ',', group = "what")]
    remove: Vec<NodeId>,

    /// The new threshold [default: unchanged]
    #[arg(long, value_name = "T", group = "what")]
    threshold: Option<usize>,

    /// On Cosmos and Solana, also move this token, and vote for no proposal that leaves it behind. May be
    /// repeated
    #[arg(long = "move", value_name = "ASSET", value_delimiter = ',')]
    moves: Vec<String>,

    #[command(flatten)]
    consent: Consent,

    /// Your node's configuration, for --allow and for the endpoints of Cosmos and Solana [default: the
    /// one that `quorate setup` wrote]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Allow exactly this change although your policy refuses it. This works only on the node's
    /// machine, for a user who may replace the policy file
    #[arg(long)]
    allow: bool,

    /// Decline the proposals for this change by abstaining
    #[arg(long, conflicts_with_all = ["missing_key", "release"])]
    abstain: bool,

    /// Do not ask before each proposal and vote
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// The accounts that a file is for. `None` is the first account, for which a member record is.
fn accounts_of(file: &Path) -> Vec<Option<String>> {
    Enrolment::read_all(file).map_or(vec![None], |all| {
        all.into_iter().map(|it| it.account).collect()
    })
}

/// The files among these that are for an account.
fn files_for<'a>(files: &'a [PathBuf], target: &'a Target) -> impl Iterator<Item = &'a PathBuf> {
    files
        .iter()
        .filter(|it| accounts_of(it).contains(&target.context.added_account().cloned()))
}

impl ChangeArgs {
    /// Checks the files before any account changes, so that none is left behind for want of one.
    fn check(&self, trustee: &Target, out: Out) -> Outcome {
        let all = trustee.each_account();
        for file in self.add.iter().chain(&self.replace_key) {
            crate::files::read(file)?;
            let is_known = |name: &Option<String>| {
                all.iter()
                    .any(|it| it.context.added_account() == name.as_ref())
            };
            let (known, others): (Vec<_>, Vec<_>) =
                accounts_of(file).into_iter().partition(is_known);
            for name in others.iter().flatten().filter(|_| !known.is_empty()) {
                out.note(format!(
                    "warning: this leaves out the account {name}, which your context does not have"
                ));
            }
            if known.is_empty() {
                return Err(Failure::usage(format!(
                    "{} is for an account that your context does not have",
                    file.display()
                )));
            }
        }
        // This only warns, because a trustee can lose the keys of only one account.
        let replaced = |it: &Target| files_for(&self.replace_key, it).count();
        let most = all.iter().map(replaced).max();
        for it in all.iter().filter(|it| Some(replaced(it)) < most) {
            out.note(format!(
                "warning: --replace-key lacks an enrolment for the account {}. The old keys stay \
                 valid there, even if that account is shown as done",
                it.context.account.as_deref().unwrap_or_default()
            ));
        }
        let count = |it| files_for(&self.add, it).count();
        let most = all
            .iter()
            .map(count)
            .max()
            .filter(|_| self.remote.account.is_none());
        match all.iter().find(|it| Some(count(it)) < most) {
            Some(it) => Err(Failure::usage("an enrolment is missing, so nothing was changed")
                .on_account(it.context.account.as_deref())
                .hint("a new trustee joins each account with `setup join`. Give all of its enrolments to --add")),
            None => Ok(()),
        }
    }

    /// The terms that an account has when the change is complete.
    fn terms(&self, now: &Arc<Rules>, target: &Target) -> Outcome<Terms> {
        let mut records = now.records();
        let never = |id: &NodeId| Failure::usage(format!("{id} has never been a trustee"));
        for id in &self.remove {
            now.history()
                .find(|it| it.is_member(id))
                .ok_or_else(|| never(id))?;
            records.remove(id);
        }
        for (files, replaces) in [(&self.add, false), (&self.replace_key, true)] {
            for file in files_for(files, target) {
                let (record, member) = member_in(file, now, target)?;
                let id = &member.node_id;
                match now.member(id) {
                    _ if self.remove.contains(id) => {
                        return Err(Failure::usage(format!("{id} is named twice")));
                    }
                    Some(known) if *known == member => {}
                    Some(_) if !replaces => {
                        return Err(Failure::usage(format!("{id} is already a trustee"))
                            .hint("use --replace-key to give it new keys"));
                    }
                    None if replaces => {
                        return Err(Failure::usage(format!("{id} is not a trustee")));
                    }
                    _ => drop(records.insert(member.node_id, record)),
                }
            }
        }
        Ok((
            records,
            self.threshold.unwrap_or(now.threshold()),
            now.settings(),
        ))
    }

    /// Why the change would give an account invalid rules. Its own step reports every other failure.
    async fn impossible(&self, target: &Target) -> Option<Failure> {
        let node = Client::connect(target).ok()?;
        let answer = quorate_net::timeout_besides_lookups(QUICK_ANSWER, |_| true, node.rules())
            .await
            .ok()?;
        let now = current(&answer.ok()?).ok()?;
        let terms = self.terms(&now, target).ok()?;
        if (&terms.0, terms.1) == (&now.records(), now.threshold()) {
            return None;
        }
        let start = match start::is_numbered(&now) {
            true => format!("{}/0", now.epoch() + 1),
            false => now.chain().start.clone(),
        };
        let failure = amended(&now, terms, (&start, &[])).err()?;
        Some(failure.on_account(target.account()))
    }

    async fn handover(&self, node: &Client, now: &Rules) -> Outcome<Handover> {
        if !start::is_numbered(now) {
            return match self.moves.is_empty() {
                true => Ok(Handover::default()),
                false => Err(Failure::usage("--move applies only on Cosmos and Solana")),
            };
        }
        let moves = assets::tokens(node, now, "--move", &self.moves).await?;
        let leaves = assets::tokens(node, now, "--leave", &self.consent.leave).await?;
        if let Some(token) = moves.intersection(&leaves).next() {
            return Err(Failure::usage(format!(
                "both --move and --leave name the token {token}"
            )));
        }
        Ok(Handover {
            moves,
            leaves,
            moves_no_others: false,
        })
    }

    /// Warns of an enrolment with old keys, for which `done` would suggest that they are replaced.
    fn warn_of_old_keys(&self, now: &Arc<Rules>, target: &Target, out: Out) -> Outcome {
        for file in files_for(&self.replace_key, target) {
            let (_, member) = member_in(file, now, target)?;
            let id = &member.node_id;
            let held = now
                .history()
                .take_while(|it| it.member(id) == Some(&member));
            let Some(since) = held.last().map(|it| it.epoch()) else {
                continue;
            };
            if since < now.epoch() || now.previous().is_none_or(|it| !it.is_member(id)) {
                out.note(format!(
                    "warning: this replaces no key, because {id} has had the keys in {} since epoch \
                     {since}. If those keys are lost or stolen, {id} must enrol with new keys",
                    file.display()
                ));
            }
        }
        Ok(())
    }

    /// Takes this trustee's next step on one account, and returns where the change stands there.
    async fn advance(&self, target: &Target, access: &Access, out: Out) -> Outcome<Value> {
        let client = Client::connect(&as_operator(target.clone())?)?;
        let mut answer = client.rules().await?;
        client.announce(out).await?;
        loop {
            let failure = match self.step(&client, &answer, (target, access), out).await {
                Ok(stage) => return Ok(stage),
                Err(failure) if failure.reason() == Some(start::BAD_ROOT) => failure.hint(format!(
                    "nothing was signed. For another starting point or handover, {}",
                    vote_by_name(client.account())
                )),
                Err(failure) => failure,
            };
            // A step takes several calls, and fails if the handover ends between two of them.
            match client.rules().await {
                Ok(later) if later.summary != answer.summary => answer = later,
                _ => return Err(failure),
            }
        }
    }

    async fn step(
        &self,
        client: &Client,
        answer: &GetRulesResponse,
        (target, access): (&Target, &Access),
        out: Out,
    ) -> Outcome<Value> {
        let now = current(answer)?;
        let terms = self.terms(&now, target)?;
        self.warn_of_old_keys(&now, target, out)?;
        if (&terms.0, terms.1) == (&now.records(), now.threshold()) {
            let mut votes = now.link().justification.iter().flat_map(|it| &it.votes);
            if let Some((_, vote)) = votes.find_map(|it| parse::<VoteBody>(&it.statement).ok())
                && now.is_member(&NodeId::new(&answer.node_id).map_err(Failure::failed)?)
            {
                answer_late(client, &answer.node_id, vote.tx_id.as_str(), None, out).await;
            }
            out.line(format!(
                "  done     epoch {} has these members and this threshold",
                now.epoch()
            ));
            return Ok(json!({ "stage": "done", "epoch": now.epoch() }));
        }
        let handover = self.handover(client, &now).await?;
        let mut review = match proposal(client, &now, &terms, &handover).await? {
            Some(review) => review,
            None if self.abstain => {
                return Err(
                    Failure::new(Exit::NotFound, "no open proposal makes this change")
                        .hint("list the proposals with `quorate rules diff`"),
                );
            }
            None => {
                self.propose(client, (&now, &terms), &handover, (target, access), out)
                    .await?
            }
        };
        let tx_id = review.proposal.tx_id.clone();
        let voter = review.voter(target).await?;
        let (node, own) = (Client::connect(&voter.target)?, &answer.node_id);
        let choice = (!self.abstain).then(|| review.next.digest());
        let is_due = review.is_open() && !self.abstain && !review.proposal.voters.contains(own);
        if is_due {
            review.warnings.extend(review.check_start(access).await?);
            review.try_at(client, &self.consent).await?;
            // Skipping such a proposal would split the votes whenever an honest trustee leaves.
            let by = &review.proposal.node_id;
            if by != own
                && now
                    .members_not_in(&review.next)
                    .any(|it| it.node_id.as_str() == by)
            {
                review.warnings.push(format!(
                    "{by} proposes to remove its own keys, and can replace this proposal until it \
                     is decided. If you do not trust {by}, use {}",
                    command!("quorate rules evict {}", by)
                ));
            }
        }
        review.print_for_vote(out);
        if is_due {
            let path = voter.check(self.allow, access.config.as_deref()).await?;
            review.check_consent()?;
            review.confirm(self.yes, false, out)?;
            self.consent.give(target, review.next.digest()).await?;
            let permit = voter.allow(path, out).await?;
            let may_have_abstained = permit.is_some() || !self.consent.is_empty();
            let is_late = may_have_abstained && voter.is_too_late().await?;
            node.submit(request(&tx_id, choice.filter(|_| !is_late)))
                .await?;
        } else if self.abstain {
            node.submit(request(&tx_id, None)).await?;
        } else {
            answer_late(
                &node,
                own,
                &tx_id,
                choice.filter(|_| voter.refusal.is_none()),
                out,
            )
            .await;
        }
        let ballot = client.status(&tx_id).await?;
        let stage = match ballot.state() {
            _ if self.abstain => "abstained",
            BallotState::Collecting | BallotState::Unspecified => "voted",
            BallotState::ThresholdReached | BallotState::Submitted | BallotState::Confirmed => {
                "handover"
            }
            _ => {
                return Err(
                    Failure::failed(format!("{tx_id} has ended: {}", ballot.reason))
                        .hint("repeat the command to propose the change again"),
                );
            }
        };
        // The review has just shown the changes.
        let changes = format!("{}: ", review.next.changes_in_words());
        let progress = ballot
            .reason
            .strip_prefix(&changes)
            .unwrap_or(&ballot.reason);
        out.line(format!("  {stage:<8} {progress}"));
        Ok(
            json!({ "stage": stage, "epoch": now.epoch(), "waits_for": ballot.reason, "proposal": review.json() }),
        )
    }

    async fn propose(
        &self,
        client: &Client,
        (now, terms): (&Arc<Rules>, &Terms),
        handover: &Handover,
        (target, access): (&Target, &Access),
        out: Out,
    ) -> Outcome<Review> {
        let access = &access.or_local(target);
        let next = Arc::new(match start::is_numbered(now) {
            true => with_new_start(now, terms.clone(), Some(handover), client, access).await?,
            false => amended(now, terms.clone(), (&now.chain().start, &[]))?,
        });
        let voter = Voter::new(target, TxId::rules(next.epoch(), 1), next.digest()).await;
        voter.check(self.allow, access.config.as_deref()).await?;
        let forecast = Forecast::of(client, &next, &self.consent).await?;
        // Otherwise the review of the proposal follows at once, and shows the same.
        if !self.yes || forecast.objection().is_some() {
            forecast.print(out);
            print_warnings(&forecast.warnings(), out);
        }
        forecast.check()?;
        prompt::confirm(
            out,
            &format!(
                "With this change, {}. Propose it?",
                next.changes_for_review()
            ),
            self.yes,
        )?;
        let (.., warning) = check_and_propose(client, &next, access, out).await?;
        // Another trustee may have proposed at the same moment, and all must vote in one ballot.
        let review = proposal(client, now, terms, handover).await?;
        let mut review = review.ok_or_else(|| {
            Failure::failed("the proposal is no longer open").hint("repeat the command")
        })?;
        review.warnings.extend(warning);
        Ok(review)
    }
}

/// The proposal that makes exactly this change and hands the money over. If there are several, it is
/// the decided one, or else the one with the most votes, or else the earliest.
async fn proposal(
    client: &Client,
    now: &Arc<Rules>,
    terms: &Terms,
    handover: &Handover,
) -> Outcome<Option<Review>> {
    let is_wanted = |review: &Review| {
        (review.is_open() && handover.is_made_by(&review.next) || review.is_decided())
            && has_terms(now, terms, &review.next)
    };
    let (epoch, all) = reviews(client).await?;
    if epoch != now.epoch() {
        return Err(
            Failure::failed(format!("epoch {epoch} has just begun")).hint("repeat the command")
        );
    }
    Ok(all.into_iter().filter(is_wanted).min_by_key(|it| {
        (
            !it.is_decided(),
            Reverse(it.proposal.voters.len()),
            it.proposal.tx_id.len(),
            it.proposal.tx_id.clone(),
        )
    }))
}

pub(super) async fn run(args: ChangeArgs, out: Out) -> Outcome {
    let trustee = args.remote.trustee()?;
    as_operator(trustee.clone())?;
    args.check(&trustee, out)?;
    let mut results = Results::new(true);
    let targets = args.remote.on_every_account(vec![trustee.clone()])?;
    if targets.len() > 1 && !(args.moves.is_empty() && args.consent.leave.is_empty()) {
        let why = "--move and --leave need --account, because one symbol can name an asset on several accounts";
        return Err(Failure::usage(why)
            .hint("add --account NAME, and change the other accounts without these flags"));
    }
    if targets.len() < trustee.each_account().len() {
        out.note("warning: this changes only one of your accounts");
    } else {
        warn_of_missed(&trustee, out).await;
    }
    if targets.len() > 1 && !args.abstain {
        for target in &targets {
            if let Some(failure) = args.impossible(target).await {
                return Err(failure.hint(
                    "nothing was proposed or signed on any account. Choose a change that suits all of \
                     them, or change one with --account",
                ));
            }
        }
    }
    for target in targets {
        let account = &target.context.account;
        let access = Access::of_account(args.config.as_deref(), &target);
        results.add(
            account.as_deref(),
            args.advance(&target, &access, out).await,
        );
    }
    results.end(out)
}
