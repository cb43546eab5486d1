//! Holds the vote for a released request back until the account can pay it.
//!
//! The driver takes the [`Claims`], then reads the balances, and passes the result of
//! [`Claims::allot`] back. In that order, a payment that is made meanwhile counts twice for a moment,
//! but is never left out. A node counts everything that it has voted for, so if 2t > N, two
//! payments that do not fit together cannot both get t votes from nodes that can read the balance.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::ballot::Ballot;
use quorate_protocol::payment::{Asset, Kind, Token};
use quorate_protocol::request::Release;
use quorate_protocol::wire::BallotState;
use quorate_protocol::{TxId, Value};

use super::{Engine, Holding, Timer};
use crate::api::{Funding, Now};

/// What one released request needs.
#[derive(Clone, Debug, PartialEq)]
struct Claim {
    ballot: TxId,
    token: Token,
    units: u128,
    /// Whether this node would vote if the money were there.
    is_due: bool,
    /// Whether this node may already be signing its vote.
    is_promised: bool,
    has_votes: bool,
}

/// The payments that compete for the account's money.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Claims {
    /// The sums that this node can no longer hold back.
    committed: BTreeMap<Token, u128>,
    /// The others, in the order in which they get money.
    released: Vec<Claim>,
}

impl Claims {
    /// The assets whose balances are needed.
    pub fn tokens(&self) -> BTreeSet<Token> {
        self.released.iter().map(|it| it.token.clone()).collect()
    }

    /// Shares the balances out. A request that does not fit takes nothing, so later ones can pass
    /// it. An asset that has no entry in `balances` is not checked.
    pub fn allot(
        &self,
        balances: &BTreeMap<Token, Result<u128, String>>,
    ) -> BTreeMap<TxId, Funding> {
        let (mut taken, mut all) = (self.committed.clone(), BTreeMap::new());
        for claim in &self.released {
            let (token, units) = (claim.token.clone(), claim.units);
            let taken = taken.entry(token.clone()).or_default();
            let funding = match balances.get(&token).filter(|_| !claim.is_promised) {
                Some(&Ok(balance)) if taken.saturating_add(units) > balance => Funding::Short {
                    token,
                    units,
                    balance,
                    taken: *taken,
                },
                // One approver's broken endpoint must not stop what another approver has checked.
                Some(Err(why)) if !claim.has_votes => Funding::Unknown(why.clone()),
                _ => {
                    *taken = taken.saturating_add(units);
                    Funding::Covered {
                        is_due: claim.is_due,
                    }
                }
            };
            all.insert(claim.ballot.clone(), funding);
        }
        all
    }
}

const PROMISED: Funding = Funding::Covered { is_due: true };

impl Engine {
    /// Makes votes for requests wait for [`crate::Event::Funding`].
    #[must_use]
    pub fn checking_funds(mut self) -> Self {
        self.approvals.checks_funds = true;
        self
    }

    /// Whether the account can pay a try, as far as that is known and still matters.
    pub fn funding(&self, ballot: &TxId) -> Option<&Funding> {
        self.approvals
            .funding
            .get(ballot)
            .filter(|_| self.can_hold_back(ballot))
    }

    pub(super) fn set_funding(&mut self, now: Now, funding: BTreeMap<TxId, Funding>) {
        self.approvals.funding = funding;
        self.timers.wake_by(Timer::Requests, now.mono_ms);
    }

    pub(super) fn awaits_funds(&self, release: &Release) -> bool {
        self.approvals.checks_funds
            && self.approvals.funding.get(&release.ballot) != Some(&PROMISED)
            && self.can_hold_back(&release.ballot)
            && self.spends(&release.value).is_some()
    }

    fn can_hold_back(&self, ballot: &TxId) -> bool {
        let is_collecting = |it: &Ballot| it.state == BallotState::Collecting;
        self.state.ballot(ballot).is_none_or(is_collecting) && self.own_recorded(ballot).is_none()
    }

    /// What a value takes from the account: the native asset of any call, or a payment of a token.
    fn spends(&self, value: &Value) -> Option<(Token, u128)> {
        let action = self.state.rules().payment(value)?;
        let token = match (action.asset?, action.kind) {
            (Asset::Money(token @ None), _) | (Asset::Money(token), Kind::Payment) => token,
            _ => return None,
        };
        (action.units > 0).then_some((token, action.units))
    }

    /// The claims on the account, or `None` if no request needs a look at the balances. The chain
    /// has already executed the nonces below `next_nonce`.
    pub fn claims(&self, next_nonce: u64) -> Option<Claims> {
        let (mut released, mut is_needed) = (Vec::new(), false);
        for (tx_id, requested) in self.state.requests() {
            if let Some(release) = &requested.release
                && self.can_hold_back(&release.ballot)
                && let Some((token, units)) = self.spends(&release.value)
            {
                let is_due = matches!(
                    self.owed_vote(tx_id),
                    Some((_, None | Some(Holding::Funds | Holding::Unheld)))
                );
                let ballot = release.ballot.clone();
                let is_covered = self.funding(&ballot) == Some(&Funding::Covered { is_due });
                is_needed |= !is_covered;
                let has_votes = self
                    .state
                    .ballot(&ballot)
                    .is_some_and(|it| it.leading().is_some());
                let is_promised = is_due && is_covered;
                released.push((
                    release.segment,
                    Claim {
                        ballot,
                        token,
                        units,
                        is_due,
                        is_promised,
                        has_votes,
                    },
                ));
            }
        }
        if !is_needed || !self.is_in_service() {
            return None;
        }
        released.sort_by_key(|(segment, it)| (!it.is_promised, *segment));
        let mut committed = BTreeMap::<Token, u128>::new();
        for ballot in self.state.ballots().filter(|it| !it.tx_id.is_rules()) {
            let is_executed = ballot
                .reservation
                .as_ref()
                .is_some_and(|it| it.nonce < next_nonce);
            let value = match ballot.state {
                BallotState::Collecting => self
                    .own_recorded(&ballot.tx_id)
                    .and_then(|it| it.body.choice.value()),
                BallotState::ThresholdReached | BallotState::Submitted if !is_executed => {
                    ballot.value.as_ref()
                }
                _ => None,
            };
            if let Some((token, units)) = value.and_then(|it| self.spends(it)) {
                let sum = committed.entry(token).or_default();
                *sum = sum.saturating_add(units);
            }
        }
        let released = released.into_iter().map(|(_, claim)| claim).collect();
        Some(Claims {
            committed,
            released,
        })
    }
}
