//! Announces confirmed payees, counts their delays, and copies every step to the audit record. Each
//! duty runs by itself, so that an unreachable server holds up no other.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_audit::rows::PayeeStep;
use quorate_node_common::monitoring::conditions::Condition;
use quorate_node_common::monitoring::notify::{Sender, announcements};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::journal::{Journal, Proposal};
use quorate_node_driver::record::seen::SeenAudit;
use quorate_protocol::wire::PayeeState;
use tokio::time::sleep;

use super::check::Checker;
use super::{Payees, failed};

const EVERY: Duration = Duration::from_millis(500);

/// The longest pause after a failure.
const LONGEST: Duration = Duration::from_secs(60);

/// A longer time between two looks does not count, because the process may have been frozen.
const LONGEST_STEP_MS: u64 = 2_000;

/// How much waiting a crash can lose.
const SAVE_EVERY_MS: u64 = 60_000;

/// How long a proposal waits for its confirmation.
const UNCONFIRMED_MS: u64 = 7 * 86_400_000;

/// For each announced payee, the monotonic time of the last look, and the wait that is not stored.
type Waits = HashMap<String, (u64, u64)>;

/// A proposal as it was read, and what is to become of it.
struct Change {
    old: Proposal,
    new: Proposal,
    step: Option<PayeeStep>,
}

impl Change {
    fn of(old: &Proposal, change: impl FnOnce(&mut Proposal) -> Option<PayeeStep>) -> Self {
        let mut new = old.clone();
        let step = change(&mut new);
        Self {
            old: old.clone(),
            new,
            step,
        }
    }
}

fn words(error: ApiError) -> String {
    tonic::Status::from(error).message().to_owned()
}

/// Whether one message can speak for both, because it would say the same of them.
fn share_an_announcement(one: &Proposal, other: &Proposal) -> bool {
    one.view.state == other.view.state
        && one.view.proposed_by == other.view.proposed_by
        && one.view.confirmed_by == other.view.confirmed_by
        && one.delay_ms == other.delay_ms
}

/// What a delivered message changes.
fn told(old: &Proposal, now_ms: u64) -> Change {
    Change::of(old, |new| {
        new.is_untold = false;
        new.is_pending().then(|| {
            new.view.effective_ms = now_ms + new.delay_ms;
            new.enter(PayeeState::Announced, "", now_ms)
        })
    })
}

/// Adds a payee whose delay has passed, unless the book or the policy now speaks against it.
fn finished(old: &Proposal, checker: &Checker, now_ms: u64) -> Change {
    let checked = checker.check(&mut old.view.clone(), None);
    let checked = checked.map_err(|objection| words(objection.into()));
    Change::of(old, |new| {
        Some(match checked {
            Ok(()) => new.enter(PayeeState::Added, "", now_ms),
            Err(why) => new.enter(
                PayeeState::Stopped,
                &format!("It was not added, because {why}."),
                now_ms,
            ),
        })
    })
}

impl Payees {
    pub(crate) async fn run(self: Arc<Self>, audit: Arc<SeenAudit>) {
        // A node learns only from the replicated log that its journal is an old copy.
        if self
            .context
            .node
            .engine_status
            .clone()
            .wait_for(|it| it.in_service)
            .await
            .is_err()
        {
            return;
        }
        let waits = Arc::new(parking_lot::Mutex::default());
        tokio::join!(
            self.repeat(Condition::PayeeUnannounced, || self.announce()),
            self.repeat(Condition::PayeeStepsUnrecorded, || self.record(&audit)),
            self.repeat(Condition::PayeeStalled, || {
                let waits = waits.clone();
                self.with(move |it| it.advance(&mut waits.lock()))
            }),
        );
    }

    /// Repeats a duty while it returns true, and after every change.
    async fn repeat<F: Future<Output = Result<bool, ApiError>>>(
        &self,
        warning: Condition,
        duty: impl Fn() -> F,
    ) {
        let (mut changed, mut pause) = (self.changed.subscribe(), EVERY);
        loop {
            // On a full disk, the journal's reserve is for stops.
            let _ = self
                .context
                .node
                .engine_status
                .clone()
                .wait_for(|engine_status| engine_status.room)
                .await;
            let done = duty().await.map_err(words);
            pause = if done.is_ok() {
                EVERY
            } else {
                LONGEST.min(pause * 2)
            };
            self.context.oversight.warn(warning, done.clone().err());
            if done != Ok(false) || changed.changed().await.is_err() {
                sleep(pause).await;
            }
        }
    }

    /// Stores changes, except for the proposals that have changed since they were read.
    fn store(&self, changes: Vec<Change>) -> Result<(), ApiError> {
        let journal = &mut self.context.assessor.journal.lock();
        let mut current = Vec::new();
        for Change { old, new, step } in changes {
            if journal.proposal(&old.view.id).map_err(failed)? == Some(old) {
                current.push((new, step));
            }
        }
        self.save(journal, &current)
    }

