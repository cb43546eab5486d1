//! Finds what a confirmed payment has moved. The export and the statement both list exactly this.

use std::collections::BTreeMap;

use quorate_chain::ChainError;
use quorate_chain::history::Kept;
use quorate_protocol::Value;
use quorate_protocol::payment::{Action, Address, Asset, Movement, Token, Transfer};
use quorate_protocol::wire::{self, BallotState};

use super::history::Found;
use crate::payments::facts::Viewer;

/// Corrects the signed movements with the logged ones.
///
/// Ether has no logs, and some tokens log less than they take. A signed amount therefore shrinks
/// only as far as the logs show that the rest went elsewhere, as a token's transfer fee does.
pub(super) fn merge(mut signed: Vec<Movement>, mut logged: Vec<Transfer>) -> Vec<Movement> {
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
    let mut elsewhere = BTreeMap::<Token, u128>::new();
    for it in &logged {
        let sum = elsewhere.entry(it.token.clone()).or_default();
        *sum = sum.saturating_add(it.units);
    }
    for (Movement { transfer: own, .. }, shown) in signed.iter_mut().zip(shown) {
        let sum = elsewhere.entry(own.token.clone()).or_default();
        let diverted = (own.units - shown.unwrap_or(0)).min(*sum);
        (own.units, *sum) = (own.units - diverted, *sum - diverted);
    }
    signed.extend(logged.into_iter().map(|transfer| Movement {
        call: None,
        transfer,
        is_plain: false,
    }));
    signed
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
        let (chain, block) = (viewer.node.payments.chain(), self.payment.block_number);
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
        let (mut moved, mut doubted) = (merge(signed.clone(), logged), Vec::new());
        if !is_sure {
            let signed = merge(signed, Vec::new());
            (doubted, moved) = (moved.split_off(signed.len()), signed);
        }
        self.show(viewer, &[&moved[..], &doubted].concat());
        // These keep their rows, so that a filter finds them, but they must not enter any sum.
        for it in &mut self.payment.movements[moved.len()..] {
            let (amount, asset, payee) = (std::mem::take(&mut it.amount), &it.asset, &it.payee);
            self.payment.description += &format!(
                ". NOT COUNTED: {amount} {asset} went to {payee}, either through this payment or \
                 through the unknown contract that delivered it"
            );
        }
        self.moved = Some(moved);
        Ok(details)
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
