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
use quorate_protocol::multisig::{SimulationKey, Wait};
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
const FIRST_REST_MS: u64 = 4_000;
const LONGEST_REST_MS: u64 = 3_600_000;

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

/// The tokens when this node first considered a handover, which must move at least these. If it had
/// to move the current balances, anybody could block it with a stream of small deposits.
#[derive(Clone, Debug)]
struct HandoverFloor {
    nonce: u64,
    tokens: Vec<SolanaToken>,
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

/// Whether every token of `less` is in `more`, with the same facts and at least its amount.
fn covers(more: &[SolanaToken], less: &[SolanaToken]) -> bool {
    less.iter().all(|token| {
        more.iter().any(|other| {
            other.amount >= token.amount
                && SolanaToken {
                    amount: token.amount,
                    ..other.clone()
                } == *token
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
                nonce,
                item,
                rivals,
                now_ms,
            };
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
                let (_, detail) = self
                    .sends
                    .wait(&attempt.built.id, "a transaction of this node");
                detail
            });
        }
        let obstacle = match prospect {
            Some(Err(wait)) => Some(wait.clone()),
            _ if work.pause.is_some() && item.task != Task::Cancel => {
                // A pause cannot stop a signed transaction, so it is not named while one may land.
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
        let Conditions {
            own,
            nonce,
            item,
            now_ms,
            ..
        } = *next;
        if let Some(prospect) = current
            && item.task == Task::HandOver
            && self.floor.as_ref().is_none_or(|floor| floor.nonce != nonce)
        {
            self.floor = Some(HandoverFloor {
                nonce,
                tokens: prospect.tokens.clone(),
            });
        }
        let floor = self.floor.as_ref().filter(|floor| floor.nonce == nonce);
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
            // More than this node has simulated could fail, and less would leave money behind.
            let is_right = current.is_some_and(|prospect| {
                let least = floor.map_or(&prospect.tokens, |floor| &floor.tokens);
                covers(&prospect.tokens, &proposed.tokens) && covers(&proposed.tokens, least)
            });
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
            let (cause, detail) = self.sends.wait(&attempt.built.id, "its transaction");
            if self.is_unsent(attempt) || (cause == Cause::Unsent && !lacks_signers) {
                return Wait { cause, detail };
            }
        }
        if !last.is_complete() {
            let names = Vec::from_iter(unsigned(last).iter().map(NodeId::to_string)).join(", ");
            return Wait::new(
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
        Wait::new(Cause::Block, stands + advice)
    }

    /// The priority fees of the own attempts that an endpoint has held in vain.
    fn missed(&self, next: &Conditions<'_>) -> impl Iterator<Item = u64> {
        let held = next
            .rivals
            .iter()
            .filter(|rival| self.sends.held_for(&rival.built.id) >= MISSED_MS);
        held.map(|rival| parameters(rival).priority_fee)
    }

    /// The priority fee to offer. It is bounded, because an endpoint may lose what it has accepted.
    fn priority(&self, next: &Conditions<'_>) -> u64 {
        let usual = next.usual();
        let doubled = self.missed(next).max().unwrap_or(0).saturating_mul(2);
        doubled.min(usual.saturating_mul(5) / 2).max(usual)
    }

    /// Whether it is time for a further own attempt.
    fn is_due(&self, next: &Conditions<'_>, sent: Option<&Attempt>) -> bool {
        let mut proposers = BTreeSet::new();
        // Each member holds the others off only once, because a liar may never send.
        let is_held_off = next.rivals.iter().any(|rival| {
            let is_first_of_member = proposers.insert(&rival.by);
            (is_first_of_member || rival.by == *next.own) && self.is_live(next, rival)
        });
        // Once sending works again, the attempts that were never sent prolong no wait.
        let tries = next
            .own_rivals()
            .filter(|rival| !self.is_unsent(rival))
            .count();
        let rest_ms = match sent.is_some_and(|attempt| self.is_unsent(attempt)) {
            true => OUTAGE_MS << (next.own_rivals().count() - tries).min(10),
            false => (1..tries).fold(FIRST_REST_MS, |ms, _| LONGEST_REST_MS.min(ms * 8 / 5)),
        };
        let latest = next.own_rivals().next_back();
        !is_held_off && latest.is_none_or(|attempt| self.age(attempt, next.now_ms) >= rest_ms)
    }

    /// Adds a proposal if one is due. Returns the obstacle if the ceiling or the wallet is one.
    fn propose(
        &self,
        next: &Conditions<'_>,
        prospect: &Prospect,
        sent: Option<&Attempt>,
        plan: &mut Plan,
        spare: &mut u64,
    ) -> Option<Wait> {
        let wallet = next.wallet()?.address;
        let FeeLimit { max_fee, setting } = next.ceiling();
        // Only the priority fee can give way to a ceiling or to the wallet's balance.
        let fixed = fee_at(0, next.work.rules.threshold()).saturating_add(prospect.rent);
        let most = max_fee.min(*spare);
        let needed = fixed.saturating_add(next.usual());
        let offer = most
            .checked_sub(fixed)
            .map(|room| room.min(self.priority(next)));
        // A fee far below the usual one gets one try, so that the quota is left for a lower price.
        let offer = offer.filter(|fee| sent.is_none() || !next.is_outbid(*fee));
        if let Some(priority_fee) = offer
            && self.is_due(next, sent)
        {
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
        let is_blocked =
            offer.is_none() && !next.rivals.iter().any(|rival| self.is_live(next, rival));
        let has_missed = self.missed(next).next().is_some();
        // A lowered fee may still land, so the limit is named only once it has held the payment up.
        let is_obstacle = needed > most && (is_blocked || has_missed);
        if !is_obstacle {
            return None;
        }
        let fee = sol(needed);
        if needed > max_fee {
            let why = format!(
                "its fee and its rent of {fee} would exceed {setting}: wait, or raise that setting"
            );
            return Some(Wait::new(Cause::Fee, why));
        }
        let why = format!(
            "this node's gas wallet {wallet} cannot pay {fee} for its fee and its rent: send it SOL"
        );
        Some(Wait::new(Cause::Signatures, why))
    }

    /// The t members that are most likely to sign.
    fn signers(&self, next: &Conditions<'_>) -> Vec<String> {
        let Conditions {
            work, own, item, ..
        } = *next;
        let silent = |member: &NodeId| {
            self.silent.get(&Signer {
                member: member.clone(),
                cancels: item.task == Task::Cancel,
            })
        };
        let mut all = Vec::from_iter(work.rules.members().map(|member| &member.node_id));
        // Every named member must sign, so those that are absent or were silent lately come last.
        all.sort_by_key(|member| (work.absent.contains(member), silent(member), *member != own));
        all.truncate(work.rules.threshold());
        all.sort();
        all.into_iter().map(NodeId::to_string).collect()
    }
}

/// The highest fee that this node's ceilings allow.
struct FeeLimit {
    max_fee: u64,
    /// The setting that it follows from, for a message.
    setting: &'static str,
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

    /// Cancellations and handovers are exempt from the daily ceiling, so that payments cannot use up
    /// what is needed to stop them or to remove a member.
    fn ceiling(&self) -> FeeLimit {
        // Only the dearest rival of a nonce counts, so a new attempt does not add to this fee.
        let counted = self.work.daily_fees.by_slot.get(&(self.nonce, None));
        let others = self.spent - counted.copied().unwrap_or(0);
        let left = self.ceilings.max_daily_fees.saturating_sub(others);
        match self.item.task == Task::Pay && left < self.ceilings.max_fee {
            true => FeeLimit {
                max_fee: left,
                setting: "what is left of chain.max_daily_fees for 24 h",
            },
            false => FeeLimit {
                max_fee: self.ceilings.max_fee,
                setting: "chain.max_fee",
            },
        }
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
