//! Decides which attempts a node proposes, which it signs, and which it sends.
//!
//! A transaction that fails still uses its sequence up, and anybody who has the signatures can send
//! it. So a node withholds its signature until it expects a success. Prices are for a million gas.

mod evidence;
mod funds;
mod next;

use std::collections::BTreeMap;

use quorate_protocol::attempt::{Attempt, AttemptId, Cause, Ceilings, Item, Plan, Task, Work};
use quorate_protocol::multisig::{Order, start_number};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::CosmosAttempt;

use self::evidence::{Demand, Evidence, price_of};
use self::funds::{Amounts, Funds};
use self::next::{Next, moved};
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
    /// The simulated gas of nonces, or why they fail. The key also says whether a nonce is cancelled.
    pub gas: BTreeMap<(u64, bool), Result<u64, String>>,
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

/// Makes plans.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    evidence: Evidence,
    refusal: Option<String>,
    /// The balances that a handover must move at least. Deposits can raise them at any time.
    floor: Option<(u64, Amounts)>,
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
        Some(next) => work
            .lost_nonce
            .or(view.foreign)
            .or((next > work.next_nonce).then_some(work.next_nonce))?,
    };
    Some(format!(
        "a transaction that this node's log does not explain has used the account's sequence {}: check \
         whom it has paid, and follow \"When a sequence is lost\" in docs/chains/cosmos.md",
        sequence_of(work, taken)?
    ))
}

/// Whether this node would sign a further attempt. A node that sends nothing gets no evidence from
/// mempools, so it considers the replacements that others propose.
fn is_open(work: &Work, demand: Demand<'_>, rivals: &[&Attempt]) -> bool {
    let replaces =
        |it: &&Attempt| !it.is_complete() && Some(price_of(it)) > demand.best.map(price_of);
    !demand.is_met() || !work.submits && rivals.iter().any(replaces)
}

