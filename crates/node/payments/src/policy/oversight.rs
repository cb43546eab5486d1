//! Reports what the policy, its programs and the anomaly signals have found: in log output, metrics,
//! alerts, `/ready` and the audit record.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_engine::signals::{PAYMENT_SIGNALS, Patterns};
use quorate_engine::{Engine, HeldToken, Ruled, Screening};
use quorate_node_common::monitoring::alerts::{Alerts, Found, Lasting, Name};
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::monitoring::notify::{Kind, Notice, Notices};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_node_common::shared::ticks;
use quorate_node_driver::driver::Listener;
use quorate_node_driver::record::requests::VoteRequests;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{
    BallotState, BoardEntry, DescribePolicyResponse, GetPolicyResponse, HealthFacts, PolicyRuling,
    ProgramState, Request, RequestChange,
};
use quorate_protocol::{TxId, Value};

use super::file::{Adding, Loaded, sentence};
use super::program::Waiting;
use crate::people::People;

const EVERY: Duration = Duration::from_secs(1);

/// The signals for payments that raise an alert. The others are common in ordinary business.
const ALARMING: [&str; 2] = ["LOOKALIKE_PAYEE", "UNUSUAL_AMOUNT"];

/// Others can cause refusals and signals at will, so each such alert is sent only this often. A flood
/// of them would otherwise push graver alerts out of the queue.
const QUIET: Duration = Duration::from_secs(10);

/// Knows the state of the policy and its programs, and reports it.
pub struct Oversight {
    pub(crate) path: PathBuf,
    pub(crate) meter: Arc<Meter>,
    pub(crate) alerts: Arc<Alerts>,
    pub(crate) record: Arc<VoteRequests>,
    /// What the notifier must tell people about the policy's rulings.
    pub notices: Notices,
    /// Whether the node has a notification channel.
    pub(crate) has_channel: bool,
    pub(crate) state: Mutex<State>,
}

#[derive(Default)]
pub(crate) struct State {
    fingerprint: String,
    sentences: DescribePolicyResponse,
    error: Option<String>,
    /// How the policy in force and the address book do not fit together.
    misfit: Option<String>,
    /// See [`Loaded::warnings`].
    advice: Vec<String>,
    adding: Option<Arc<Adding>>,
    /// Why a duty for new payees fails, by its condition.
    payees: BTreeMap<Condition, String>,
    programs: BTreeMap<String, ProgramState>,
    /// Why each of these watchers may be unable to see a deposit.
    doubts: BTreeMap<String, Vec<String>>,
    /// What each watcher says about its deposits that wait because of a loss of the journal.
    held_deposits: BTreeMap<String, Option<String>>,
    /// See [`People::shortage`].
    shortage: Option<String>,
    /// See [`held_by_findings`].
    held: Option<String>,
    /// Why tokens are held until the operator corrects a file.
    wrong_decimals: Option<String>,
    /// Why tokens are held until an endpoint answers.
    unverified_decimals: Option<String>,
    patterns: Patterns,
    /// Why the policy is not in force as its file has it.
    invalid: Option<String>,
    /// Which programs are held up.
    stopped: Option<String>,
    /// Whether a watcher is among those.
    watcher_stopped: bool,
    raised: BTreeMap<Name, Instant>,
}

impl Oversight {
    fn raise(&self, name: Name, detail: String) {
        let mut state = self.state.lock();
        if state
            .raised
            .get(&name)
            .is_none_or(|at| at.elapsed() >= QUIET)
        {
            state.raised.insert(name, Instant::now());
            self.alerts.raise(name, self.alerts.this_node(), detail);
        }
    }

    /// The policy file has been read, with or without an error.
    pub(super) fn read(&self, error: Option<&String>) {
        let mut state = self.state.lock();
        if let Some(why) = error.filter(|_| state.error.as_ref() != error) {
            // Manual: The policy file is missing or has a mistake. The event gives the line and the
            // cause.
            tracing::error!(why, "policy.invalid");
        }
        state.error = error.cloned();
    }

