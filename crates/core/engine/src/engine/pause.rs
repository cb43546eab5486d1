//! The trustee's emergency stop, and what it lets through.
//!
//! | a paused node still | for |
//! |---|---|
//! | signs and sends | cancellations |
//! | signs the decision | a ballot whose nonce is used, because that pays nothing |
//! | sends, and signs rivals of complete attempts | payments that its operator has chosen with a give-up |
//! | votes, decides, signs and sends | the change of the rules that its operator has let through |
//! | decides, signs and sends | payments that its operator has let through with that change |
//!
//! The operator's choices are not durable. Forgetting them only withholds more, and the status of
//! the ballot then asks for them again.

use std::collections::BTreeMap;

use quorate_protocol::advice::Command;
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::proof::rules_value;
use quorate_protocol::wire::Paused;
use quorate_protocol::{RulesDigest, TxId, Value, command, reasons};

use super::Engine;
use super::gate::Deed;
use crate::api::{Now, Record, Reject};

/// How many pauses are kept. One stolen certificate must not use up the room for its colleagues' reasons.
const MOST_PAUSES_OF_A_CALLER: usize = 8;
const MOST_PAUSES: usize = 100;

/// Whether one more pause of this client is kept. The node's own pauses are counted apart, so that
/// no caller can keep the node from reporting a lost stop.
fn has_room_for(pauses: &Paused, client: &str) -> bool {
    let of_client = |name: &str| pauses.all().filter(|pause| pause.client == name).count();
    let of_node = of_client(Engine::THE_NODE);
    if client == Engine::THE_NODE {
        return of_node < MOST_PAUSES;
    }
    of_client(client) < MOST_PAUSES_OF_A_CALLER && pauses.all().count() - of_node < MOST_PAUSES
}

/// How far a pause lets a payment go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pass {
    /// The node may hurry a payment that the chain could make anyway, but makes no other possible.
    IfSigned,
    /// The node treats the payment as if there were no pause.
    Full,
}

/// What the operator has let through the current pause.
#[derive(Default)]
pub(crate) struct Passes {
    change: Option<RulesDigest>,
    payments: BTreeMap<TxId, Pass>,
}

impl Passes {
    /// Lets a payment pass. A wider pass stays.
    pub(crate) fn grant(&mut self, tx_id: TxId, pass: Pass) {
        let known = self.payments.entry(tx_id).or_insert(pass);
        *known = pass.max(*known);
    }

    fn is_change(&self, tx_id: &TxId, value: &Value) -> bool {
        tx_id.is_rules()
            && self
                .change
                .is_some_and(|digest| rules_value(digest) == *value)
    }

    pub(crate) fn of(&self, ballot: &Ballot) -> Option<Pass> {
        match &ballot.value {
            Some(value) if self.is_change(&ballot.tx_id, value) => Some(Pass::Full),
            _ => self.payments.get(&ballot.tx_id).copied(),
        }
    }
}

impl Engine {
    /// The client that has paused a restored trustee. No TLS certificate can have this name.
    /// Journals store the name, so it must not change.
    pub const RESTORER: &str = "`quorate restore`";

    /// The client of a pause that the node has begun because of its disk. No TLS certificate can have
    /// this name.
    pub const THE_NODE: &str = "the node itself";

    /// Whether a pause only follows from a restore or a lost disk.
    pub fn is_routine_pause(pause: &Paused) -> bool {
        pause.client == Self::RESTORER || pause.client == Self::LOST_DISK
    }

    /// The first pause with all later ones, if the trustee is paused.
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

    /// Says who has paused the trustee, and how the pause ends. It must not give a pause's reason,
    /// because `/ready` shows this text to anybody.
    pub fn pause_refusal(&self) -> Option<Reject> {
        let client = &self.paused()?.client;
        let exception = match self.passes.change {
            Some(digest) => format!(". An operator has let the rules {digest} through"),
            None => String::new(),
        };
        Some(Reject::Policy {
            reason: reasons::PAUSED,
            why: format!(
                "{client} has paused this trustee, so it approves, votes for and decides \
                 nothing until an operator runs {}{exception}",
                self.resume_command()
            ),
        })
    }

