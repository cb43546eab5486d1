//! Simulates the callers who share a trustee's node. Only a request is repeated. Every other call is
//! made once, so a node must remember and publish a stop by itself.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::policy::{Hold, Policy, Rule, Scope, Verdict};
use quorate_engine::{CallId, Caller, ClockReadings, Event, OperatorAct};
use quorate_protocol::TxId;
use quorate_protocol::statement::{RequestBody, VoteBody, parse, request_digest};
use quorate_protocol::wire::{RequestAct, Stop};

use super::{Due, World};
use crate::calls;
use crate::plan::staff::{AMOUNT, Call, StaffAct, StaffRule, Verb};
use crate::plan::{Act, Plan};

/// How often waiting callers try again.
const LOOK_MS: u64 = 250;

/// How long after the faults callers still wait for their turn.
const PATIENCE_MS: u64 = 5_000;

/// How long after the faults a request expires, at least.
const LASTS_MS: u64 = 60_000;

/// How long an undisturbed node may take to get its answer into the replicated log. It includes the
/// longest delay that is drawn.
pub(crate) const ANSWERED_MS: u64 = 15_000;

#[derive(Default)]
pub(super) struct Staff {
    pub(super) is_present: bool,
    /// What each running process has read from its peers' clocks.
    pub(super) clocks: BTreeMap<usize, ClockReadings>,
    payments: BTreeSet<TxId>,
    rules: BTreeMap<usize, StaffRule>,
    /// The machines whose operators let changes of the rules through their pauses.
    letting_through: BTreeSet<usize>,
    waiting: Vec<WaitingCall>,
    reviews: Vec<Review>,
}

struct WaitingCall {
    place: usize,
    call: Call,
    /// The expiry, if the call makes a request.
    expires_ms: u64,
}

/// The stops that a caller has read.
pub(crate) struct Review {
    place: usize,
    call: Call,
    stop_ids: Vec<u64>,
    /// [`World::events`] at that time.
    pub(crate) event: u64,
}

impl Staff {
    pub(super) fn of(plan: &Plan) -> Self {
        let payments = plan.steps.iter().filter_map(|step| match step.act {
            Act::Staff {
                act: StaffAct::Call(call),
                ..
            } => Some(call.tx.id()),
            _ => None,
        });
        Self {
            is_present: plan.has_staff(),
            payments: payments.collect(),
            ..Self::default()
        }
    }
}

fn policy_with(rule: StaffRule) -> Policy {
    let verdict = match rule {
        StaffRule::Approve => Verdict::Approve,
        StaffRule::Allow => Verdict::Allow,
        StaffRule::Hold { needed, delay_ms } => Verdict::Hold(Hold {
            approvers: BTreeSet::new(),
            needed,
            delay_ms,
            needs_passkeys: false,
        }),
    };
    let scope = Scope {
        above: Some((AMOUNT - 1).into()),
        up_to: Some(AMOUNT.into()),
        ..Scope::default()
    };
    let for_staff = Rule {
        name: "staff".into(),
        verdict,
        scope,
        ..Rule::default()
    };
    let for_others = Rule {
        name: "all".into(),
        verdict: Verdict::Allow,
        ..Rule::default()
    };
    Policy {
        rules: vec![for_staff, for_others],
        ..Policy::default()
    }
}

impl World {
    /// The ids of the payments about which any staff calls.
    pub(crate) fn staff_payments(&self) -> &BTreeSet<TxId> {
        &self.staff.payments
    }

    /// The rule for those payments at a machine, if the machine has a policy.
    pub(crate) fn staff_rule(&self, place: usize) -> Option<StaffRule> {
        self.staff.rules.get(&place).copied()
    }

    pub(crate) fn last_review(&self, place: usize, caller: &str, tx_id: &TxId) -> Option<&Review> {
        self.staff.reviews.iter().rfind(|review| {
            review.place == place && review.call.caller == caller && review.call.tx.id() == *tx_id
        })
    }

    /// Whether callers may still call, or nodes may still answer for them.
    pub(super) fn awaits_staff(&self) -> bool {
        self.staff.is_present && self.now <= self.plan.calm_ms + PATIENCE_MS + ANSWERED_MS
    }

    pub(super) fn staff_act(&mut self, place: usize, act: StaffAct) {
        match act {
            StaffAct::Rule(rule) => {
                self.staff.rules.insert(place, rule);
                self.set_policy(place, policy_with(rule));
            }
            StaffAct::LetThrough => drop(self.staff.letting_through.insert(place)),
            StaffAct::Call(call) => {
                let expires_ms = self.true_wall() + self.plan.calm_ms + LASTS_MS;
                self.call_or_wait(WaitingCall {
                    place,
                    call,
                    expires_ms,
                });
            }
        }
    }

