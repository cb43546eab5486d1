//! Decides which attempts a node proposes, which it signs, and which it sends.
//!
//! The payment marker lets only one attempt succeed, so no decision here depends on whether an
//! earlier attempt has landed or still can. The waits only save fees and signatures.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_protocol::NodeId;
use quorate_protocol::attempt::{
    Attempt, AttemptId, Cause, Ceilings, Draft, Item, Plan, Task, Work,
};
use quorate_protocol::wire::{SolanaAttempt, SolanaToken};

use crate::address::Pubkey;
use crate::payments::sol;
use crate::settlement::{PAYMENT_UNITS, SIGNATURE_FEE, units_of};
use crate::stored::Marker;

/// How long an attempt gets for its signatures, and then to land.
const SIGNING_MS: u64 = 10_000;
const LANDING_MS: u64 = 30_000;

/// No blockhash lasts longer.
const EXPIRY_MS: u64 = 120_000;

/// A member's wait before its next attempt doubles from the first of these up to the second.
const AGAIN_MS: (u64, u64) = (4_000, 3_600_000);

/// How often a complete attempt is sent.
const RESEND_MS: u64 = 2_000;

/// For how long a member that has not signed is named last.
const SILENT_MS: u64 = 600_000;

/// What a task needs, according to this node's endpoint. Its simulation has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prospect {
    /// The tokens that it moves now.
    pub tokens: Vec<SolanaToken>,
    /// The rent for the accounts that it creates.
    pub rent: u64,
}

/// What a node has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// Why the multisig or the marker mint cannot be used.
    pub trouble: Option<String>,
    /// A recent blockhash.
    pub blockhash: Pubkey,
    /// The usual priority fee, in lamports for a million compute units.
    pub price: u64,
    /// This node's wallet, and the lamports that it can spend.
    pub wallet: Option<(Pubkey, u64)>,
    /// Whether that wallet has enough to simulate a payment.
    pub is_funded: bool,
    /// The markers of waiting nonces that are set, even if that is not final yet.
    pub landed: BTreeMap<u64, Marker>,
    /// What each nonce needs, or why it cannot be done. The key also says whether it is cancelled.
    pub prospects: BTreeMap<(u64, bool), Result<Prospect, (Cause, String)>>,
}

/// Makes plans. Its times are on any monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// When each attempt was first seen.
    seen: BTreeMap<AttemptId, u64>,
    /// When each member last left an attempt of this node unsigned.
    silent: BTreeMap<NodeId, u64>,
    /// The amounts that a handover must move at least. Deposits can raise them at any time.
    floor: Option<(u64, Vec<SolanaToken>)>,
}

fn priority_at(price: u64, units: u32) -> u64 {
    price.saturating_mul(units.into()).div_ceil(1_000_000)
}

/// The fee of a payment without its rent, at a price and with t signers.
pub fn fee_at(price: u64, threshold: usize) -> u64 {
    priority_at(price, PAYMENT_UNITS) + SIGNATURE_FEE * (threshold as u64 + 1)
}

fn parameters(attempt: &Attempt) -> SolanaAttempt {
    SolanaAttempt::decode(&*attempt.draft.parameters).unwrap_or_default()
}

/// Whether every token of `less` is in `more`, with the same facts and at least its amount.
fn covers(more: &[SolanaToken], less: &[SolanaToken]) -> bool {
    less.iter().all(|it| {
        more.iter().any(|other| {
            other.amount >= it.amount
                && SolanaToken {
                    amount: it.amount,
                    ..other.clone()
                } == *it
        })
    })
}

