//! Simulates the people who look after an account. They deposit, pause, set ceilings and give payments
//! up. When the anchor or a sequence is lost, they give up what waits and name a new starting point.
//!
//! Pauses, ceilings and a lack of money outlast the other faults. The operators resume, raise their
//! ceilings and deposit only when the cluster has done all that it [owes](World::owed) without that.

use std::collections::BTreeMap;

use quorate_engine::{Event, OperatorAct};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{BallotState, Paused, RelatedChoice};
use quorate_protocol::{RulesDigest, TxId};

use super::multisig::GENEROUS;
use super::{Due, World};
use crate::calls;
use crate::plan::account::{AccountAct, BLOCK_MS, Related};
use crate::plan::{Act, ChainKind};

/// What operators keep in the account for fees.
const RESERVE: u64 = 2_000_000;

/// How long after the faults they wait for an undone payment of an earlier root.
const RETURN_MS: u64 = 90_000;

#[derive(Default)]
pub(super) struct Operators {
    /// Until when each trustee wants to be paused.
    pauses: BTreeMap<usize, u64>,
    /// The payments that they want to cancel, each with their choice.
    unwanted: BTreeMap<TxId, Related>,
    /// Whether they will give up the next handover.
    regret_handover: bool,
    /// The rules of the handovers that they have given up.
    regretted: Vec<RulesDigest>,
    /// Whether they have begun to remove the last obstacles.
    are_helping: bool,
}

/// The SUBMITTED ballots by their nonces.
pub(super) fn waiting(state: &LogState) -> BTreeMap<u64, &Ballot> {
    let all = state
        .ballots()
        .filter(|it| it.state == BallotState::Submitted);
    all.filter_map(|it| Some((it.reservation.as_ref()?.nonce, it)))
        .collect()
}

fn amount_of(ballot: &Ballot) -> u64 {
    ballot
        .value
        .as_ref()
        .map_or(0, |value| calls::cost(value).native)
}

fn tokens_of(ballot: &Ballot) -> u64 {
    ballot
        .value
        .as_ref()
        .map_or(0, |value| calls::cost(value).tokens)
}

impl World {
    pub(super) fn account_act(&mut self, act: AccountAct) {
        let (rules, has_owners) = (self.cluster.rules(), self.has_owners());
        match (act, &mut self.multisig) {
            (AccountAct::Pause { node, for_ms }, _) if has_owners || self.staff.is_present => {
                self.operators.pauses.insert(node, self.now + for_ms);
                self.follow_pauses();
            }
            (AccountAct::GiveUp { tx, related }, _) => {
                self.operators.unwanted.insert(tx.id(), related);
            }
            (AccountAct::GiveUpHandover, _) => self.operators.regret_handover = true,
            (AccountAct::Tokens { units }, Some(own)) => {
                if let Some(tokens) = own.chain.tokens_mut(rules) {
                    tokens.receive(units.into());
                }
            }
            (AccountAct::Seize { left }, Some(own)) => {
                if let Some(tokens) = own.chain.tokens_mut(rules) {
                    tokens.held = tokens.held.min(left);
                }
            }
            (AccountAct::Deposit { units, times }, Some(it)) => {
                it.chain.deposit(rules, units.into(), times)
            }
            (
                AccountAct::Terms {
                    node,
                    percent,
                    ceilings,
                },
                Some(it),
            ) => (it.trustees[node].percent, it.trustees[node].ceilings) = (percent, ceilings),
            (AccountAct::Root { is_mistyped }, Some(it)) => {
                if let Some(start) = it.chain.new_start(rules, is_mistyped) {
                    self.want_start(start);
                }
            }
            (AccountAct::Drain { left }, Some(it)) => _ = it.chain.recover(rules, left),
            (AccountAct::Minimum { percent }, Some(it)) if self.plan.chain != ChainKind::Solana => {
                it.market.minimum = it.chain.usual_price() * u64::from(percent) / 100
            }
            (AccountAct::Landing { percent }, Some(own)) => {
                own.market.landing = own.chain.usual_price() * u64::from(percent) / 100;
            }
            (AccountAct::Endpoint { node, percent }, Some(own))
                if self.plan.chain != ChainKind::Solana =>
            {
                own.trustees[node].minimum = own.chain.usual_price() * u64::from(percent) / 100;
            }
            (AccountAct::Empty { for_ms }, Some(it)) => it.empty_ms = self.now + for_ms,
            (AccountAct::Unverified { for_ms }, Some(it)) => it.unverified_ms = self.now + for_ms,
            _ => {}
        }
    }