    /// Lets nodes read clocks, operators act and waiting callers try again, and schedules the next round.
    pub(super) fn staff_round(&mut self) {
        if !self.staff.is_present {
            return;
        }
        for place in 0..self.places.len() {
            self.read_clocks(place);
            if self.staff.letting_through.contains(&place) {
                self.let_change_through(place);
            }
        }
        if self.now >= self.plan.calm_ms + PATIENCE_MS {
            self.staff.waiting.clear();
        }
        self.make_waiting_calls();
        self.schedule(LOOK_MS, Due::StaffRound);
    }

    pub(super) fn make_waiting_calls(&mut self) {
        for waiting in std::mem::take(&mut self.staff.waiting) {
            self.call_or_wait(waiting);
        }
    }

    /// Wakes the callers who wait until a machine's signer gets this vote.
    pub(super) fn signer_gets_vote(&mut self, place: usize, statement: &[u8]) {
        for waiting in &mut self.staff.waiting {
            if waiting.place == place
                && waiting.call.awaits_signer
                && let Ok((_, vote)) = parse::<VoteBody>(statement)
                && vote.tx_id.user_id() == waiting.call.tx.id()
            {
                waiting.call.awaits_signer = false;
                self.queue.put(self.now, Due::StaffCalls);
            }
        }
    }

    fn call_or_wait(&mut self, waiting: WaitingCall) {
        let is_due = !waiting.call.awaits_signer && self.is_responsive(waiting.place);
        if !is_due || !self.try_call(&waiting) {
            self.staff.waiting.push(waiting);
        }
    }

    /// Makes a call if its turn has come. Returns whether the caller is done.
    fn try_call(
        &mut self,
        &WaitingCall {
            place,
            call,
            expires_ms,
        }: &WaitingCall,
    ) -> bool {
        let tx_id = call.tx.id();
        let Some(engine) = self.places[place].engine() else {
            return false;
        };
        let Some((value, _)) = calls::requested(self.rules(), &tx_id, AMOUNT) else {
            return true;
        };
        let open = engine
            .state()
            .requested(&tx_id)
            .and_then(|requested| requested.of_value(&value));
        let act = match call.verb {
            Verb::Request => RequestAct::Request,
            Verb::Approve | Verb::Review | Verb::Overrule => RequestAct::Approve,
            Verb::Decline => RequestAct::Decline,
            Verb::Withdraw => RequestAct::Withdraw,
            Verb::Cancel => RequestAct::Cancel,
        };
        let mut caller = Caller::from(call.caller);
        if call.verb == Verb::Overrule
            && let Some(review) = self.last_review(place, call.caller, &tx_id)
        {
            caller.overrules.clone_from(&review.stop_ids);
        }
        let act = match (call.verb, open) {
            (Verb::Request, Some(request)) => return request.expires_ms == expires_ms,
            (_, None) if engine.state().is_used(&tx_id) => return true,
            (Verb::Request, None) => {
                OperatorAct::Request(RequestBody::new(act, tx_id, value, expires_ms), caller)
            }
            (Verb::Decline | Verb::Withdraw, None) => OperatorAct::StopUnseen {
                digest: request_digest(self.rules().cluster_id(), &tx_id, &value),
                tx_id,
                stop: Stop {
                    caller: caller.name,
                    act: act.into(),
                    ..Stop::default()
                },
            },
            (_, None) => return false,
            (Verb::Review, Some(request)) => {
                let stop_ids = engine.stop_ids(&tx_id, request);
                self.staff.reviews.push(Review {
                    place,
                    call,
                    stop_ids,
                    event: self.events,
                });
                return true;
            }
            // Approvers wait for the end of a start or a quarantine.
            (Verb::Approve | Verb::Overrule, Some(_))
                if !engine.is_in_service()
                    || engine
                        .signing_stopped(self.now_of(&self.places[place]))
                        .is_some() =>
            {
                return false;
            }
            (_, Some(request)) => OperatorAct::Request(
                RequestBody::new(act, tx_id, value, request.expires_ms),
                caller,
            ),
        };
        self.requests += 1;
        let request = CallId(self.requests);
        self.feed(place, Event::Operate { request, act });
        call.verb != Verb::Request
    }
}
