//! Follows the calls that one honest machine gets, and compares what it signs with them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{
    Accepted, Alert, CallId, Caller, Effect, Engine, Event, OperatorAct, Record, Reject, Ticket,
};
use quorate_protocol::request::{Request, RequestError};
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{RequestBody, request_digest};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{Domain, TxId, reasons};

use super::clock::ClockRecord;
use super::wishes::{Approval, Stop, Wishes, add_once};
use crate::calls;
use crate::invariants::gate::Support;
use crate::invariants::{can_notice_loss, clocks, supported_id};
use crate::plan::guards::GuardAct;
use crate::plan::staff::{AMOUNT, StaffRule};
use crate::world::World;

/// The record of one honest machine.
#[derive(Default)]
pub(super) struct Trustee {
    pub(super) place: usize,
    payments: BTreeMap<TxId, Wishes>,
    clock: ClockRecord,
    unanswered: BTreeMap<CallId, Asked>,
    at_signer: Vec<UnsignedVote>,
    /// Whether the node has had a reason to doubt its journal.
    doubts_journal: bool,
    /// Whether the node has discarded its branch of a forked log, and has read its stops again.
    has_left_fork: bool,
    was_paused: bool,
    /// The payments that no rule may approve alone, because of other trustees. See `revived`.
    need_person: BTreeSet<TxId>,
    /// When it last started, resumed or ended a quarantine.
    pub(super) disturbed_ms: u64,
    pub(super) reached: BTreeSet<&'static str>,
}

struct UnsignedVote {
    ticket: Ticket,
    tx_id: TxId,
}

enum Asked {
    Stop(TxId, Stop),
    Approval(Box<AskedApproval>),
    Pause,
}

struct AskedApproval {
    tx_id: TxId,
    approval: Approval,
    /// The number of the last event before the caller's review, if the caller overrules.
    reviewed_event: Option<u64>,
    /// What a refusal restores.
    before: Wishes,
}

/// The open request for a staff's payment, which has only one value.
fn open_request<'a>(state: &'a LogState, tx_id: &TxId) -> Option<&'a Request> {
    state.requested(tx_id)?.all.first()
}

impl Trustee {
    pub(super) fn new(world: &World, place: usize) -> Self {
        let payments = world.staff_payments().iter();
        Self {
            place,
            payments: payments
                .map(|tx_id| (tx_id.clone(), Wishes::default()))
                .collect(),
            ..Self::default()
        }
    }

    fn reach(&mut self, situation: &'static str, holds: bool) {
        self.reached.extend(holds.then_some(situation));
    }

    pub(super) fn starts(&mut self, world: &World) {
        self.clock.start(world);
        self.at_signer.clear();
        self.disturbed_ms = world.now_ms();
    }

    pub(super) fn requested_again(&mut self, id: &str) {
        let is_stopped = self.payments.iter().any(|(tx_id, wishes)| {
            tx_id.as_str() == id && wishes.standing.iter().any(|stop| stop.only_for.is_none())
        });
        self.reach("a stopped payment is requested again", is_stopped);
    }

    /// A requester has left, or has new keys. An ordinary rotation has no pause, and marks nothing.
    pub(super) fn members_left(&mut self, world: &World, left: &[String]) {
        let state = world.store().views()[0].state();
        for tx_id in self.payments.keys() {
            if let Some(request) = open_request(state, tx_id)
                && left.contains(&request.by.to_string())
                && (self.was_paused || !world.rules().is_member(&request.by))
            {
                self.need_person.insert(tx_id.clone());
            }
        }
    }

    /// The approvals from before a request's declines were erased no longer count.
    fn remembers_declined(&mut self, state: &LogState, digest: &[u8]) {
        let rules = state.rules();
        for (tx_id, wishes) in &mut self.payments {
            if let Some((value, _)) = calls::requested(rules, tx_id, AMOUNT)
                && request_digest(rules.cluster_id(), tx_id, &value) == digest
            {
                wishes.certain.clear();
                self.need_person.insert(tx_id.clone());
            }
        }
    }

    pub(super) fn loses_disk(&mut self, world: &World, requested: &BTreeSet<String>) {
        let is_noticeable = can_notice_loss(world, self.place);
        for (tx_id, wishes) in &mut self.payments {
            wishes.lose(is_noticeable && requested.contains(tx_id.as_str()));
        }
        self.doubts_journal = true;
        let has_lost_stop = self.payments.values().any(|wishes| wishes.has_lost_stop);
        let is_automatic = world.staff_rule(self.place) == Some(StaffRule::Approve);
        self.reach(
            "a node that approves by itself loses a stop",
            has_lost_stop && is_automatic,
        );
    }