    /// The pause's part of [`Engine::check_bars`].
    pub(super) fn pause_bars(&self, deed: Deed<'_>) -> Option<Reject> {
        let client = &self.paused()?.client;
        if self.passes_pause(deed) {
            return None;
        }
        if let Deed::Vote(tx_id, _) = deed
            && let Some(command) = self.let_through_command(tx_id)
        {
            return Some(Reject::Policy {
                reason: reasons::PAUSED,
                why: format!(
                    "{client} has paused this trustee, so it has not voted for {tx_id}. Resuming \
                     would release all SUBMITTED payments. If you want this change, run {command} \
                     as an operator instead, and then repeat the vote"
                ),
            });
        }
        self.pause_refusal()
    }

    fn passes_pause(&self, deed: Deed<'_>) -> bool {
        match deed {
            Deed::Approve(..) => false,
            Deed::Vote(tx_id, value) => self.passes.is_change(tx_id, value),
            // A decision can carry this trustee's signature for the chain, and anybody who has t of
            // those can send the payment.
            Deed::Decide(ballot) => {
                self.is_spent(ballot) || self.passes.of(ballot) == Some(Pass::Full)
            }
            // For a ballot that was given up, the node sends the cancellation, which pays nobody.
            Deed::Deliver(ballot) => ballot.given_up || self.passes.of(ballot).is_some(),
            Deed::SignAttempt(attempt) => attempt
                .served_nonces()
                .all(|nonce| self.passes_for_signing(attempt, nonce)),
            Deed::SendAttempt(attempt) => attempt.served_nonces().all(|nonce| {
                self.ballot_at(nonce).is_some_and(|ballot| {
                    // A cancellation can wait behind a signed merge, which pays nobody.
                    self.passes.of(ballot).is_some() || (ballot.given_up && !attempt.pays(nonce))
                })
            }),
        }
    }

    fn passes_for_signing(&self, attempt: &Attempt, nonce: u64) -> bool {
        match self.pass_at(nonce) {
            Some(Pass::Full) => true,
            // The chain executes at most one of any rivals, and anybody can send the complete one
            // already. A further signature therefore makes no new payment possible.
            Some(Pass::IfSigned) => attempt.pays(nonce) && self.has_paying_rival(attempt, nonce),
            None => false,
        }
    }

    /// The ballot that has reserved a nonce.
    pub(crate) fn ballot_at(&self, nonce: u64) -> Option<&Ballot> {
        self.state.ballot(self.state.reserved_for(nonce)?)
    }

    fn pass_at(&self, nonce: u64) -> Option<Pass> {
        self.passes.of(self.ballot_at(nonce)?)
    }

    /// Tells a planner what the gate will let pass, so that it drafts transactions that can pass.
    pub(crate) fn describe_pause(&self, work: &mut Work) {
        if self.paused().is_none() {
            return;
        }
        let passing = |least: Pass| {
            let nonces = work.items.keys().copied();
            nonces
                .filter(|nonce| self.pass_at(*nonce) >= Some(least))
                .collect()
        };
        work.let_through = passing(Pass::Full);
        work.pause = Some(passing(Pass::IfSigned));
    }

    /// The command that lets a ballot through, if that ballot changes the rules and the command works.
    pub(crate) fn let_through_command(&self, tx_id: &TxId) -> Option<Command> {
        if self.is_paused_by_restore() {
            return None;
        }
        let digest = self.state.proposal(tx_id)?.rules.digest().to_string();
        Some(command!(on self.account_name(), "quorate rules let-through {}", digest))
    }