    /// A policy is in force. `None` means that any earlier one stays, without automatic approvals.
    pub(super) fn adopted(&self, loaded: Option<&Loaded>) {
        let mut state = self.state.lock();
        state.programs.clear();
        state.doubts.clear();
        state.held_deposits.clear();
        let Some(Loaded {
            fingerprint,
            policy,
            deleted,
            sentences,
            warnings,
            ..
        }) = loaded
        else {
            let stopped = "automatic approvals, watchers and callbacks have stopped, because the \
                           policy cannot be read with the changed address book";
            state.misfit = (!state.fingerprint.is_empty()).then(|| stopped.to_owned());
            let text = "Until your operator has corrected the policy, no program runs, and what \
                        these rules would approve automatically needs one person's approval.";
            let (first, rules) = (
                sentence("Automatic approvals have stopped", text),
                &mut state.sentences.rules,
            );
            if rules.first().is_some_and(|it| *it != first) {
                rules.insert(0, first);
            }
            return;
        };
        // Manual: The node has read its [policy](docs/operate/policy.md). The event gives the
        // fingerprint, and says whether the policy is enforced.
        tracing::info!(
            fingerprint,
            enforced = !policy.only_reports,
            "policy.loaded"
        );
        state.sentences = sentences.clone();
        (state.fingerprint, state.advice) = (fingerprint.clone(), warnings.clone());
        state.adding = loaded.and_then(|it| it.adding.clone());
        let unannounced = loaded.filter(|_| !self.has_channel);
        state
            .advice
            .extend(unannounced.and_then(Loaded::without_channel));
        state.misfit = (!deleted.is_empty()).then(|| format!(
        "the policy names payees that were deleted from the address book: {}. No rule allows \
                 a payment by those names any more. Remove them from the policy too",
        quorate_invoice::listed(deleted, 20)
    ));
    }

    /// Replaces the tokens in which the node approves and votes for nothing.
    pub(super) fn hold_tokens(&self, all: &[HeldToken]) {
        let reasons = |awaits_chain: bool| {
            let chosen = all.iter().filter(|held| held.awaits_chain == awaits_chain);
            let distinct = BTreeSet::from_iter(chosen.map(|held| held.why.clone()));
            distinct
                .into_iter()
                .reduce(|one, other| format!("{one}; {other}"))
        };
        let mut state = self.state.lock();
        state.wrong_decimals = reasons(false);
        state.unverified_decimals = reasons(true);
    }

    /// What whoever edits the address book must know about the policy.
    pub fn about_book(&self) -> Vec<String> {
        let state = self.state.lock();
        let error = state
            .error
            .iter()
            .map(|it| format!("the policy file is not in force, because of an error in {it}"));
        error.chain(state.misfit.clone()).collect()
    }

    /// What the policy in force says about adding payees.
    pub(super) fn adding(&self) -> Option<Arc<Adding>> {
        self.state.lock().adding.clone()
    }

    /// Sets or clears a warning about new payees.
    pub(super) fn warn(&self, name: Condition, why: Option<String>) {
        let all = &mut self.state.lock().payees;
        all.remove(&name);
        all.extend(why.map(|why| (name, why)));
    }

    pub(super) fn warns_of(&self, name: Condition) -> bool {
        self.state.lock().payees.contains_key(&name)
    }

    pub(super) fn has_error(&self) -> bool {
        self.state.lock().error.is_some()
    }

    pub(super) fn program(&self, name: &str, block: u64, trouble: Option<String>) {
        let (name, trouble) = (name.to_owned(), trouble.unwrap_or_default());
        let mut state = self.state.lock();
        if !trouble.is_empty()
            && state
                .programs
                .get(&name)
                .is_none_or(|it| it.trouble.is_empty())
        {
            // Manual: A watcher or a callback has begun to fail. The event gives the reason, and
            // the node tries again.
            tracing::warn!(program = name, why = trouble, "policy.program_stopped");
        }
        state.programs.insert(
            name.clone(),
            ProgramState {
                name,
                trouble,
                block,
            },
        );
    }

