//! Takes one account through the removal of a stolen key.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::Engine;
use quorate_protocol::{Rules, RulesDigest, TxId, Value, command, reasons};
use quorate_review::rules_warnings;
use quorate_wire::v1::{
    BallotState, ConsequenceKind, GetPolicyRequest, PauseRequest, Paused, ProposeRulesRequest,
};

use super::EvictArgs;
use super::choice::{self, Candidate};
use super::document::Documents;
use super::payments::Choices;
use super::view::{self, Found, View};
use crate::chains::confirm_threshold;
use crate::client::{Client, current};
use crate::commands::rules::consequences::{Consent, Forecast};
use crate::commands::rules::review::{Review, print_account, print_warnings};
use crate::commands::rules::start::{self, Access};
use crate::commands::rules::voter::{Voter, answer_late, request};
use crate::failure::{Exit, Failure, Outcome};
use crate::operator::as_operator;
use crate::output::Out;
use crate::prompt;
use crate::remote::Target;

/// How often the permission is renewed, which also shows payments that have begun to wait.
const RENEW_EVERY: Duration = Duration::from_secs(15);

/// A step fails if a ballot or the epoch ends between two of its calls, and the next step then works.
/// So many failures in a row have another cause.
const MOST_FAILURES: u32 = 4;

/// A handover usually waits this long for nothing but blocks, so the details would only alarm.
const DETAILS_AFTER: Duration = Duration::from_secs(60);

/// The chains' own advice names flags of other commands, which are not safe against a thief.
const HANDOVER_IMPOSSIBLE: &str = "stay paused, and use no other command for this change. If the \
    account cannot pay the fee, send it enough. If a token cannot be moved, all operators add \
    --leave TOKEN and --account NAME. Then repeat this command";

/// How far an account has come.
#[derive(Clone)]
pub(super) enum Stage {
    /// The word for the stage, and what the removal waits for.
    Waiting(&'static str, String),
    /// The keys count for nothing since this epoch.
    Done(u64),
    Failed(Failure),
}

/// The permission that the node was last given.
struct Permission {
    digest: RulesDigest,
    given: Instant,
    /// The payments for which the operator has not chosen.
    undecided: Vec<String>,
}

pub(super) struct Removal<'a> {
    args: &'a EvictArgs,
    pub(super) target: Target,
    pub(super) node: Client,
    access: Access,
    pub(super) stage: Stage,
    pub(super) choices: Choices,
    consent: Consent,
    is_paused: bool,
    /// The pauses that stood when this command began.
    earlier_pauses: Option<Paused>,
    documents: Documents<'a>,
    /// Whether the operator has agreed to the removal.
    is_confirmed: bool,
    /// The document whose present consequences the operator has seen.
    reviewed: Option<RulesDigest>,
    permission: Option<Permission>,
    /// The ballot that was last seen decided.
    decided: Option<String>,
    /// When this command first saw a decision.
    decided_at: Option<Instant>,
    failures: u32,
}

/// Whether the node or the cluster may still answer if the command waits.
fn is_passing(failure: &Failure) -> bool {
    matches!(failure.exit(), Exit::Unavailable | Exit::Deadline)
}

/// A colleague's node that is down for a moment must not end a command that nobody watches.
fn wait_for_colleagues(forecast: &Forecast) -> Outcome {
    let holding = Vec::from_iter(forecast.holding());
    let is_missing_key = |kind| kind == ConsequenceKind::MissingKey;
    if holding.is_empty() || !holding.iter().all(|held| is_missing_key(held.kind())) {
        return Ok(());
    }
    let names = Vec::from_iter(holding.iter().map(|held| held.name.as_str()));
    Err(Failure::new(
        Exit::Unavailable,
        format!(
            "the new rules need {}, whom your node cannot reach. If you know that they can still \
             sign, you can instead repeat this command with --missing-key {}",
            names.join(" and "),
            names.join(",")
        ),
    ))
}

