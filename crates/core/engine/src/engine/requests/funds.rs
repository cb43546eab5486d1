//! Holds the vote for a released request back until the account can pay it.
//!
//! The driver takes the [`Demands`], then reads the balances, and passes the result of
//! [`Demands::allot`] back. In that order, a payment that is made meanwhile counts twice for a moment,
//! but is never left out. A node counts everything that it has voted for, so if 2t > N, two
//! payments that do not fit together cannot both get t votes from nodes that can read the balance.
//!
//! The driver also simulates each payment, call and batch. This is the one place that every vote
//! passes, including those for requests that a policy has approved by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::ballot::Ballot;
use quorate_protocol::payment::{Action, Asset, Kind, Token};
use quorate_protocol::request::Release;
use quorate_protocol::wire::{Attachment, BallotState};
use quorate_protocol::{TxId, Value};

use crate::api::{Funding, Now, ScreenedRequest, Screening};
use crate::engine::{Engine, Holding, OwedVote, Timer};

/// An approval without a person is withdrawn after its request has been unpayable for so long. A
/// released request keeps its share of every limit, and an outsider can choose a payee that reverts.
const FAILING_MS: u64 = 60_000;

type Sums = BTreeMap<Token, u128>;

/// Adds what an action takes from the account: the native asset of any call, and payments of tokens.
fn add_spending(sums: &mut Sums, action: &Action) {
    for part in action.parts().iter().filter(|part| part.units > 0) {
        if let (Some(Asset::Money(token @ None)), _) | (Some(Asset::Money(token)), Kind::Payment) =
            (&part.asset, part.kind)
        {
            let sum = sums.entry(token.clone()).or_default();
            *sum = sum.saturating_add(part.units);
        }
    }
}

/// What a release does, and what it takes from the account.
struct Spending {
    action: Action,
    needs: Sums,
}

/// What the driver simulates.
#[derive(Clone, Debug, PartialEq)]
pub struct SimulationRequest {
    /// The id of the request.
    pub tx_id: TxId,
    /// Its value.
    pub value: Value,
    /// Its calls, if it is a batch.
    pub calls: Option<Arc<Attachment>>,
}

/// What one released request needs.
#[derive(Clone, Debug, PartialEq)]
struct Demand {
    ballot: TxId,
    needs: Sums,
    /// It is `None` if the simulation has passed. That is repeated when the vote becomes due.
    simulation: Option<SimulationRequest>,
    /// Whether a call of the batch may bring in the money that a later call spends.
    may_earn: bool,
    /// Whether this node would vote if the money were there.
    is_due: bool,
    /// Whether this node may already be signing its vote.
    is_promised: bool,
    /// Whether another trustee has voted, and this node's last complete check has not failed.
    may_follow: bool,
}

/// The payments that compete for the account's money.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Demands {
    /// The sums that this node can no longer hold back.
    committed: Sums,
    /// The others, in the order in which they get money.
    released: Vec<Demand>,
}

impl Demands {
    /// The assets whose balances are needed.
    pub fn tokens(&self) -> BTreeSet<Token> {
        let all = self.released.iter();
        all.flat_map(|demand| demand.needs.keys().cloned())
            .collect()
    }

    /// The requests that must be simulated, each with its ballot.
    pub fn simulations(&self) -> impl Iterator<Item = (&TxId, &SimulationRequest)> {
        self.released
            .iter()
            .filter_map(|demand| Some((&demand.ballot, demand.simulation.as_ref()?)))
    }

    /// Shares the balances out. A request that does not fit takes nothing, so later ones can pass
    /// it. An asset that has no entry in `balances` is not checked. `doubts` has an entry for each
    /// request that has not passed its simulation.
    pub fn allot(
        &self,
        balances: &BTreeMap<Token, Result<u128, String>>,
        doubts: &BTreeMap<TxId, Funding>,
    ) -> BTreeMap<TxId, Funding> {
        let mut taken = self.committed.clone();
        let mut all = BTreeMap::new();
        for demand in &self.released {
            let lack = |(token, &units): (&Token, &u128)| {
                let taken = taken.get(token).copied().unwrap_or(0);
                match balances.get(token)? {
                    // Only the simulation can tell whether such a batch works.
                    &Ok(balance) if demand.may_earn && units > balance => None,
                    &Ok(balance) if taken.saturating_add(units) > balance => Some(Funding::Short {
                        token: token.clone(),
                        units,
                        balance,
                        taken,
                    }),
                    Ok(_) => None,
                    Err(why) => Some(Funding::Unknown(why.clone())),
                }
            };
            let lacks = demand.needs.iter().filter_map(lack);
            let is_unknown = |funding: &Funding| matches!(funding, Funding::Unknown(_));
            // One approver's broken endpoint must not stop what another approver has checked.
            let found = lacks
                .chain(doubts.get(&demand.ballot).cloned())
                .min_by_key(is_unknown)
                .filter(|funding| !(demand.may_follow && is_unknown(funding)));
            // A vote that may already be signed cannot be held back, so its money stays taken.
            let funding = if !demand.is_promised
                && let Some(obstacle) = found
            {
                obstacle
            } else {
                for (token, units) in &demand.needs {
                    let taken = taken.entry(token.clone()).or_default();
                    *taken = taken.saturating_add(*units);
                }
                Funding::Covered {
                    is_due: demand.is_due,
                }
            };
            all.insert(demand.ballot.clone(), funding);
        }
        all
    }
}

