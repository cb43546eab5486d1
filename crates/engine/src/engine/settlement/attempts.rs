//! Proposes, signs and sends [attempts](quorate_protocol::attempt), in the same way on every chain.
//!
//! The chain's client judges parameters such as coins and fee rates, and answers with a [`Plan`].
//! The guards that need no endpoint are here. Rivals exclude each other on the chain, so nothing is
//! written to the journal, and each plan starts afresh from the replicated log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::TxId;
use quorate_protocol::attempt::{
    Attempt, AttemptId, Cause, Ceilings, Draft, Exclusion, Plan, Slot, Waiting,
};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::{AttemptBody, AttemptSignatureBody};
use quorate_protocol::wire::SignedStatement;
use quorate_protocol::wire::log_message::Said;

use super::observer::ANSWER_MS;
use crate::api::{ChainAnswer, ChainAsk, Delivery, Effect, Now};
use crate::engine::{Engine, Pending, Timer};

/// The time between two plans while ballots wait, and otherwise.
const PLAN_MS: (u64, u64) = (500, 5_000);

/// How long each member in turn gets to propose.
const TURN_MS: u64 = 2_000;

/// A turn is this much longer for each further attempt that waits. Otherwise a busy cluster would
/// make N rivals for each payment, and would have to sign them all.
const BUSY_MS: u64 = 80;

/// How long another member's acceptable attempt gets to be completed. After that this node makes
/// its own, because a liar can make attempts that only some members accept.
const RIVAL_MS: u64 = 15_000;

/// The same for this node's own attempt, which the others may refuse after the fees have moved.
const OWN_RIVAL_MS: u64 = 60_000;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// A request of this module that waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Plan,
    /// The proposal of an attempt that begins with this nonce.
    Propose(u64),
    Sign(AttemptId),
    /// The delivery of an attempt while the latest block has this height.
    Send(AttemptId, u64),
}

/// What this process remembers between two plans. Times are on the monotonic clock.
#[derive(Default)]
pub(crate) struct Attempts {
    /// The steps that were taken, and when each may be repeated.
    taken: BTreeMap<Step, u64>,
    /// Since when each nonce has been ready for an attempt.
    ready: BTreeMap<u64, u64>,
    /// Since when this node has wanted an attempt that begins with a nonce.
    wanted: BTreeMap<u64, u64>,
    /// When the chain key was asked to sign an attempt. The log may not have that signature.
    signed: BTreeMap<AttemptId, u64>,
    /// The number of this node's last proposal.
    number: u64,
    /// The last starting point that the endpoint has shown.
    start: Option<String>,
    /// The payments that the operator lets be paid during the pause, by their nonces.
    pub(crate) let_pay: BTreeMap<u64, TxId>,
    ceilings: Ceilings,
    waits: Vec<Waiting>,
    /// The last step that has failed, and why.
    failure: Option<(Step, Waiting)>,
}

impl Attempts {
    /// Returns false if the step is still under way.
    fn begin(&mut self, now: Now, step: Step) -> bool {
        let is_due = self.taken.get(&step).is_none_or(|at| *at <= now.mono_ms);
        if is_due {
            self.taken.insert(step, now.mono_ms + ANSWER_MS);
        }
        is_due
    }
}

impl Engine {
    /// What a reserved nonce waits for, on a chain with attempts.
    pub fn attempt_wait(&self, nonce: u64) -> Option<&Waiting> {
        let Attempts { failure, waits, .. } = &self.attempts;
        // The plan explains a failed send better, unless the chain's client has never seen that send.
        let is_explained = |step| {
            matches!(step, Step::Send(..)) && waits.iter().any(|it| it.cause == Cause::Unsent)
        };
        failure
            .iter()
            .filter(|it| !is_explained(it.0))
            .map(|it| &it.1)
            .chain(waits)
            .find(|it| it.nonces.contains(&nonce))
    }

    /// Whether a decision must wait until the endpoint has shown the starting point. Under a mistyped
    /// starting point no attempt can then pay the ballot, so it can end without a cancellation.
    pub(crate) fn awaits_start(&self, ballot: &Ballot) -> bool {
        let start = &ballot.rules.chain().start;
        !start.is_empty()
            && ballot.reservation.is_some()
            && self.attempts.start.as_ref() != Some(start)
    }

