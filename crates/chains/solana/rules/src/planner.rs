//! Decides which attempts a node proposes, which it signs, and which it sends.
//!
//! The payment marker lets only one attempt succeed, so no decision here depends on whether an
//! earlier attempt has landed or still can. The waits only save fees and signatures.

mod proposing;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_protocol::NodeId;
use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Ceilings, Item, Plan, Task, Work};
use quorate_protocol::multisig::{SimulationKey, Wait};
use quorate_protocol::sends::{Sends, Sent};
use quorate_protocol::small_fee::SmallFees;
use quorate_protocol::wire::{SolanaAttempt, SolanaToken};

use self::tokens::HandoverFloor;
use crate::address::Pubkey;
use crate::settlement::{PAYMENT_UNITS, SIGNATURE_FEE, units_of};
use crate::stored::Marker;

/// How long an attempt gets for its signatures, and then to land.
const SIGNING_MS: u64 = 10_000;
const LANDING_MS: u64 = 30_000;

/// No blockhash lasts longer.
const EXPIRY_MS: u64 = 120_000;

/// An attempt that an endpoint has held for this long without a result may be too cheap.
const MISSED_MS: u64 = 20_000;

/// An operator must act after so many such attempts, unless the node can still raise its fee.
const STALLED_ATTEMPTS: usize = 3;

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

/// A gas wallet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeePayer {
    /// Its address.
    pub address: Pubkey,
    /// The lamports that it can spend.
    pub spendable: u64,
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
    /// This node's wallet.
    pub wallet: Option<FeePayer>,
    /// Whether that wallet has enough to simulate a payment.
    pub is_funded: bool,
    /// The markers of waiting nonces that are set, even if that is not final yet.
    pub landed: BTreeMap<u64, Marker>,
    /// What each nonce needs, or why it cannot be done.
    pub prospects: BTreeMap<SimulationKey, Result<Prospect, Wait>>,
}

/// A member as the signer of cancellations or of other attempts. They are kept apart, because a
/// paused member signs cancellations and nothing else.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Signer {
    member: NodeId,
    cancels: bool,
}

