//! Lists the payments of a statement, newest first.

use quorate_invoice::lines;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::wire::{AccountLine, BallotState, ListPaymentsRequest, Payment};

use super::super::history::{self, Found};
use super::super::list::Filter;
use super::Making;
use super::period::patiently;

/// How far a block's time can be from the real time. Bitcoin allows two hours.
const SLACK_MS: u64 = 3 * 3_600_000;

/// How far the trustees' clocks can be from that of a chain whose ballots name no block.
const CHAIN_SKEW_MS: u64 = 120_000;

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
        let filter = Filter::new(
            &self.viewer,
            ListPaymentsRequest {
                from_ms: self.opening.time_ms.saturating_sub(SLACK_MS),
                until_ms: self.closing.time_ms.saturating_add(SLACK_MS),
                confirmed_only: true,
                ..ListPaymentsRequest::default()
            },
        )?;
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
                        self.unsettle(&found);
                        self.expect(&found);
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
        let cost = self.viewer.node.chain.cost(read as usize + 1);
        self.plausible_fees = cost.map_or(0, |it| it.fee.saturating_mul(10));
        if undated > 0 {
            self.send_missing(format!(
                "The transaction or the block of some payments ({undated}) is missing. They \
                 are counted as they were approved, and may have the time of their confirmation. For \
                 the last of them, {lacks}."
            ))
            .await?;
        }
        Ok(())
    }

    /// Notes that the chain may or may not have made a payment in the period.
    fn unsettle(&mut self, found: &Found) {
        for it in found.transfers(&self.viewer) {
            let sum = self.unsettled.entry(it.token).or_default();
            *sum = sum.saturating_add(it.units);
        }
    }

    /// Notes that a payment's movements are no outflows when the chain shows them.
    fn expect(&mut self, found: &Found) {
        self.lacks_logs |= found.lacks_logs;
        self.lacks_logs |= found.moved.is_none() && found.has_logs(&self.viewer);
        self.tally.expect(
            &found.payment.transaction_hash,
            found.transfers(&self.viewer),
        );
    }

    /// Lists a confirmed payment if it is in the period. Returns why it lacks its details.
    async fn list_payment(&mut self, mut found: Found) -> Result<Option<String>, ApiError> {
        let (opening, closing) = (self.opening.clone(), self.closing.clone());
        let is_within =
            |block, time_ms| !opening.is_after(block, time_ms) && closing.is_after(block, time_ms);
        // Most ballots name their block, which saves the requests for those outside the period.
        let (block, ended_ms) = (found.payment.block_number, found.payment.ended_ms);
        if block > 0 && opening.is_found && !is_within(block, ended_ms) {
            return Ok(None);
        }
        if !found.inquiry(&self.viewer).is_complete() {
            self.viewer.node.spare_turn().await;
        }
        let details = patiently!(self.meter.run(found.add_movements(&self.viewer)));
        let lacks = self.within_budget(details).err();
        let payment = &found.payment;
        let time_ms = Some(payment.block_time_ms).filter(|it| *it > 0);
        let time_ms = time_ms.unwrap_or(ended_ms);
        // Without its block, only a payment that was under way at an end of the period is in doubt.
        let under_way = payment.opened_ms.saturating_sub(CHAIN_SKEW_MS)..ended_ms + CHAIN_SKEW_MS;
        let ends = [opening.time_ms, closing.time_ms.min(self.began_ms)];
        let is_in_doubt = payment.block_number == 0 && ends.iter().any(|it| under_way.contains(it));
        let is_counted = is_within(payment.block_number, time_ms);
        if is_in_doubt {
            self.unsettle(&found);
        }
        if is_in_doubt || is_counted {
            self.expect(&found);
        }
        // A plain number moves nothing.
        let Some(action) = found.action(&self.viewer).filter(|_| is_counted) else {
            return Ok(lacks.filter(|_| is_counted));
        };
        let (transfers, mut payment) = (found.transfers(&self.viewer), found.payment);
        self.viewer
            .add_people(std::slice::from_mut(&mut payment))
            .await?;
        for it in payment.movements.iter().skip(transfers.len()) {
            let key = [&payment.transaction_hash, &it.token, &it.payee].map(String::clone);
            self.doubted.insert(key, payment.tx_id.clone());
        }
        for it in lines::of(&payment) {
            let mut line = AccountLine {
                time_ms,
                transaction_hash: payment.transaction_hash.clone(),
                block_number: payment.block_number,
                description: it.description,
                ..line_of("call", &payment)
            };
            let Some((at, movement)) = it.movement.filter(|it| it.0 < transfers.len()) else {
                let part = it
                    .call
                    .and_then(|it| action.parts().get(it.number as usize - 1));
                line.counterparty
                    .extend(part.and_then(|it| Some(it.payee.as_ref()?.as_str())));
                self.send(line).await?;
                continue;
            };
            let transfer = &transfers[at];
            for (kind, units) in self.tally.pay(transfer) {
                let AccountLine {
                    kind,
                    amount,
                    asset,
                    token,
                    ..
                } = self.line(kind, &transfer.token, Some(units));
                self.send(AccountLine {
                    kind,
                    amount,
                    asset,
                    token,
                    counterparty: movement.payee.clone(),
                    counterparty_name: movement.payee_name.clone(),
                    ..line.clone()
                })
                .await?;
            }
        }
        Ok(lacks)
    }
}
