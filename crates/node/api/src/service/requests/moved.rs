//! Finds what a confirmed payment has moved. The export and the statement both list exactly this.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_chain::ChainError;
use quorate_chain::history::Kept;
use quorate_invoice::Finding;
use quorate_node_payments::payments::details::{
    Inquiry, Logged, action_of, calls_contracts, has_logs,
};
use quorate_node_payments::payments::facts::Viewer;
use quorate_protocol::payment::{Action, Address, Movement, Token, Transfer};
use quorate_protocol::wire::{self, BallotState};

use super::history::Found;

/// The signed movements, compared with the logged ones.
#[derive(Default)]
pub(super) struct Merged {
    /// The signed movements as the logs show them.
    pub(super) signed: Vec<Movement>,
    /// The signed transfers of tokens that no log shows.
    pub(super) unshown: Vec<Movement>,
    /// What only the logs show.
    pub(super) others: Vec<Movement>,
}

/// Corrects the signed movements with the logged ones. Ether has no logs, so it stays as signed.
///
/// A payee gets what the token logs. If no log shows where the rest went, as one does for a usual
/// transfer fee, then the token has kept it.
pub(super) fn merge(mut signed: Vec<Movement>, mut logged: Vec<Transfer>) -> Merged {
    // Some tokens read the largest amount as "everything", so only the log has the real one.
    signed.retain(|it| it.transfer.units < u128::MAX);
    let mut shown = vec![None; signed.len()];
    for is_exact in [true, false] {
        for (Movement { transfer: own, .. }, shown) in signed.iter().zip(&mut shown) {
            let fits = |it: &Transfer| {
                it == own
                    || !is_exact
                        && (&it.token, &it.payee) == (&own.token, &own.payee)
                        && it.units < own.units
            };
            *shown = shown.or_else(|| Some(logged.remove(logged.iter().position(fits)?).units));
        }
    }
    // Rounding can make a token log a little more than was signed.
    for (Movement { transfer: own, .. }, shown) in signed.iter().zip(&mut shown) {
        if shown.is_none()
            && let Some(more) = logged.iter_mut().find(|more| {
                more.token == own.token && more.payee == own.payee && more.units > own.units
            })
        {
            more.units -= own.units;
            *shown = Some(own.units);
        }
    }
    let mut elsewhere = BTreeMap::<Token, u128>::new();
    for it in &logged {
        let sum = elsewhere.entry(it.token.clone()).or_default();
        *sum = sum.saturating_add(it.units);
    }
    let unsigned = |transfer| Movement {
        call: None,
        transfer,
        is_plain: false,
    };
    let mut merged = Merged::default();
    for (mut movement, shown) in signed.into_iter().zip(shown) {
        let own = &mut movement.transfer;
        let (Some(token), 1..) = (own.token.clone(), own.units) else {
            merged.signed.push(movement);
            continue;
        };
        let Some(received) = shown else {
            merged.unshown.push(movement);
            continue;
        };
        let sum = elsewhere.entry(own.token.clone()).or_default();
        let rest = own.units - received;
        let kept = Transfer {
            payee: token,
            units: rest.saturating_sub(*sum),
            ..own.clone()
        };
        *sum = sum.saturating_sub(rest);
        own.units = received;
        merged.signed.push(movement);
        if kept.units > 0 {
            merged.signed.push(unsigned(kept));
        }
    }
    merged.others = logged.into_iter().map(unsigned).collect();
    merged
}

/// The present or former name of an address, or nothing.
pub(super) fn name_of(viewer: &Viewer<'_>, address: &Address) -> String {
    let former = || viewer.book.former_names().get(address).map(String::as_str);
    viewer
        .book
        .name(address)
        .or_else(former)
        .unwrap_or_default()
        .into()
}

impl Found {
    pub(super) fn action(&self, viewer: &Viewer<'_>) -> Option<Action> {
        action_of(viewer, &self.payment)
    }

    pub(super) fn calls_contracts(&self) -> bool {
        calls_contracts(&self.payment)
    }

    pub(super) fn has_logs(&self, viewer: &Viewer<'_>) -> bool {
        has_logs(viewer, &self.payment)
    }

    /// Its details, as far as they are stored.
    pub(super) fn inquiry(&self, viewer: &Viewer<'_>) -> Inquiry {
        Inquiry::new(viewer, &self.payment, self.observed)
    }

    /// Reads the details that are not stored, and applies all of them.
    pub(super) async fn add_movements(
        &mut self,
        viewer: &Viewer<'_>,
    ) -> Result<Kept<()>, ChainError> {
        let mut inquiry = self.inquiry(viewer);
        // The stored details are shown even if the endpoints do not answer in time.
        inquiry.describe(&mut self.payment);
        let inquiries = std::slice::from_mut(&mut inquiry);
        viewer.node.read_details(inquiries).await;
        inquiry.describe(&mut self.payment);
        let kept = inquiry.result()?;
        self.apply(viewer, &inquiry);
        Ok(kept)
    }