    /// Plans again soon, because the log has grown or the node has started.
    pub(crate) fn plan_soon(&mut self, now: Now) {
        if self.is_live() && self.state.rules().settlement().attempts().is_some() {
            self.timers
                .wake_by(Timer::Attempts, now.mono_ms + PLAN_MS.0);
            if self
                .state
                .attempts()
                .last()
                .is_some_and(|it| it.segment == self.position())
            {
                self.tell_head_soon();
            }
        }
    }

    pub(crate) fn ask_for_plan(&mut self, now: Now) {
        let mut work = self.state.work();
        let pause_ms = if work.items.is_empty() {
            PLAN_MS.1
        } else {
            PLAN_MS.0
        };
        self.timers.wake_at(Timer::Attempts, now.mono_ms + pause_ms);
        self.attempts
            .let_pay
            .retain(|nonce, _| work.items.contains_key(nonce));
        let ready = &mut self.attempts.ready;
        ready.retain(|nonce, _| work.items.contains_key(nonce));
        for (nonce, item) in work.items.iter_mut().filter(|(_, it)| it.is_ready) {
            item.waited_ms = now.mono_ms - *ready.entry(*nonce).or_insert(now.mono_ms);
        }
        if self.is_in_service() && self.attempts.begin(now, Step::Plan) {
            let members = self.state.rules().members().map(|it| &it.node_id);
            work.absent = self.absent(now);
            work.absent
                .extend(members.filter(|it| self.state.is_banned(it)).cloned());
            work.submits = self.config.submits;
            let allowed = work.items.keys().copied().filter(|it| self.lets_pay(*it));
            work.pause = self.paused().map(|_| allowed.collect());
            if !work.items.is_empty() {
                work.daily_fees = self.daily_fees(now, None);
            }
            self.ask_chain(now, Step::Plan, ChainAsk::Plan(Arc::new(work)));
        }
    }

    fn ask_chain(&mut self, now: Now, step: Step, ask: ChainAsk) {
        let ticket = self.ask(now, Pending::Attempt(step));
        self.out.push(Effect::Chain { ticket, ask });
    }

    pub(crate) fn attempt_answered(&mut self, now: Now, step: Step, answer: ChainAnswer) {
        self.attempts.failure.take_if(|(failed, _)| *failed == step);
        match (step, answer) {
            (Step::Plan, ChainAnswer::Planned(plan)) => self.follow_plan(now, plan),
            // An operator may have paused while the key was signing.
            (Step::Sign(attempt), ChainAnswer::Signed(signatures))
                if self.may_sign(now, &attempt) =>
            {
                let rules = self.state.rules().clone();
                let body = AttemptSignatureBody {
                    attempt,
                    signatures,
                };
                self.sign(now, |_| Pending::Attempt(step), &rules, &body);
            }
            (Step::Send(..), ChainAnswer::Delivered) => {
                self.attempts.taken.insert(step, u64::MAX);
            }
            (_, ChainAnswer::Unavailable(detail)) => {
                self.attempts.taken.insert(step, now.mono_ms + PLAN_MS.0);
                let (nonces, cause) = (0..u64::MAX, Cause::Unavailable);
                self.attempts.failure = Some((
                    step,
                    Waiting {
                        nonces,
                        cause,
                        detail,
                    },
                ));
            }
            _ => {}
        }
    }

    pub(crate) fn attempt_signed(&mut self, now: Now, step: Step, signed: SignedStatement) {
        let said = match step {
            Step::Propose(_) => Said::Attempt(signed),
            Step::Sign(id) if self.may_sign(now, &id) => Said::AttemptSignature(signed),
            _ => return,
        };
        self.writer.backlog.put(now, said);
    }

