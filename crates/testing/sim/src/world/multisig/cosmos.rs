//! A Cosmos SDK chain with one denomination. Each block is final. The mempool takes sequences in order
//! and replaces nothing, and a transaction that fails still uses its sequence and pays its fee.

use std::collections::BTreeMap;

use fastrand::Rng;
use prost::Message as _;
use quorate_cosmos_rules::{
    Payments, Planner, Terms, Transaction, View, fee_for, next_nonce, sequence_of, tag_of,
};
use quorate_engine::Sighting;
use quorate_protocol::Rules;
use quorate_protocol::attempt::{Attempt, AttemptId, Draft, Plan};
use quorate_protocol::multisig::start_number;
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::{ChainOutcome, CosmosAttempt, Reservation};

use super::model::{Asker, Candidate, Candidates, Content, Market, Model, seen, spoiled_fees};
use crate::plan::account::FUNDS;

/// The gas of a simulation, of an execution, and of an honest proposal.
const SIMULATED_GAS: u64 = 100_000;
const USED_GAS: u64 = 124_000;
const USUAL_GAS: u64 = 150_000;

const BYTE_GAS: u64 = 1;
const ACCOUNT_NUMBER: u64 = 7;

/// A transaction in a block.
#[derive(Default)]
struct Used {
    id: AttemptId,
    tag: u64,
    height: u64,
    has_succeeded: bool,
    /// The starting point of its rules, which is empty outside Quorate.
    start: String,
}

#[derive(Default)]
struct Account {
    /// The balance from each height on.
    balances: BTreeMap<u64, u64>,
    /// By sequence.
    used: Vec<Used>,
}

#[derive(Default)]
struct Follower {
    planner: Planner,
    /// The first nonce that an unknown transaction was seen to have used.
    foreign: Option<u64>,
}

#[derive(Default)]
pub(super) struct Cosmos {
    height: u64,
    accounts: BTreeMap<String, Account>,
    /// By account and sequence.
    mempool: BTreeMap<(String, u64), AttemptId>,
    followers: BTreeMap<usize, Follower>,
}

/// The sender and the content of a transaction.
fn decode(attempt: &Attempt) -> (&str, Transaction) {
    (
        &attempt.rules.chain().account,
        Transaction::decode(&*attempt.built.transaction).unwrap_or_default(),
    )
}

fn amount_of(tx: &Transaction) -> u64 {
    tx.coins
        .iter()
        .flat_map(|it| it.amount.parse::<u64>())
        .sum()
}

impl Cosmos {
    pub(super) fn new(rules: &Rules) -> Self {
        let mut chain = Self::default();
        chain.deposit(rules, FUNDS, 1);
        chain
    }

    fn used(&self, address: &str, height: u64) -> &[Used] {
        let all = self.accounts.get(address).map_or(&[][..], |it| &it.used);
        &all[..all.partition_point(|it| it.height <= height)]
    }

    fn sequence(&self, address: &str) -> u64 {
        self.used(address, self.height).len() as u64
    }

    fn balance_at(&self, address: &str, height: u64) -> u64 {
        let last = self
            .accounts
            .get(address)
            .and_then(|it| it.balances.range(..=height).next_back());
        last.map_or(0, |it| *it.1)
    }

    fn change(&mut self, address: &str, to: impl FnOnce(u64) -> u64) -> &mut Account {
        let balance = to(self.balance_at(address, self.height));
        let account = self.accounts.entry(address.into()).or_default();
        account.balances.insert(self.height, balance);
        account
    }

    fn execute(&mut self, candidate: &Candidate) -> Option<(AttemptId, bool)> {
        self.is_next(candidate).then_some(())?;
        let ((from, tx), id) = (decode(&candidate.attempt), candidate.attempt.built.id);
        let has_succeeded =
            tx.gas >= USED_GAS && amount_of(&tx) + tx.fee <= self.balance_at(from, self.height);
        let moved = amount_of(&tx) * u64::from(has_succeeded);
        let used = Used {
            id,
            tag: tx.tag,
            height: self.height,
            has_succeeded,
            start: candidate.attempt.rules.chain().start.clone(),
        };
        self.change(from, |it| it - tx.fee - moved).used.push(used);
        self.change(&tx.to, |it| it + moved);
        Some((id, has_succeeded))
    }
}

