//! The trustee's emergency stop, and what it lets through.

use quorate_protocol::advice::Command;
use quorate_protocol::wire::Paused;
use quorate_protocol::{command, reasons};

use super::Engine;
use super::gate::Deed;
use crate::api::{Now, Record, Reject};

impl Engine {
    /// The client that has paused a restored trustee. No TLS certificate can have this name.
    /// Journals store the name, so it must not change.
    pub const RESTORER: &str = "`quorate restore`";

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

    /// Says who has paused the trustee, and how the pause ends.
    pub fn pause_refusal(&self) -> Option<Reject> {
        let client = &self.paused()?.client;
        Some(Reject::Policy {
            reason: reasons::PAUSED,
            why: format!(
                "{client} has paused this trustee, so it approves, votes for and decides \
                 nothing until an operator runs {}",
                self.resume_command()
            ),
        })
    }

    /// The pause's part of [`Engine::permit`].
    pub(super) fn pause_bars(&self, _deed: Deed<'_>) -> Option<Reject> {
        self.pause_refusal()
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
            self.drop_approvers();
        }
        self.gate.kept.paused.clone_from(&paused);
        self.persist(Record::Pause(paused));
        self.reconsider(now);
    }
}