    /// Warns that details are missing. The files of an export have no column for warnings, so the
    /// description says it too.
    pub(super) fn mark_incomplete(&mut self, why: &str) {
        let mut why = why.to_owned();
        if self.lacks_logs {
            why += ". Its amounts are as approved, and tokens may have moved otherwise";
        }
        if self.payment.block_time_ms == 0 {
            why += ". It has the time of its confirmation, and is listed in every period in which it \
                    may have been made, so count it only once";
        }
        self.payment.description += &format!(". INCOMPLETE: {why}");
        // The whole reason in each of many calls could make the response too large.
        for call in &mut self.payment.calls {
            call.description += ". INCOMPLETE: details from the chain are missing";
        }
        let warning = Finding::DetailsMissing.warning(why);
        self.payment.warnings.push(warning);
    }

    /// Adds the details, and replaces the payment's movements with those that the chain has logged.
    pub(super) fn apply(&mut self, viewer: &Viewer<'_>, inquiry: &Inquiry) {
        inquiry.describe(&mut self.payment);
        self.lacks_logs = inquiry.lacks_logs();
        let Some(Logged {
            sent: logged,
            is_sure,
        }) = inquiry.logged()
        else {
            return;
        };
        let signed = self.signed(viewer, &logged);
        let mut doubted = Vec::new();
        let mut merged = merge(signed.clone(), logged);
        if !is_sure {
            // The logs may be another contract's, so they correct no signed amount.
            doubted = std::mem::take(&mut merged.others);
            merged.signed = signed;
            merged.signed.retain(|movement| {
                movement.transfer.units < u128::MAX && !merged.unshown.contains(movement)
            });
        }
        let moved = [merged.signed, merged.others].concat();
        self.show(viewer, &[&moved[..], &doubted, &merged.unshown].concat());
        // These keep their rows, so that a filter finds them, but they must not enter any sum.
        for (at, row) in self.payment.movements[moved.len()..].iter_mut().enumerate() {
            let amount = std::mem::take(&mut row.amount);
            let wire::Movement { asset, payee, .. } = row;
            if at < doubted.len() {
                self.payment.description += &format!(
                    ". NOT COUNTED: {amount} {asset} went to {payee}, either through this payment or \
                     through the unknown contract that delivered it"
                );
                continue;
            }
            let why = format!(
                "the chain shows no transfer of {amount} {asset} to {payee}, who may have received \
                 nothing. Check the payee's balance before you pay again under a new id"
            );
            let note = format!(". NOT COUNTED: {why}");
            self.payment.description += &note;
            if let Some(call) = self
                .payment
                .calls
                .iter_mut()
                .find(|call| call.number == row.call)
            {
                call.description += &note;
            }
            self.payment.warnings.push(Finding::NotOnChain.warning(why));
        }
        self.moved = Some(moved);
    }

    /// Adds the details, and a warning for each transfer that the chain does not show. Otherwise the
    /// payment stays as it was approved.
    pub(super) async fn add_flags(&mut self, viewer: &Viewer<'_>, limit: Duration) {
        let movements = self.payment.movements.clone();
        let calls = self.payment.calls.clone();
        let description = self.payment.description.clone();
        // The payment is shown even if the endpoint is slow or unavailable.
        let failure = match tokio::time::timeout(limit, self.add_movements(viewer)).await {
            Ok(Ok(kept)) => kept.err(),
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some("the endpoint is too slow".to_owned()),
        };
        if let Some(why) = failure
            && self.moved.is_none()
            && self.payment.ballot_state() == BallotState::Confirmed
            && self.has_logs(viewer)
        {
            let why = format!("it was not checked that the token has logged the transfer: {why}");
            self.payment.warnings.push(Finding::LogsUnread.warning(why));
        }
        self.payment.movements = movements;
        self.payment.calls = calls;
        self.payment.description = description;
    }

    /// The signed movements of money. A `transferFrom` can also name the number of an NFT, so it
    /// counts only if the address book or a log shows that its token has amounts.
    pub(super) fn signed(&self, viewer: &Viewer<'_>, logged: &[Transfer]) -> Vec<Movement> {
        let is_money = |token: &Token| {
            token.as_ref().is_none_or(|it| viewer.book.has_token(it))
                || logged.iter().any(|it| it.token == *token)
        };
        let all = self.action(viewer).map(|it| viewer.rules.movements(&it));
        let mut all = all.unwrap_or_default();
        all.retain(|it| it.is_plain || is_money(&it.transfer.token));
        all
    }

    /// Replaces the movements that the payment shows.
    pub(super) fn show(&mut self, viewer: &Viewer<'_>, all: &[Movement]) {
        let write = |Movement { call, transfer, .. }: &Movement| wire::Movement {
            call: call.unwrap_or(0),
            payee_name: name_of(viewer, &transfer.payee),
            ..viewer.book.movement(transfer)
        };
        self.payment.movements = all.iter().map(write).collect();
    }

    /// The payment's movements in their order, with exact units.
    pub(super) fn transfers(&self, viewer: &Viewer<'_>) -> Vec<Transfer> {
        let signed = || self.signed(viewer, &[]);
        let all = self.moved.clone().unwrap_or_else(signed);
        all.into_iter().map(|it| it.transfer).collect()
    }
}
