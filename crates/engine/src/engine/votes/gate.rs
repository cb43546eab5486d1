//! Applies the trustee's policy and its pause to votes. `consent` does the same for approvals, and
//! `limits` counts payments.
//!
//! A policy never withholds a decision, because one missing decision would block every later nonce.
//! Only a pause does that.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_protocol::advice::Command;
use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::wire::{Paused, PolicyRuling};
use quorate_protocol::{Choice, TxId, Value, command};

use super::clients::unavailable;
use crate::api::{Effect, Mandate, Now, PolicyRecords, Record, Reject, Ruled, Trust};
use crate::engine::Engine;
use crate::engine::local::Journal;
use crate::engine::requests::limits::Counted;
use crate::policy::{Action, Case, Policy, Signal, Verdict};
use crate::signals::Habits;

/// How many refused votes are remembered, so that the node can abstain if their ballots start.
const MOST_REFUSED: usize = 1_024;

/// How soon an abstention that could not be signed is tried again.
const RETRY_MS: u64 = 1_000;

/// Everything that this node keeps for its trustee's policy.
#[derive(Default)]
pub(crate) struct Gate {
    pub(crate) dates: crate::engine::requests::dates::Dates,
    mandate: Mandate,
    /// It is `None` if the trustee has only one account.
    pub(crate) claimed: Option<Arc<dyn crate::engine::ClaimedIds>>,
    /// It is `None` if the driver verifies no destinations.
    pub(crate) destinations: Option<crate::engine::settlement::destinations::Checks>,
    pub(crate) screenings: crate::engine::requests::screening::Screenings,
    pub(crate) vetoes: Option<Arc<dyn crate::engine::StoredVetoes>>,
    pub(crate) trust: Trust,
    /// The numbers of the active passkeys.
    pub(crate) passkeys: BTreeSet<u64>,
    pub(crate) kept: PolicyRecords,
    pub(crate) changed_consents: u64,
    /// The use of the limits. It is `None` until the count of the payments has begun.
    pub(crate) counted: Option<Counted>,
    pub(crate) habits: Habits,
    /// When the delay of each held request ends, on the wall clock.
    pub(crate) delays: BTreeSet<(u64, TxId)>,
    refused: VecDeque<TxId>,
}

impl Engine {
    /// The client that has paused a restored trustee. No TLS certificate can have this name.
    /// Journals store the name, so it must not change.
    pub const RESTORER: &str = "`quorate restore`";

    /// Sets the policy that the engine starts with, and loads its records from the journal.
    #[must_use]
    pub fn governed(mut self, mandate: Mandate, kept: PolicyRecords) -> Self {
        (self.gate.mandate, self.gate.kept) = (mandate, kept);
        self
    }

    /// The policy, whether it is enforced or only reports.
    pub fn policy(&self) -> Option<&Arc<Policy>> {
        self.gate.mandate.policy.as_ref().ok()?.as_ref()
    }

    pub(crate) fn enforces(&self) -> bool {
        self.policy().is_some_and(|policy| !policy.only_reports)
    }

    /// Whether the node needs a policy and has no valid one.
    pub fn lacks_policy(&self) -> bool {
        self.gate.mandate.policy.is_err()
    }

    /// The pause, if the trustee is paused.
    pub fn paused(&self) -> Option<&Paused> {
        self.gate.kept.paused.as_ref()
    }

    /// Whether a restore has paused the trustee, and not one of its clients.
    pub fn is_paused_by_restore(&self) -> bool {
        self.paused()
            .is_some_and(|pause| pause.client == Self::RESTORER)
    }

    /// The command that ends the pause. After a restore, the node refuses the plain command.
    fn resume_command(&self) -> Command {
        match self.is_paused_by_restore() {
            true => Self::confirm_restore_command(self.account_name()),
            false => command!(on self.account_name(), "quorate resume"),
        }
    }

