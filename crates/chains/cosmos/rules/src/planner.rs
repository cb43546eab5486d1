//! Decides which attempts a node proposes, which it signs, and which it sends.
//!
//! A transaction that fails still uses its sequence up, and anybody who has the signatures can send
//! it. So a node withholds its signature until it expects a success. Prices are for a million gas.

mod evidence;
mod funds;
mod next;

use std::collections::BTreeMap;

use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Ceilings, Item, Plan, Task, Work};
use quorate_protocol::multisig::{Order, SimulationKey, Wait, start_number};
use quorate_protocol::sends::Sent;
use quorate_protocol::small_fee::SmallFees;
use quorate_protocol::wire::CosmosAttempt;

use self::evidence::{Demand, Evidence, per_gas, price_of};
use self::funds::{Amounts, Funds};
pub use self::next::PADDED_BYTES;
use self::next::{Conditions, moved};
use crate::payments::Payments;
use crate::transaction::{Transaction, sequence_of};

/// How many nonces are worked on at a time.
const WINDOW: usize = 128;

/// The account as of one block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The height of that block.
    pub height: u64,
    /// The account's number, which it gets with its first deposit.
    pub number: Option<u64>,
    /// Its next sequence.
    pub sequence: u64,
    /// What it can spend of the denominations that matter.
    pub balances: BTreeMap<String, u128>,
    /// The gas that a byte of a transaction costs.
    pub byte_gas: u64,
    /// The simulated gas of nonces, or why they fail.
    pub gas: BTreeMap<SimulationKey, Result<u64, String>>,
    /// A nonce that an unknown transaction has used, although its ballot still waits.
    pub foreign: Option<u64>,
    /// Says that the fee asset cannot be transferred, if that was found after a failed simulation.
    pub frozen: Option<String>,
}

/// A trustee's settings, and the current price.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The current price.
    pub price: u64,
    /// The lowest price that this node signs. A cheaper transaction could stay in a mempool without
    /// reaching a block, and would keep its rivals out.
    pub least: u64,
    /// Whether every payment gets enough gas to survive padding.
    pub pads_all: bool,
    /// The limits on fees.
    pub ceilings: Ceilings,
}

impl Terms {
    /// This node neither signs nor sends a transaction with a lower price.
    fn lowest(self) -> u64 {
        self.least.min(self.price)
    }
}

/// A transaction whose gas a plan needs.
#[derive(Clone, Debug)]
pub struct Simulation {
    /// Where the result belongs in [`View::gas`].
    pub key: SimulationKey,
    /// What to simulate.
    pub transaction: Transaction,
}

/// The balances when this node first considered a handover, which must move at least these. If it
/// had to move the current balances, anybody could block it with a stream of small deposits.
#[derive(Clone, Debug)]
struct HandoverFloor {
    nonce: u64,
    balances: Amounts,
}

impl HandoverFloor {
    /// The part of the floor that the account still holds. An issuer can take tokens away, and no
    /// handover could then reach the whole floor.
    fn within(&self, current: &Amounts) -> Amounts {
        let mut least = self.balances.clone();
        for (denom, units) in &mut least {
            *units = current.get(denom).copied().unwrap_or(0).min(*units);
        }
        least
    }
}

/// Makes plans.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    evidence: Evidence,
    /// The ceilings of the last plan.
    ceilings: Ceilings,
    refusal: Option<String>,
    floor: Option<HandoverFloor>,
}

/// The nonce that the chain executes next, or `None` if the account has not reached its start.
pub fn next_nonce(work: &Work, sequence: u64) -> Option<u64> {
    let first = start_number(&work.rules.chain().start)?;
    work.start_nonce.checked_add(sequence.checked_sub(first)?)
}

/// The fee for so much gas.
pub fn fee_for(gas: u64, price: u64) -> u64 {
    let fee = (u128::from(gas) * u128::from(price)).div_ceil(1_000_000);
    fee.try_into().unwrap_or(u64::MAX).max(1)
}

