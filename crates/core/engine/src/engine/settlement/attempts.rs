//! Proposes, signs and sends [attempts](quorate_protocol::attempt), in the same way on every chain.
//!
//! The chain's client judges parameters such as coins and fee rates, and answers with a [`Plan`].
//! The gate has the guards that need no endpoint. Rivals exclude each other on the chain, so nothing is
//! written to the journal, and each plan starts afresh from the replicated log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::attempt::{AttemptId, Cause, Ceilings, Draft, Exclusion, Plan, Waiting};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::AttemptSignatureBody;
use quorate_protocol::wire::SignedStatement;
use quorate_protocol::wire::log_message::Said;

use super::fees::DAY_MS;
use super::observer::ANSWER_MS;
use crate::api::{ChainAnswer, ChainAsk, Effect, Now};
use crate::engine::gate::Objection;
use crate::engine::{Engine, Pending, Timer};

/// The time between two plans while ballots wait.
const PLAN_MS: u64 = 500;

/// The time between two plans while no ballot waits.
const IDLE_PLAN_MS: u64 = 5_000;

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

/// A request of this module that waits for its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Plan,
    /// The proposal of an attempt that begins with this nonce.
    Propose(u64),
    Sign(AttemptId),
    Send(AttemptId, Occasion),
}

/// The fields of a [`Plan`] that say when to send again. A mempool can lose a transaction, so each
/// attempt is delivered once on every occasion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Occasion {
    height: u64,
    resend_round: Option<u64>,
}

impl Occasion {
    fn of(plan: &Plan) -> Self {
        Self {
            height: plan.height,
            resend_round: plan.resend_round,
        }
    }
}

/// What has become of a step that was taken.
enum Progress {
    /// The step is under way or has failed, and may be repeated at this time.
    RetryAt(u64),
    /// The chain's client has taken the delivery, so the step is not repeated.
    Delivered,
}

/// A step that the chain's client could not carry out.
struct FailedStep {
    step: Step,
    wait: Waiting,
}

/// A proposal of this node that is not queued for the replicated log yet.
enum Proposal {
    /// Its signature was asked for at this time.
    Unsigned(u64),
    Signed(SignedStatement),
}

/// What this process remembers between two plans. Times are on the monotonic clock.
#[derive(Default)]
pub(crate) struct Attempts {
    /// The steps that were taken, and when each may be repeated.
    taken: BTreeMap<Step, Progress>,
    /// Since when each nonce has been ready for an attempt.
    ready: BTreeMap<u64, u64>,
    /// Since when this node has wanted an attempt that begins with a nonce.
    wanted: BTreeMap<u64, u64>,
    /// When the chain key was asked to sign an attempt. The log may not have that signature.
    pub(super) signed: BTreeMap<AttemptId, u64>,
    /// The number of this node's last proposal.
    number: u64,
    /// The proposals that wait for their signatures or for earlier proposals, by their numbers.
    proposals: BTreeMap<u64, Proposal>,
    /// The last starting point that the endpoint has shown.
    start: Option<String>,
    pub(super) ceilings: Ceilings,
    waits: Vec<Waiting>,
    /// The last step that has failed, and why.
    failure: Option<FailedStep>,
}

impl Attempts {
    /// Makes every send due again.
    pub(super) fn forget_sends(&mut self) {
        self.taken.retain(|step, _| !matches!(step, Step::Send(..)));
        self.failure
            .take_if(|failed| matches!(failed.step, Step::Send(..)));
    }

    /// Returns false if the step is still under way, or needs no repetition.
    fn is_due(&self, now: Now, step: Step) -> bool {
        match self.taken.get(&step) {
            None => true,
            Some(Progress::RetryAt(at_ms)) => *at_ms <= now.mono_ms,
            Some(Progress::Delivered) => false,
        }
    }