impl Model for Cosmos {
    fn usual_price(&self) -> u64 {
        5_000
    }

    fn least_fee(&self, _: &Rules, price: u64) -> u64 {
        fee_for(USUAL_GAS, price)
    }

    fn address(&self, rules: &Rules) -> Vec<u8> {
        rules.chain().account.clone().into()
    }

    fn read(&self, attempt: &Attempt) -> Option<Content> {
        let (from, tx) = decode(attempt);
        Some(Content {
            outputs: Vec::from_iter(
                (tx.to != from).then(|| (tx.to.clone().into(), amount_of(&tx))),
            ),
            fee: tx.fee,
            size: USUAL_GAS + (BYTE_GAS << 20) * u64::from(attempt.is_handover),
        })
    }

    fn height(&self) -> u64 {
        self.height
    }

    fn is_next(&self, candidate: &Candidate) -> bool {
        let (from, tx) = decode(&candidate.attempt);
        (tx.sequence, tx.account_number) == (self.sequence(from), ACCOUNT_NUMBER)
            && tx.fee <= self.balance_at(from, self.height)
    }

    fn may_execute(&self, candidate: &Candidate, _: &Candidates) -> bool {
        let (from, tx) = decode(&candidate.attempt);
        tx.sequence >= self.sequence(from)
    }

    fn relay(&mut self, market: Market, candidate: &Candidate, _: &[u8]) -> Sent {
        let ((from, tx), id) = (decode(&candidate.attempt), candidate.attempt.built.id);
        let held = |sequence| self.mempool.get(&(from.into(), sequence));
        let expected = (self.sequence(from)..u64::MAX).find(|it| held(*it).is_none());
        match () {
            () if held(tx.sequence) == Some(&id) => Sent::Held,
            () if tx.fee < fee_for(tx.gas, market.demanded()) => {
                Sent::TooCheap("insufficient fee".into())
            }
            () if tx.fee > self.balance_at(from, self.height) => {
                Sent::Failed("insufficient funds".into())
            }
            () if Some(tx.sequence) < expected => {
                Sent::RivalHeld("account sequence mismatch".into())
            }
            () if Some(tx.sequence) > expected => Sent::Failed("account sequence mismatch".into()),
            () => {
                self.mempool.insert((from.into(), tx.sequence), id);
                Sent::Held
            }
        }
    }

    fn mine(
        &mut self,
        market: Market,
        private: Option<&Candidate>,
        all: &Candidates,
    ) -> Vec<(AttemptId, bool)> {
        self.height += 1;
        let mut block = Vec::from_iter(private.and_then(|it| self.execute(it)));
        // The mempool checks its transactions again, and evicts those that it would refuse now.
        for id in std::mem::take(&mut self.mempool).into_values() {
            self.relay(market, &all[&id], &[]);
        }
        if !market.is_empty {
            let mut waiting = std::mem::take(&mut self.mempool);
            // What validators find too cheap is lost on its way to them.
            waiting.retain(|_, id| all[id].content.price() >= market.landing);
            block.extend(waiting.values().filter_map(|id| self.execute(&all[id])));
        }
        block
    }

    fn drop_waiting(&mut self) {
        self.mempool.clear();
    }

    fn deposit(&mut self, rules: &Rules, units: u64, times: u8) {
        self.change(&rules.chain().account, |it| it + units * u64::from(times));
    }

    fn balance(&self, rules: &Rules) -> u64 {
        self.balance_at(&rules.chain().account, self.height)
    }

    fn recover(&mut self, rules: &Rules, left: u64) -> Option<()> {
        let used = Used {
            height: self.height,
            ..Used::default()
        };
        self.change(&rules.chain().account, |it| it.min(left))
            .used
            .push(used);
        Some(())
    }

    fn is_lost(&self, rules: &Rules) -> bool {
        let chain = rules.chain();
        let since = start_number(&chain.start)
            .and_then(|first| self.used(&chain.account, self.height).get(first as usize..));
        since.is_none_or(|all| all.iter().any(|it| it.start != chain.start))
    }

    fn new_start(&mut self, rules: &Rules, is_mistyped: bool) -> Option<String> {
        let sequence = self.sequence(&rules.chain().account) + 1_000 * u64::from(is_mistyped);
        // The first number only has to be new, and a handover names its epoch there.
        Some(format!("{}/{sequence}", 1_000 + self.height))
    }