/// Makes plans. Its times are on any monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    /// When each attempt was first seen.
    seen: BTreeMap<AttemptId, u64>,
    /// When each member last left an attempt of this node unsigned.
    silent: BTreeMap<Signer, u64>,
    floor: Option<HandoverFloor>,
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
        .filter_map(|name| NodeId::new(&name).ok());
    named
        .filter(|member| !attempt.signatures.contains_key(member))
        .collect()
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
        own: &NodeId,
        ceilings: Ceilings,
        now_ms: u64,
    ) -> Plan {
        let mut plan = Plan {
            // The engine repeats its deliveries whenever this count changes. Solana has no mempool,
            // so a transaction is sent again and again until it lands.
            resend_round: Some(now_ms / RESEND_MS),
            ceilings,
            ..Plan::default()
        };
        let seen = |attempt: &std::sync::Arc<Attempt>| {
            (
                attempt.built.id,
                self.seen.get(&attempt.built.id).copied().unwrap_or(now_ms),
            )
        };
        self.seen = work.attempts.iter().map(seen).collect();
        self.sends.retain(|id| self.seen.contains_key(id));
        self.rejected.retain(|id| self.seen.contains_key(id));
        self.sends.follow_pause(work);
        self.refusal = None;
        self.silent.retain(|_, at| now_ms < *at + SILENT_MS);
        // Markers prevent a second payment only while the right multisig controls them.
        if let Some(why) = &view.trouble {
            plan.wait(0..u64::MAX, Cause::Account, why.clone());
            return plan;
        }
        plan.start = Some(work.rules.chain().start.clone());
        let rivals = work.rivals();
        let mut spare = view.wallet.map_or(0, |wallet| wallet.spendable);
        let spent = work.daily_fees.total();
        let mut small_fees = SmallFees::new(work, ceilings);
        let mut ready = Vec::from_iter(work.items.iter().filter(|(_, item)| item.is_ready));
        // Payments must not use up the wallet before a cancellation.
        ready.sort_by_key(|(_, item)| item.task != Task::Cancel);
        for (&nonce, item) in ready {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            let next = Conditions {
                work,
                view,
                own,
                ceilings,
                spent,
                small_fee: small_fees.limit((nonce, None), item.task),
                nonce,
                item,
                rivals,
                now_ms,
            };
            if self.missed(&next).next().is_some() {
                small_fees.reserve((nonce, None));
            }
            let wait = match view.landed.get(&nonce) {
                Some(Marker::Cancelled) if item.task != Task::Cancel => Some(Wait::new(
                    Cause::Failure,
                    "its payment marker was frozen without a payment, so it can never be paid: \
                     give it up",
                )),
                Some(_) => Some(Wait::new(
                    Cause::Finality,
                    "its transaction is in a block that is not final yet",
                )),
                None => self.advance(&next, &mut plan, &mut spare),
            };
            if let Some(wait) = wait {
                plan.wait(nonce..nonce + 1, wait.cause, wait.detail);
            }
        }
        for (&nonce, item) in work.items.iter().skip(1) {
            if item.task == Task::HandOver {
                let why = "it waits until the account's earlier payments are paid or cancelled";
                plan.wait(nonce..nonce + 1, Cause::Turn, why.into());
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
    fn is_live(&self, next: &Conditions<'_>, attempt: &Attempt) -> bool {
        let age = self.age(attempt, next.now_ms);
        match attempt.is_complete() {
            true => age < LANDING_MS && !next.is_outbid(parameters(attempt).priority_fee),
            false => age < SIGNING_MS,
        }
    }

    /// Adds what to do for one nonce, and returns what it waits for.
    fn advance(&mut self, next: &Conditions<'_>, plan: &mut Plan, spare: &mut u64) -> Option<Wait> {
        let Conditions {
            work,
            view,
            item,
            rivals,
            ..
        } = *next;
        let prospect = view
            .prospects
            .get(&SimulationKey::new(next.nonce, item.task));
        self.sign(next, prospect.and_then(|result| result.as_ref().ok()), plan);
        let sent = self.send(next, plan);
        let status = self.status(next, sent);
        let is_refused =
            status.cause == Cause::Unsent && sent.is_some_and(|attempt| self.is_unsent(attempt));
        if is_refused && self.refusal.is_none() {
            self.refusal = sent.map(|attempt| {
                let Wait { detail, .. } = self
                    .sends
                    .wait(&attempt.built.id, "a transaction of this node");
                detail
            });
        }
        let obstacle = match prospect {
            Some(Err(wait)) => Some(wait.clone()),
            _ if work.holds(next.nonce) => {
                // A pause cannot stop a transaction that was sent, so it is not named while one may land.
                let may_land = rivals
                    .iter()
                    .any(|rival| rival.is_complete() && self.age(rival, next.now_ms) < EXPIRY_MS);
                let why = "this trustee has paused, so its node signs only cancellations";
                (!may_land).then(|| Wait::new(Cause::Pause, why))
            }
            Some(Ok(prospect)) => self.propose(next, prospect, sent, plan, spare),
            None if rivals.is_empty() && view.is_funded => return None,
            None => None,
        };
        // While the endpoints take no transactions, removing another obstacle would not help.
        if is_refused {
            return Some(status);
        }
        Some(obstacle.unwrap_or(status))
    }

    /// Adds the rivals to sign. Their fees do not matter, because each proposer pays its own.
    fn sign(&mut self, next: &Conditions<'_>, current: Option<&Prospect>, plan: &mut Plan) {
        let Conditions { own, now_ms, .. } = *next;
        let bounds = current.map(|prospect| self.token_bounds(next, &prospect.tokens));
        for rival in next.rivals.iter().filter(|rival| !rival.is_complete()) {
            let proposed = parameters(rival);
            let age = self.age(rival, now_ms);
            let unsigned = unsigned(rival);
            // Only own attempts count, because a liar can propose what no honest member signs.
            if rival.by == *own && (SIGNING_MS..EXPIRY_MS).contains(&age) {
                let since = now_ms - age + SIGNING_MS;
                for member in &unsigned {
                    let signer = Signer {
                        member: member.clone(),
                        cancels: proposed.cancels,
                    };
                    let last = self.silent.entry(signer).or_default();
                    *last = since.max(*last);
                }
            }
            let is_right = bounds
                .as_ref()
                .is_some_and(|bounds| bounds.allow(&proposed.tokens));
            if is_right && age < LANDING_MS && unsigned.contains(own) {
                plan.sign.push(rival.built.id);
            }
        }
    }

    /// Adds the cheapest own attempt that can be expected to land, or else the latest. It adds only one,
    /// because a rival that lands after the winner still costs its fee. Returns the attempt that shows
    /// best how sending goes.
    fn send<'a>(&self, next: &Conditions<'a>, plan: &mut Plan) -> Option<&'a Attempt> {
        let wallet = next.wallet()?.address;
        // The operator may have changed the wallet or lowered the ceiling since a proposal.
        let all = Vec::from_iter(next.own_rivals().rev().filter(|rival| {
            rival.is_complete()
                && parameters(rival).payer == wallet.0
                && rival.built.fee <= next.ceilings.max_fee
        }));
        let live = all
            .iter()
            .filter(|rival| self.is_live(next, rival) && !self.rejected.contains(&rival.built.id));
        let best = *live.min_by_key(|rival| rival.built.fee).or(all.first())?;
        // An expired transaction costs nothing, and its rejection shows that an outage has ended.
        if self.age(best, next.now_ms) < EXPIRY_MS || self.is_unsent(best) {
            plan.send.push(best.built.id);
        }
        let has_answer = |rival: &&Attempt| self.sends.last(&rival.built.id).is_some();
        [best]
            .into_iter()
            .chain(all)
            .find(has_answer)
            .or(Some(best))
    }

    /// What the attempts of a nonce wait for. A failed send stays on show while its successor is signed.
    fn status(&self, next: &Conditions<'_>, sent: Option<&Attempt>) -> Wait {
        let Some(last) = next.rivals.last() else {
            let why = "no trustee with a funded gas wallet has proposed a transaction yet: check the gas wallets with `quorate chain check --config FILE`";
            return Wait::new(Cause::Signatures, why);
        };
        let latest = next.own_rivals().next_back();
        let lacks_signers =
            latest.is_some_and(|attempt| !attempt.is_complete() && !self.is_live(next, attempt));
        if let Some(attempt) = sent {
            let Wait { cause, detail } = self.sends.wait(&attempt.built.id, "its transaction");
            if self.is_unsent(attempt) || (cause == Cause::Unsent && !lacks_signers) {
                return Wait { cause, detail };
            }
        }
        let wait = if !last.is_complete() {
            let names = Vec::from_iter(unsigned(last).iter().map(NodeId::to_string)).join(", ");
            Wait::new(
                Cause::Signatures,
                format!("its transaction lacks the signatures of {names}"),
            )
        } else if self.age(last, next.now_ms) < EXPIRY_MS {
            let price = next.price_of(parameters(last).priority_fee);
            Wait::new(
                Cause::Block,
                format!(
                    "the transaction that {} sends waits for a block, with a priority fee of {price} micro-lamports for a compute unit",
                    last.by
                ),
            )
        } else {
            Wait::new(
                Cause::Block,
                "its last transaction has expired, and the nodes will sign another",
            )
        };
        let dearest = self.missed(next).max().unwrap_or(0);
        // A ceiling or the wallet can keep the fee below what the node would offer.
        let has_stopped_rising = dearest >= self.priority(next)
            || self.missed(next).filter(|fee| *fee == dearest).count() > 1;
        if self.missed(next).count() < STALLED_ATTEMPTS || !has_stopped_rising {
            return wait;
        }
        let advice = format!(
            ". This node's endpoints have accepted several that reached no block: add another \
             endpoint, or set chain.priority_fee above {}, and restart this node",
            next.price_of(dearest)
        );
        Wait::new(Cause::Stalled, wait.detail + &advice)
    }

    /// The priority fees of the own attempts that an endpoint has held in vain.
    fn missed(&self, next: &Conditions<'_>) -> impl Iterator<Item = u64> {
        let held = next
            .rivals
            .iter()
            .filter(|rival| self.sends.held_for(&rival.built.id) >= MISSED_MS);
        held.map(|rival| parameters(rival).priority_fee)
    }
}