    /// Notes that a step is under way. Returns false if it is not due.
    fn begin(&mut self, now: Now, step: Step) -> bool {
        let is_due = self.is_due(now, step);
        if is_due {
            self.taken
                .insert(step, Progress::RetryAt(now.mono_ms + ANSWER_MS));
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
            matches!(step, Step::Send(..)) && waits.iter().any(|wait| wait.cause == Cause::Unsent)
        };
        failure
            .iter()
            .filter(|failed| !is_explained(failed.step))
            .map(|failed| &failed.wait)
            .chain(waits)
            .find(|wait| wait.nonces.contains(&nonce))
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
            self.timers.wake_by(Timer::Attempts, now.mono_ms + PLAN_MS);
            // Nobody signs a new attempt before t members are known to hold its segment.
            if self
                .state
                .attempts()
                .last()
                .is_some_and(|newest| newest.segment == self.position())
            {
                self.tell_head_soon();
            }
        }
    }

    pub(crate) fn ask_for_plan(&mut self, now: Now) {
        let mut work = self.state.work();
        let pause_ms = if work.items.is_empty() {
            IDLE_PLAN_MS
        } else {
            PLAN_MS
        };
        self.timers.wake_at(Timer::Attempts, now.mono_ms + pause_ms);
        let ready = &mut self.attempts.ready;
        ready.retain(|nonce, _| work.items.contains_key(nonce));
        for (nonce, item) in work.items.iter_mut().filter(|(_, item)| item.is_ready) {
            item.waited_ms = now.mono_ms - *ready.entry(*nonce).or_insert(now.mono_ms);
        }
        if self.is_in_service() && self.attempts.begin(now, Step::Plan) {
            let members = self.state.rules().members().map(|member| &member.node_id);
            work.absent = self.absent(now);
            work.absent.extend(
                members
                    .filter(|member| self.state.is_banned(member))
                    .cloned(),
            );
            work.submits = self.config.submits;
            self.describe_pause(&mut work);
            if !work.items.is_empty() {
                work.daily_fees = self.daily_fees(now, None);
                self.note_surcharges(now);
                work.surcharges = self.surcharges(now);
                let signed = work
                    .attempts
                    .iter()
                    .filter(|attempt| self.has_signed(attempt));
                work.signed_here = signed.map(|attempt| attempt.built.id).collect();
            }
            let ticket = self.ask(now, Pending::Attempt(Step::Plan));
            let ask = ChainAsk::Plan(Arc::new(work));
            self.out.push(Effect::Chain { ticket, ask });
        }
    }

    pub(crate) fn attempt_answered(&mut self, now: Now, step: Step, answer: ChainAnswer) {
        self.attempts.failure.take_if(|failed| failed.step == step);
        match (step, answer) {
            (Step::Plan, ChainAnswer::Planned(plan)) => self.follow_plan(now, plan),
            (Step::Sign(attempt), ChainAnswer::Signed(signatures)) => {
                let body = AttemptSignatureBody {
                    attempt,
                    signatures,
                };
                if let Some(permit) = self.permit_signatures(now, &body) {
                    self.sign_permitted(now, Pending::Attempt(step), permit);
                }
            }
            (Step::Send(..), ChainAnswer::Delivered) => {
                self.attempts.taken.insert(step, Progress::Delivered);
            }
            (_, ChainAnswer::Unavailable(detail)) => {
                self.attempts
                    .taken
                    .insert(step, Progress::RetryAt(now.mono_ms + PLAN_MS));
                let wait = Waiting {
                    nonces: 0..u64::MAX,
                    cause: Cause::Unavailable,
                    detail,
                };
                self.attempts.failure = Some(FailedStep { step, wait });
            }
            _ => {}
        }
    }

    pub(crate) fn attempt_signed(&mut self, now: Now, id: AttemptId, signed: SignedStatement) {
        // A pause or a give-up may have come since the last check. Once the signature is in the
        // replicated log, anybody can use it to complete and send the payment.
        if self.permit_attempt(now, &id).is_some() {
            self.writer.backlog.put(now, Said::AttemptSignature(signed));
        }
    }

    pub(crate) fn attempt_proposal_signed(
        &mut self,
        now: Now,
        number: u64,
        result: Result<SignedStatement, String>,
    ) {
        let proposals = &mut self.attempts.proposals;
        proposals.remove(&number);
        // A late signature is kept too. Otherwise a busy signer would get no proposal through.
        if let Ok(signed) = result {
            proposals.insert(number, Proposal::Signed(signed));
        }
        self.queue_proposals(now);
    }

    /// Queues the signed proposals in the order of their numbers. A remote signer answers in any
    /// order, and the replicated log ignores a proposal that comes after one with a higher number.
    fn queue_proposals(&mut self, now: Now) {
        while let Some(first) = self.attempts.proposals.first_entry() {
            if let Proposal::Unsigned(asked_ms) = first.get()
                && now.mono_ms < asked_ms + ANSWER_MS
            {
                return;
            }
            if let Proposal::Signed(signed) = first.remove() {
                self.writer.backlog.put(now, Said::Attempt(signed));
            }
        }
    }

    /// Drops the signatures that still wait for the replicated log. The next plan repeats those that
    /// the gate permits.
    pub(super) fn hold_back_attempt_signatures(&mut self) {
        self.writer
            .withdraw_all_but(|message| !matches!(message.said, Some(Said::AttemptSignature(_))));
        self.attempts
            .taken
            .retain(|step, _| !matches!(step, Step::Sign(_)));
    }

    fn follow_plan(&mut self, now: Now, plan: Plan) {
        let occasion = Occasion::of(&plan);
        let is_wanted = |nonce: &u64| {
            plan.propose
                .iter()
                .any(|draft| draft.nonces.start == *nonce)
        };
        let is_planned = |step: &Step| match step {
            Step::Plan => false,
            Step::Propose(nonce) => is_wanted(nonce),
            Step::Sign(id) => plan.sign.contains(id),
            Step::Send(id, sent_on) => plan.send.contains(id) && *sent_on == occasion,
        };
        let own = &mut self.attempts;
        // A step that leaves the plan is forgotten, so it is due at once if a later plan has it again.
        own.taken.retain(|step, _| is_planned(step));
        own.failure.take_if(|failed| !is_planned(&failed.step));
        own.wanted.retain(|nonce, _| is_wanted(nonce));
        let open = BTreeSet::from_iter(
            self.state
                .attempts()
                .iter()
                .map(|attempt| &attempt.built.id),
        );
        own.signed
            .retain(|id, at| now.mono_ms < *at + DAY_MS && open.contains(id));
        own.ceilings = plan.ceilings;
        own.waits = plan.waits;
        if plan.start.is_some() && plan.start != own.start {
            own.start = plan.start;
            // Decisions may have waited for this starting point: see `awaits_start`.
            self.touched.extend(self.locals.keys().cloned());
        }
        let unverified = self.handover_wait(now);
        self.attempts.waits.splice(..0, unverified);
        for id in &plan.sign {
            if let Some(permit) = self.permit_attempt(now, id)
                && self.attempts.begin(now, Step::Sign(*id))
            {
                // The fee counts towards the daily ceiling at once. Otherwise several attempts that
                // the log does not show as signed yet could exceed that ceiling together.
                self.attempts.signed.insert(*id, now.mono_ms);
                self.sign_with_chain_key(now, Pending::Attempt(Step::Sign(*id)), permit);
            }
        }
        if !plan.sign.is_empty() {
            // The ballot may end before the next plan, and its attempts are then dropped.
            self.note_surcharges(now);
        }
        // A signature that never comes must not hold up the later proposals.
        self.queue_proposals(now);
        let turn_ms = TURN_MS + BUSY_MS * plan.propose.len().saturating_sub(1) as u64;
        for draft in plan.propose {
            self.propose_attempt(now, draft, &plan.sign, turn_ms);
        }
        for id in plan.send {
            self.send_attempt(now, id, occasion);
        }
    }

    /// Records why this node proposes nothing for the nonce `first`.
    fn note_objection(&mut self, first: u64, objection: Objection) {
        let Objection { cause, mut detail } = objection;
        // Payments with markers are independent. On other chains, all later nonces wait too.
        let is_alone = self.state.rules().exclusion() == Some(Exclusion::Marker);
        let nonces = first..if is_alone { first + 1 } else { u64::MAX };
        // The earliest nonce holds up the others, so its objection stays in front.
        let waits = &mut self.attempts.waits;
        let at = waits
            .iter()
            .take_while(|wait| wait.cause == cause && wait.nonces.start < first)
            .count();
        // The objection must not hide that an earlier transaction may still be executed.
        if let Some(unsent) = waits
            .iter()
            .find(|wait| wait.cause == Cause::Unsent && wait.nonces.contains(&first))
        {
            detail = format!("{}; it is not replaced, because {detail}", unsent.detail);
        }
        waits.insert(
            at,
            Waiting {
                nonces,
                cause,
                detail,
            },
        );
    }

    /// Proposes a draft once it is this node's turn, and acceptable rivals have had their time.
    fn propose_attempt(&mut self, now: Now, draft: Draft, acceptable: &[AttemptId], turn_ms: u64) {
        let own = &self.config.node_id;
        let first = draft.nonces.start;
        // The log may have moved on since the plan was asked for.
        let Ok(attempt) = self.state.build_attempt(own, draft) else {
            return;
        };
        if let Some(objection) = self.objection(now, &attempt) {
            self.note_objection(first, objection);
            return;
        }
        let rivals = self
            .state
            .attempts()
            .iter()
            .filter(|other| other.slot() == attempt.slot());
        let rivals: Vec<_> = rivals
            .filter(|rival| {
                acceptable.contains(&rival.built.id) && self.objection(now, rival).is_none()
            })
            .collect();
        let rival_ms = if rivals.is_empty() {
            0
        } else {
            RIVAL_MS + turn_ms - TURN_MS
        };
        let patience = self.turn() * turn_ms + rival_ms;
        let since = *self.attempts.wanted.entry(first).or_insert(now.mono_ms);
        // The log rations each member's attempts, and would ignore one more.
        let Some(least) = self.state.next_attempt(own, now.wall_ms) else {
            return;
        };
        let has_fresh_proposal = rivals
            .iter()
            .any(|rival| rival.by == *own && now.wall_ms < rival.time_ms + OWN_RIVAL_MS);
        let is_due = now.mono_ms >= since + patience
            && self.state.attempt(&attempt.built.id).is_none()
            && self.state.has_room_for(&attempt, now.wall_ms)
            && !has_fresh_proposal
            // Proposals must not pile up while the store is unavailable.
            && self.unwritten_ms(now) < TURN_MS;
        let number = least.max(self.attempts.number.saturating_add(1));
        if is_due
            && let Some(permit) = self.permit_proposal(now, &attempt, number)
            && self.attempts.begin(now, Step::Propose(first))
        {
            self.attempts.number = number;
            let unsigned = Proposal::Unsigned(now.mono_ms);
            self.attempts.proposals.insert(number, unsigned);
            self.sign_permitted(now, Pending::SignAttemptProposal(number), permit);
        }
    }

    fn send_attempt(&mut self, now: Now, id: AttemptId, occasion: Occasion) {
        let step = Step::Send(id, occasion);
        if self.attempts.is_due(now, step)
            && let Some(attempt) = self.state.attempt(&id)
            && let Some(permit) = self.permit_send(now, attempt)
            && self.attempts.begin(now, step)
        {
            self.send_to_chain(now, Pending::Attempt(step), permit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_is_repeated_only_for_a_new_block_or_a_new_round() {
        let send = |height, resend_round| {
            let plan = Plan {
                height,
                resend_round,
                ..Plan::default()
            };
            Step::Send([1; 32], Occasion::of(&plan))
        };
        let now = Now {
            wall_ms: DAY_MS,
            mono_ms: DAY_MS,
        };
        let mut attempts = Attempts::default();
        for step in [
            send(7, None),
            send(7, Some(0)),
            send(7, Some(1)),
            send(8, Some(1)),
        ] {
            assert!(attempts.begin(now, step), "{step:?}");
            attempts.taken.insert(step, Progress::Delivered);
            assert!(!attempts.begin(now, step), "{step:?}");
        }
    }
}