    /// Replaces the reasons why a watcher that runs may still miss deposits.
    pub(super) fn doubt(&self, watcher: &str, doubts: impl Iterator<Item: std::fmt::Display>) {
        let doubts = doubts.map(|why| format!("{watcher} may miss deposits, because {why}"));
        self.state
            .lock()
            .doubts
            .insert(watcher.to_owned(), doubts.collect());
    }

    /// Sets or clears a watcher's warning about deposits that wait because of a loss.
    pub(super) fn hold_deposits(&self, watcher: &str, warning: Option<String>) {
        let mut state = self.state.lock();
        state.held_deposits.insert(watcher.to_owned(), warning);
    }

    /// A watcher has found an event that it cannot request a payment for.
    pub(super) fn unpaid(&self, watcher: &str, tx_id: &TxId, why: &str) {
        // Manual: A watcher found a final event that [it cannot
        // pay](docs/alerts.md#quorateeventunpaid).
        tracing::warn!(watcher, %tx_id, why, "watcher.unpaid");
        self.raise(
            Name::EventUnpaid,
            format!("{watcher} cannot pay the event {tx_id}: {why}"),
        );
    }

    /// A watcher approves an event again, because an earlier request for it has ended unpaid.
    pub(super) fn pursued(&self, watcher: &str, ended: &Request) {
        let (tx_id, requested_by) = (&ended.tx_id, &ended.requested_by);
        // Manual: A request for an event has ended unpaid, and the watcher [approves a new
        // one](docs/alerts.md#quorateeventunpaid).
        tracing::warn!(watcher, tx_id, requested_by, "watcher.pursued");
        let detail = format!(
            "the request of {requested_by} for the event {tx_id} was cancelled or has expired, so \
             {watcher} approves a new one. Decline that request if the event must not be paid"
        );
        self.raise(Name::EventUnpaid, detail);
    }

    /// A callback has answered.
    pub(super) fn answered(
        &self,
        callback: &str,
        (tx_id, request): &Waiting,
        result: String,
        reason: &str,
    ) {
        let ruled = Ruled {
            tx_id: tx_id.clone(),
            value: request.value.clone(),
            occasion: "callback",
            client: callback.to_owned(),
            ruling: PolicyRuling {
                result,
                rule: String::new(),
                message: reason.to_owned(),
                enforced: true,
                ..PolicyRuling::default()
            },
        };
        self.will_commit(&ruled);
        self.committed(&ruled);
    }

    /// The policy in force, in sentences.
    pub fn sentences(&self) -> DescribePolicyResponse {
        self.state.lock().sentences.clone()
    }

    /// The part of the policy's state that the engine does not know.
    pub fn view(&self) -> GetPolicyResponse {
        let state = self.state.lock();
        GetPolicyResponse {
            path: self.path.display().to_string(),
            fingerprint: state.fingerprint.clone(),
            error: state.error.clone().unwrap_or_default(),
            programs: state.programs.values().cloned().collect(),
            signals: state.patterns.signals(),
            warnings: state
                .misfit
                .iter()
                .chain(&state.wrong_decimals)
                .chain(&state.unverified_decimals)
                .chain(&state.advice)
                .chain(&state.shortage)
                .chain(state.doubts.values().flatten())
                .cloned()
                .collect(),
            ..GetPolicyResponse::default()
        }
    }

    /// Returns the conditions of the policy and its programs, and sets the facts behind them.
    pub fn findings(&self, facts: &mut HealthFacts) -> Vec<Finding> {
        let state = self.state.lock();
        facts.watcher_stopped = state.watcher_stopped;
        let deposits = state.held_deposits.values().flatten().next().cloned();
        let doubts = state.doubts.values().flatten().cloned();
        let doubts = doubts.reduce(|one, other| format!("{one}. {other}"));
        let all = [
            (Condition::PolicyInvalid, state.invalid.clone()),
            (Condition::AutomationStopped, state.stopped.clone()),
            (Condition::PasskeysMissing, state.shortage.clone()),
            (
                Condition::DecimalsUnverified,
                state.unverified_decimals.clone(),
            ),
            (Condition::DepositsHeld, deposits),
            (Condition::ApprovalHeld, state.held.clone()),
            (Condition::WatcherDoubtful, doubts),
        ];
        let of_payees = state
            .payees
            .iter()
            .map(|(condition, why)| Finding::new(*condition, why));
        let found = all
            .into_iter()
            .filter_map(|(condition, why)| Finding::of(condition, why));
        found.chain(of_payees).collect()
    }