impl Planner {
    /// What the member `own` does next.
    pub fn plan(
        &mut self,
        work: &Work,
        view: &View,
        (own, ceilings): (&NodeId, Ceilings),
        now_ms: u64,
    ) -> Plan {
        let mut plan = Plan {
            height: now_ms / RESEND_MS,
            ceilings,
            ..Plan::default()
        };
        let seen = |it: &std::sync::Arc<Attempt>| {
            (
                it.built.id,
                self.seen.get(&it.built.id).copied().unwrap_or(now_ms),
            )
        };
        self.seen = work.attempts.iter().map(seen).collect();
        self.silent.retain(|_, at| now_ms < *at + SILENT_MS);
        if let Some(why) = &view.trouble {
            plan.wait(0..u64::MAX, Cause::Account, why.clone());
            return plan;
        }
        plan.start = Some(work.rules.chain().start.clone());
        let (rivals, mut spare) = (work.rivals(), view.wallet.map_or(0, |it| it.1));
        for (&nonce, item) in work.items.iter().filter(|(_, it)| it.is_ready) {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            let next = Next {
                work,
                view,
                own,
                ceilings,
                nonce,
                item,
                rivals,
                now_ms,
            };
            let wait = match view.landed.get(&nonce) {
                Some(Marker::Cancelled) if item.task != Task::Cancel => Some((
                    Cause::Failure,
                    "its payment marker was frozen without a payment, so it can never be paid: give it up".into(),
                )),
                Some(_) => Some((Cause::Finality, "its transaction is in a block that is not final yet".into())),
                None => self.advance(&next, &mut plan, &mut spare),
            };
            if let Some((cause, detail)) = wait {
                plan.wait(nonce..nonce + 1, cause, detail);
            }
        }
        plan.wait(
            0..u64::MAX,
            Cause::Turn,
            "it waits for its simulation".into(),
        );
        plan
    }

