//! Simulates the people who look after a Bitcoin account. They deposit, pause and set ceilings. When
//! the anchor is lost, they give up the waiting payments and name a new root.

use bitcoin::{OutPoint, TxOut};
use quorate_bitcoin_rules::root_of;
use quorate_engine::{Event, OperatorAct};
use quorate_protocol::Rules;
use quorate_protocol::wire::{BallotState, Paused};

use super::{BitcoinChain, output_to, script_of};
use crate::calls;
use crate::plan::bitcoin::{BitcoinAct, ROOT_SATOSHIS};
use crate::world::World;

/// What operators keep in the account for fees.
const RESERVE: u64 = 2_000_000;

impl BitcoinChain {
    fn deposit(&mut self, outputs: Vec<TxOut>) -> OutPoint {
        let deposit = self.network.by_hand(None, outputs);
        let coin = OutPoint::new(deposit.txid, 0);
        self.network.mempool.push(deposit);
        coin
    }

    /// Follows the attempts from the root of these rules to the last anchor.
    fn anchor(&self, rules: &Rules) -> Option<OutPoint> {
        let next = |at: &OutPoint| {
            let spender = self.network.coins.get(at)?.1?;
            let is_anchor = self.candidates.get(&spender)?.tx.input[0].previous_output == *at;
            is_anchor.then_some(OutPoint::new(spender, 0))
        };
        std::iter::successors(root_of(rules), next).last()
    }

    fn is_lost(&self, rules: &Rules) -> bool {
        self.anchor(rules)
            .is_none_or(|at| match self.network.unspent(&at) {
                Some(coin) => {
                    Some(at) == root_of(rules)
                        && coin.script_pubkey != script_of(&rules.chain().account)
                }
                None => self.network.mempool.iter().all(|it| it.txid != at.txid),
            })
    }

    /// t owners spend the anchor outside Quorate, and send the change back to the account.
    pub(in crate::world) fn spend_anchor(&mut self, rules: &Rules) -> Option<()> {
        let anchor = self.anchor(rules)?;
        let change = output_to(rules, self.network.unspent(&anchor)?.value.to_sat());
        let spend = self.network.by_hand(Some(anchor), vec![change]);
        self.network.mempool.insert(0, spend);
        Some(())
    }

    /// The account's money, with pending deposits and without dust.
    fn balance(&self, rules: &Rules) -> u64 {
        let (network, script) = (&self.network, script_of(&rules.chain().account));
        let pending = network.mempool.iter().filter(|it| it.tx.input.is_empty());
        let coins = network.coins.keys().filter_map(|at| network.unspent(at));
        let own = coins
            .chain(pending.flat_map(|it| &it.tx.output))
            .filter(|it| it.script_pubkey == script);
        own.map(|it| it.value.to_sat())
            .filter(|it| *it >= RESERVE / 4)
            .sum()
    }
}

impl World {
    pub(in crate::world) fn bitcoin_act(&mut self, act: BitcoinAct) {
        let (Some(chain), rules) = (&mut self.bitcoin, self.cluster.rules()) else {
            return;
        };
        match act {
            BitcoinAct::Deposit { satoshis, times } => {
                chain.deposit(vec![output_to(rules, satoshis.into()); times.into()]);
            }
            BitcoinAct::Terms {
                node,
                percent,
                ceilings,
            } => {
                chain.terms.insert(node, (percent, ceilings));
            }
            BitcoinAct::Pause { node, for_ms } => {
                chain.pauses.insert(node, self.now + for_ms);
                self.follow_pauses();
            }
            BitcoinAct::Root { is_mistyped } => {
                let coin = chain.deposit(vec![output_to(rules, ROOT_SATOSHIS)]);
                self.want_start(OutPoint::new(coin.txid, is_mistyped.into()).to_string());
            }
        }
    }

    /// The machines that have to be paused (true) or resumed.
    fn wrong_pauses(&self) -> impl Iterator<Item = (usize, bool)> {
        let pauses = self.bitcoin.iter().flat_map(|it| &it.pauses);
        let wanted = pauses.map(|(place, until)| (*place, !self.calm && self.now < *until));
        wanted.filter(|(place, pauses)| {
            self.places[*place].journal.policy.paused.is_some() != *pauses
        })
    }

    pub(super) fn follow_pauses(&mut self) {
        for (place, pauses) in self.wrong_pauses().collect::<Vec<_>>() {
            let act = OperatorAct::Pause(pauses.then(|| Paused {
                client: "an operator".into(),
                ..Paused::default()
            }));
            self.request(place, |request| Event::Operate { request, act });
        }
    }

    /// Whether operators still have to act before the account can pay.
    pub(in crate::world) fn awaits_operators(&self) -> bool {
        self.bitcoin().is_some_and(|it| {
            it.is_lost(self.rules())
                || !it.network.mempool.is_empty()
                || self.wrong_pauses().next().is_some()
        })
    }

    pub(super) fn look_after_account(&mut self) {
        let state = self.store.views[self.largest_view()].state();
        let (Some(chain), rules) = (&mut self.bitcoin, self.cluster.rules()) else {
            return;
        };
        let waiting = || {
            state.ballots().filter(|it| {
                it.state == BallotState::Submitted && it.reservation.is_some() && !it.given_up
            })
        };
        let payments = waiting().filter_map(|it| calls::output(it.value.as_ref()?));
        let needed = RESERVE + payments.map(|it| it.value.to_sat()).sum::<u64>();
        if self.calm && chain.balance(rules) < needed {
            chain.deposit(vec![output_to(rules, needed)]);
        }
        let stuck: Vec<_> = waiting()
            .filter(|it| chain.is_lost(&it.rules))
            .map(|it| it.tx_id.clone())
            .collect();
        if chain.is_lost(rules) && self.epochs.start.is_none() {
            self.bitcoin_act(BitcoinAct::Root { is_mistyped: false });
        }
        for tx_id in stuck {
            for place in self.honest().collect::<Vec<_>>() {
                let act = OperatorAct::GiveUp {
                    tx_id: tx_id.clone(),
                };
                self.request(place, |request| Event::Operate { request, act });
            }
        }
    }
}