    /// Keeps those conditions and the anomaly signals up to date for as long as the node runs.
    pub(crate) async fn run(self: Arc<Self>, mailbox: Mailbox, people: Arc<People>) {
        let (mut lasting, meter) = (Lasting::new(self.alerts.clone()), &self.meter);
        for signal in PAYMENT_SIGNALS {
            meter.payment_signals.of([signal]);
        }
        let look = |engine: &Engine, _| {
            (
                held_by_findings(engine)
                    .into_iter()
                    .chain(failing(engine))
                    .reduce(|one, other| format!("{one}. Also, {other}")),
                engine.lacks_policy(),
                engine.policy().cloned(),
            )
        };
        while let Ok((held, lacks_policy, policy)) = mailbox.look(look).await {
            let before = std::mem::replace(&mut self.state.lock().held, held.clone());
            if let Some(held) = held.filter(|it| before.as_ref() != Some(it)) {
                self.raise(Name::PaymentAnomaly, held);
            }
            self.state.lock().shortage = policy
                .filter(|it| !it.only_reports)
                .and_then(|it| people.shortage(&it));
            let view = self.view();
            let consequence = match (lacks_policy, view.fingerprint.is_empty()) {
                (true, _) => "this node refuses all approvals and votes",
                (false, true) => "this node still has no policy",
                (false, false) => "the previous policy stays in force",
            };
            let stopped = view.programs.iter().filter(|it| !it.trouble.is_empty());
            // Policies name a watcher with this prefix, which no callback can have.
            let is_watcher = |program: &ProgramState| program.name.starts_with("watcher:");
            let watcher_stopped = stopped.clone().any(is_watcher);
            let stopped: Vec<_> = stopped
                .map(|it| format!("{} is held up, because {}", it.name, it.trouble))
                .collect();
            let invalid = (!view.error.is_empty())
                .then(|| format!("{consequence}, because of an error in {}", view.error));
            {
                let mut state = self.state.lock();
                state.invalid = invalid
                    .into_iter()
                    .chain(state.misfit.clone())
                    .chain(state.wrong_decimals.clone())
                    .reduce(|one, other| format!("{one}; {other}"));
                state.stopped = (!stopped.is_empty()).then(|| stopped.join(". "));
                state.watcher_stopped = watcher_stopped;
            }
            let mut found = Vec::new();
            meter.trustee_signal.clear();
            for signal in view.signals {
                meter
                    .trustee_signal
                    .of([signal.node_id.clone(), signal.reason.clone()])
                    .set(1.0);
                let about = vec![("node_id", signal.node_id), ("signal", signal.reason)];
                found.push(Found {
                    name: Name::TrusteeAnomaly,
                    about,
                    detail: signal.message,
                    after: Duration::ZERO,
                });
            }
            lasting.now(Instant::now(), found);
            tokio::time::sleep(ticks::until_next(EVERY)).await;
        }
    }
}

impl Listener for Oversight {
    /// Follows the replicated log for the anomaly signals.
    fn applied(&self, engine: &Engine, entries: &[BoardEntry]) {
        let (rules, mut state) = (engine.state().rules(), self.state.lock());
        entries
            .iter()
            .for_each(|entry| state.patterns.note(entry, rules));
        drop(state);
        if !engine.is_in_service() || rules.settlement().payments().is_none() {
            return;
        }
        for event in entries.iter().flat_map(|entry| &entry.events) {
            let Some((tx_id, value)) = proposed(engine, event) else {
                continue;
            };
            for signal in engine.signals(&engine.state().action(&tx_id, &value)) {
                self.meter.payment_signals.of([signal.reason]).inc();
                if ALARMING.contains(&signal.reason) {
                    // Manual: A request has a look-alike payee or an unusually large amount.
                    tracing::warn!(%tx_id, signal = signal.reason, "payment.unusual");
                    self.raise(Name::PaymentAnomaly, format!("{tx_id}: {}", signal.message));
                }
            }
        }
    }