/// Why the account can make no further payment, with the remedy.
pub fn account_trouble(work: &Work, view: &View) -> Option<String> {
    let taken = match next_nonce(work, view.sequence) {
        None => {
            return Some(format!(
                "the account's sequence is {}, which is before the starting point {} of the rules: check \
                 the endpoint, or follow \"When a sequence is lost\" in docs/chains/cosmos.md",
                view.sequence,
                work.rules.chain().start
            ));
        }
        // If the chain is ahead of the log, a transaction without a ballot has used a sequence.
        Some(next) => work
            .lost_nonce
            .or(view.foreign)
            .or(work.next_nonce.filter(|unreserved| next > *unreserved))?,
    };
    Some(format!(
        "a transaction that this node's log does not explain has used the account's sequence {}: check \
         whom it has paid, and follow \"When a sequence is lost\" in docs/chains/cosmos.md",
        sequence_of(work, taken)?
    ))
}

/// Whether this node would sign a further attempt. A node that sends nothing gets no evidence from
/// mempools, so it considers all replacements that others propose. Any node considers a small fee.
fn is_open(work: &Work, demand: Demand<'_>, rivals: &[&Attempt]) -> bool {
    let replaces = |rival: &&Attempt| {
        !rival.is_complete()
            && Some(price_of(rival)) > demand.price_to_beat(work)
            && (!work.submits || rival.built.fee <= demand.small_fee)
    };
    !demand.is_met() || rivals.iter().any(replaces)
}

/// What to do about a transaction that blocks pass over. The order matters, because a mempool keeps the
/// first rival that it gets.
fn stall_advice(work: &Work, attempt: &Attempt) -> String {
    format!(
        ". Blocks keep passing it over. If validators demand more than {0} for one gas, have {1} \
         trustees set chain.gas_price to that price and restart their nodes. Otherwise set it to {0} \
         on this node. Wait until a transaction with that price is signed, and only then restart the \
         endpoint or add another endpoint",
        per_gas(price_of(attempt)),
        work.rules.threshold()
    )
}