/// One waiting nonce.
#[derive(Clone, Copy)]
struct Conditions<'a> {
    work: &'a Work,
    view: &'a View,
    own: &'a NodeId,
    ceilings: Ceilings,
    /// What counts towards the daily ceiling.
    spent: u64,
    /// The small fee, which includes the fees for signatures but no rent.
    small_fee: u64,
    nonce: u64,
    item: &'a Item,
    rivals: &'a [&'a Attempt],
    now_ms: u64,
}

impl<'a> Conditions<'a> {
    /// The priority fee at the current price.
    fn usual(&self) -> u64 {
        priority_at(self.view.price, units_of(self.item.task))
    }

    /// The price that a priority fee offers, as `chain.priority_fee` takes it.
    fn price_of(&self, priority_fee: u64) -> u64 {
        priority_fee.saturating_mul(1_000_000) / u64::from(units_of(self.item.task))
    }

    /// Whether a priority fee is less than half of the usual one, and so is unlikely to land.
    fn is_outbid(&self, priority_fee: u64) -> bool {
        priority_fee.saturating_mul(2) < self.usual()
    }

    /// Only its proposer can send an attempt, so a node that does not send has no use for its wallet.
    fn wallet(&self) -> Option<FeePayer> {
        if self.work.submits {
            self.view.wallet
        } else {
            None
        }
    }

    fn own_rivals(&self) -> impl DoubleEndedIterator<Item = &'a Attempt> {
        self.rivals
            .iter()
            .copied()
            .filter(|rival| rival.by == *self.own)
    }
}