/// The waiting nonces from the chain's next one on.
fn window<'a>(work: &'a Work, view: &View) -> impl Iterator<Item = (u64, &'a Item)> + use<'a> {
    let nonces = next_nonce(work, view.sequence).unwrap_or(u64::MAX)..u64::MAX;
    nonces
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
                Some(Order::Pay { value, .. }) => {
                    all.extend(
                        format
                            .transfer(&value)
                            .ok()
                            .and_then(|it| Some(it.token?.to_string())),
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

    /// The transactions whose gas a plan needs, with their keys in [`View::gas`].
    pub fn to_simulate(&self, work: &Work, view: &View) -> Vec<((u64, bool), Transaction)> {
        let rivals = work.rivals();
        let is_wanted = |nonce| {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            is_open(
                work,
                self.evidence.demand(nonce, rivals, view.height),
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
            Some((
                (nonce, cancels),
                Transaction::of(work, nonce, item, parameters).ok()?,
            ))
        };
        window(work, view)
            .filter(|(nonce, it)| it.is_ready && is_wanted(*nonce))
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
            let cancelled = window(work, view).filter(|it| it.1.task == Task::Cancel);
            let mut from = 0;
            for nonce in cancelled.map(|it| it.0).chain([u64::MAX]) {
                plan.wait(from..nonce, Cause::Account, why.clone());
                from = nonce.saturating_add(1);
            }
        }
        let detail = "its sequence is used, and it waits until t trustees have read the result";
        plan.wait(0..next.unwrap_or(0), Cause::Finality, detail.into());
        self.evidence.follow(next, view.height, terms.price);
        self.refusal = None;

        let (mut funds, mut sending) = (Funds::new(work, &view.balances), Vec::new());
        let (mut has_gap, mut is_paying) = (false, trouble.is_none());
        for (nonce, item) in window(work, view) {
            let rivals = rivals.get(&nonce).map_or(&[][..], Vec::as_slice);
            let demand = self.evidence.demand(nonce, rivals, view.height);
            // The mempool refuses a transaction that follows a gap.
            has_gap |= demand.best.is_none();
            let best = demand.best.filter(|_| !has_gap);
            sending.extend(best);
            let mut wait = best.and_then(|it| self.describe(work, view, it));
            if is_paying || item.task == Task::Cancel {
                let simulated = view.gas.get(&(nonce, item.task == Task::Cancel));
                let next = Next {
                    work,
                    view,
                    terms,
                    nonce,
                    item,
                    demand,
                    simulated: simulated.and_then(|it| it.clone().ok()).unwrap_or(0),
                    most_fee: funds.most_fee(item),
                };
                match self.advance(&mut plan, &next, rivals, &mut funds) {
                    Ok(None) => {}
                    Ok(Some(status)) => {
                        wait = Some(match wait {
                            Some((cause, why)) => (
                                cause,
                                format!(
                                    "{why}. It needs a replacement with a higher fee: {status}"
                                ),
                            ),
                            None => (Cause::Signatures, status),
                        })
                    }
                    Err((cause, why)) => {
                        plan.wait(nonce..u64::MAX, cause, why);
                        is_paying = false;
                    }
                }
            }
            if let Some((cause, why)) = wait {
                plan.wait(nonce..nonce + 1, cause, why);
            }
        }
        self.evidence.set_sending(work, &sending);
        plan.send.extend(sending.iter().map(|it| it.built.id));
        plan.wait(
            0..u64::MAX,
            Cause::Turn,
            "it waits for the account's earlier payments".into(),
        );
        plan
    }

    /// What an attempt that is being sent waits for, unless an earlier one was refused.
    fn describe(&mut self, work: &Work, view: &View, attempt: &Attempt) -> Option<(Cause, String)> {
        let sequence =
            sequence_of(work, attempt.draft.nonces.start).filter(|_| self.refusal.is_none())?;
        let fee = Payments::of(work.rules.chain())
            .native()
            .write(attempt.built.fee.into());
        let subject = format!("the transaction with sequence {sequence} and a fee of {fee}");
        let (cause, mut why) = self.evidence.sends.wait(&attempt.built.id, &subject);
        if self.evidence.is_overdue(attempt, view.height) {
            why += ". If that lasts, add another endpoint, because this one may not reach the validators";
        }
        self.refusal = (cause == Cause::Unsent).then(|| why.clone());
        Some((cause, why))
    }

    /// Plans the proposal and the signatures for one nonce. If this node wants a new attempt, it says
    /// how far the signing has come. An error also holds up all later payments.
    fn advance(
        &mut self,
        plan: &mut Plan,
        next: &Next<'_>,
        rivals: &[&Attempt],
        funds: &mut Funds<'_>,
    ) -> Result<Option<String>, (Cause, String)> {
        let Next {
            work,
            view,
            nonce,
            item,
            demand,
            ..
        } = *next;
        let (shape, simulated) = (
            next.shape(),
            view.gas.get(&(nonce, item.task == Task::Cancel)),
        );
        // While a mempool has the transaction, whatever prevents its replacement is not the obstacle.
        let is_replaceable = shape.is_some() && matches!(simulated, Some(Ok(_)));
        let kept = demand
            .best
            .filter(|it| demand.is_met() || !is_replaceable && self.evidence.is_held(&it.built.id));
        // The engine refuses a proposal above a ceiling, and names that ceiling.
        let (gas, fee) = shape.unwrap_or_else(|| next.cheapest());
        funds.take(nonce, item, kept.map_or(fee, |it| it.built.fee))?;
        match simulated {
            Some(Err(why)) if kept.is_none() => {
                let advice = match item.task {
                    Task::Cancel => "wait until that changes",
                    _ => "wait until that changes, or give that payment up",
                };
                let why = view
                    .frozen
                    .clone()
                    .unwrap_or_else(|| format!("its simulation fails ({why}): {advice}"));
                Err((
                    Cause::Failure,
                    format!("nonce {nonce} is not signed, because {why}"),
                ))
            }
            Some(Ok(_)) if item.is_ready && is_open(work, demand, rivals) => {
                if item.task == Task::HandOver && self.floor.as_ref().is_none_or(|it| it.0 != nonce)
                {
                    self.floor = Some((nonce, view.balances.clone()));
                }
                let status = next.sign(plan, rivals, self.floor.as_ref().map(|it| &it.1));
                plan.propose
                    .extend(kept.is_none().then(|| next.draft((gas, fee))));
                Ok(kept.is_none().then_some(status))
            }
            _ => Ok(None),
        }
    }
}
