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
use quorate_protocol::sends::{Sends, Sent};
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

/// An attempt that an endpoint has held for this long without a result may be too cheap.
const MISSED_MS: u64 = 20_000;

/// A member's wait before its next attempt grows by three fifths, from the first of these up to the
/// second. Its quota of attempts then lasts until the wait is as long as the log demands anyway.
const AGAIN_MS: (u64, u64) = (4_000, 3_600_000);

/// While the endpoints take no transactions, the wait doubles from this. It matters only if their
/// answer to an expired transaction is not recognised as a rejection.
const OUTAGE_MS: u64 = 60_000;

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
    /// When each member last left an attempt of this node unsigned. The key also says whether that was a
    /// cancellation, because a paused member signs those and nothing else.
    silent: BTreeMap<(NodeId, bool), u64>,
    /// The amounts that a handover must move at least. Deposits can raise them at any time.
    floor: Option<(u64, Vec<SolanaToken>)>,
    sends: Sends,
    /// The attempts whose last send has failed because of the transaction, and not of the endpoint.
    rejected: BTreeSet<AttemptId>,
    refusal: Option<String>,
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

/// The named signers whose signatures are missing.
fn unsigned(attempt: &Attempt) -> Vec<NodeId> {
    let named = parameters(attempt)
        .signers
        .into_iter()
        .filter_map(|it| NodeId::new(&it).ok());
    named
        .filter(|it| !attempt.signatures.contains_key(it))
        .collect()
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
    /// Records whether an endpoint has taken an attempt. See also [`Self::rejected`].
    pub fn sent(&mut self, id: AttemptId, answer: Sent, at: u64) {
        self.rejected.remove(&id);
        self.sends.note(id, answer, at);
    }

    /// Records that an endpoint takes transactions, but that this one has expired or would fail.
    pub fn rejected(&mut self, id: AttemptId, why: String, at: u64) {
        self.rejected.insert(id);
        // Every transaction that misses its blocks ends like this, and it remains evidence.
        if self.sends.held_for(&id) < MISSED_MS {
            self.sends.note(id, Sent::Failed(why), at);
        }
    }

    /// Why the endpoints take no transactions, as of the last plan.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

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
        self.sends.retain(|it| self.seen.contains_key(it));
        self.rejected.retain(|it| self.seen.contains_key(it));
        self.refusal = None;
        self.silent.retain(|_, at| now_ms < *at + SILENT_MS);
        if let Some(why) = &view.trouble {
            plan.wait(0..u64::MAX, Cause::Account, why.clone());
            return plan;
        }
        plan.start = Some(work.rules.chain().start.clone());
        let (rivals, mut spare) = (work.rivals(), view.wallet.map_or(0, |it| it.1));
        let spent = work
            .daily_fees
            .values()
            .copied()
            .fold(0, u64::saturating_add);
        let mut ready = Vec::from_iter(work.items.iter().filter(|(_, it)| it.is_ready));
        // Payments must not use up the wallet before a cancellation.
        ready.sort_by_key(|(_, it)| it.task != Task::Cancel);
        for (&nonce, item) in ready {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            let next = Next {
                work,
                view,
                own,
                ceilings,
                spent,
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

    /// Whether a complete attempt has not reached an endpoint that takes transactions.
    fn is_unsent(&self, attempt: &Attempt) -> bool {
        let id = &attempt.built.id;
        attempt.is_complete()
            && self.sends.last(id) != Some(&Sent::Held)
            && !self.rejected.contains(id)
    }

    /// Whether an attempt can still be expected to get its signatures, or to land.
    fn is_live(&self, next: &Next<'_>, attempt: &Attempt) -> bool {
        let age = self.age(attempt, next.now_ms);
        match attempt.is_complete() {
            true => age < LANDING_MS && !next.is_outbid(parameters(attempt).priority_fee),
            false => age < SIGNING_MS,
        }
    }

    /// Adds what to do for one nonce, and returns what it waits for.
    fn advance(
        &mut self,
        next: &Next<'_>,
        plan: &mut Plan,
        spare: &mut u64,
    ) -> Option<(Cause, String)> {
        let Next {
            work,
            view,
            item,
            rivals,
            ..
        } = *next;
        let prospect = view.prospects.get(&(next.nonce, item.task == Task::Cancel));
        self.sign(next, prospect.and_then(|it| it.as_ref().ok()), plan);
        let sent = self.send(next, plan);
        let status = self.status(next, sent);
        let is_refused = status.0 == Cause::Unsent && sent.is_some_and(|it| self.is_unsent(it));
        if is_refused && self.refusal.is_none() {
            self.refusal = sent.map(|it| {
                self.sends
                    .wait(&it.built.id, "a transaction of this node")
                    .1
            });
        }
        let obstacle = match prospect {
            Some(Err(wait)) => Some(wait.clone()),
            _ if work.pause.is_some() && item.task != Task::Cancel => {
                let may_land = rivals
                    .iter()
                    .any(|it| it.is_complete() && self.age(it, next.now_ms) < EXPIRY_MS);
                let why = "this trustee has paused, so its node signs only cancellations";
                (!may_land).then(|| (Cause::Pause, why.into()))
            }
            Some(Ok(prospect)) => self.propose(next, prospect, sent, plan, spare),
            None if rivals.is_empty() && view.is_funded => return None,
            None => None,
        };
        obstacle.filter(|_| !is_refused).or(Some(status))
    }

    /// Adds the rivals to sign. Their fees do not matter, because each proposer pays its own.
    fn sign(&mut self, next: &Next<'_>, current: Option<&Prospect>, plan: &mut Plan) {
        let Next {
            own,
            nonce,
            item,
            now_ms,
            ..
        } = *next;
        if let Some(it) = current.filter(|_| {
            item.task == Task::HandOver && self.floor.as_ref().is_none_or(|it| it.0 != nonce)
        }) {
            self.floor = Some((nonce, it.tokens.clone()));
        }
        let floor = self
            .floor
            .as_ref()
            .filter(|it| it.0 == nonce)
            .map(|it| &it.1);
        for rival in next.rivals.iter().filter(|it| !it.is_complete()) {
            let (it, age, unsigned) = (parameters(rival), self.age(rival, now_ms), unsigned(rival));
            if rival.by == *own && (SIGNING_MS..EXPIRY_MS).contains(&age) {
                let since = now_ms - age + SIGNING_MS;
                for member in &unsigned {
                    let last = self.silent.entry((member.clone(), it.cancels)).or_default();
                    *last = since.max(*last);
                }
            }
            let is_right = current.is_some_and(|now| {
                covers(&now.tokens, &it.tokens) && covers(&it.tokens, floor.unwrap_or(&now.tokens))
            });
            plan.sign.extend(
                (is_right && age < LANDING_MS && unsigned.contains(own)).then_some(rival.built.id),
            );
        }
    }

    /// Adds the cheapest own attempt that can be expected to land, or else the latest. It adds only one,
    /// because a rival that lands after the winner still costs its fee. Returns the attempt that shows
    /// best how sending goes.
    fn send<'a>(&self, next: &Next<'a>, plan: &mut Plan) -> Option<&'a Attempt> {
        let (wallet, _) = next.wallet()?;
        let all = Vec::from_iter(next.own_rivals().rev().filter(|it| {
            it.is_complete()
                && parameters(it).payer == wallet.0
                && it.built.fee <= next.ceilings.max_fee
        }));
        let live = all
            .iter()
            .filter(|it| self.is_live(next, it) && !self.rejected.contains(&it.built.id));
        let best = *live.min_by_key(|it| it.built.fee).or(all.first())?;
        // An expired transaction costs nothing, and its rejection shows that an outage has ended.
        if self.age(best, next.now_ms) < EXPIRY_MS || self.is_unsent(best) {
            plan.send.push(best.built.id);
        }
        let has_answer = |it: &&Attempt| self.sends.last(&it.built.id).is_some();
        [best]
            .into_iter()
            .chain(all)
            .find(has_answer)
            .or(Some(best))
    }

    /// What the attempts of a nonce wait for. A failed send stays on show while its successor is signed.
    fn status(&self, next: &Next<'_>, sent: Option<&Attempt>) -> (Cause, String) {
        let Some(last) = next.rivals.last() else {
            let why = "no trustee with a funded gas wallet has proposed a transaction yet: check the gas wallets with `quorate chain check`";
            return (Cause::Signatures, why.into());
        };
        let latest = next.own_rivals().next_back();
        let lacks_signers = latest.is_some_and(|it| !it.is_complete() && !self.is_live(next, it));
        if let Some(it) = sent {
            let wait = self.sends.wait(&it.built.id, "its transaction");
            if self.is_unsent(it) || wait.0 == Cause::Unsent && !lacks_signers {
                return wait;
            }
        }
        if !last.is_complete() {
            let names = Vec::from_iter(unsigned(last).iter().map(NodeId::to_string)).join(", ");
            return (
                Cause::Signatures,
                format!("its transaction lacks the signatures of {names}"),
            );
        }
        let stands = match self.age(last, next.now_ms) < EXPIRY_MS {
            true => format!("the transaction that {} sends waits for a block", last.by),
            false => "its last transaction has expired, and the nodes will sign another".into(),
        };
        let advice = match self.missed(next).count() {
            0..3 => "",
            _ => {
                ". This node's endpoints have accepted several that reached no block: add another \
              endpoint, or set a higher chain.priority_fee"
            }
        };
        (Cause::Block, stands + advice)
    }

    /// The priority fees of the own attempts that an endpoint has held in vain.
    fn missed(&self, next: &Next<'_>) -> impl Iterator<Item = u64> {
        let held = next
            .rivals
            .iter()
            .filter(|it| self.sends.held_for(&it.built.id) >= MISSED_MS);
        held.map(|it| parameters(it).priority_fee)
    }

    /// The priority fee to offer. It is bounded, because an endpoint may lose what it has accepted.
    fn priority(&self, next: &Next<'_>) -> u64 {
        let usual = next.usual();
        let doubled = self.missed(next).max().unwrap_or(0).saturating_mul(2);
        doubled.min(usual.saturating_mul(5) / 2).max(usual)
    }

    /// Whether it is time for a further own attempt.
    fn is_due(&self, next: &Next<'_>, sent: Option<&Attempt>) -> bool {
        let mut proposers = BTreeSet::new();
        // Each member holds the others off only once, because a liar may never send.
        let is_held_off = next
            .rivals
            .iter()
            .any(|it| (proposers.insert(&it.by) || it.by == *next.own) && self.is_live(next, it));
        // Once sending works again, the attempts that were never sent prolong no wait.
        let tries = next.own_rivals().filter(|it| !self.is_unsent(it)).count();
        let rest_ms = match sent.is_some_and(|it| self.is_unsent(it)) {
            true => OUTAGE_MS << (next.own_rivals().count() - tries).min(10),
            false => (1..tries).fold(AGAIN_MS.0, |ms, _| AGAIN_MS.1.min(ms * 8 / 5)),
        };
        let latest = next.own_rivals().next_back();
        !is_held_off && latest.is_none_or(|it| self.age(it, next.now_ms) >= rest_ms)
    }

    /// Adds a proposal if one is due. Returns the obstacle if the ceiling or the wallet is one.
    fn propose(
        &self,
        next: &Next<'_>,
        prospect: &Prospect,
        sent: Option<&Attempt>,
        plan: &mut Plan,
        spare: &mut u64,
    ) -> Option<(Cause, String)> {
        let ((wallet, _), (max_fee, setting)) = (next.wallet()?, next.ceiling());
        let fixed = fee_at(0, next.work.rules.threshold()).saturating_add(prospect.rent);
        let (most, needed) = (max_fee.min(*spare), fixed.saturating_add(next.usual()));
        let offer = most
            .checked_sub(fixed)
            .map(|room| room.min(self.priority(next)));
        // A fee far below the usual one gets one try, so that the quota is left for a lower price.
        let offer = offer.filter(|it| sent.is_none() || !next.is_outbid(*it));
        if let Some(priority_fee) = offer.filter(|_| self.is_due(next, sent)) {
            *spare -= fixed + priority_fee;
            let parameters = SolanaAttempt {
                payer: wallet.0.into(),
                signers: self.signers(next),
                blockhash: next.view.blockhash.0.into(),
                priority_fee,
                rent: prospect.rent,
                cancels: next.item.task == Task::Cancel,
                tokens: prospect.tokens.clone(),
            };
            plan.propose.push(Draft {
                nonces: next.nonce..next.nonce + 1,
                parameters: parameters.encode_to_vec(),
            });
        }
        let is_blocked = offer.is_none() && !next.rivals.iter().any(|it| self.is_live(next, it));
        (needed > most && (is_blocked || self.missed(next).next().is_some())).then_some(())?;
        let fee = sol(needed);
        if needed > max_fee {
            let why = format!(
                "its fee and its rent of {fee} would exceed {setting}: wait, or raise that setting"
            );
            return Some((Cause::Fee, why));
        }
        let why = format!(
            "this node's gas wallet {wallet} cannot pay {fee} for its fee and its rent: send it SOL"
        );
        Some((Cause::Signatures, why))
    }

    /// The t members that are most likely to sign.
    fn signers(&self, next: &Next<'_>) -> Vec<String> {
        let Next {
            work, own, item, ..
        } = *next;
        let silent = |it: &NodeId| self.silent.get(&(it.clone(), item.task == Task::Cancel));
        let mut all = Vec::from_iter(work.rules.members().map(|it| &it.node_id));
        all.sort_by_key(|it| (work.absent.contains(it), silent(it), *it != own));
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
    /// What counts towards the daily ceiling.
    spent: u64,
    nonce: u64,
    item: &'a Item,
    rivals: &'a [&'a Attempt],
    now_ms: u64,
}