    async fn announce(self: &Arc<Self>) -> Result<bool, ApiError> {
        let Some(webhook) = &self.webhook else {
            return Ok(false);
        };
        let all = self.with(|it| it.read(Journal::busy_proposals)).await?;
        let mut result = Ok(!all.is_empty());
        let untold = Vec::from_iter(all.into_iter().rev().filter(|it| it.is_untold));
        let rules = self.context.node.rules.get();
        let sender = Sender::of(&rules, &self.context.node.node_id, self.account.as_deref());
        for alike in untold.chunk_by(share_an_announcement) {
            let views = Vec::from_iter(alike.iter().map(|proposal| &proposal.view));
            for announcement in announcements(webhook.format, &sender, &views, alike[0].delay_ms) {
                let named = &alike[announcement.payees];
                if let Err(failure) = webhook.post(&announcement.message, wall_ms()).await {
                    let ids = named.iter().map(|proposal| &proposal.view.id);
                    let why = format!(
                        "the message about the payee {} is not delivered, because {}",
                        quorate_invoice::listed(ids, 1),
                        failure.why
                    );
                    self.context
                        .oversight
                        .warn(Condition::PayeeUnannounced, Some(why.clone()));
                    result = Err(super::refused(why));
                    sleep(failure.retry_after.unwrap_or_default().min(LONGEST)).await;
                    continue;
                }
                // Only the payees in this message begin their delay.
                let now_ms = self.context.node.clock.wall_ms();
                let changes = Vec::from_iter(named.iter().map(|old| told(old, now_ms)));
                self.with(move |it| it.store(changes)).await?;
            }
        }
        result
    }

    async fn record(self: &Arc<Self>, audit: &SeenAudit) -> Result<bool, ApiError> {
        let read = |it: &Journal| Ok((it.payee_steps()?, it.busy_proposals()?));
        let (mut steps, busy) = self.with(move |it| it.read(read)).await?;
        if steps.is_empty() {
            // A pause adds steps without waking this duty.
            return Ok(busy.iter().any(Proposal::is_pending));
        }
        steps
            .iter_mut()
            .for_each(|it| it.node_id = self.context.node.node_id.to_string());
        audit
            .store()
            .record_payee_steps(&steps)
            .await
            .map_err(|why| {
                super::refused(format!(
                    "the steps of new payees are not written to the audit record: {why}"
                ))
            })?;
        self.with(move |it| it.read(|it| it.forget_payee_steps(steps.len())))
            .await?;
        Ok(true)
    }

    /// Stops the proposals that have lost their people, and adds those whose delay has passed. A delay
    /// counts only the monotonic time during which this node could have accepted a stop.
    fn advance(&self, waits: &mut Waits) -> Result<bool, ApiError> {
        let (before, mut all) = (std::mem::take(waits), self.read(Journal::busy_proposals)?);
        all.retain(Proposal::is_pending);
        if all.is_empty() {
            return Ok(false);
        }
        let (active, now) = (self.people.store.active()?, self.context.node.clock.now());
        let (is_unread, runs) = (
            self.context.oversight.has_error(),
            self.obstacle()?.is_none(),
        );
        let adding = self.context.oversight.adding().unwrap_or_default();
        let (mut changes, mut due) = (Vec::new(), Vec::new());
        let now_ms = now.wall_ms;
        for old in all.iter().rev() {
            let stopped = |why: &str| {
                Change::of(old, |new| Some(new.enter(PayeeState::Stopped, why, now_ms)))
            };
            let mut signers = old
                .passkeys
                .iter()
                .zip([&old.view.proposed_by, &old.view.confirmed_by]);
            let lost = signers.find(|(passkey, name)| {
                !active.contains(passkey) || !is_unread && !adding.people.contains(*name)
            });
            let (state, age_ms) = (
                old.view.state(),
                now.wall_ms.saturating_sub(old.view.since_ms),
            );
            if let Some((_, name)) = lost {
                changes.push(stopped(&format!(
                    "{name} may no longer add payees, or their passkey was removed."
                )));
            } else if state == PayeeState::Proposed && age_ms > UNCONFIRMED_MS {
                changes.push(stopped("Nobody has confirmed it within 7 days."));
            } else if state == PayeeState::Announced && runs {
                let last = before.get(&old.view.id);
                let mut unsaved_ms =
                    last.map_or(0, |(at, ms)| ms + LONGEST_STEP_MS.min(now.mono_ms - at));
                let left_ms = old
                    .delay_ms
                    .max(adding.delay_ms)
                    .saturating_sub(old.waited_ms + unsaved_ms);
                if left_ms == 0 {
                    due.push(old);
                } else if last.is_none() || unsaved_ms >= SAVE_EVERY_MS {
                    changes.push(Change::of(old, |new| {
                        new.waited_ms += std::mem::take(&mut unsaved_ms);
                        new.view.effective_ms = now_ms + left_ms;
                        None
                    }));
                }
                waits.insert(old.view.id.clone(), (now.mono_ms, unsaved_ms));
            }
        }
        self.store(changes)?;
        if !due.is_empty() {
            let checker = self.checker()?;
            self.store(
                due.iter()
                    .map(|old| finished(old, &checker, now_ms))
                    .collect(),
            )?;
        }
        Ok(true)
    }
}
