//! Finds what a confirmed payment has moved. The export and the statement both list exactly this.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_chain::ChainError;
use quorate_chain::history::Kept;
use quorate_invoice::Finding;
use quorate_node_payments::payments::facts::Viewer;
use quorate_protocol::Value;
use quorate_protocol::payment::{Action, Address, Asset, Movement, Token, Transfer};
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
        let value = Value::try_from(self.payment.value.as_ref()?).ok()?;
        viewer
            .rules
            .payment_with(&value, self.payment.attachment.as_ref())
    }

    /// Whether it has a call that is not a plain payment, and so can move any token to anybody.
    pub(super) fn calls_contracts(&self) -> bool {
        self.payment.calls.iter().any(|it| it.amount.is_empty())
    }

    /// Whether the chain's logs can differ from its bytes.
    pub(super) fn has_logs(&self, viewer: &Viewer<'_>) -> bool {
        let pays_tokens = self.payment.movements.iter().any(|it| !it.token.is_empty());
        viewer.rules.settlement().batches().is_some() && (pays_tokens || self.calls_contracts())
    }

    /// Adds the details, and replaces the payment's movements with those that the chain has logged.
    pub(super) async fn add_movements(
        &mut self,
        viewer: &Viewer<'_>,
    ) -> Result<Kept<()>, ChainError> {
        let details = self.add_details(viewer).await?;
        let is_due = self.payment.ballot_state() == BallotState::Confirmed
            && !self.payment.transaction_hash.is_empty()
            && self.has_logs(viewer);
        let action = is_due.then(|| self.action(viewer)).flatten();
        let (Some(action), Ok(hash)) = (action, <[u8; 32]>::try_from(&*self.observed)) else {
            return Ok(details);
        };
        let signed = viewer.rules.movements(&action);
        let transfers = Vec::from_iter(signed.iter().map(|it| it.transfer.clone()));
        let mut tokens = Vec::from_iter(viewer.book.assets().map(|it| it.token));
        tokens.extend(transfers.iter().map(|it| it.token.clone()));
        tokens.extend(action.parts().iter().filter_map(|it| match &it.asset {
            Some(Asset::Money(token)) => Some(token.clone()),
            _ => None,
        }));
        tokens.sort_unstable();
        tokens.dedup();
        let (chain, block) = (&viewer.node.chain, self.payment.block_number);
        let (mut logged, is_sure) = match chain
            .books()?
            .sent(&hash, block, &tokens, &transfers)
            .await?
        {
            Ok(logged) => logged,
            Err(why) => return Ok(Err(format!("no endpoint shows what it has moved ({why})"))),
        };
        // Whoever approves a plain payment approves no movement of another token.
        logged.retain(|it| {
            self.calls_contracts() || transfers.iter().any(|own| own.token == it.token)
        });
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
        Ok(details)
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
