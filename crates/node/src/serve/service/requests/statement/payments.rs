//! Lists the payments of a statement, newest first.

use quorate_protocol::Value;
use quorate_protocol::payment::{Action, Asset, Kind};
use quorate_protocol::wire::{AccountLine, BallotState, ListPaymentsRequest, Payment};

use super::super::history::{self, Found};
use super::super::list::Filter;
use super::Making;
use super::period::patiently;
use crate::shared::status::ApiError;

/// How far a block's time can be from the real time. Bitcoin allows two hours.
const SLACK_MS: u64 = 3 * 3_600_000;

/// How far the trustees' clocks can be from that of a chain whose ballots name no block.
const CLOCKS_MS: u64 = 120_000;

/// What all lines of a payment have in common.
fn line_of(kind: &str, payment: &Payment) -> AccountLine {
    let memo = payment.request.as_ref().map(|it| it.memo.clone());
    AccountLine {
        kind: kind.into(),
        tx_id: payment.tx_id.clone(),
        memo: memo.unwrap_or_default(),
        approved_by: payment.approved_by.clone(),
        approved_by_people: payment.approved_by_people.clone(),
        description: payment.description.clone(),
        ..AccountLine::default()
    }
}

impl Making<'_> {
    pub(super) async fn list_payments(&mut self) -> Result<(), ApiError> {
        let filter = Filter(ListPaymentsRequest {
            from_ms: self.opening.time_ms.saturating_sub(SLACK_MS),
            until_ms: self.closing.time_ms.saturating_add(SLACK_MS),
            confirmed_only: true,
            ..ListPaymentsRequest::default()
        });
        let (mut after, mut read, mut undated) = (None, 0_u64, 0_u64);
        let mut lacks = String::new();
        loop {
            self.progress
                .send_replace(format!("reading the payments ({read} so far)"));
            let (all, next) = history::decided(&mut self.viewer, &filter, after).await?;
            for found in all {
                let payment = &found.payment;
                if payment.opened_ms >= filter.0.until_ms {
                    continue;
                }
                if filter.reports_undone(payment) {
                    let mut line = line_of("undone", payment);
                    line.description += &format!(". {}", payment.advice);
                    self.send(line).await?;
                }
                match payment.ballot_state() {
                    BallotState::Confirmed => {
                        if let Some(why) = self.list_payment(found).await? {
                            (undated, lacks) = (undated + 1, why);
                        }
                        read += 1;
                    }
                    BallotState::Submitted if payment.opened_ms < self.closing.time_ms => {
                        self.unsettle(payment);
                        let mut line = line_of("pending", payment);
                        line.description += ". It is not counted, because it is not confirmed yet. \
                            If the chain has made it in this period, its amount is unexplained.";
                        self.send(line).await?;
                    }
                    _ => {}
                }
            }
            after = next;
            if after.is_none() {
                break;
            }
        }
        let cost = self.viewer.node.payments.chain().cost(read as usize + 1);
        self.plausible_fees = cost.map_or(0, |it| it.fee.saturating_mul(10));
        if undated > 0 {
            self.send_missing(format!(
                "No endpoint shows the transaction or the block of some payments ({undated}). They \
                 are counted, and have the time at which they were confirmed. For the last of \
                 them, {lacks}."
            ))
            .await?;
        }
        Ok(())
    }

    fn action(&self, payment: &Payment) -> Option<Action> {
        let value = Value::try_from(payment.value.as_ref()?).ok()?;
        self.viewer
            .rules
            .payment_with(&value, payment.attachment.as_ref())
    }

    /// Notes that the chain may or may not have made a payment in the period.
    fn unsettle(&mut self, payment: &Payment) {
        let action = self.action(payment);
        for it in action.iter().flat_map(|it| self.viewer.rules.movements(it)) {
            let sum = self.unsettled.entry(it.transfer.token).or_default();
            *sum = sum.saturating_add(it.transfer.units);
        }
    }

    /// Lists a confirmed payment if it is in the period. Returns why it lacks its details.
    async fn list_payment(&mut self, mut found: Found) -> Result<Option<String>, ApiError> {
        let (opening, closing) = (self.opening.clone(), self.closing.clone());
        let is_within =
            |block, time_ms| !opening.is_after(block, time_ms) && closing.is_after(block, time_ms);
        // Most ballots name their block, which saves the requests for those outside the period.
        let (block, ended_ms) = (found.payment.block_number, found.payment.ended_ms);
        if block > 0 && !is_within(block, ended_ms) {
            return Ok(None);
        }
        self.past.spare_turn().await;
        let lacks = patiently!(found.add_details(&self.viewer)).err();
        let mut payment = found.payment;
        let time_ms = Some(payment.block_time_ms).filter(|it| *it > 0);
        let time_ms = time_ms.unwrap_or(ended_ms);
        // Without its block, only a payment that was under way at an end of the period is in doubt.
        let under_way = payment.opened_ms.saturating_sub(CLOCKS_MS)..ended_ms + CLOCKS_MS;
        let ends = [opening.time_ms, closing.time_ms.min(self.began_ms)];
        if payment.block_number == 0 && ends.iter().any(|it| under_way.contains(it)) {
            self.unsettle(&payment);
        }
        if !is_within(payment.block_number, time_ms) {
            return Ok(None);
        }
        self.viewer
            .add_people(std::slice::from_mut(&mut payment))
            .await?;
        let action = self.action(&payment);
        // A plain number moves nothing, but a batch whose calls are not known still gets a line.
        let unknown = [Action::plain(Kind::Call)];
        let parts = action.as_ref().map_or(&[][..], |it| match it.parts() {
            [] => &unknown[..],
            parts => parts,
        });
        for (at, part) in parts.iter().enumerate() {
            let mut line = AccountLine {
                time_ms,
                transaction_hash: payment.transaction_hash.clone(),
                block_number: payment.block_number,
                counterparty: part.payee.iter().map(ToString::to_string).collect(),
                counterparty_name: payment.payee_name.clone(),
                ..line_of("call", &payment)
            };
            if let Some(call) = payment.calls.get(at).filter(|_| payment.gas > 0) {
                line.description = format!("call {} of a batch: {}", call.number, call.description);
            }
            if let Some(it) = payment
                .movements
                .iter()
                .find(|it| it.call.max(1) as usize == at + 1 && it.payee == line.counterparty)
            {
                line.counterparty_name.clone_from(&it.payee_name);
            }
            if let Some(Asset::Money(token)) = &part.asset
                && part.kind != Kind::Allowance
                && part.units < u128::MAX
                && !self.viewer.rules.movements(part).is_empty()
            {
                let sum = &mut self.sums.entry(token.clone()).or_default().payments;
                *sum = sum.saturating_add(part.units);
                let paid = self.line("payment", token, Some((true, part.units)));
                (line.kind, line.amount) = (paid.kind, paid.amount);
                (line.asset, line.token) = (paid.asset, paid.token);
            }
            self.send(line).await?;
        }
        Ok(lacks)
    }
}