    /// The command with which an operator confirms a restore, on the node's machine.
    pub fn confirm_restore_command(account: Option<&str>) -> Command {
        command!(on account, "quorate resume --config FILE --revocations-checked --policy-checked")
    }

    /// Whether the node refuses every approval and every vote for a value.
    pub(crate) fn is_shut(&self) -> bool {
        self.paused().is_some() || self.lacks_policy()
    }

    /// Says why the node refuses every approval and every vote for a value, if it does.
    pub fn shut(&self) -> Option<Reject> {
        let (reason, why) = match (self.paused(), &self.gate.mandate.policy) {
            (Some(Paused { client, .. }), _) => (
                "PAUSED",
                format!(
                    "{client} has paused this trustee, so it approves, votes for and decides \
                     nothing until an operator runs {}",
                    self.resume_command()
                ),
            ),
            (None, Err(why)) => (
                "POLICY_UNUSABLE",
                format!(
                    "this node approves and votes for nothing until it has a valid policy: {why}"
                ),
            ),
            (None, Ok(_)) => return None,
        };
        Some(Reject::Policy { reason, why })
    }

    /// What is unusual about a value.
    pub fn signals(&self, action: &Action) -> Vec<Signal> {
        self.with_case(0, action, None, |case| case.all_signals())
    }

