//! Carries out the steps that test a node's guards, and models the claims that a trustee's accounts share.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::policy::{Policy, Rule, Scope, Verdict};
use quorate_engine::{CallId, ClaimedIds, Event, Holder, OperatorAct, Reject};
use quorate_protocol::state::WITH_ENDINGS;
use quorate_protocol::{TxId, Value, reasons};

use super::{Due, World};
use crate::plan::Plan;
use crate::plan::guards::{GuardAct, REFUSED};
use crate::tx::Tx;

/// How often an operator tries again to give a payment up.
const AGAIN_MS: u64 = 50;

/// How often an operator tries again to give an id up for good.
const FOR_GOOD_AGAIN_MS: u64 = 250;

/// The claims of a trustee that has a second account. They outlast a lost disk.
#[derive(Default)]
pub(crate) struct Claims(Mutex<ClaimTable>);

/// Which account has which id.
#[derive(Default)]
pub(crate) struct ClaimTable {
    pub(crate) here: BTreeSet<TxId>,
    pub(crate) elsewhere: BTreeSet<TxId>,
    is_away: bool,
}

/// The end of a fault of the claims.
#[derive(Debug)]
pub(super) enum ClaimsDue {
    Release(Tx),
    Return,
}

impl Claims {
    /// The claims of a member, if the plan gives its trustee a second account.
    pub(super) fn of(plan: &Plan, member: usize) -> Option<Arc<Self>> {
        let mut acts = plan.guard_acts(member);
        acts.any(|act| matches!(act, GuardAct::Claim { .. } | GuardAct::ClaimsAway { .. }))
            .then(Arc::default)
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, ClaimTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends all faults.
    pub(super) fn calm_down(&self) {
        let mut table = self.table();
        table.is_away = false;
        table.elsewhere.clear();
    }
}

impl ClaimedIds for Claims {
    fn declines_elsewhere(&self, _: &TxId) -> Vec<quorate_engine::IdDecline> {
        Vec::new()
    }

    fn claim(&self, holder: Holder<'_>, _: &Value) -> Result<(), Reject> {
        let (Holder::Approval(tx_id) | Holder::Ballot(tx_id)) = holder;
        if tx_id.is_rules() {
            return Ok(());
        }
        let mut table = self.table();
        if table.is_away {
            return Err(Reject::Unavailable {
                reason: "IDS_UNCHECKED",
                why: "the claims cannot be read".into(),
                retry_ms: 1_000,
            });
        }
        if table.elsewhere.contains(&tx_id.user_id()) {
            return Err(Reject::Policy {
                reason: reasons::OTHER_ACCOUNT,
                why: format!("another account has {tx_id}"),
            });
        }
        table.here.insert(tx_id.user_id());
        Ok(())
    }
}

impl World {
    pub(super) fn guard_act(&mut self, place: usize, act: GuardAct) {
        let claims = self.places[place].claims.clone();
        match (act, claims) {
            (
                GuardAct::Answer {
                    check,
                    reply,
                    for_ms,
                },
                _,
            ) => {
                self.faults
                    .set_reply(place, check, reply, self.now + for_ms);
                self.check_soon(place);
            }
            (GuardAct::Claim { tx, for_ms }, Some(claims)) => {
                let mut table = claims.table();
                if !table.here.contains(&tx.id()) {
                    table.elsewhere.insert(tx.id());
                }
                self.schedule(for_ms, Due::Claims(place, ClaimsDue::Release(tx)));
            }
            (GuardAct::ClaimsAway { for_ms }, Some(claims)) => {
                claims.table().is_away = true;
                self.schedule(for_ms, Due::Claims(place, ClaimsDue::Return));
            }
            (GuardAct::Claim { .. } | GuardAct::ClaimsAway { .. }, None) => {}
            (GuardAct::GiveUp(tx), _) => self.give_up_when_taken(place, tx),
            (GuardAct::GiveUpForGood(tx), _) => self.give_up_for_good(place, tx),
            (GuardAct::Overrule(tx), _) => {
                let act = OperatorAct::OverruleGiveUp { tx_id: tx.id() };
                self.request(place, |request| Event::Operate { request, act });
            }
            (GuardAct::Refuse, _) => self.refuse_amount(place),
        }
    }

    pub(super) fn claims_due(&mut self, place: usize, due: &ClaimsDue) {
        let Some(claims) = &self.places[place].claims else {
            return;
        };
        match due {
            ClaimsDue::Release(tx) => drop(claims.table().elsewhere.remove(&tx.id())),
            ClaimsDue::Return => claims.table().is_away = false,
        }
    }

    pub(super) fn give_up_when_taken(&mut self, place: usize, tx: Tx) {
        if self.calm {
            return;
        }
        let tx_id = tx.id();
        let machine = &self.places[place];
        let now = self.now_of(machine);
        let engine = machine.engine();
        if !self.is_responsive(place) || !engine.is_some_and(|own| own.takes_give_up(now, &tx_id)) {
            return self.schedule(AGAIN_MS, Due::GiveUp(place, tx));
        }
        self.requests += 1;
        let request = CallId(self.requests);
        let act = OperatorAct::GiveUp { tx_id };
        self.feed(place, Event::Operate { request, act });
    }

    /// The operator repeats the command while the node is down or refuses it for its protocol.
    pub(super) fn give_up_for_good(&mut self, place: usize, tx: Tx) {
        if self.calm {
            return;
        }
        let engine = self.places[place].engine();
        let is_upgraded = engine.is_some_and(|own| own.state().protocol() >= WITH_ENDINGS);
        let is_responsive = self.is_responsive(place);
        if is_responsive {
            self.requests += 1;
            let request = CallId(self.requests);
            let act = OperatorAct::GiveUpForGood { tx_id: tx.id() };
            self.feed(place, Event::Operate { request, act });
        }
        if !is_responsive || !is_upgraded {
            self.schedule(FOR_GOOD_AGAIN_MS, Due::GiveUpForGood(place, tx));
        }
    }

    /// Whether the replicated log still lacks promises, or a give-up for good that an honest node keeps.
    pub(super) fn awaits_endings(&self) -> bool {
        let state = self.store.views[0].state();
        if state.protocol() < WITH_ENDINGS {
            return false;
        }
        let owes_give_up = |member: usize| {
            let name = self.node_id(member);
            let mut kept = self.places[member].journal.policy.give_ups_for_good.iter();
            !state.is_banned(name)
                && kept.any(|tx_id| {
                    !state.is_used(tx_id) && state.giving_up(tx_id).all(|by| by != name)
                })
        };
        !state.promising().is_empty() || self.honest().any(owes_give_up)
    }

    /// Puts a rule that refuses one amount before the other rules of a machine's policy.
    fn refuse_amount(&mut self, place: usize) {
        let mut policy = match &self.places[place].loaded_policy.policy {
            Ok(Some(policy)) => Policy::clone(policy),
            _ => Policy {
                rules: vec![Rule {
                    name: "all".into(),
                    verdict: Verdict::Allow,
                    ..Rule::default()
                }],
                ..Policy::default()
            },
        };
        let refusal = Rule {
            name: "refused".into(),
            verdict: Verdict::Refuse,
            scope: Scope {
                above: Some((REFUSED - 1).into()),
                up_to: Some(REFUSED.into()),
                ..Scope::default()
            },
            ..Rule::default()
        };
        policy.rules.insert(0, refusal);
        self.places[place].refuses = true;
        self.set_policy(place, policy);
    }
}
