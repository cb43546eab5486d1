//! Decides which attempt a node proposes, which it signs, and which it sends.

use std::collections::BTreeMap;

use quorate_protocol::attempt::{AttemptId, Cause, Item, Plan, Slot, Task, Work};
use quorate_protocol::sends::{Sends, Sent};
use quorate_protocol::small_fee::{SmallFees, WaitingSince};

use crate::account::Account;
use crate::bid::{Bid, Obstacle, Rival, SmallFee, Terms, per_vbyte};
use crate::shape::{Candidate, NextTransaction};
use crate::transaction::{MAX_NONCES, payment_of, txid_of};
use crate::view::{Anchor, Coin, Trail, View};

/// If no attempt is completed in this time, a node accepts other shapes than it would choose. Trustees
/// with different ceilings would otherwise refuse each other's attempts for ever.
const LENIENT_MS: u64 = 120_000;

/// The same while any block could make a payment that was given up.
const URGENT_MS: u64 = 20_000;

/// Makes plans.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    sends: Sends,
    waiting: WaitingSince,
    proposing: Option<Proposing>,
}

/// The slot for which this node proposes.
#[derive(Clone, Copy, Debug)]
struct Proposing {
    slot: Slot,
    /// For how long the slot's first item had waited when this node began to propose.
    since_ms: u64,
}

/// What a plan is made from.
#[derive(Clone, Copy)]
struct Situation<'a> {
    work: &'a Work,
    view: &'a View,
    terms: Terms,
}

/// The items that can share a transaction.
struct SharedItems<'a> {
    items: Vec<&'a Item>,
    /// See [`NextTransaction::signed`].
    signed: usize,
}

/// A ready item, and what decides whether it can share a transaction.
struct ReadyItem<'a> {
    nonce: u64,
    item: &'a Item,
    cancels: bool,
    /// A complete rival pays this nonce, so anybody who has the signatures can make the payment.
    is_signed: bool,
}

