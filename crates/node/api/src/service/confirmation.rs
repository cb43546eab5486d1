//! Approves with a passkey, at once or after the person has entered a confirmation code.
//!
//! A gateway can show one payment and have a passkey sign another. With `notify.confirm_approvals`,
//! the node therefore posts what was really signed to a channel that the gateway cannot read.

use std::collections::BTreeSet;

use quorate_engine::Engine;
use quorate_node_common::monitoring::notify::{CodeNotice, Sender, Webhook};
use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::payments::facts::Viewer;
use quorate_node_payments::payments::signed::summary;
use quorate_node_payments::people::challenges::Approved;
use quorate_node_payments::people::codes::{Signed, Ticket};
use quorate_node_payments::people::not_possible;
use quorate_protocol::reasons;
use quorate_protocol::wire::{AnswerResult, ConfirmApprovalRequest};

use super::Api;
use super::requests::say::Call;

impl Api {
    /// The channel for confirmation codes, if this node requires them.
    pub(super) fn code_channel(&self) -> Option<&Webhook> {
        let webhook = self.services.webhook.as_deref()?;
        webhook.confirms_approvals.then_some(webhook)
    }

    async fn carry_out(
        &self,
        call: Call<'_>,
        signed: Signed,
    ) -> Result<Vec<AnswerResult>, ApiError> {
        self.services.people.catch_up().await?;
        self.note_assertion(&signed.person, signed.assertion);
        call.approve_signed(signed.person.id, signed.requests).await
    }

    /// Posts the message of a pending approval, and returns the ids that it has described.
    async fn post_code(
        &self,
        channel: &Webhook,
        ticket: &Ticket,
        person: &str,
        requests: &[Approved],
    ) -> Result<BTreeSet<String>, ApiError> {
        self.not_now().map_or(Ok(()), Err)?;
        if self
            .look(|engine: &Engine| engine.paused().is_some())
            .await?
        {
            let why = "nothing was approved, because this trustee is paused";
            return Err(not_possible(reasons::PAUSED, why));
        }
        let summary = summary(&mut Viewer::new(&self.services.assessor)?, requests).await?;
        if summary.tx_ids.is_empty() {
            let why = "nothing was approved, because no request that you have signed is still open";
            return Err(not_possible(reasons::STALE_CHALLENGE, why));
        }
        let time_ms = self.node.clock.wall_ms();
        let notice = CodeNotice {
            person,
            subject: &summary.subject,
            lines: &summary.lines,
            code: &ticket.code(),
            time_ms,
        };
        let rules = self.node.rules.get();
        let account = self.node.account_name.as_deref();
        let sender = Sender::of(&rules, &self.node.node_id, account);
        let message = notice.message(channel.format, &sender).ok_or_else(|| {
            let why = "nothing was approved, because one message cannot name all calls, texts and \
                       new payees of this selection";
            not_possible(reasons::TOO_MUCH_TO_CONFIRM, why)
        })?;
        match channel.post(&message, time_ms).await {
            Ok(_) => Ok(summary.tx_ids),
            Err(failure) => Err(self.services.people.codes.undelivered(ticket, &failure.why)),
        }
    }

    /// Approves what a verified assertion has signed, unless that needs a code first.
    pub(super) async fn approve_or_ask_for_code(
        &self,
        call: Call<'_>,
        signed: Signed,
    ) -> Result<Vec<AnswerResult>, ApiError> {
        let Some(channel) = self.code_channel() else {
            return self.carry_out(call, signed).await;
        };
        let codes = &self.services.people.codes;
        let person = signed.person.name.clone();
        let requests = signed.requests.clone();
        // This comes before any wait, so that every stop after the verification finds the approval.
        let ticket = codes.begin(signed, self.node.clock.now().mono_ms)?;
        let posted = self.post_code(channel, &ticket, &person, &requests).await;
        let described = posted.inspect_err(|_| codes.abandon(&ticket))?;
        codes.posted(&ticket, &described)?;
        let why = "nothing is approved yet. Read the message on your notification channel, and enter \
                   its code if it describes what you meant";
        Err(not_possible(reasons::CODE_REQUIRED, why))
    }

    /// Approves what a person's pending approval has signed, if the code is its own.
    pub(super) async fn approve_with_code(
        &self,
        call: Call<'_>,
        person: &str,
        entered: &ConfirmApprovalRequest,
    ) -> Result<Vec<AnswerResult>, ApiError> {
        let people = &self.services.people;
        let now_ms = self.node.clock.now().mono_ms;
        let signed = people
            .codes
            .confirm(person, &entered.requests, &entered.code, now_ms)?;
        if !people.store.active()?.contains(&signed.person.id) {
            let why = "this approval has ended, because its passkey was removed";
            return Err(not_possible(reasons::NO_PENDING_APPROVAL, why));
        }
        self.carry_out(call, signed).await
    }
}
