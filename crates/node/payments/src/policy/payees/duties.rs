//! Announces confirmed payees, counts their delays, and copies every step to the audit record. Each
//! duty runs by itself, so that an unreachable server holds up no other.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_audit::rows::PayeeStep;
use quorate_node_common::monitoring::conditions::Condition;
use quorate_node_common::monitoring::notify::{Sender, announcement};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::journal::{Journal, Proposal};
use quorate_node_driver::record::seen::SeenAudit;
use quorate_protocol::wire::PayeeState;
use tokio::time::sleep;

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

fn words(error: ApiError) -> String {
    tonic::Status::from(error).message().to_owned()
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

    /// Stores a change, unless the proposal has changed since it was read.
    fn change(
        &self,
        old: &Proposal,
        change: impl FnOnce(&mut Proposal, u64) -> Option<PayeeStep>,
    ) -> Result<(), ApiError> {
        let journal = &mut self.context.assessor.journal.lock();
        let stored = journal.proposal(&old.view.id).map_err(failed)?;
        let Some(mut it) = stored.filter(|it| it == old) else {
            return Ok(());
        };
        let step = change(&mut it, self.context.node.clock.wall_ms());
        self.save(journal, &it, step)
    }

    async fn announce(self: &Arc<Self>) -> Result<bool, ApiError> {
        let Some(webhook) = &self.webhook else {
            return Ok(false);
        };
        let all = self.with(|it| it.read(Journal::busy_proposals)).await?;
        let mut result = Ok(!all.is_empty());
        for old in all.into_iter().rev().filter(|it| it.is_untold) {
            let rules = self.context.node.rules.get();
            let sender = Sender::of(&rules, &self.context.node.node_id, self.account.as_deref());
            let message = announcement(webhook.format, &sender, &old.view, old.delay_ms);
            if let Err(failure) = webhook.post(&message, wall_ms()).await {
                let why = format!(
                    "the message about the payee {} is not delivered, because {}",
                    old.view.id, failure.why
                );
                self.context
                    .oversight
                    .warn(Condition::PayeeUnannounced, Some(why.clone()));
                result = Err(super::refused(why));
                sleep(failure.retry_after.unwrap_or_default().min(LONGEST)).await;
                continue;
            }
            let told = |it: &mut Proposal, now_ms| {
                it.is_untold = false;
                it.is_pending().then(|| {
                    it.view.effective_ms = now_ms + it.delay_ms;
                    it.enter(PayeeState::Announced, "", now_ms)
                })
            };
            self.with(move |it| it.change(&old, told)).await?;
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
        for old in &all {
            let end = |state, why: &str| {
                self.change(old, |it, now_ms| Some(it.enter(state, why, now_ms)))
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
                end(
                    PayeeState::Stopped,
                    &format!("{name} may no longer add payees, or their passkey was removed."),
                )?;
            } else if state == PayeeState::Proposed && age_ms > UNCONFIRMED_MS {
                end(
                    PayeeState::Stopped,
                    "Nobody has confirmed it within 7 days.",
                )?;
            } else if state == PayeeState::Announced && runs {
                let last = before.get(&old.view.id);
                let mut unsaved_ms =
                    last.map_or(0, |(at, ms)| ms + LONGEST_STEP_MS.min(now.mono_ms - at));
                let left_ms = old
                    .delay_ms
                    .max(adding.delay_ms)
                    .saturating_sub(old.waited_ms + unsaved_ms);
                if left_ms == 0 {
                    match self.check(
                        &mut old.view.clone(),
                        &adding,
                        &self.read(Journal::proposals)?,
                    ) {
                        Ok(()) => end(PayeeState::Added, "")?,
                        Err(why) => end(
                            PayeeState::Stopped,
                            &format!("It was not added, because {}.", words(why)),
                        )?,
                    }
                } else if last.is_none() || unsaved_ms >= SAVE_EVERY_MS {
                    self.change(old, |it, now_ms| {
                        it.waited_ms += std::mem::take(&mut unsaved_ms);
                        it.view.effective_ms = now_ms + left_ms;
                        None
                    })?;
                }
                waits.insert(old.view.id.clone(), (now.mono_ms, unsaved_ms));
            }
        }
        Ok(true)
    }
}