    fn follow_plan(&mut self, now: Now, plan: Plan) {
        let is_wanted = |nonce: &u64| plan.propose.iter().any(|it| it.nonces.start == *nonce);
        let is_planned = |step: &Step| match step {
            Step::Plan => false,
            Step::Propose(nonce) => is_wanted(nonce),
            Step::Sign(id) => plan.sign.contains(id),
            Step::Send(id, height) => plan.send.contains(id) && *height == plan.height,
        };
        let own = &mut self.attempts;
        own.taken.retain(|step, _| is_planned(step));
        own.failure.take_if(|(step, _)| !is_planned(step));
        own.wanted.retain(|nonce, _| is_wanted(nonce));
        let open = BTreeSet::from_iter(self.state.attempts().iter().map(|it| &it.built.id));
        own.signed
            .retain(|id, at| now.mono_ms < *at + DAY_MS && open.contains(id));
        (own.ceilings, own.waits) = (plan.ceilings, plan.waits);
        if plan.start.is_some() && plan.start != own.start {
            own.start = plan.start;
            self.touched.extend(self.locals.keys().cloned());
        }
        let unverified = self.handover_wait(now);
        self.attempts.waits.splice(..0, unverified);
        for id in &plan.sign {
            if let Some(attempt) = self.state.attempt(id).cloned()
                && self.may_sign(now, id)
                && self.attempts.begin(now, Step::Sign(*id))
            {
                self.attempts.signed.insert(*id, now.mono_ms);
                self.ask_chain(now, Step::Sign(*id), ChainAsk::Sign(attempt));
            }
        }
        let turn_ms = TURN_MS + BUSY_MS * plan.propose.len().saturating_sub(1) as u64;
        for draft in plan.propose {
            self.propose_attempt(now, draft, &plan.sign, turn_ms);
        }
        for id in plan.send {
            self.send_attempt(now, id, plan.height);
        }
    }

    fn may_sign(&self, now: Now, id: &AttemptId) -> bool {
        self.signing_stopped(now).is_none()
            && self.state.awaits_signature(id, &self.config.node_id)
            && self.state.attempt(id).is_some_and(|attempt| {
                // Otherwise the chain could execute an attempt that the surviving branch lacks.
                let is_held = attempt.segment <= self.committed();
                is_held && self.objection(now, attempt).is_none()
            })
    }

    /// Why this trustee would not sign an attempt whose parameters are right.
    fn objection(&self, now: Now, attempt: &Attempt) -> Option<(Cause, String)> {
        if self.paused().is_some() && !self.pause_allows(attempt) {
            return Some((Cause::Pause, self.pause_advice(attempt)));
        }
        if attempt.is_handover
            && let Some(wait) = self.handover_objection(now, attempt.draft.nonces.start)
        {
            return Some((wait.cause, wait.detail));
        }
        Some((Cause::Fee, self.too_dear(now, attempt)?.into()))
    }