impl<'a> Next<'a> {
    /// The priority fee at the current price.
    fn usual(&self) -> u64 {
        priority_at(self.view.price, units_of(self.item.task))
    }

    /// The highest fee that this node's ceilings allow, and the setting that it follows from.
    fn ceiling(&self) -> (u64, &'static str) {
        let counted = self.work.daily_fees.get(&(self.nonce, None));
        let others = self.spent - counted.copied().unwrap_or(0);
        let left = self.ceilings.max_daily_fees.saturating_sub(others);
        match self.item.task == Task::Pay && left < self.ceilings.max_fee {
            true => (left, "what is left of chain.max_daily_fees for 24 h"),
            false => (self.ceilings.max_fee, "chain.max_fee"),
        }
    }

    fn is_outbid(&self, priority_fee: u64) -> bool {
        priority_fee.saturating_mul(2) < self.usual()
    }

    /// Only its proposer can send an attempt, so a node that does not send has no use for its wallet.
    fn wallet(&self) -> Option<(Pubkey, u64)> {
        self.view.wallet.filter(|_| self.work.submits)
    }

    fn own_rivals(&self) -> impl DoubleEndedIterator<Item = &'a Attempt> {
        self.rivals.iter().copied().filter(|it| it.by == *self.own)
    }
}