    fn has_operators(&self) -> bool {
        self.multisig.is_some()
            || (self.safe.is_some() || self.staff.is_present)
                && self
                    .plan
                    .steps
                    .iter()
                    .any(|it| matches!(it.act, Act::Account(_)))
    }

    /// Mines a block, lets the operators look at it, and schedules the next one.
    pub(super) fn next_block(&mut self) {
        if !self.has_operators() {
            return;
        }
        self.mine();
        if self.places.iter().any(|it| it.engine.is_some()) {
            if self.calm && !self.operators.are_helping {
                self.hold_out();
            }
            self.follow_pauses();
            self.look_after_account();
            self.give_up_handover();
            for place in 0..self.places.len() {
                for (tx_id, related) in self.operators.unwanted.clone() {
                    self.call_off(place, tx_id, related);
                }
            }
        }
        self.schedule(BLOCK_MS, Due::Block);
    }

    /// The operators wait for an attempt, so that the planners have already worked on the handover.
    fn give_up_handover(&mut self) -> Option<()> {
        let state = self.store.views[self.largest_view()].state();
        let tx_id = &state.changing()?.tx_id;
        let nonce = state.ballot(tx_id)?.reservation.as_ref()?.nonce;
        let digest = state.changing()?.rules.digest();
        // A node that stood still can propose such rules again. Their marker is frozen, and the
        // operators follow the status, which says to give that handover up.
        if self.plan.chain == ChainKind::Solana && self.operators.regretted.contains(&digest) {
            self.operators.unwanted.insert(tx_id.clone(), Related::None);
        }
        if self.operators.regret_handover
            && state.attempts().iter().any(|attempt| attempt.pays(nonce))
        {
            self.operators.regret_handover = false;
            self.operators.regretted.push(digest);
            self.operators.unwanted.insert(tx_id.clone(), Related::None);
            self.epochs.change_salt();
        }
        Some(())
    }

    fn hold_out(&mut self) {
        let Some(ballot) = self.owed() else {
            self.operators.are_helping = true;
            return;
        };
        let is_poor = self
            .multisig()
            .is_some_and(|it| it.chain.balance(self.rules()) < amount_of(ballot));
        let is_dear = self
            .multisig()
            .is_some_and(|it| it.market.demanded() > it.chain.usual_price());
        self.reach([
            (
                "a cancellation is owed during a pause",
                ballot.given_up && self.is_halted(),
            ),
            (
                "a cancellation is owed without the amount",
                ballot.given_up && is_poor,
            ),
            (
                "a payment is owed at a higher price",
                !ballot.given_up && is_dear,
            ),
        ]);
    }

    /// The first ballot that the cluster must pay or cancel although the operators do not help.
    pub(crate) fn owed(&self) -> Option<&Ballot> {
        if !self.has_operators()
            || !self.has_owners()
            || !self.is_live()
            || !self.sees_clearly()
            || self.operators.are_helping
        {
            return None;
        }
        let state = self.store.views[0].state();
        let mut queue = waiting(state);
        queue.retain(|nonce, _| self.mined().all(|it| it.nonce != *nonce));
        let is_ordered = self.plan.chain != ChainKind::Solana;
        let is_chosen = |it: &&Ballot| {
            it.given_up && self.operators.unwanted.get(&it.tx_id) == Some(&Related::Pay)
        };
        // These are the payments that only the operators' choice lets through.
        let mut ahead = Vec::new();
        for (&nonce, &ballot) in &queue {
            // Even on Solana, a handover waits for all earlier payments. Its cancellation does not.
            let is_handover = ballot.tx_id.is_rules() && !ballot.given_up;
            if !is_ordered && is_handover && queue.range(..nonce).next().is_some() {
                continue;
            }
            let able = self.able_to_sign(ballot, &ahead);
            let unpaused = Vec::from_iter(able.iter().copied().filter(|it| !self.is_paused(*it)));
            let suffice = |all: &[usize]| {
                all.len() >= self.rules().threshold()
                    && all.iter().any(|it| *it < self.plan.shape.submitters)
            };
            if ballot.given_up && suffice(&able) || ahead.is_empty() && suffice(&unpaused) {
                return Some(ballot);
            }
            let is_resolved = match self.multisig() {
                None => {
                    ballot.certificate.is_some()
                        && queue.range(nonce..).any(|(_, later)| is_chosen(later))
                }
                Some(own) => {
                    queue.range(nonce..).any(|it| is_chosen(it.1))
                        && state.attempts().iter().any(|it| {
                            let is_open = own
                                .candidates
                                .get(&it.built.id)
                                .is_some_and(|it| own.chain.may_execute(it, &own.candidates));
                            it.is_complete() && it.pays(nonce) && is_open
                        })
                }
            };
            if is_ordered {
                // An operator who has given a payment up does not let it through as well.
                let mut willing = able;
                willing.retain(|member| {
                    let given_up = &self.places[*member].journal.policy.give_ups;
                    !given_up.contains(&ballot.tx_id.user_id())
                });
                (is_resolved && suffice(&willing)).then_some(())?;
                ahead.push(ballot);
            }
        }
        None
    }