    fn age(&self, attempt: &Attempt, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.seen.get(&attempt.built.id).copied().unwrap_or(now_ms))
    }

    /// Adds what to do for one nonce, and returns what it waits for.
    fn advance(
        &mut self,
        next: &Next<'_>,
        plan: &mut Plan,
        spare: &mut u64,
    ) -> Option<(Cause, String)> {
        let Next {
            view,
            own,
            nonce,
            item,
            rivals,
            now_ms,
            ..
        } = *next;
        let mut status = (
            Cause::Signatures,
            "no trustee with a funded gas wallet has proposed a transaction yet: check the gas wallets with `quorate chain check`".to_owned(),
        );
        let prospect = view.prospects.get(&(nonce, item.task == Task::Cancel));
        let current = prospect.and_then(|it| it.as_ref().ok());
        if let Some(it) = current.filter(|_| {
            item.task == Task::HandOver && self.floor.as_ref().is_none_or(|it| it.0 != nonce)
        }) {
            self.floor = Some((nonce, it.tokens.clone()));
        }
        let (mut proposers, mut is_held_off) = (BTreeSet::new(), false);
        for rival in rivals {
            let (it, age) = (parameters(rival), self.age(rival, now_ms));
            let unsigned = it.signers.iter().filter_map(|it| NodeId::new(it).ok());
            let unsigned = Vec::from_iter(unsigned.filter(|it| !rival.signatures.contains_key(it)));
            let is_outbid =
                it.priority_fee.saturating_mul(2) < priority_at(view.price, units_of(item.task));
            let is_live = if rival.is_complete() {
                age < LANDING_MS && !is_outbid
            } else {
                age < SIGNING_MS
            };
            // Each member holds the others off only once, because a liar may never send.
            is_held_off |= (proposers.insert(&rival.by) || rival.by == *own) && is_live;
            if age >= EXPIRY_MS {
                continue;
            }
            if rival.is_complete() {
                let is_own =
                    rival.by == *own && view.wallet.is_some_and(|wallet| it.payer == wallet.0.0);
                plan.send.extend(is_own.then_some(rival.built.id));
                status = (
                    Cause::Block,
                    format!("the transaction that {} sends waits for a block", rival.by),
                );
                continue;
            }
            if rival.by == *own && !is_live {
                let since = now_ms - age + SIGNING_MS;
                self.silent
                    .extend(unsigned.iter().map(|it| (it.clone(), since)));
            }
            let floor = self
                .floor
                .as_ref()
                .filter(|it| it.0 == nonce)
                .map(|it| &it.1);
            let is_right = current.is_some_and(|now| {
                covers(&now.tokens, &it.tokens) && covers(&it.tokens, floor.unwrap_or(&now.tokens))
            });
            plan.sign.extend(
                (is_right && age < LANDING_MS && unsigned.contains(own)).then_some(rival.built.id),
            );
            let names = Vec::from_iter(unsigned.iter().map(NodeId::as_str)).join(", ");
            status = (
                Cause::Signatures,
                format!("its transaction lacks the signatures of {names}"),
            );
        }
        let prospect = match prospect {
            Some(Ok(prospect)) => prospect,
            Some(Err(wait)) => return Some(wait.clone()),
            None => return (!rivals.is_empty() || !view.is_funded).then_some(status),
        };
        let own_ages = Vec::from_iter(
            rivals
                .iter()
                .filter(|it| it.by == *own)
                .map(|it| self.age(it, now_ms)),
        );
        let rests = own_ages
            .last()
            .is_some_and(|age| *age < AGAIN_MS.1.min(AGAIN_MS.0 << (own_ages.len() - 1).min(16)));
        if let Some((wallet, _)) = view.wallet.filter(|_| !is_held_off && !rests) {
            let (draft, fee) = next.draft(wallet, prospect, self.signers(next.work, own));
            match spare.checked_sub(fee) {
                Some(rest) => {
                    *spare = rest;
                    plan.propose.push(draft);
                }
                None if rivals.is_empty() => {
                    status.1 = format!(
                        "this node's gas wallet {wallet} cannot pay {} for its fee and its rent: send it SOL",
                        sol(fee)
                    );
                }
                None => {}
            }
        }
        Some(status)
    }

    /// The t members that are most likely to sign.
    fn signers(&self, work: &Work, own: &NodeId) -> Vec<String> {
        let mut all = Vec::from_iter(work.rules.members().map(|it| &it.node_id));
        all.sort_by_key(|it| (work.absent.contains(it), self.silent.get(*it), *it != own));
        all.truncate(work.rules.threshold());
        all.sort();
        all.into_iter().map(NodeId::to_string).collect()
    }
}

/// One waiting nonce.
#[derive(Clone, Copy)]
struct Next<'a> {
    work: &'a Work,
    view: &'a View,
    own: &'a NodeId,
    ceilings: Ceilings,
    nonce: u64,
    item: &'a Item,
    rivals: &'a [&'a Attempt],
    now_ms: u64,
}

impl Next<'_> {
    /// A proposal, and what it costs. The usual priority fee doubles for each attempt that has not
    /// landed, as far as the ceiling allows.
    fn draft(&self, payer: Pubkey, prospect: &Prospect, signers: Vec<String>) -> (Draft, u64) {
        let fixed = SIGNATURE_FEE * (signers.len() as u64 + 1) + prospect.rent;
        let usual = priority_at(self.view.price, units_of(self.item.task));
        let missed = self
            .rivals
            .iter()
            .filter(|it| it.is_complete())
            .count()
            .min(16);
        let raised = usual
            .saturating_mul(1 << missed)
            .min(self.ceilings.max_fee.saturating_sub(fixed));
        let parameters = SolanaAttempt {
            payer: payer.0.into(),
            signers,
            blockhash: self.view.blockhash.0.into(),
            priority_fee: raised.max(usual),
            rent: prospect.rent,
            cancels: self.item.task == Task::Cancel,
            tokens: prospect.tokens.clone(),
        };
        let draft = Draft {
            nonces: self.nonce..self.nonce + 1,
            parameters: parameters.encode_to_vec(),
        };
        (draft, fixed.saturating_add(parameters.priority_fee))
    }
}