    /// Queues a ruling for the audit record.
    fn will_commit(&self, ruled: &Ruled) {
        let fingerprint = self.state.lock().fingerprint.clone();
        self.record
            .note_ruling(ruled.clone(), fingerprint, wall_ms());
    }

    fn committed(&self, ruled: &Ruled) {
        let Ruled {
            tx_id,
            occasion,
            client,
            ruling,
            ..
        } = ruled;
        let PolicyRuling {
            result,
            rule,
            message,
            enforced,
            ..
        } = ruling;
        // Manual: The policy gave a result for a request, an approval or a vote. The event names
        // the rule and the client.
        tracing::info!(%tx_id, occasion, client, result, rule, enforced, "policy.ruled");
        self.meter
            .policy_results
            .of([(*occasion).to_owned(), result.clone()])
            .inc();
        if *enforced && result == "wait" {
            let request = Request {
                tx_id: tx_id.to_string(),
                value: Some((&ruled.value).into()),
                ..Request::default()
            };
            self.notices.add(|| {
                Notice::new(
                    Kind::Limited,
                    request,
                    format!("It waits, because {message}."),
                )
            });
        }
        if *enforced && result == "refuse" {
            let client = if client.is_empty() {
                "another trustee"
            } else {
                client
            };
            self.raise(
                Name::PolicyRefused,
                format!("{client} asked for {tx_id}, but {message}"),
            );
        }
    }
}

/// Names the requests that would be approved without a person, if it were not for a finding.
fn held_by_findings(engine: &Engine) -> Option<String> {
    let mut all = engine
        .doubted()
        .filter_map(|doubted| match doubted.screening {
            Screening::Held(why) => Some((doubted.tx_id, why.text.as_str())),
            _ => None,
        })
        .chain(engine.left_to_people())
        .peekable();
    let (first, why) = *all.peek()?;
    let ids = quorate_invoice::listed(all.map(|it| it.0), 10);
    Some(format!(
        "a person must approve or decline {ids}. For {first}, the reason is that {why}"
    ))
}

/// Names the requests that are approved without a person as soon as their simulation succeeds.
fn failing(engine: &Engine) -> Option<String> {
    let all = Vec::from_iter(
        engine
            .doubted()
            .filter_map(|doubted| match doubted.screening {
                Screening::Failing(why) => Some((doubted.tx_id, why)),
                _ => None,
            }),
    );
    let (first, why) = all.first()?;
    let ids = quorate_invoice::listed(all.iter().map(|(tx_id, _)| tx_id), 10);
    Some(format!(
        "this node approves {ids} by itself once the simulation succeeds, so give a request up for \
         good before you refund it or pay it in another way. For {first}, {why}"
    ))
}

/// The value of a new request, or of a ballot that a direct vote has opened.
fn proposed(engine: &Engine, event: &quorate_protocol::wire::BoardEvent) -> Option<(TxId, Value)> {
    let tx_id = || TxId::new(&event.tx_id).ok();
    let value = match event.event.as_ref()? {
        Event::RequestChanged(it) if it.change() == RequestChange::Requested => {
            Value::try_from(it.request.as_ref()?.value.as_ref()?).ok()?
        }
        Event::StateChanged(it) if it.from() == BallotState::Unspecified => {
            let ballot = engine
                .state()
                .ballot(&tx_id()?)
                .filter(|it| it.requested.is_none())?;
            ballot.leading()?.value.clone()
        }
        _ => return None,
    };
    Some((tx_id()?, value))
}