    pub(super) fn gets(&mut self, world: &World, event: &Event) {
        match event {
            Event::Clocks(readings) => self.clock.read(world, readings),
            Event::Signed { ticket, .. } => self.at_signer.retain(|vote| vote.ticket != *ticket),
            Event::Operate { request, act } => {
                if let Some(asked) = self.is_called(world, act) {
                    self.unanswered.insert(*request, asked);
                }
            }
            _ => {}
        }
    }

    fn is_called(&mut self, world: &World, act: &OperatorAct) -> Option<Asked> {
        let stop_by = |caller: &str, act, only_for| Stop {
            caller: caller.to_owned(),
            act,
            event: world.events(),
            only_for,
        };
        match act {
            OperatorAct::Request(said, caller) => match said.act {
                RequestAct::Request => None,
                RequestAct::Approve => self.asks_approval(world, said, caller),
                RequestAct::Cancel => self.asks_stop(
                    &said.tx_id,
                    stop_by(&caller.name, said.act, Some(said.expires_ms)),
                ),
                _ => self.asks_stop(&said.tx_id, stop_by(&caller.name, said.act, None)),
            },
            OperatorAct::StopUnseen { tx_id, stop, .. } => {
                self.asks_stop(tx_id, stop_by(&stop.caller, stop.act(), None))
            }
            OperatorAct::Pause(Some(_)) => {
                self.was_paused = true;
                self.doubt_approvals();
                Some(Asked::Pause)
            }
            // A give-up before the nonce drops the approvals, and an overrule does not bring them back.
            OperatorAct::GiveUp { tx_id }
            | OperatorAct::GiveUpForGood { tx_id }
            | OperatorAct::OverruleGiveUp { tx_id } => {
                self.payments.get_mut(tx_id)?.certain.clear();
                None
            }
            OperatorAct::Pause(None) => {
                self.disturbed_ms = world.now_ms();
                None
            }
            _ => None,
        }
    }

    fn doubt_approvals(&mut self) {
        self.payments
            .values_mut()
            .for_each(|wishes| wishes.certain.clear());
    }

    fn asks_stop(&mut self, tx_id: &TxId, stop: Stop) -> Option<Asked> {
        let wishes = self.payments.get_mut(tx_id)?;
        wishes.objectors.insert(stop.caller.clone());
        wishes.certain.clear();
        Some(Asked::Stop(tx_id.clone(), stop))
    }

    fn asks_approval(
        &mut self,
        world: &World,
        said: &RequestBody,
        caller: &Caller,
    ) -> Option<Asked> {
        let wishes = self.payments.get_mut(&said.tx_id)?;
        let review = match caller.overrules.is_empty() {
            true => None,
            false => world.last_review(self.place, &caller.name, &said.tx_id),
        };
        let asked = AskedApproval {
            tx_id: said.tx_id.clone(),
            approval: Approval {
                caller: caller.name.clone(),
                expires_ms: said.expires_ms,
                at_ms: world.now_ms(),
            },
            reviewed_event: review.map(|review| review.event),
            before: wishes.clone(),
        };
        wishes.approve(&asked.approval, asked.reviewed_event.unwrap_or(0));
        Some(Asked::Approval(Box::new(asked)))
    }

    pub(super) fn does(&mut self, world: &World, effect: &Effect) -> Result<(), String> {
        let Some(engine) = world.places()[self.place].engine() else {
            return Ok(());
        };
        let state = engine.state();
        match effect {
            Effect::Operated { request, result } => match self.unanswered.remove(request) {
                Some(Asked::Stop(tx_id, stop)) => {
                    self.answers_stop(world, engine, tx_id, stop, result)?
                }
                Some(Asked::Approval(asked)) => match result {
                    Ok(_) => self.accepts_approval(world, state, &asked)?,
                    Err(reject) => self.refuses_approval(world, *asked, reject)?,
                },
                Some(Asked::Pause) => self.payments.values_mut().for_each(Wishes::pause),
                None => {}
            },
            Effect::Sign {
                ticket,
                domain,
                statement,
                ..
            } => {
                let Some(id) = supported_id(*domain, statement) else {
                    return Ok(());
                };
                let is_vote = *domain == Domain::Vote;
                let is_direct = is_vote
                    && world
                        .clients()
                        .iter()
                        .any(|client| client.node == self.place && client.tx.id() == id);
                let tx_id = id.user_id();
                let verb = if is_vote { "votes for" } else { "approves" };
                self.check_support(world, state, &tx_id, is_direct)
                    .map_err(|why| format!("{verb} {id}, although {why}"))?;
                if is_vote && !is_direct {
                    self.at_signer.push(UnsignedVote {
                        ticket: *ticket,
                        tx_id,
                    });
                }
            }
            Effect::Alert(Alert::Quarantine { .. }) => {
                self.doubts_journal = true;
                self.doubt_approvals();
            }
            Effect::Leave { .. } => self.has_left_fork = true,
            Effect::Persist(Record::Declined { digest, .. }) => {
                self.remembers_declined(state, digest);
            }
            Effect::Persist(Record::Generation { .. }) => self.disturbed_ms = world.now_ms(),
            _ => {}
        }
        Ok(())
    }