    /// Gathers what a rule can depend on, and passes it to `rule`.
    pub fn with_case<T>(
        &self,
        now_ms: u64,
        action: &Action,
        clients: Option<&[&str]>,
        rule: impl FnOnce(&Case<'_>) -> T,
    ) -> T {
        let signals = &|it: &Action| self.gate.habits.signals(it, &self.gate.mandate.known);
        rule(&Case {
            action,
            clients,
            now_ms,
            signals,
        })
    }

    pub(crate) fn set_mandate(&mut self, now: Now, mandate: Mandate) {
        let limits = |engine: &Self| engine.policy().map(|policy| policy.limits.clone());
        let before = limits(self);
        self.gate.mandate = mandate;
        self.gate.screenings.repeat();
        if before != limits(self) {
            self.gate.counted = None;
        }
        self.reconsider(now);
    }

    /// Begins or ends a pause. A pause also drops the approvals, because they may have come from
    /// the stolen certificate that is the reason for it.
    pub(crate) fn set_paused(&mut self, now: Now, paused: Option<Paused>) {
        // Whoever pauses again may know more than the operator who has let a payment be paid.
        self.attempts.let_pay.clear();
        // The first reason stays, so that a thief cannot overwrite it. But a restore's pause gives
        // way, because operators end it as a matter of routine.
        let is_routine = self.is_paused_by_restore();
        if paused.is_some() == self.paused().is_some() && !is_routine {
            return;
        }
        if paused.is_some() {
            self.drop_undecided_approvals();
            self.drop_approvers(false);
        }
        self.gate.kept.paused.clone_from(&paused);
        self.persist(Record::Pause(paused));
        self.reconsider(now);
    }

    /// Looks at all ballots and requests again, because what the node may sign has changed.
    pub(crate) fn reconsider(&mut self, now: Now) {
        self.touched.extend(self.locals.keys().cloned());
        self.revisit_requests(now);
    }

    pub(crate) fn report_ruling(
        &mut self,
        occasion: &'static str,
        (tx_id, value): (&TxId, &Value),
        client: String,
        ruling: PolicyRuling,
    ) {
        let (tx_id, value) = (tx_id.clone(), value.clone());
        self.out.push(Effect::Ruled(Box::new(Ruled {
            tx_id,
            value,
            occasion,
            client,
            ruling,
        })));
    }

    /// Checks a vote that a client submits, whether the node or the client signs it.
    pub(crate) fn admit_vote(
        &mut self,
        now: Now,
        tx_id: &TxId,
        choice: &Choice,
        client: &str,
    ) -> Result<(), Reject> {
        if choice.value().is_some() {
            self.check_replacing_vote(tx_id)?;
        }
        let (Some(value), Some(policy)) = (choice.value(), self.policy().cloned()) else {
            return Ok(());
        };
        self.shut().map_or(Ok(()), Err)?;
        let user_id = tx_id.user_id();
        let owed = self
            .owed_vote(&user_id)
            .filter(|(it, _)| it.ballot == *tx_id);
        if let Some(is_due) = owed.map(|(_, holding)| holding.is_none()) {
            return match is_due && self.still_grants(now, &user_id) || policy.only_reports {
                true => Ok(()),
                false => Err(unavailable(
                    "VOTE_NOT_DUE",
                    "this request's vote is not due yet",
                )),
            };
        }
        let (asked, action) = ((tx_id, value), self.state.action(tx_id, value));
        let ruling = self.with_case(now.wall_ms, &action, Some(&[client]), |it| {
            policy.rule_direct(it)
        });
        let view = policy.view(ruling);
        let refusal =
            (view.enforced && *ruling.verdict == Verdict::Refuse).then(|| view.message.clone());
        self.report_ruling("vote", asked, client.to_owned(), view);
        let Some(why) = refusal else {
            return Ok(());
        };
        self.gate.refused.truncate(MOST_REFUSED);
        self.gate.refused.push_front(tx_id.clone());
        self.touch(tx_id);
        Err(Reject::Policy {
            reason: "POLICY_REFUSED",
            why,
        })
    }

    /// Abstains in a direct ballot that this node will not vote in, so that it is not marked silent.
    /// An abstention is final, so the node first leaves half of the vote timeout for a correction.
    /// Returns when to look again.
    pub(crate) fn abstain(&mut self, now: Now, ballot: &Ballot) -> Option<u64> {
        let is_unverified = self
            .verification(&ballot.tx_id)
            .is_some_and(|it| it.problem().is_some());
        let may_refuse = self.enforces() || self.is_shut() || is_unverified;
        if !may_refuse || ballot.requested.is_some() || ballot.roll_called {
            return None;
        }
        let (tx_id, deadline_ms) = (&ballot.tx_id, ballot.deadline_ms()?);
        let local = self.locals.get(tx_id)?;
        let is_free = self
            .first_choice(tx_id)
            .is_none_or(|it| it == Choice::Abstention);
        let is_able =
            self.is_in_service() && self.config.signs_votes && local.journal == Journal::Known;
        let has_voted = local.is_voting() || self.own_recorded(tx_id).is_some();
        if !is_free || !is_able || has_voted || now.wall_ms >= deadline_ms {
            return None;
        }
        let wait_ms =
            (deadline_ms - ballot.rules.vote_timeout_ms() / 2).saturating_sub(now.wall_ms);
        let is_correctable = ballot.is_open() || is_unverified && !is_final(ballot.state);
        let wait_ms = if is_correctable { wait_ms } else { 0 };
        let wait_ms = wait_ms.max(local.abstain_mono.saturating_sub(now.mono_ms));
        if wait_ms > 0 {
            return Some(now.mono_ms + wait_ms);
        }
        let refusal = self
            .policy()
            .zip(ballot.leading())
            .and_then(|(policy, (value, _))| {
                let action = self.state.action(tx_id, value);
                let ruling =
                    self.with_case(now.wall_ms, &action, None, |it| policy.rule_direct(it));
                (*ruling.verdict == Verdict::Refuse).then(|| (value, policy.view(ruling)))
            });
        match refusal {
            Some((value, ruling)) => {
                self.report_ruling("vote", (tx_id, value), String::new(), ruling)
            }
            None if self.is_shut() || is_unverified || self.gate.refused.contains(tx_id) => {}
            None => return None,
        }
        self.local(now, tx_id).abstain_mono = now.mono_ms + RETRY_MS;
        self.begin_vote(now, tx_id, Choice::Abstention, None).ok()?;
        Some(now.mono_ms + RETRY_MS)
    }
}