const PROMISED: Funding = Funding::Covered { is_due: true };

impl Engine {
    /// Whether the account can pay a try, as far as that is known and still matters.
    pub fn funding(&self, ballot: &TxId) -> Option<&Funding> {
        let funding = self.approvals.funding.get(ballot)?;
        if !self.can_hold_back(ballot) {
            return None;
        }
        Some(funding)
    }

    pub(crate) fn set_funding(&mut self, now: Now, funding: BTreeMap<TxId, Funding>) {
        let before = std::mem::take(&mut self.approvals.unpayable);
        let mut overdue = Vec::new();
        for (ballot, found) in &funding {
            let tx_id = ballot.user_id();
            let since_ms = match (found, before.get(&tx_id)) {
                (Funding::Covered { .. }, _) | (Funding::Unknown(_), None) => continue,
                // An endpoint that fails must not erase what it has shown before.
                (_, Some(since_ms)) => *since_ms,
                (Funding::Short { .. } | Funding::Fails(_), None) => now.mono_ms,
            };
            if let Funding::Fails(why) = found
                && now.mono_ms >= since_ms + FAILING_MS
                && let Some(OwedVote { release, .. }) = self.owed_vote(&tx_id)
                && self.gate.screenings.lets_pass(&tx_id, &release.digest)
            {
                overdue.push(ScreenedRequest {
                    tx_id: tx_id.clone(),
                    digest: release.digest.to_vec(),
                    screening: Screening::Failing(why.clone()),
                });
            }
            self.approvals.unpayable.insert(tx_id, since_ms);
        }
        self.set_screened(now, overdue);
        self.approvals.funding = funding;
        self.timers.wake_by(Timer::Requests, now.mono_ms);
    }

    pub(crate) fn awaits_funds(&self, release: &Release) -> bool {
        self.approvals.funding.get(&release.ballot) != Some(&PROMISED)
            && self.can_hold_back(&release.ballot)
            && self.needs(release).is_some()
    }

    /// Whether a ballot may still need the vote of this trustee.
    pub(crate) fn can_hold_back(&self, ballot: &TxId) -> bool {
        let is_collecting = |ballot: &Ballot| ballot.state == BallotState::Collecting;
        self.state.ballot(ballot).is_none_or(is_collecting) && self.own_recorded(ballot).is_none()
    }

    /// Returns `None` if the release needs neither a look at the balances nor a simulation.
    fn needs(&self, release: &Release) -> Option<Spending> {
        let action = self.state.action(&release.ballot, &release.value);
        let mut needs = Sums::new();
        add_spending(&mut needs, &action);
        if needs.is_empty() && action.batch.is_none() && action.call.is_none() {
            return None;
        }
        Some(Spending { action, needs })
    }

    /// The demands on the account, or `None` if no request needs a look at the balances. The chain
    /// has already executed the nonces below `next_nonce`.
    pub fn demands(&self, next_nonce: u64) -> Option<Demands> {
        let mut released = Vec::new();
        let mut is_needed = false;
        for (tx_id, requested) in self.state.requests() {
            if let Some(release) = &requested.release
                && self.can_hold_back(&release.ballot)
                && let Some(Spending { action, needs }) = self.needs(release)
            {
                let is_due = self.owed_vote(tx_id).is_some_and(|owed| {
                    matches!(owed.holding, None | Some(Holding::Funds | Holding::Unheld))
                });
                let ballot = release.ballot.clone();
                let is_covered = self.funding(&ballot) == Some(&Funding::Covered { is_due });
                is_needed |= !is_covered;
                let has_votes = self
                    .state
                    .ballot(&ballot)
                    .is_some_and(|ballot| ballot.leading().is_some());
                let is_promised = is_due && is_covered;
                let calls = if action.batch.is_some() {
                    self.state.attachment(tx_id, &release.value)
                } else {
                    None
                };
                released.push((
                    release.segment,
                    Demand {
                        ballot,
                        needs,
                        simulation: (!is_covered).then(|| SimulationRequest {
                            tx_id: tx_id.clone(),
                            value: release.value.clone(),
                            calls: calls.cloned(),
                        }),
                        may_earn: calls.is_some() && action.transfers().is_none(),
                        is_due,
                        is_promised,
                        may_follow: has_votes && !self.approvals.unpayable.contains_key(tx_id),
                    },
                ));
            }
        }
        if !is_needed || !self.is_in_service() {
            return None;
        }
        // A vote that may already be signed gets its money first, because no other request may
        // count on that money.
        released.sort_by_key(|(segment, demand)| (!demand.is_promised, *segment));
        let mut committed = Sums::new();
        for ballot in self
            .state
            .unfinished()
            .filter(|ballot| !ballot.tx_id.is_rules())
        {
            // The balance already lacks what the chain has executed, so that must not count again.
            let is_executed = ballot
                .reservation
                .as_ref()
                .is_some_and(|reserved| reserved.nonce < next_nonce);
            let value = match ballot.state {
                BallotState::Collecting => self
                    .own_recorded(&ballot.tx_id)
                    .and_then(|vote| vote.body.choice.value()),
                BallotState::ThresholdReached | BallotState::Submitted if !is_executed => {
                    ballot.value.as_ref()
                }
                _ => None,
            };
            if let Some(value) = value {
                add_spending(&mut committed, &self.state.action(&ballot.tx_id, value));
            }
        }
        let released = released.into_iter().map(|(_, demand)| demand).collect();
        Some(Demands {
            committed,
            released,
        })
    }
}