    /// A vote that is still unrecorded needs the same support as when it was signed.
    pub(super) fn sends(&mut self, world: &World, vote: &Support<'_>) -> Result<(), String> {
        let is_direct = vote.is_by_client(world);
        if vote.must_leave(world) || is_direct && vote.is_decided() {
            return Ok(());
        }
        self.check_support(world, vote.state, &vote.tx_id.user_id(), is_direct)
            .map_err(|why| format!("sends its vote in {}, although {why}", vote.tx_id))
    }

    fn answers_stop(
        &mut self,
        world: &World,
        engine: &Engine,
        tx_id: TxId,
        stop: Stop,
        result: &Result<Accepted, Reject>,
    ) -> Result<(), String> {
        match result {
            Ok(_) => {}
            // Only the requester can cancel, and only before the nonce.
            Err(_) if stop.act == RequestAct::Cancel => return Ok(()),
            // The stop waits for its request.
            Err(reject) if *reject == Reject::from(RequestError::Unknown(tx_id.clone())) => {}
            Err(reject) => return Err(format!("refuses a stop of {tx_id}: {reject:?}")),
        }
        let now = clocks(world, self.place);
        self.reach(
            "a stop meets a wrong clock",
            self.clock.is_contradicted(now, engine.state().rules()),
        );
        self.reach(
            "a stop meets a node that is starting",
            !engine.is_in_service(),
        );
        self.reach("a stop comes before its request", result.is_err());
        let is_at_signer = self.at_signer.iter().any(|vote| vote.tx_id == tx_id);
        self.reach("a stop meets a vote at the signer", is_at_signer);
        let wishes = self.payments.entry(tx_id).or_default();
        wishes.standing.push(stop);
        wishes.possible.clear();
        Ok(())
    }

    fn accepts_approval(
        &mut self,
        world: &World,
        state: &LogState,
        asked: &AskedApproval,
    ) -> Result<(), String> {
        let AskedApproval {
            tx_id,
            approval,
            before,
            ..
        } = asked;
        let caller = &approval.caller;
        let overrules = asked.reviewed_event.is_some();
        self.reach(
            "a stop is overruled",
            overrules && !before.standing.is_empty(),
        );
        // A lost decline that the log shows is still a colleague's stop.
        let shown =
            open_request(state, tx_id).map(|request| request.answer_of(world.node_id(self.place)));
        if before.has_lost_stop
            && shown == Some(RequestAct::Decline)
            && !overrules
            && !before.objectors.contains(caller)
        {
            return Err(format!(
                "lets {caller} approve {tx_id} over a decline in the log"
            ));
        }
        add_once(
            &mut self.payments.entry(tx_id.clone()).or_default().certain,
            approval,
        );
        Ok(())
    }

    fn refuses_approval(
        &mut self,
        world: &World,
        asked: AskedApproval,
        reject: &Reject,
    ) -> Result<(), String> {
        let AskedApproval {
            tx_id,
            approval,
            reviewed_event,
            mut before,
        } = asked;
        if matches!(
            reject,
            Reject::Policy {
                reason: reasons::DECLINED,
                ..
            }
        ) {
            let has_seen_all = reviewed_event == Some(world.events() - 1);
            // After a loss or a fork, the node no longer knows whose stop it was.
            let knows_callers = !self.doubts_journal && !self.has_left_fork;
            let is_own = |objector: &String| *objector == approval.caller && knows_callers;
            if has_seen_all || before.objectors.iter().all(is_own) {
                return Err(format!(
                    "refuses {}'s approval of {tx_id}, although no unseen stop of a colleague stands",
                    approval.caller
                ));
            }
            before.end_own_stops(&approval);
            self.reached.insert(match reviewed_event {
                Some(_) => "a stale overrule is refused",
                None => "an approval over a colleague's stop is refused",
            });
        }
        let is_off = matches!(
            reject,
            Reject::Unavailable {
                reason: "NODE_CLOCK_OFF",
                ..
            }
        );
        self.reach("an approval meets a wrong clock", is_off);
        self.payments.insert(tx_id, before);
        Ok(())
    }