impl<'a> Removal<'a> {
    pub(super) fn new(args: &'a EvictArgs, target: Target) -> Outcome<Self> {
        Ok(Self {
            args,
            node: Client::connect(&as_operator(target.clone())?)?,
            access: Access::of_account(args.config.as_deref(), &target).or_local(&target),
            target,
            stage: Stage::Waiting("starting", String::new()),
            choices: Choices::new(args),
            consent: args.consent.clone(),
            is_paused: false,
            earlier_pauses: None,
            documents: Documents::new(&args.consent.leave),
            is_confirmed: false,
            reviewed: None,
            permission: None,
            decided: None,
            decided_at: None,
            failures: 0,
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        !matches!(self.stage, Stage::Waiting(..))
    }

    fn say(&self, word: &str, text: &str, out: Out) {
        let account = self.target.account().map(|name| format!("{name}: "));
        out.line(format!("  {word:<8} {}{text}", account.unwrap_or_default()));
    }

    /// Records a stage, and prints it if it is news.
    fn enter(&mut self, stage: Outcome<Stage>, out: Out) {
        let stage = stage.unwrap_or_else(|failure| match is_passing(&failure) {
            true => Stage::Waiting("waiting", self.about_silence(&failure)),
            false => Stage::Failed(failure),
        });
        let trustee = &self.args.trustee;
        match (&stage, &self.stage) {
            (Stage::Waiting(_, new), Stage::Waiting(_, old)) if new == old => {}
            (Stage::Waiting(word, text), _) => self.say(word, text, out),
            (Stage::Done(epoch), _) => {
                let text = format!("the keys of {trustee} count for nothing since epoch {epoch}");
                self.say("done", &text, out);
            }
            (Stage::Failed(failure), _) => self.say("stopped", failure.message(), out),
        }
        self.stage = stage;
    }

    fn about_silence(&self, failure: &Failure) -> String {
        if self.is_paused {
            return failure.message().to_owned();
        }
        format!(
            "NOT paused: {}. If the node is down, run {} on its machine before it starts",
            failure.message(),
            command!("quorate pause --config FILE --offline")
        )
    }

    /// Pauses the trustee, unless the keys are already removed.
    pub(super) async fn pause(&mut self, out: Out) {
        let stage = self.try_pause(out).await;
        if let Some(stage) = stage.transpose() {
            self.enter(stage, out);
        }
    }

    fn pause_reason(&self) -> String {
        format!("the keys of {} are stolen", self.args.trustee)
    }

    /// Fails if a colleague has paused since this command began. That colleague may know that the
    /// removal is a mistake, so the command must not let it through again unasked.
    async fn check_later_pauses(&self) -> Outcome {
        let pauses = self.node.get_policy(GetPolicyRequest {}).await?.paused;
        let is_news = |pause: &&Paused| {
            let is_by_node = Engine::is_routine_pause(pause) || pause.client == Engine::THE_NODE;
            let mut earlier = self.earlier_pauses.iter().flat_map(Paused::all);
            let is_earlier = earlier.any(|earlier| {
                earlier.client == pause.client && earlier.since_ms == pause.since_ms
            });
            !is_by_node && !is_earlier && pause.reason != self.pause_reason()
        };
        let Some(later) = pauses.iter().flat_map(Paused::all).find(is_news) else {
            return Ok(());
        };
        // That pause may have come during a question, before the command let something through.
        // Another pause takes that back.
        let reason = self.pause_reason();
        self.node.pause(PauseRequest { reason }).await?;
        let why = format!(
            "{} has paused this trustee again, with the reason {}",
            later.client,
            quorate_invoice::quoted(&later.reason)
        );
        Err(Failure::failed(why).hint(
            "your node does nothing more for the removal, but a vote that it has cast still counts. \
             Stay paused, and repeat this command if the keys must still be removed",
        ))
    }

    /// Returns a stage if nothing is left to do.
    async fn try_pause(&mut self, out: Out) -> Outcome<Option<Stage>> {
        if self.is_paused {
            return Ok(None);
        }
        // A node that cannot show its rules yet can still be paused.
        if let Ok(answer) = self.node.rules().await
            && let Some(epoch) = view::removed_in(&current(&answer)?, &answer.node_id, self.args)?
        {
            return Ok(Some(Stage::Done(epoch)));
        }
        // Another pause would take back what an earlier run of this command has let through.
        let reason = self.pause_reason();
        let state = self.node.get_policy(GetPolicyRequest {}).await;
        self.earlier_pauses = state.unwrap_or_default().paused;
        let pauses = self.earlier_pauses.as_ref();
        if pauses.is_none_or(|pauses| pauses.all().all(|pause| pause.reason != reason)) {
            let answer = self.node.pause(PauseRequest { reason }).await?;
            if !answer.warning.is_empty() {
                out.note(format!("warning: {}: {}", self.target.name, answer.warning));
            }
        }
        self.is_paused = true;
        self.say(
            "paused",
            "your node approves and pays nothing until you resume",
            out,
        );
        Ok(None)
    }

    async fn look(&self) -> Outcome<Found> {
        view::read(&self.node, self.args).await
    }

    /// Asks the operator all questions, and proposes nothing.
    pub(super) async fn ask(&mut self, out: Out) {
        if self.has_ended() || !self.is_paused {
            return;
        }
        let asked = async {
            match self.look().await? {
                Found::Member(view) => self.agree(&view, out).await.map(|_| None),
                Found::Removed(epoch) => Ok(Some(Stage::Done(epoch))),
            }
        };
        let stage = asked.await;
        if let Some(stage) = stage.transpose() {
            self.enter(stage, out);
        }
    }

    /// Takes the next step.
    pub(super) async fn advance(&mut self, out: Out) {
        if !self.has_ended() {
            let stage = self.step(out).await;
            self.enter(stage, out);
        }
    }

    async fn step(&mut self, out: Out) -> Outcome<Stage> {
        if let Some(done) = self.try_pause(out).await? {
            return Ok(done);
        }
        let view = match self.look().await? {
            Found::Member(view) => *view,
            Found::Removed(epoch) => return Ok(Stage::Done(epoch)),
        };
        self.check_handover(&view).await?;
        let next = self.agree(&view, out).await?;
        self.check_later_pauses().await?;
        match self.act(view, &next, out).await {
            // A deposit, even one from the thief, can add a consequence while the command waits.
            Err(failure) if failure.reason() == Some(reasons::CONSENT_REQUIRED) => {
                self.reviewed = None;
                self.documents.forget_assets();
                Ok(Stage::Waiting(
                    "changed",
                    "the consequences have changed".into(),
                ))
            }
            Err(failure) if !is_passing(&failure) && self.failures < MOST_FAILURES => {
                self.failures += 1;
                self.permission = None;
                Ok(Stage::Waiting("retrying", failure.message().to_owned()))
            }
            Err(failure) => {
                // The node may have restarted, and forgotten the permission.
                self.permission = None;
                match failure.reason() {
                    Some(start::BAD_ROOT) => Err(failure.hint(HANDOVER_IMPOSSIBLE)),
                    _ => Err(failure),
                }
            }
            Ok(stage) => {
                self.failures = 0;
                Ok(stage)
            }
        }
    }

    /// A handover that the chain has refused, or that operators have given up, is not tried again
    /// unasked, because each try costs fees.
    async fn check_handover(&mut self, view: &View) -> Outcome {
        let decided = view
            .decided
            .as_ref()
            .map(|review| review.proposal.tx_id.clone());
        if let Some(earlier) = &self.decided
            && decided.as_ref() != Some(earlier)
        {
            let ballot = self.node.status(earlier).await?;
            if ballot.state() == BallotState::Failed {
                let why = format!("the handover of {earlier} has failed: {}", ballot.reason);
                return Err(Failure::failed(why).hint(
                    "stay paused. When the cause is gone, all operators repeat this command",
                ));
            }
        }
        self.decided = decided;
        Ok(())
    }

    /// Returns the document to propose, once the operator has agreed to it.
    async fn agree(&mut self, view: &View, out: Out) -> Outcome<Arc<Rules>> {
        let next = self
            .documents
            .choose(view, &self.node, &self.access)
            .await?;
        if self.reviewed == Some(next.digest()) {
            return Ok(next);
        }
        let mut forecast = Forecast::of(&self.node, &next, &self.consent).await?;
        let can_ask = !self.args.yes && prompt::can_ask(out);
        if view.decided.is_none() && !can_ask {
            wait_for_colleagues(&forecast)?;
        }
        self.node.announce(out).await?;
        out.line(format!("With this change, {}.", next.changes_for_review()));
        forecast.print(out);
        print_account(&next, out);
        let mut warnings = forecast.warnings();
        warnings.extend(rules_warnings(&next, view.protocol, self.target.account()));
        print_warnings(&warnings, out);
        if view.decided.is_none() {
            if forecast.objection().is_some() && can_ask {
                self.ask_consent(&forecast, out);
                forecast = Forecast::of(&self.node, &next, &self.consent).await?;
            }
            forecast.check().map_err(|failure| {
                failure.hint(
                    "you stay paused, and the keys are still valid. --yes does not accept a \
                     consequence, so repeat this command with the flag that names it",
                )
            })?;
            let voter = Voter::new(&self.target, TxId::rules(next.epoch(), 1), next.digest()).await;
            voter.check(true, self.access.config.as_deref()).await?;
        }
        if !self.is_confirmed {
            let question = format!("Remove {}? A vote cannot be taken back.", self.args.trustee);
            confirm_threshold(&next, self.args.yes, out)?;
            prompt::confirm(out, &question, self.args.yes)?;
            // After an earlier run, the node knows which payments already have a choice.
            let is_repeated = view
                .proposals
                .iter()
                .any(|review| review.proposal.node_id == view.own);
            if view.now.settlement().has_owners() && !is_repeated && view.decided.is_none() {
                self.choices.ask_ahead(&self.node, out).await?;
            }
        }
        self.is_confirmed = true;
        self.reviewed = Some(next.digest());
        Ok(next)
    }

    fn ask_consent(&mut self, forecast: &Forecast, out: Out) {
        for consequence in forecast.holding() {
            let description = consequence.description.trim_end_matches('.');
            if !prompt::agrees(out, &format!("{description}. Do you accept that?")) {
                return;
            }
            self.consent.add(consequence);
        }
    }

    /// Proposes, lets through and votes, as far as each is due.
    async fn act(&mut self, mut view: View, next: &Arc<Rules>, out: Out) -> Outcome<Stage> {
        let digest = next.digest();
        let is_same = |review: &&Review| review.next.digest() == digest;
        let mut same = view.proposals.iter().filter(is_same);
        let has_proposed =
            same.any(|review| review.proposal.node_id == view.own && review.is_open());
        if view.decided.is_none() && !has_proposed {
            if !view.proposals.iter().any(|review| is_same(&review)) {
                start::create(&self.access, next, out).await?;
                start::check(&self.access, next).await?;
            }
            let document = next.document().to_vec();
            self.node
                .propose_rules(ProposeRulesRequest { document })
                .await?;
            view = match self.look().await? {
                Found::Member(view) => *view,
                Found::Removed(epoch) => return Ok(Stage::Done(epoch)),
            };
        }
        // Only the document that the operator has seen may pass.
        if view
            .decided
            .as_ref()
            .is_some_and(|review| !is_same(&review))
        {
            return Ok(self.stage.clone());
        }
        let undecided = self.permit(digest, out).await?;
        // The operator may have taken minutes to choose about a payment.
        self.check_later_pauses().await?;
        match &view.decided {
            Some(review) => self.follow(review, &view.own, &undecided, out).await,
            None => self.vote(&view, digest, out).await,
        }
    }

    /// Lets the document through the pause. Returns the payments that still need a choice.
    async fn permit(&mut self, digest: RulesDigest, out: Out) -> Outcome<Vec<String>> {
        if let Some(permission) = &self.permission
            && permission.digest == digest
            && permission.given.elapsed() < RENEW_EVERY
        {
            return Ok(permission.undecided.clone());
        }
        let undecided = self.choices.let_through(&self.node, digest, out).await?;
        self.permission = Some(Permission {
            digest,
            given: Instant::now(),
            undecided: undecided.clone(),
        });
        Ok(undecided)
    }

    async fn vote(&mut self, view: &View, digest: RulesDigest, out: Out) -> Outcome<Stage> {
        let threshold = view.now.threshold();
        let mut candidates = view.candidates();
        if choice::proposers(&candidates, digest).len() < threshold {
            return Ok(Stage::Waiting(
                "proposed",
                self.awaited(view, &candidates, digest),
            ));
        }
        for (candidate, review) in candidates.iter_mut().zip(&view.proposals) {
            if review.proposal.state() == BallotState::Collecting {
                candidate.abstainers = self.abstainers(&review.proposal.tx_id).await?;
            }
        }
        let Some(chosen) = choice::ballot(&candidates, digest, threshold) else {
            let text = "too many nodes have abstained in the open ballots, so the commands \
                        propose again when those have ended";
            return Ok(Stage::Waiting("proposed", text.into()));
        };
        let proposal = &view.review_of(chosen)?.proposal;
        let tx_id = &proposal.tx_id;
        if chosen.abstainers.contains(&view.own) {
            let text = format!("your node has abstained in {tx_id}, which the others can decide");
            return Ok(Stage::Waiting("proposed", text));
        }
        if !proposal.voters.contains(&view.own) {
            let id = TxId::new(tx_id).map_err(Failure::failed)?;
            let voter = Voter::new(&self.target, id, digest).await;
            let path = voter.check(true, self.access.config.as_deref()).await?;
            self.consent.give(&self.target, digest).await?;
            let _permit = voter.allow(path, out).await?;
            let choice = match voter.is_too_late().await? {
                true => None,
                false => Some(digest),
            };
            let vote = request(tx_id, choice);
            Client::connect(&voter.target)?.submit(vote).await?;
        }
        let text =
            format!("{tx_id} needs {threshold} votes, so the others' commands must be running");
        Ok(Stage::Waiting("voted", text))
    }

    /// Says which operators have yet to run the command.
    fn awaited(&self, view: &View, candidates: &[Candidate], digest: RulesDigest) -> String {
        let ready = choice::proposers(candidates, digest);
        let remaining = view.able.iter().map(String::as_str);
        let missing = Vec::from_iter(remaining.filter(|name| !ready.contains(name)));
        let needed = view.now.threshold() - ready.len();
        let who = match needed < missing.len() {
            true => format!("{needed} of {}", missing.join(", ")),
            false => missing.join(", "),
        };
        format!(
            "waiting for {who}, who must run {} with the same --threshold and --leave",
            command!("quorate rules evict {}", self.args.trustee)
        )
    }

    async fn abstainers(&self, tx_id: &str) -> Outcome<BTreeSet<String>> {
        let mut trustees = self.node.status(tx_id).await?.trustees;
        trustees.retain(|trustee| {
            let choice = trustee.choice.as_ref();
            choice.is_some_and(|choice| Value::try_from(choice).is_err())
        });
        Ok(trustees
            .into_iter()
            .map(|trustee| trustee.node_id)
            .collect())
    }

    /// Says what a decided removal waits for.
    async fn follow(
        &mut self,
        review: &Review,
        own: &str,
        undecided: &[String],
        out: Out,
    ) -> Outcome<Stage> {
        let tx_id = &review.proposal.tx_id;
        // An abstention needs no permit, and keeps this trustee from counting as silent.
        answer_late(&self.node, own, tx_id, None, out).await;
        if undecided.is_empty() {
            let mut text = format!("{tx_id} is decided, and waits for the chain. Stay paused");
            let decided_at = self.decided_at.get_or_insert_with(Instant::now);
            if decided_at.elapsed() >= DETAILS_AFTER {
                let reason = self.node.status(tx_id).await?.reason;
                let changes = format!("{}: ", review.next.changes_in_words());
                text += &format!(". Details: {}", reason.trim_start_matches(&changes));
            }
            return Ok(Stage::Waiting("handover", text));
        }
        // The other operators' choices may be enough, so the command keeps waiting.
        let text = format!(
            "the removal is decided, but the handover waits for {}. Agree on each payment with the \
             others, and repeat this command with --let-pay TX or --give-up TX",
            undecided.join(", ")
        );
        Ok(Stage::Waiting("payments", text))
    }
}
