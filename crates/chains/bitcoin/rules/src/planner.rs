//! Decides which attempt a node proposes, which it signs, and which it sends.

use std::collections::BTreeMap;

use quorate_protocol::attempt::{AttemptId, Cause, Item, Plan, Slot, Task, Work};
use quorate_protocol::sends::{Sends, Sent};

use crate::account::Account;
use crate::bid::{Bid, Rival, Terms};
use crate::shape::Next;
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
    /// The slot for which this node proposes, and for how long its first item had waited when that began.
    proposing: Option<(Slot, u64)>,
}

/// The items from a nonce on that can share a transaction, and [`Next::signed`].
fn sharing<'a>(work: &'a Work, first: u64, rivals: &[Rival<'_>]) -> (Vec<&'a Item>, usize) {
    let all = (first..first + MAX_NONCES).map_while(|nonce| work.items.get_key_value(&nonce));
    let mut all = Vec::from_iter(all.take_while(|it| it.1.is_ready));
    if let Some(at) = all.iter().position(|it| it.1.task == Task::HandOver) {
        all.truncate(at.max(1));
    }
    let is_signed = |nonce: &u64| {
        rivals
            .iter()
            .any(|it| it.attempt.is_complete() && it.attempt.pays(*nonce))
    };
    let cancels = |it: &(&u64, &Item)| it.1.task == Task::Cancel;
    let count = match (&work.pause, all.iter().take_while(|it| cancels(it)).count()) {
        // The engine explains the pause when it refuses the draft, so that has at least one item.
        (Some(allowed), _) => all
            .iter()
            .take_while(|it| cancels(it) || allowed.contains(it.0) && is_signed(it.0))
            .count()
            .max(1),
        (None, 0) => all.len(),
        // Leading cancellations take along only what another cancellation waits for, so that paused
        // trustees can sign them.
        (None, leading) => all
            .iter()
            .rposition(|it| cancels(it) && is_signed(it.0))
            .map_or(0, |at| at + 1)
            .max(leading),
    };
    let signed = all
        .iter()
        .take_while(|it| cancels(it) || is_signed(it.0))
        .count();
    (all.into_iter().take(count).map(|it| it.1).collect(), signed)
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
            if work.items.range(nonces.start..=nonces.end).next().is_none() {
                continue;
            }
            if let Some(mined) = view.mined(attempt) {
                let (txid, depth) = (txid_of(attempt.built.id), view.depth(mined.height));
                let detail = format!("transaction {txid} has {depth} of {needed} confirmations");
                plan.wait(nonces, Cause::Finality, detail);
            } else if view.has_inputs(attempt) {
                open.entry(attempt.slot())
                    .or_default()
                    .extend(Rival::of(attempt, work));
            }
        }
        self.sends
            .retain(|id| open.values().flatten().any(|it| it.attempt.built.id == *id));
        let trail = view.trail(work, &work.rules);
        if let Some(trail) = trail {
            let is_final = |coin: &Coin| view.depth(coin.mined.height) >= needed.into();
            let exists = trail.last.is_some()
                || trail.anchor != Anchor::Missing
                    && view.coins.get(&trail.coin).is_some_and(is_final);
            plan.start = exists.then(|| work.rules.chain().start.clone());
            open.entry((trail.nonce, trail.last)).or_default();
        }
        // After a deep reorganisation, there can be slots of earlier epochs.
        for (slot, mut rivals) in open {
            rivals.sort_by_key(|it| it.fee);
            let (bid, at) = (Bid::among(&rivals, &self.sends, terms), plan.waits.len());
            if let Some(trail) = trail.filter(|it| (it.nonce, it.last) == slot) {
                self.continue_trail((work, view, terms), trail, (&rivals, &bid), &mut plan);
            }
            let Some((sent, (cause, mut detail))) = bid.sent.zip(bid.wait(&self.sends)) else {
                continue;
            };
            let (id, nonces) = (sent.attempt.built.id, &sent.attempt.draft.nonces);
            plan.send.push(id);
            if nonces.is_empty() {
                detail = format!("the account first merges deposits, and {detail}");
            }
            // A higher fee cannot help after such a failure, so nothing may advise one.
            if matches!(self.sends.last(&id), Some(Sent::Failed(_))) {
                plan.waits.truncate(at);
            }
            for wait in &mut plan.waits[at..] {
                wait.detail = format!("{detail}; {}", wait.detail);
            }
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
        (work, view, terms): (&Work, &View, Terms),
        trail: Trail,
        (rivals, bid): (&[Rival<'_>], &Bid<'_>),
        plan: &mut Plan,
    ) -> Option<()> {
        let (slot, all) = ((trail.nonce, trail.last), trail.nonce..u64::MAX);
        let proposing = self.proposing.take().filter(|it| it.0 == slot);
        if let Some(detail) = trail.trouble() {
            plan.wait(all, Cause::Account, detail);
            return None;
        }
        let (account, anchor) = (Account::of(&work.rules)?, view.coins.get(&trail.coin)?);
        let confirmations = u64::from(work.rules.chain().confirmations);
        // Only the trustees can replace an anchor of their own, but the root is anybody's deposit.
        let depth = trail.last.map_or(confirmations, |_| 1);
        if !view.is_spendable(anchor, depth) || anchor.script != account.address.script_pubkey() {
            let detail = format!("the coin {} cannot be spent yet", trail.coin);
            plan.wait(all, Cause::Account, detail);
            return None;
        }
        // A node that never sends has no evidence, so it signs a replacement like a first attempt.
        if bid.is_settled && work.submits {
            return None;
        }
        let (items, signed) = sharing(work, trail.nonce, rivals);
        let first = *items.first()?;
        let is_gathering = first.waited_ms < terms.gather_ms
            && (items.len() as u64) < MAX_NONCES
            && items.iter().all(|it| it.task == Task::Pay)
            && !rivals.iter().any(|it| it.attempt.is_complete());
        let earlier = work
            .daily_fees
            .iter()
            .filter(|it| *it.0 != slot)
            .map(|it| *it.1);
        let next = Next {
            view,
            account,
            confirmations,
            nonce: trail.nonce,
            anchor: (trail.coin, anchor.satoshis),
            items: items.into_iter().map(|it| (it, payment_of(it))).collect(),
            terms,
            signed,
            is_paused: work.pause.is_some(),
            left_today: earlier.fold(terms.ceilings.max_daily_fees, u64::saturating_sub),
            bid,
        };
        let since = proposing.map_or(first.waited_ms, |it| it.1);
        let patience = if bid.cancels() { URGENT_MS } else { LENIENT_MS };
        let mut status = "no trustee has proposed an acceptable transaction yet".to_owned();
        let mut unsigned = Vec::from_iter(
            rivals
                .iter()
                .filter(|it| !it.attempt.is_complete() && !it.is_outdated),
        );
        unsigned.sort_by_key(|it| it.attempt.signatures.len());
        for rival in unsigned {
            let (id, count) = (rival.attempt.built.id, rival.attempt.signatures.len());
            status = format!(
                "transaction {} has {count} of {} signatures",
                txid_of(id),
                account.threshold
            );
            match next.check(rival, first.waited_ms >= since + patience) {
                Ok(()) => plan.sign.push(id),
                Err(why) => status += &format!(", and this node does not sign it, because {why}"),
            }
        }
        match next.draft() {
            _ if bid.is_settled => {}
            Err((cause, detail)) => plan.wait(all, cause, detail),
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
                let is_held = work
                    .pause
                    .as_ref()
                    .is_some_and(|it| first.task != Task::Cancel && !it.contains(&trail.nonce));
                self.proposing = (!is_held).then_some((slot, since));
            }
        }
        Some(())
    }
}

impl Trail {
    /// Why no attempt can continue from this anchor, with the remedy.
    pub fn trouble(&self) -> Option<String> {
        let what = match self.anchor {
            Anchor::Open => return None,
            Anchor::Taken(by, _) => format!(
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