    /// The honest members whose ceilings clearly allow a ballot's transaction, together with those
    /// ahead of it. There are none if the account cannot make it.
    fn able_to_sign(&self, ballot: &Ballot, ahead: &[&Ballot]) -> Vec<usize> {
        let (state, rules) = (self.store.views[0].state(), self.rules());
        let free = self
            .honest()
            .filter(|it| !state.is_banned(self.node_id(*it)));
        let Some(own) = self.multisig() else {
            return free.collect();
        };
        // Estimates may be half as much again as the price, and a raise may double a fee.
        let least = own.chain.least_fee(rules, 3 * own.market.demanded());
        let signed = || own.candidates.values();
        let open = signed().filter(|it| {
            !it.attempt.is_paid_by_proposer() && own.chain.may_execute(it, &own.candidates)
        });
        let outbid = open.map(|it| 2 * it.attempt.built.fee).max().unwrap_or(0);
        // A handover spends every coin, or has gas for padding.
        let count = if ballot.tx_id.is_rules() && !ballot.given_up {
            50
        } else {
            1 + ahead.len() as u64
        };
        let fee = count * least.max(outbid);
        let payments = || ahead.iter().chain([&ballot]).filter(|it| !it.given_up);
        let needed = payments().map(|it| amount_of(it)).sum::<u64>()
            + fee * u64::from(self.plan.chain != ChainKind::Solana);
        let daily = payments().next().map_or(0, |_| {
            fee + signed().map(|it| it.attempt.built.fee).sum::<u64>()
        });
        // On Cosmos, the sequences after a lost one can still be cancelled.
        let is_intact =
            !own.chain.is_lost(rules) || self.plan.chain == ChainKind::Cosmos && ballot.given_up;
        let has_tokens = ballot.given_up || tokens_of(ballot) <= own.chain.tokens(rules).held;
        let is_possible = is_intact && has_tokens && needed <= own.chain.at_hand(rules);
        free.filter(|it| {
            let ceilings = own.trustees[*it].ceilings;
            // A price that no endpoint reports needs small fees, which have a tenth of that ceiling.
            let share = if own.market.landing > 0 { 10 } else { 1 };
            is_possible && fee <= ceilings.max_fee && daily <= ceilings.max_daily_fees / share
        })
        .collect()
    }

    pub(super) fn is_paused(&self, place: usize) -> bool {
        self.places[place].journal.policy.paused.is_some()
    }

    /// Whether fewer than t honest nodes are not paused.
    pub(super) fn is_halted(&self) -> bool {
        self.honest().any(|it| self.is_paused(it))
            && self.honest().filter(|it| !self.is_paused(*it)).count() < self.rules().threshold()
    }

    /// The machines that have to be paused (true) or resumed.
    fn wrong_pauses(&self) -> impl Iterator<Item = (usize, bool)> {
        let lasts = |until| !self.operators.are_helping && self.now.min(self.plan.calm_ms) < until;
        let wanted = self
            .operators
            .pauses
            .iter()
            .map(move |(place, until)| (*place, lasts(*until)));
        wanted.filter(|(place, pauses)| {
            self.places[*place].runs_engine && self.is_paused(*place) != *pauses
        })
    }

    fn follow_pauses(&mut self) {
        for (place, pauses) in self.wrong_pauses().collect::<Vec<_>>() {
            let act = OperatorAct::Pause(pauses.then(|| Paused {
                client: "an operator".into(),
                ..Paused::default()
            }));
            self.request(place, |request| Event::Operate { request, act });
        }
    }

    /// Whether a machine is paused, although the plan does not decide about pauses there.
    pub(super) fn is_paused_by_loss(&self, place: usize) -> bool {
        self.is_paused(place) && !self.operators.pauses.contains_key(&place)
    }

    /// An operator ends the pause that a lost disk has caused.
    pub(super) fn resume_after_loss(&mut self, place: usize) {
        let act = OperatorAct::Pause(None);
        self.request(place, |request| Event::Operate { request, act });
    }