    /// Lets one proposed change of the rules through this pause, and some of the payments before it.
    pub(crate) fn let_through(
        &mut self,
        now: Now,
        digest: RulesDigest,
        let_pay: &[TxId],
    ) -> Result<(), Reject> {
        let invalid = |detail| Reject::Invalid {
            field: "digest",
            detail,
        };
        if self.state.rules().digest() == digest {
            let detail = "these rules are already in force, so nothing was let through";
            return Err(invalid(detail.to_owned()));
        }
        let Some(refusal) = self.pause_refusal() else {
            let detail = "this trustee is not paused, so it can vote for the change as usual";
            return Err(invalid(detail.to_owned()));
        };
        // A restore can revive a revoked operator certificate, which must not get a change of the
        // rules or a new payment through this pause.
        if self.is_paused_by_restore() {
            return Err(refusal);
        }
        if !self
            .state
            .proposals()
            .any(|(_, proposal)| proposal.rules.digest() == digest)
        {
            return Err(invalid(format!(
                "this node knows no proposed rules with the digest {digest}, so nothing was let \
                 through. List the proposals with `quorate rules diff`"
            )));
        }
        self.check_let_pay(let_pay, &self.payments_before_change())?;
        // The earlier payments were let through for the earlier change only.
        if self.passes.change.is_some_and(|earlier| earlier != digest) {
            self.passes.payments.retain(|_, pass| *pass != Pass::Full);
            self.recall_sends();
        }
        self.passes.change = Some(digest);
        for tx_id in let_pay {
            self.passes.grant(tx_id.clone(), Pass::Full);
        }
        self.reconsider(now);
        Ok(())
    }

    /// Ends the pass of a ballot, because the operator no longer wants it.
    pub(crate) fn revoke_pass(&mut self, tx_id: &TxId) {
        if self
            .state
            .ballot(tx_id)
            .and_then(|ballot| self.passes.of(ballot))
            .is_none()
        {
            return;
        }
        if self.passes.payments.remove(tx_id).is_none() {
            self.passes.change = None;
        }
        self.recall_sends();
    }

    /// Begins or ends a pause. A pause also drops the approvals, because they may have come from
    /// the stolen certificate that is the reason for it.
    pub(crate) fn set_paused(&mut self, now: Now, paused: Option<Paused>) {
        // Neither a vote from before a pause nor one from during it may be cast afterwards.
        self.refuse_paused_votes();
        self.change_pause(now, paused);
        self.refuse_paused_votes();
    }

    fn refuse_paused_votes(&mut self) {
        for tx_id in self.ids_of_waiting_votes() {
            self.refuse_waiting_votes(&tx_id, |engine, value| {
                engine.pause_bars(Deed::Vote(&tx_id, value))
            });
        }
    }

    fn change_pause(&mut self, now: Now, mut paused: Option<Paused>) {
        // Whoever pauses again may know more than the operator who has let a payment be paid.
        let passes = std::mem::take(&mut self.passes);
        let had_passes = passes.change.is_some() || !passes.payments.is_empty();
        if paused.is_some() && (self.paused().is_none() || had_passes) {
            self.recall_sends();
            self.gate.pauses += 1;
        }
        // The first reason stays, so that a thief cannot overwrite it. But the pause after a restore
        // or a lost disk gives way, because operators end it as a matter of routine.
        let is_routine = self.paused().is_some_and(Self::is_routine_pause);
        if paused.is_some() == self.paused().is_some() && !is_routine {
            if let Some(later) = paused {
                self.keep_later_pause(later, had_passes);
            }
            return;
        }
        if let Some(first) = &mut paused {
            // Whoever resumes must still read that an earlier pause may have been lost.
            let loss = self
                .paused()
                .filter(|pause| pause.client == Self::LOST_DISK);
            if first.client != Self::LOST_DISK {
                first.later.extend(loss.cloned());
            }
            self.drop_undecided_approvals();
            self.drop_approvers();
        }
        self.gate.kept.paused.clone_from(&paused);
        self.persist(Record::Pause(paused));
        self.reconsider(now);
    }

    /// Keeps a further caller or reason, because one `resume` ends all pauses. A repeated pause is kept
    /// only if it has ended a pass, so that whoever has given that pass can see why it is gone.
    fn keep_later_pause(&mut self, later: Paused, has_ended_pass: bool) {
        let Some(pauses) = &mut self.gate.kept.paused else {
            return;
        };
        if has_ended_pass {
            pauses.later.retain(|earlier| !earlier.includes(&later));
        } else if pauses.includes(&later) {
            return;
        }
        if !has_room_for(pauses, &later.client) {
            return;
        }
        pauses.later.push(later);
        let record = Record::Pause(Some(pauses.clone()));
        self.persist(record);
    }
}