    /// Says what forbids an approval or a vote for a value now.
    fn check_support(
        &mut self,
        world: &World,
        state: &LogState,
        tx_id: &TxId,
        is_direct: bool,
    ) -> Result<(), String> {
        if self
            .clock
            .is_contradicted(clocks(world, self.place), state.rules())
        {
            return Err("its peers' clocks contradict its own".into());
        }
        let Some(wishes) = self.payments.get(tx_id) else {
            return Ok(());
        };
        // Once the id is used, the node forgets its stops, and a late vote changes nothing.
        if is_direct && state.is_used(tx_id) {
            return Ok(());
        }
        let expires_ms = open_request(state, tx_id).map_or(0, |request| request.expires_ms);
        if let Some(stop) = wishes.stops_of(expires_ms).next() {
            return Err(format!("{}'s stop stands ({:?})", stop.caller, stop.act));
        }
        if wishes.has_lost_stop && !is_direct {
            return Err(
                "it was stopped before the disk was lost, and nobody has approved since".into(),
            );
        }
        let mut approvals = wishes
            .possible
            .iter()
            .filter(|approval| approval.expires_ms == expires_ms);
        match world.staff_rule(self.place) {
            Some(StaffRule::Approve) => {
                let is_automatic = !is_direct && approvals.next().is_none();
                self.reach("a node approves by itself", is_automatic);
            }
            Some(StaffRule::Hold { needed, delay_ms }) => {
                let began_ms = approvals
                    .nth(needed - 1)
                    .ok_or("too few callers approve")?
                    .at_ms;
                let left_ms = (began_ms + delay_ms).saturating_sub(world.now_ms());
                if left_ms > self.clock.tolerance_ms(world, self.place, began_ms) {
                    return Err(format!("{left_ms} ms of its delay are left"));
                }
                self.reach("a delay ends", delay_ms > 0);
                let restarts = self.clock.restarts_since(began_ms)
                    - self.clock.restarts_since(began_ms + delay_ms);
                self.reach("a delay outlasts a restart", restarts > 0);
            }
            _ if is_direct || approvals.next().is_some() => {}
            // A pause keeps the approval of a decided payment, so that the node's late vote follows.
            _ if state.is_used(tx_id) && wishes.was_approved_before_pause => {}
            _ => return Err("no caller approves".into()),
        }
        Ok(())
    }

    /// Compares the log's last state with what the callers want.
    pub(super) fn check_last_answers(&mut self, world: &World) -> Result<(), String> {
        let state = world.store().views()[0].state();
        for (tx_id, wishes) in &self.payments {
            if state.is_given_up_for_good(tx_id) {
                continue;
            }
            if state.is_used(tx_id) {
                self.reached.insert("a payment passes all policies");
                continue;
            }
            let Some(request) = open_request(state, tx_id) else {
                continue;
            };
            let shown = request.answer_of(world.node_id(self.place));
            if wishes.stops_of(request.expires_ms).next().is_some() {
                self.reached.insert("a stopped payment stays unpaid");
                if !matches!(shown, RequestAct::Decline | RequestAct::Withdraw) {
                    return Err(format!("never publishes the stop of {tx_id}"));
                }
            }
            // After another account's claim, only a later approval of a person counts.
            let mut acts = world.plan().guard_acts(self.place);
            let was_claimed =
                acts.any(|act| matches!(act, GuardAct::Claim { tx, .. } if tx.id() == *tx_id));
            let give_ups = &world.places()[self.place].journal().policy.give_ups;
            if was_claimed || give_ups.contains(tx_id) {
                continue;
            }
            let needs_person = !wishes.objectors.is_empty()
                || self.doubts_journal
                || self.need_person.contains(tx_id);
            let needed = match world.staff_rule(self.place) {
                // Without a policy, the caller repeats an approval that was lost on its way.
                None => continue,
                Some(StaffRule::Approve) if !needs_person => 0,
                Some(StaffRule::Approve | StaffRule::Allow) => 1,
                // Any one approver may be the maker whom the journal has lost.
                Some(StaffRule::Hold { needed, .. }) => needed + usize::from(self.doubts_journal),
            };
            let approvals = wishes
                .certain
                .iter()
                .filter(|approval| approval.expires_ms == request.expires_ms);
            if approvals.count() >= needed && shown != RequestAct::Approve {
                return Err(format!(
                    "never approves {tx_id}, although its policy is met and nobody stops it"
                ));
            }
        }
        Ok(())
    }
}