    /// The operator of a paused node lets a proposed change through, with all payments before it.
    pub(super) fn let_change_through(&mut self, place: usize) -> Option<()> {
        let engine = self.places[place].engine()?;
        engine.paused()?;
        let proposals = engine.state().proposals().map(|(_, proposal)| proposal);
        let latest = proposals.max_by_key(|proposal| proposal.tx_id.rules_change())?;
        let before = engine.payments_before_change();
        let open = before
            .iter()
            .filter(|payment| payment.choice() != RelatedChoice::GiveUp);
        let act = OperatorAct::LetThrough {
            digest: latest.rules.digest(),
            let_pay: open.flat_map(|payment| TxId::new(&payment.tx_id)).collect(),
        };
        self.request(place, |request| Event::Operate { request, act });
        Some(())
    }

    /// An honest operator gives a payment up, unless the node shows that and the choice already.
    fn call_off(&mut self, place: usize, tx_id: TxId, related: Related) -> Option<()> {
        let engine = self.places[place]
            .engine()
            .filter(|_| !self.is_liar(place))?;
        let ballot = engine
            .state()
            .ballot(&tx_id)
            .filter(|it| it.state == BallotState::Submitted)?;
        let open = engine
            .related(&tx_id)
            .into_iter()
            .filter(|it| related != Related::None && it.choice() == RelatedChoice::Unspecified);
        let open = Vec::from_iter(open.flat_map(|it| TxId::new(&it.tx_id)));
        let has_acted = ballot.given_up
            || engine
                .give_up_acts(ballot)
                .iter()
                .any(|it| it.0 == engine.node_id());
        let act = match related {
            _ if open.is_empty() && has_acted => return None,
            Related::None => OperatorAct::GiveUp { tx_id },
            Related::GiveUp => OperatorAct::ResolveRelated {
                tx_id,
                give_up: open,
                let_pay: Vec::new(),
            },
            Related::Pay => OperatorAct::ResolveRelated {
                tx_id,
                give_up: Vec::new(),
                let_pay: open,
            },
        };
        self.request(place, |request| Event::Operate { request, act });
        Some(())
    }

    /// Whether operators still have to act before the account can pay.
    pub(super) fn awaits_operators(&self) -> bool {
        self.has_operators()
            && (!self.operators.are_helping || self.wrong_pauses().next().is_some())
            || self
                .multisig()
                .is_some_and(|it| it.chain.is_lost(self.rules()) || it.chain.is_busy())
    }

    fn look_after_account(&mut self) -> Option<()> {
        let queue = waiting(self.store.views[self.largest_view()].state());
        let (own, rules) = (self.multisig.as_mut()?, self.cluster.rules());
        let wanted = || queue.values().filter(|it| !it.given_up);
        if self.operators.are_helping {
            own.trustees
                .iter_mut()
                .for_each(|it| it.ceilings = GENEROUS);
            own.market.landing = 0;
            let needed = RESERVE + wanted().map(|it| amount_of(it)).sum::<u64>();
            if own.chain.balance(rules) < needed {
                own.chain.deposit(rules, needed, 1);
            }
            if let Some(tokens) = own.chain.tokens_mut(rules) {
                let needed: u64 = wanted().map(|ballot| tokens_of(ballot)).sum();
                tokens.receive(needed.saturating_sub(tokens.held));
            }
        }
        // Assumption `progress`: no new attempt can spend the anchor of an earlier root, so the owners
        // spend it themselves if a payment that broken finality has undone does not return.
        let is_overdue = own.broken_ms.is_some() && self.now > self.plan.calm_ms + RETURN_MS;
        if let Some(it) = queue
            .values()
            .find(|it| is_overdue && it.rules.chain().start != rules.chain().start)
        {
            own.chain.recover(&it.rules, u64::MAX);
        }
        let stuck = Vec::from_iter(
            wanted()
                .filter(|it| own.chain.is_lost(&it.rules))
                .map(|it| it.tx_id.clone()),
        );
        // Each cancellation moves the sequence that a new starting point must name.
        let is_settled = self.plan.chain != ChainKind::Cosmos || queue.is_empty();
        if own.chain.is_lost(rules) && self.epochs.start.is_none() && is_settled {
            self.account_act(AccountAct::Root { is_mistyped: false });
        }
        for tx_id in stuck {
            for place in self.honest().collect::<Vec<_>>() {
                let act = OperatorAct::GiveUp {
                    tx_id: tx_id.clone(),
                };
                self.request(place, |request| Event::Operate { request, act });
            }
        }
        Some(())
    }
}