/// The items from the nonce `first` on that can share a transaction.
fn sharing<'a>(work: &'a Work, first: u64, rivals: &[Rival<'_>]) -> SharedItems<'a> {
    // An anchor stands for one nonce, so a transaction cannot skip an item that is not ready.
    let mut all = Vec::from_iter((first..first + MAX_NONCES).map_while(|nonce| {
        let item = work.items.get(&nonce).filter(|item| item.is_ready)?;
        Some(ReadyItem {
            nonce,
            item,
            cancels: item.task == Task::Cancel,
            is_signed: rivals
                .iter()
                .any(|rival| rival.attempt.is_complete() && rival.attempt.pays(nonce)),
        })
    }));
    // A handover sends the change to the next account, and has a transaction of its own.
    if let Some(at) = all
        .iter()
        .position(|ready| ready.item.task == Task::HandOver)
    {
        all.truncate(at.max(1));
    }
    let leading_cancellations = all.iter().take_while(|ready| ready.cancels).count();
    let count = match &work.pause {
        // The engine explains the pause when it refuses the draft, so that has at least one item.
        Some(allowed) => all
            .iter()
            .take_while(|ready| {
                ready.cancels
                    || work.let_through.contains(&ready.nonce)
                    || (allowed.contains(&ready.nonce) && ready.is_signed)
            })
            .count()
            .max(1),
        None if leading_cancellations == 0 => all.len(),
        // Leading cancellations take along only what another cancellation waits for, so that paused
        // trustees can sign them.
        None => all
            .iter()
            .rposition(|ready| ready.cancels && ready.is_signed)
            .map_or(0, |at| at + 1)
            .max(leading_cancellations),
    };
    SharedItems {
        items: all.iter().take(count).map(|ready| ready.item).collect(),
        signed: all
            .iter()
            .take_while(|ready| ready.cancels || ready.is_signed)
            .count(),
    }
}

/// Whether a rival has a cancellation that could go now, but is not sent because of a later payment that
/// the pause holds up. That cancellation needs a transaction without the payment.
fn strands_cancellation(work: &Work, rival: &Rival<'_>) -> bool {
    let attempt = rival.attempt;
    let mut free = attempt
        .draft
        .nonces
        .clone()
        .take_while(|nonce| !work.holds(*nonce));
    !rival.is_outdated && work.withholds(attempt) && free.any(|nonce| !attempt.pays(nonce))
}

impl Planner {
    /// Records the answer to a send, and the height of the latest block.
    pub fn sent(&mut self, id: AttemptId, answer: Sent, at: u64) {
        self.sends.note(id, answer, at);
    }

    /// What to do next. The view must be of the endpoint's latest block.
    pub fn plan(&mut self, work: &Work, view: &View, terms: Terms) -> Plan {
        let mut plan = Plan {
            height: view.height,
            ceilings: terms.ceilings,
            ..Plan::default()
        };
        let needed = work.rules.chain().confirmations;
        let mut open = BTreeMap::<Slot, Vec<Rival<'_>>>::new();
        for attempt in work.attempts.iter().map(AsRef::as_ref) {
            let nonces = attempt.draft.nonces.clone();
            // The range includes its end, because a merge covers no nonce but serves the next one.
            if work.items.range(nonces.start..=nonces.end).next().is_none() {
                continue;
            }
            if let Some(mined) = view.mined(attempt) {
                let txid = txid_of(attempt.built.id);
                let depth = view.depth(mined.height);
                let detail = format!("transaction {txid} has {depth} of {needed} confirmations");
                plan.wait(nonces, Cause::Finality, detail);
            } else if view.has_inputs(attempt) {
                open.entry(attempt.slot())
                    .or_default()
                    .extend(Rival::of(attempt, work));
            }
        }
        self.sends.retain(|id| {
            open.values()
                .flatten()
                .any(|rival| rival.attempt.built.id == *id)
        });
        self.sends.follow_pause(work);
        self.waiting.follow(work, view.height);
        let small_fees = SmallFees::new(work, terms.ceilings);
        let trail = view.trail(work, &work.rules);
        if let Some(trail) = trail {
            let is_final = |coin: &Coin| view.depth(coin.mined.height) >= needed.into();
            // Decisions wait for the root, so it counts only once it is final or an attempt has spent it.
            let exists = trail.last.is_some()
                || (trail.anchor != Anchor::Missing
                    && view.coins.get(&trail.coin).is_some_and(is_final));
            plan.start = exists.then(|| work.rules.chain().start.clone());
            open.entry(trail.slot()).or_default();
        }
        // After a deep reorganisation, there can be slots of earlier epochs.
        for (slot, mut rivals) in open {
            rivals.sort_by_key(|rival| rival.fee);
            let mut relevant = rivals.clone();
            relevant.retain(|rival| !strands_cancellation(work, rival));
            let (first_nonce, _) = slot;
            let task = work
                .items
                .get(&first_nonce)
                .map_or(Task::Pay, |item| item.task);
            let small = SmallFee {
                limit: small_fees.limit(slot, task),
                is_due: self.waiting.blocks(slot, view.height) > 0,
            };
            let bid = Bid::among(&relevant, &self.sends, terms, small);
            let earlier_waits = plan.waits.len();
            if let Some(trail) = trail
                && trail.slot() == slot
            {
                let situation = Situation { work, view, terms };
                self.continue_trail(situation, trail, &rivals, &bid, &mut plan);
            }
            let Some(sent) = bid.sent else {
                continue;
            };
            let Some(Obstacle { cause, mut detail }) = bid.wait(&self.sends) else {
                continue;
            };
            let id = sent.attempt.built.id;
            let nonces = &sent.attempt.draft.nonces;
            plan.send.push(id);
            if nonces.is_empty() {
                detail = format!("the account first merges deposits, and {detail}");
            }
            // A higher fee cannot help after such a failure, so nothing may advise one.
            if matches!(self.sends.last(&id), Some(Sent::Failed(_))) {
                plan.waits.truncate(earlier_waits);
            }
            for wait in &mut plan.waits[earlier_waits..] {
                wait.detail = format!("{detail}; {}", wait.detail);
            }
            // Payments go in order, so a merge or a fault also explains why all later nonces wait.
            let end = if cause == Cause::Block && !nonces.is_empty() {
                nonces.end
            } else {
                u64::MAX
            };
            plan.wait(nonces.start..end, cause, detail);
        }
        plan.wait(
            0..u64::MAX,
            Cause::Turn,
            "it waits for the account's next transaction".into(),
        );
        plan
    }

    /// Adds what to propose and sign on the current anchor.
    fn continue_trail(
        &mut self,
        situation: Situation<'_>,
        trail: Trail,
        rivals: &[Rival<'_>],
        bid: &Bid<'_>,
        plan: &mut Plan,
    ) {
        let Situation { work, view, terms } = situation;
        let slot = trail.slot();
        let all = trail.nonce..u64::MAX;
        // The time towards leniency starts again unless this plan proposes for the same slot.
        let proposing = self
            .proposing
            .take()
            .filter(|proposing| proposing.slot == slot);
        if let Some(detail) = trail.trouble() {
            plan.wait(all, Cause::Account, detail);
            return;
        }
        let Some(account) = Account::of(&work.rules) else {
            return;
        };
        let Some(anchor) = view.coins.get(&trail.coin) else {
            return;
        };
        let confirmations = u64::from(work.rules.chain().confirmations);
        // Only the trustees can replace an anchor of their own, but the root is anybody's deposit.
        let depth = if trail.last.is_some() {
            1
        } else {
            confirmations
        };
        if !view.is_spendable(anchor, depth) || anchor.script != account.address.script_pubkey() {
            let detail = format!("the coin {} cannot be spent yet", trail.coin);
            plan.wait(all, Cause::Account, detail);
            return;
        }
        let mut unsigned = Vec::from_iter(
            rivals
                .iter()
                .filter(|rival| !rival.attempt.is_complete() && !rival.is_outdated),
        );
        // A node that never sends has no evidence, so it signs a replacement like a first attempt.
        if bid.is_settled && work.submits {
            unsigned.retain(|rival| rival.fee <= bid.without_evidence(rival.size));
            if unsigned.is_empty() {
                return;
            }
        }
        let SharedItems { items, signed } = sharing(work, trail.nonce, rivals);
        let Some(&first) = items.first() else {
            return;
        };
        // Payments that miss this transaction wait for another block, so the first waits for company.
        // A cancellation, a handover and a replacement do not wait.
        let is_gathering = first.waited_ms < terms.gather_ms
            && (items.len() as u64) < MAX_NONCES
            && items.iter().all(|item| item.task == Task::Pay)
            && !rivals.iter().any(|rival| rival.attempt.is_complete());
        // The new transaction excludes this slot's rivals, so their fees leave its budget untouched.
        let spent = work.daily_fees.total_without(|other| other == slot);
        let next = NextTransaction {
            view,
            account,
            confirmations,
            nonce: trail.nonce,
            anchor: trail.coin,
            anchor_satoshis: anchor.satoshis,
            items: items
                .into_iter()
                .map(|item| Candidate {
                    item,
                    output: payment_of(item),
                })
                .collect(),
            terms,
            signed,
            is_paused: work.pause.is_some(),
            left_today: terms.ceilings.max_daily_fees.saturating_sub(spent),
            bid,
        };
        let since_ms = proposing.map_or(first.waited_ms, |proposing| proposing.since_ms);
        let patience_ms = if bid.cancels() { URGENT_MS } else { LENIENT_MS };
        let is_lenient = first.waited_ms >= since_ms + patience_ms;
        let mut status = "no trustee has proposed an acceptable transaction yet".to_owned();
        let has_proposal = !unsigned.is_empty();
        // The status describes the last rival, which is the nearest to completion.
        unsigned.sort_by_key(|rival| rival.attempt.signatures.len());
        for rival in unsigned {
            let id = rival.attempt.built.id;
            status = format!(
                "transaction {} {}. It offers {}, and this node's rate is {}",
                txid_of(id),
                rival.attempt.signing_progress(),
                per_vbyte(rival.rate()),
                per_vbyte(bid.rate)
            );
            match next.check(rival, is_lenient) {
                Ok(()) => plan.sign.push(id),
                Err(why) => status += &format!(", but this node does not sign it, because {why}"),
            }
        }
        match next.draft() {
            _ if bid.is_settled => {}
            Err(Obstacle { cause, mut detail }) => {
                // If its own rate is too dear for its ceilings or for the account, the node comes to
                // accept a lower one.
                if has_proposal && matches!(cause, Cause::Fee | Cause::Funds) {
                    let is_held = work.holds(trail.nonce);
                    self.proposing = (!is_held).then_some(Proposing { slot, since_ms });
                    detail = format!("{status}; at this node's rate, {detail}");
                }
                plan.wait(all, cause, detail);
            }
            Ok(_) if is_gathering && rivals.is_empty() => {}
            Ok(draft) if is_gathering => plan.wait(
                draft.nonces,
                Cause::Turn,
                format!("this node is still gathering payments; {status}"),
            ),
            Ok(draft) => {
                plan.wait(
                    trail.nonce..draft.nonces.end.max(trail.nonce + 1),
                    Cause::Signatures,
                    status,
                );
                plan.propose.push(draft);
                // A wait for this trustee's own pause shows no disagreement, so it earns no leniency.
                let is_held = work.holds(trail.nonce);
                self.proposing = (!is_held).then_some(Proposing { slot, since_ms });
            }
        }
    }
}

impl Trail {
    /// The slot of the attempts that spend this anchor.
    fn slot(&self) -> Slot {
        (self.nonce, self.last)
    }

    /// Why no attempt can continue from this anchor, with the remedy.
    pub fn trouble(&self) -> Option<String> {
        let what = match self.anchor {
            Anchor::Open => return None,
            Anchor::Taken { by, .. } => format!(
                "the unknown transaction {by} has spent the anchor {}: check whom it has paid",
                self.coin
            ),
            Anchor::Missing => format!(
                "the endpoint does not show the root {} as a coin of the account: check the coin in a block explorer",
                self.coin
            ),
        };
        Some(format!(
            "{what}, and follow \"When the anchor is lost\" in docs/chains/bitcoin.md"
        ))
    }
}