    fn plan(&mut self, asker: &Asker<'_>) -> Plan {
        let (work, height, chain) = (asker.work, asker.height, asker.work.rules.chain());
        let balance = asker
            .lie
            .map_or(self.balance_at(&chain.account, height), |_| 0);
        let mut view = View {
            height,
            number: Some(ACCOUNT_NUMBER),
            sequence: self.used(&chain.account, height).len() as u64,
            balances: [(Payments::of(chain).network.denom, balance.into())].into(),
            byte_gas: BYTE_GAS,
            ..View::default()
        };
        let terms = Terms {
            price: asker.price,
            least: self.usual_price(),
            pads_all: false,
            ceilings: asker.ceilings,
        };
        let Follower { planner, foreign } = self.followers.entry(asker.place).or_default();
        foreign.take_if(|it| *it < work.start_nonce);
        view.foreign = *foreign;
        for simulation in planner.to_simulate(work, &view) {
            let tx = simulation.transaction;
            let gas = (amount_of(&tx) + tx.fee <= balance).then_some(SIMULATED_GAS);
            view.gas.insert(
                simulation.key,
                gas.ok_or_else(|| "insufficient funds".into()),
            );
        }
        planner.plan(work, &view, terms)
    }

    fn sent(&mut self, asker: &Asker<'_>, id: AttemptId, answer: Sent) {
        self.followers
            .entry(asker.place)
            .or_default()
            .planner
            .sent(id, answer, asker.height);
    }

    fn look(
        &mut self,
        asker: &Asker<'_>,
        reservation: &Reservation,
        is_concluded: bool,
    ) -> Option<Sighting> {
        let (work, nonce) = (asker.work, reservation.nonce);
        work.next_nonce
            .is_none_or(|next| nonce < next)
            .then_some(())?;
        if asker.lie.is_some() {
            return Some(seen(ChainOutcome::Confirmed, b"made up", 1));
        }
        let (all, is_given_up) = (
            self.used(&reservation.account, asker.height),
            asker.is_given_up(nonce),
        );
        if next_nonce(work, all.len() as u64).is_none()
            && is_given_up
            && !is_concluded
            && !work.attempts.iter().any(|it| it.pays(nonce))
        {
            return Some(seen(ChainOutcome::NonceTaken, &[], 0));
        }
        let [pays, cancels] = [false, true].map(|it| tag_of(&reservation.payload, it));
        // What was concluded under an earlier starting point is not contradicted.
        let sequence = sequence_of(work, nonce);
        let Some(used) = sequence.and_then(|it| all.get(it as usize)) else {
            return Some(Sighting::Unused {
                final_block: sequence.is_some().then_some(asker.height),
            });
        };
        let outcome = match used.tag {
            tag if tag == cancels => ChainOutcome::Cancelled,
            tag if tag != pays => ChainOutcome::NonceTaken,
            _ if used.has_succeeded => ChainOutcome::Confirmed,
            _ => ChainOutcome::Reverted,
        };
        let sighting = seen(outcome, &used.id, used.height);
        if outcome == ChainOutcome::NonceTaken && !is_concluded {
            self.followers
                .get_mut(&asker.place)?
                .foreign
                .get_or_insert(nonce);
            return is_given_up.then_some(sighting);
        }
        Some(sighting)
    }

    fn spoil(&mut self, _: &Asker<'_>, rng: &mut Rng, honest: Option<Draft>) -> Option<Vec<Draft>> {
        let Draft { nonces, parameters } = honest?;
        let mut it = CosmosAttempt::decode(&*parameters).ok()?;
        match rng.u32(0..8) {
            0 | 1 => it.gas = it.gas * rng.choice([70, 91, 190, 390])? / 100,
            2 => it.account_number += 1,
            3 => it.coins.first_mut()?.amount.truncate(3),
            _ => {}
        }
        let draft = |fee| Draft {
            nonces: nonces.clone(),
            parameters: CosmosAttempt { fee, ..it.clone() }.encode_to_vec(),
        };
        Some(spoiled_fees(rng, it.fee).map(draft).collect())
    }

    fn forget(&mut self, place: usize) {
        self.followers.remove(&place);
    }
}