    /// Which of this trustee's ceilings an attempt would exceed.
    fn too_dear(&self, now: Now, attempt: &Attempt) -> Option<&'static str> {
        let Ceilings {
            max_fee,
            max_daily_fees,
        } = self.attempts.ceilings;
        let is_exempt =
            attempt.is_handover || !attempt.cancelled.is_empty() && self.adds_no_payment(attempt);
        let today = || self.daily_fees(now, Some(attempt)).into_values();
        if !attempt.concerns(&self.config.node_id) {
            None
        } else if attempt.built.fee > max_fee {
            Some("the fee would exceed chain.max_fee: wait until fees fall, or raise that setting")
        } else if !is_exempt && today().fold(0, u64::saturating_add) > max_daily_fees {
            Some(
                "the fees of the last 24 h would exceed chain.max_daily_fees: wait, or raise that setting",
            )
        } else {
            None
        }
    }

    /// The dearest fee of each slot of the last day, perhaps with a further attempt. They follow from the
    /// log, so a lost disk does not reset them. A parent counts even if the store has hidden its signatures.
    fn daily_fees(&self, now: Now, next: Option<&Attempt>) -> BTreeMap<Slot, u64> {
        let skew_ms = self.state.rules().clock_skew_ms();
        let from_ms = now.wall_ms.saturating_sub(DAY_MS + skew_ms);
        let mut dearest = BTreeMap::from_iter(next.map(|it| (it.slot(), it.built.fee)));
        let mut parents = BTreeSet::from_iter(next.and_then(|it| it.built.parent));
        let own = &self.config.node_id;
        for it in self
            .state
            .attempts()
            .iter()
            .rev()
            .filter(|it| it.concerns(own))
        {
            let may_execute = it.is_complete()
                || it.signatures.contains_key(&self.config.node_id)
                || parents.contains(&it.built.id);
            if may_execute && it.time_ms >= from_ms
                || self.attempts.signed.contains_key(&it.built.id)
            {
                parents.extend(it.built.parent);
                if !it.only_cancels() && !it.is_handover {
                    let fee = dearest.entry(it.slot()).or_default();
                    *fee = it.built.fee.max(*fee);
                }
            }
        }
        dearest.insert((u64::MAX, None), self.state.spent_since(own, from_ms));
        dearest
    }

    fn propose_attempt(
        &mut self,
        now: Now,
        draft: Draft,
        acceptable: &[AttemptId],
        turn_ms: u64,
    ) -> Option<()> {
        let (own, first) = (&self.config.node_id, draft.nonces.start);
        // The log may have moved on since the plan was asked for.
        let attempt = self.state.build_attempt(own, draft).ok()?;
        if let Some((cause, mut detail)) = self.objection(now, &attempt) {
            let is_alone = self.state.rules().exclusion() == Some(Exclusion::Marker);
            let nonces = first..if is_alone { first + 1 } else { u64::MAX };
            // The earliest nonce holds up the others, so its objection stays in front.
            let waits = &mut self.attempts.waits;
            let at = waits
                .iter()
                .take_while(|it| it.cause == cause && it.nonces.start < first)
                .count();
            if let Some(it) = waits
                .iter()
                .find(|it| it.cause == Cause::Unsent && it.nonces.contains(&first))
            {
                detail = format!("{}; it is not replaced, because {detail}", it.detail);
            }
            waits.insert(
                at,
                Waiting {
                    nonces,
                    cause,
                    detail,
                },
            );
            return None;
        }
        let rivals = self
            .state
            .attempts()
            .iter()
            .filter(|it| it.slot() == attempt.slot());
        let rivals: Vec<_> = rivals
            .filter(|it| acceptable.contains(&it.built.id) && self.objection(now, it).is_none())
            .collect();
        let patience = self.turn() * turn_ms
            + if rivals.is_empty() {
                0
            } else {
                RIVAL_MS + turn_ms - TURN_MS
            };
        let since = *self.attempts.wanted.entry(first).or_insert(now.mono_ms);
        let least = self.state.next_attempt(own, now.wall_ms)?;
        let is_due = now.mono_ms >= since + patience
            && self.signing_stopped(now).is_none()
            && self.state.attempt(&attempt.built.id).is_none()
            && self.state.has_room_for(&attempt, now.wall_ms)
            && rivals.iter().all(|it| it.by != *own || now.wall_ms >= it.time_ms + OWN_RIVAL_MS)
            // Proposals must not pile up while the store is unavailable.
            && self.unwritten_ms(now) < TURN_MS;
        if is_due && self.attempts.begin(now, Step::Propose(first)) {
            self.attempts.number = least.max(self.attempts.number.saturating_add(1));
            let body = AttemptBody {
                number: self.attempts.number,
                draft: attempt.draft,
            };
            self.sign(
                now,
                |_| Pending::Attempt(Step::Propose(first)),
                &attempt.rules,
                &body,
            );
        }
        Some(())
    }

    fn send_attempt(&mut self, now: Now, id: AttemptId, height: u64) -> Option<()> {
        let (attempt, step) = (self.state.attempt(&id)?, Step::Send(id, height));
        let is_unverified = attempt.is_handover
            && self
                .handover_objection(now, attempt.draft.nonces.start)
                .is_some();
        let may_send = self.config.submits
            && !is_unverified
            && !self.is_stopped()
            && self.state.still_wants(attempt);
        // The wallet signs when the attempt is sent, so its ceilings are checked then too.
        let is_too_dear = || attempt.is_paid_by_proposer() && self.too_dear(now, attempt).is_some();
        (may_send && !is_too_dear() && self.attempts.begin(now, step)).then_some(())?;
        let nonces = attempt.draft.nonces.clone();
        let delivery = Delivery {
            // The audit trail has the rows of all earlier nonces once it has that of the last.
            nonce: nonces.clone().next_back().unwrap_or(nonces.start),
            call: attempt.rules.settlement().attempts()?.assemble(attempt)?,
            gas: 0,
            changes_owners: attempt.is_handover,
            is_batch: false,
        };
        self.ask_chain(now, step, ChainAsk::Deliver(delivery));
        Some(())
    }
}