/// The waiting nonces from the chain's next one on.
fn window<'a>(work: &'a Work, view: &View) -> impl Iterator<Item = (u64, &'a Item)> + use<'a> {
    next_nonce(work, view.sequence)
        .into_iter()
        .flat_map(|first| first..u64::MAX)
        .take(WINDOW)
        .map_while(|nonce| Some((nonce, work.items.get(&nonce)?)))
}

impl Planner {
    /// Records the endpoints' best answer to a send, at the height of the latest block.
    pub fn sent(&mut self, id: AttemptId, answer: Sent, at: u64) {
        self.evidence.sent(id, answer, at);
    }

    /// Describes the first transaction of the last plan that no endpoint has accepted.
    pub fn refusal(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    /// The denominations whose balances a plan needs.
    pub fn denoms(work: &Work, view: &View) -> Vec<String> {
        let format = Payments::of(work.rules.chain());
        let mut all = vec![format.denom(None).to_owned()];
        for (_, item) in window(work, view) {
            match Order::read(&item.payload) {
                // The ballot may have been given up because its token's balance cannot be read.
                _ if item.task == Task::Cancel => {}
                Some(Order::Pay { value, .. }) => {
                    all.extend(
                        format
                            .transfer(&value)
                            .ok()
                            .and_then(|transfer| Some(transfer.token?.to_string())),
                    );
                }
                Some(Order::HandOver { assets, .. }) => all.extend(assets),
                None => {}
            }
        }
        all.sort();
        all.dedup();
        all
    }

    /// The transactions whose gas a plan needs.
    pub fn to_simulate(&self, work: &Work, view: &View) -> Vec<Simulation> {
        let rivals = work.rivals();
        let small_fees = SmallFees::new(work, self.ceilings);
        let is_wanted = |nonce, task| {
            let small_fee = small_fees.limit((nonce, None), task);
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            is_open(
                work,
                self.evidence.demand(nonce, rivals, view.height, small_fee),
                rivals,
            )
        };
        let probe = |(nonce, item): (u64, &Item)| {
            let cancels = item.task == Task::Cancel;
            // A fee of one unit makes the simulation count the gas for paying a fee.
            let coins = moved(work, item, &view.balances, 1);
            let parameters = CosmosAttempt {
                account_number: view.number?,
                gas: 1,
                fee: 1,
                cancels,
                coins,
            };
            Some(Simulation {
                key: SimulationKey { nonce, cancels },
                transaction: Transaction::of(work, nonce, item, parameters).ok()?,
            })
        };
        window(work, view)
            .filter(|(nonce, item)| item.is_ready && is_wanted(*nonce, item.task))
            .filter_map(probe)
            .collect()
    }

    /// What to do next.
    pub fn plan(&mut self, work: &Work, view: &View, terms: Terms) -> Plan {
        let mut plan = Plan {
            height: view.height,
            ceilings: terms.ceilings,
            ..Plan::default()
        };
        let rivals = work.rivals();
        let next = next_nonce(work, view.sequence);
        plan.start = next.map(|_| work.rules.chain().start.clone());
        let trouble = account_trouble(work, view);
        if let Some(why) = &trouble {
            // Cancellations go on, and say for themselves what they wait for.
            let mut from = 0;
            for (nonce, item) in window(work, view) {
                if item.task == Task::Cancel {
                    plan.wait(from..nonce, Cause::Account, why.clone());
                    from = nonce.saturating_add(1);
                }
            }
            plan.wait(from..u64::MAX, Cause::Account, why.clone());
        }
        let detail = "its sequence is used, and it waits until t trustees have read the result";
        plan.wait(0..next.unwrap_or(0), Cause::Finality, detail.into());
        self.evidence.follow(next, view.height, terms.price);
        self.evidence.sends.follow_pause(work);
        self.evidence.waiting.follow(work, view.height);
        self.ceilings = terms.ceilings;
        self.refusal = None;

        let mut funds = Funds::new(work, &view.balances);
        let mut small_fees = SmallFees::new(work, terms.ceilings);
        let mut sending = Vec::new();
        let mut has_gap = false;
        let mut is_paying = trouble.is_none();
        for (nonce, item) in window(work, view) {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            let small_fee = small_fees.limit((nonce, None), item.task);
            let demand = self.evidence.demand(nonce, rivals, view.height, small_fee);
            self.evidence.note_climb(demand);
            if demand.small_fee > 0 && is_open(work, demand, rivals) {
                small_fees.reserve((nonce, None));
            }
            // The mempool refuses a transaction that follows a gap. One that is too cheap to sign is not
            // sent, because it would keep its replacement out.
            has_gap |= demand
                .best
                .is_none_or(|best| price_of(best) < terms.lowest());
            let mut wait = None;
            if !has_gap && let Some(best) = demand.best {
                sending.push(best);
                // If an overdue rival meets the demand, this node has no reason to offer more.
                let is_stalled = self.evidence.is_stalled(nonce, rivals, view.height)
                    || demand.is_met() && self.evidence.is_overdue(best, view.height);
                wait = self.describe(work, best, is_stalled);
            }
            // An obstacle holds up all later payments, because sequences are executed in order. A
            // cancellation pays nobody, so it goes on, and it may be what removes the obstacle.
            if is_paying || item.task == Task::Cancel {
                let simulated = view.gas.get(&SimulationKey::new(nonce, item.task));
                let next = Conditions {
                    work,
                    view,
                    terms,
                    nonce,
                    item,
                    demand,
                    simulated_gas: simulated.and_then(|result| result.clone().ok()),
                    most_fee: funds.most_fee(item),
                };
                match self.advance(&mut plan, &next, rivals, &mut funds) {
                    Ok(None) => {}
                    Ok(Some(status)) => match &mut wait {
                        Some(wait) => {
                            wait.detail += ". It needs a replacement with a higher fee: ";
                            wait.detail += &status;
                        }
                        None if demand.best.is_some() => {
                            let why = format!(
                                "its signed transaction is too cheap, but may still be executed. It needs a replacement: {status}"
                            );
                            wait = Some(Wait::new(Cause::Signatures, why));
                        }
                        None => wait = Some(Wait::new(Cause::Signatures, status)),
                    },
                    Err(obstacle) => {
                        plan.wait(nonce..u64::MAX, obstacle.cause, obstacle.detail);
                        is_paying = false;
                    }
                }
            }
            if let Some(wait) = wait {
                plan.wait(nonce..nonce + 1, wait.cause, wait.detail);
            }
        }
        self.evidence.set_sending(work, &sending);
        plan.send
            .extend(sending.iter().map(|attempt| attempt.built.id));
        plan.wait(
            0..u64::MAX,
            Cause::Turn,
            "it waits for the account's earlier payments".into(),
        );
        plan
    }

    /// What an attempt that is being sent waits for, unless an earlier one was refused.
    fn describe(&mut self, work: &Work, attempt: &Attempt, is_stalled: bool) -> Option<Wait> {
        if self.refusal.is_some() {
            return None;
        }
        let sequence = sequence_of(work, attempt.draft.nonces.start)?;
        let fee = Payments::of(work.rules.chain())
            .native()
            .write(attempt.built.fee.into());
        let subject = format!("the transaction with sequence {sequence} and a fee of {fee}");
        let Wait { cause, detail: why } = self.evidence.sends.wait(&attempt.built.id, &subject);
        if is_stalled && cause == Cause::Block {
            return Some(Wait::new(
                Cause::Stalled,
                why + &stall_advice(work, attempt),
            ));
        }
        self.refusal = (cause == Cause::Unsent).then(|| why.clone());
        Some(Wait::new(cause, why))
    }

    /// Plans the proposal and the signatures for one nonce. If this node wants a new attempt, it says
    /// how far the signing has come. An error also holds up all later payments.
    fn advance(
        &mut self,
        plan: &mut Plan,
        next: &Conditions<'_>,
        rivals: &[&Attempt],
        funds: &mut Funds<'_>,
    ) -> Result<Option<String>, Wait> {
        let Conditions {
            work,
            view,
            nonce,
            item,
            demand,
            ..
        } = *next;
        let affordable = next.affordable_bid();
        let simulated = view.gas.get(&SimulationKey::new(nonce, item.task));
        // While a mempool has the transaction, whatever prevents its replacement is not the obstacle.
        let is_replaceable = affordable.is_some() && matches!(simulated, Some(Ok(_)));
        let kept = demand.best.filter(|best| {
            demand.is_met() || (!is_replaceable && self.evidence.is_held(&best.built.id))
        });
        // The engine refuses a proposal above a ceiling, and names that ceiling.
        let bid = affordable.unwrap_or_else(|| next.cheapest_bid());
        let fee = kept.map_or(bid.fee, |attempt| attempt.built.fee);
        let mut taken = funds.take(nonce, item, fee);
        // An account without the money cannot be simulated, and its deposit must cover a real fee.
        if taken.as_ref().is_err_and(|wait| wait.cause == Cause::Funds)
            && kept.is_none()
            && next.simulated_gas.is_none()
        {
            taken = funds.take(nonce, item, next.assumed_fee().max(fee));
        }
        taken?;
        match simulated {
            // A transaction that fails would use up the sequence, and with it the payment's id.
            Some(Err(why)) if kept.is_none() => {
                let advice = match item.task {
                    Task::Cancel => "wait until that changes",
                    _ => "wait until that changes, or give that payment up",
                };
                let why = view
                    .frozen
                    .clone()
                    .unwrap_or_else(|| format!("its simulation fails ({why}): {advice}"));
                Err(Wait::new(
                    Cause::Failure,
                    format!("nonce {nonce} is not signed, because {why}"),
                ))
            }
            Some(Ok(_)) if item.is_ready && is_open(work, demand, rivals) => {
                let has_floor = self
                    .floor
                    .as_ref()
                    .is_some_and(|floor| floor.nonce == nonce);
                if item.task == Task::HandOver && !has_floor {
                    self.floor = Some(HandoverFloor {
                        nonce,
                        balances: view.balances.clone(),
                    });
                }
                let floor = self
                    .floor
                    .as_ref()
                    .map(|floor| floor.within(&view.balances));
                let status = next.sign(plan, rivals, floor.as_ref());
                if kept.is_some() {
                    return Ok(None);
                }
                plan.propose.push(next.draft(bid));
                Ok(Some(status))
            }
            _ => Ok(None),
        }
    }
}
