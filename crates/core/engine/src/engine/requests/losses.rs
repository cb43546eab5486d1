//! Protects the stops that a lost or restored journal may lack.
//!
//! The segment that records the node's next start *marks* the loss. The node is not in service
//! before it has read that segment. Everything that was requested up to the mark then needs a
//! person, because a stop may never have been published. No clock takes part in this rule.
//!
//! | at the mark, the request is | how the node remembers that |
//! |---|---|
//! | open | Its consent gets a doubt, which outlasts the request like any veto. |
//! | ended | [`Record::Ended`] has a lower number of marks than the journal has now. |

use quorate_protocol::request::{Request, RequestError};
use quorate_protocol::statement::{RequestBody, parse, request_digest};
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{
    BoardEntry, Paused, RequestAct, RequestChange, RequestChanged, RequestState, Stop,
};
use quorate_protocol::{TxId, reasons};

use crate::api::{Consent, Loss, NODE_WITHDRAWAL, Now, Record, Reject};
use crate::engine::Engine;

/// Why a request from before a loss needs a person. Journals store it, so it must not change.
const LOST: &str = "this trustee may have declined it or withdrawn from it before its node was restored or replaced";

const PAUSE_REASON: &str = "The node's disk was lost or is out of date, and a pause may have been \
    lost with it. Ask your colleagues whether anybody had paused, before you resume.";

impl Consent {
    /// Leaves the request to a person. An earlier doubt stays, because no operator may end it.
    fn doubt_after_loss(&mut self) {
        let earlier = self.doubt.take();
        self.leave_to_person(earlier.as_deref().unwrap_or(LOST));
    }

    /// Takes over an answer of this trustee that the replicated log has and the journal lacks.
    pub(super) fn recover_answer(&mut self, counter: u64, act: RequestAct, reason: &str) {
        self.doubt_after_loss();
        let is_by_node = act == RequestAct::Withdraw && reason == NODE_WITHDRAWAL;
        if act != RequestAct::Approve && !is_by_node {
            self.add_stop(Stop {
                id: counter,
                caller: String::new(),
                act: act.into(),
                reason: reason.to_owned(),
            });
        }
    }

    fn waits_after_loss(&self) -> bool {
        self.doubt.as_deref() == Some(LOST) && !self.has_person()
    }
}

impl Engine {
    /// The client that has paused a trustee whose node has lost its disk. No TLS certificate can
    /// have this name. Journals store the name, so it must not change.
    pub const LOST_DISK: &str = "the loss of its node's disk";

    /// The segment that marks the last loss, once the node has read it.
    pub fn loss_mark(&self) -> Option<u64> {
        self.gate.kept.loss.as_ref()?.segment
    }

    /// What the node's clock showed when it last found its journal lost or out of date.
    pub fn outdated_ms(&self) -> Option<u64> {
        let found_ms = self.gate.kept.loss.as_ref().map(|loss| loss.found_ms);
        found_ms.or(self.old_loss_ms())
    }

    /// The time of a loss that a release before 0.3.0 has found. Such a loss has no mark.
    pub fn old_loss_ms(&self) -> Option<u64> {
        self.gate.kept.outdated_ms
    }

    fn predates_old_loss(&self, opened_ms: u64) -> bool {
        self.old_loss_ms()
            .is_some_and(|lost_ms| opened_ms < lost_ms)
    }

    fn awaits_mark(&self) -> bool {
        self.gate.kept.loss.is_some() && self.loss_mark().is_none()
    }

    fn marks(&self) -> u64 {
        self.gate.kept.loss.as_ref().map_or(0, |loss| loss.marks)
    }

    fn keep_loss(&mut self, loss: Loss) {
        self.gate.kept.loss = Some(loss.clone());
        self.gate.counted = None;
        self.persist(Record::Loss(loss));
    }

    /// Whether a ballot was opened before a loss, so that the node may have forgotten its payee.
    pub(super) fn predates_loss(&self, ballot: &TxId, nonce: Option<u64>, opened_ms: u64) -> bool {
        let precedes_mark = |loss: &Loss| {
            let by_id = |other: &String| other.as_str().cmp(ballot.as_str());
            nonce.is_some_and(|nonce| nonce < loss.next_nonce)
                || loss.unfinished.binary_search_by(by_id).is_ok()
        };
        self.awaits_mark()
            || self.gate.kept.loss.as_ref().is_some_and(precedes_mark)
            || self.predates_old_loss(opened_ms)
    }

    /// Whether the trustee pauses when its journal is lost. Without a policy or a public chain, the
    /// node has nothing that a lost pause would have stopped.
    fn pauses_after_loss(&self) -> bool {
        let chain = self.state.rules().settlement();
        let pays_on_public_chain = chain.is_observed() && !chain.is_immediate();
        pays_on_public_chain || self.policy().is_some() || self.lacks_policy()
    }

    /// Records that the journal was lost or is out of date.
    pub(crate) fn note_loss(&mut self, now: Now) {
        // One start can find the same loss twice, and an operator may have resumed in between. But a
        // loss that only the journal shows as unmarked is another one, because a backup can be from
        // that time.
        let was_found = std::mem::replace(&mut self.gate.has_found_loss, true);
        let is_same_loss = was_found && self.awaits_mark();
        if self.pauses_after_loss() && !is_same_loss {
            // An earlier pause keeps its reason, but no longer lets anything through. A routine
            // one says enough about the loss.
            let routine = self.paused().filter(|pause| Self::is_routine_pause(pause));
            let pause = routine.cloned().unwrap_or_else(|| Paused {
                client: Self::LOST_DISK.to_owned(),
                reason: PAUSE_REASON.to_owned(),
                since_ms: now.wall_ms,
                later: Vec::new(),
            });
            self.set_paused(now, Some(pause));
        }
        self.keep_loss(Loss {
            found_ms: now.wall_ms,
            marks: self.marks(),
            ..Loss::default()
        });
        self.forget_approvals();
    }

    /// Drops a mark whose segment was discarded with a fork. The other branch can hold requests from
    /// before the loss, so this start marks the loss again.
    pub(crate) fn drop_discarded_mark(&mut self) {
        if let Some(mut loss) = self.gate.kept.loss.clone()
            && loss.segment > Some(self.position())
        {
            loss.segment = None;
            self.keep_loss(loss);
        }
    }

    /// Marks a loss that awaits its mark with the segment that was read last.
    pub(crate) fn mark_loss(&mut self, now: Now) {
        if !self.awaits_mark() {
            return;
        }
        self.forget_approvals();
        self.recover_give_ups();
        // A person may have stopped any of these requests, and the stop may never have been
        // published.
        self.doubt_open_requests(|_, _, _| true);
        let ballots = self.state.unfinished();
        let mut unfinished = Vec::from_iter(ballots.map(|ballot| ballot.tx_id.to_string()));
        unfinished.sort_unstable();
        // The mark is stored last, so that a crash repeats all of this.
        self.keep_loss(Loss {
            segment: Some(self.position()),
            found_ms: self.outdated_ms().unwrap_or(now.wall_ms),
            marks: self.marks() + 1,
            next_nonce: self.state.reserved_nonces().end,
            unfinished,
        });
        self.review_requests(now);
    }

    /// Applies the rule to the open requests from before [`Engine::old_loss_ms`]. That release has
    /// dropped all approvals, so those that exist were given afterwards, and stay.
    pub(crate) fn honour_old_loss(&mut self) {
        self.doubt_open_requests(|engine, tx_id, request| {
            engine.predates_old_loss(request.opened_ms)
                && !engine.approves(tx_id, request)
                && engine.consent(tx_id, request).approvers.is_empty()
        });
    }

    /// Drops all approvals, because the journal may lack a later withdrawal.
    fn forget_approvals(&mut self) {
        for tx_id in Vec::from_iter(self.approvals.approved.keys().cloned()) {
            self.keep_approval(&tx_id, None);
        }
        self.drop_approvers();
    }

    fn doubt_open_requests(&mut self, selects: impl Fn(&Self, &TxId, &Request) -> bool) {
        let open = self.state.requests();
        let open = Vec::from_iter(open.map(|(tx_id, all)| (tx_id.clone(), all.clone())));
        for (tx_id, requested) in open {
            for request in &requested.all {
                if selects(self, &tx_id, request) {
                    self.doubt_request(&tx_id, request);
                }
            }
        }
    }

    fn doubt_request(&mut self, tx_id: &TxId, request: &Request) {
        let kept = self.gate.kept.consents.get(tx_id);
        let knows_maker = kept.is_some_and(|consents| {
            consents.makers().any(|maker| {
                maker.digest == request.digest && maker.expires_ms == request.expires_ms
            })
        });
        let mut consents = self.consents(tx_id);
        let consent = consents.of(request.digest, request.expires_ms);
        consent.doubt_after_loss();
        // The maker's approval does not count towards a hold. Any approver may be the forgotten
        // maker, so a hold needs one approval more.
        if request.by == self.config.node_id && !knows_maker {
            consent.maker = None;
            consent.lacks_maker = true;
        }
        self.keep_consents(tx_id, Some(consents));
    }

    /// Leaves a request to a person if it repeats one that had ended before the mark.
    pub(super) fn doubt_repetition(&mut self, tx_id: &TxId, request: &Request) {
        let marks = self.marks();
        if marks == 0 {
            return;
        }
        let marks_at_end = self.marks_at_end(&request.digest);
        if marks_at_end.is_some_and(|earlier| earlier < marks) {
            let mut consents = self.consents(tx_id);
            let consent = consents.of(request.digest, request.expires_ms);
            consent.doubt_after_loss();
            self.keep_consents(tx_id, Some(consents));
            self.keep_end(request.digest.to_vec(), marks);
        }
    }

    /// Stores what the log's state is going to forget about a request. A node reads the whole log
    /// before it knows of a loss, so it does this whether or not there is one.
    pub(crate) fn remember_change(&mut self, changed: &RequestChanged, entry: &BoardEntry) {
        // The journal has all that follows from its own segments.
        if !self.has_replayed() {
            return;
        }
        if changed.change() == RequestChange::Closed {
            self.remember_end(changed);
        } else if changed.node_id == self.config.node_id.as_str()
            && !self.is_in_service()
            && let Some(Op::Request(signed)) = entry.op.as_ref().and_then(|op| op.op.as_ref())
            && let Ok((_, said)) = parse::<RequestBody>(&signed.statement)
        {
            self.recover_stop(&said);
        }
    }

    fn remember_end(&mut self, changed: &RequestChanged) {
        let Some(ended) = &changed.request else {
            return;
        };
        // An earlier end stays, because a request can come and go before the node looks at it.
        if ended.state() == RequestState::Confirmed || self.marks_at_end(&ended.digest).is_some() {
            return;
        }
        let is_in_marking_segment = self.loss_mark() == Some(self.position());
        let marks = self.marks() - u64::from(is_in_marking_segment);
        self.keep_end(ended.digest.clone(), marks);
    }

    /// Follows an answer of this trustee that the journal lacks. The stop goes to the stored vetoes,
    /// where it outlasts its request and the trustee's keys.
    fn recover_stop(&mut self, said: &RequestBody) {
        let kept = self.gate.kept.consents.get(&said.tx_id);
        if !said.is_answer() || kept.is_some_and(|consents| consents.counter >= said.counter) {
            return;
        }
        let digest = request_digest(self.state.rules().cluster_id(), &said.tx_id, &said.value);
        if said.act == RequestAct::Approve {
            self.forget_recovered_stop(&digest);
            return;
        }
        let mut recovered = Consent {
            digest: digest.to_vec(),
            ..Consent::default()
        };
        recovered.recover_answer(said.counter, said.act, &said.memo);
        if recovered.is_stopped() {
            self.keep_id_declines(&said.tx_id, &recovered);
            self.store_veto(&said.tx_id, recovered);
        }
    }

    /// The undecided requests from before a loss that no person has approved since.
    pub fn held_after_loss(&self) -> impl Iterator<Item = (&TxId, &Request)> {
        let all = self.gate.kept.consents.iter();
        all.flat_map(move |(tx_id, consents)| {
            consents.each.iter().filter_map(move |consent| {
                if !consent.waits_after_loss() || self.state.is_used(tx_id) {
                    return None;
                }
                let request = self.state.requested(tx_id)?.of_digest(&consent.digest)?;
                Some((tx_id, request))
            })
        })
    }

    /// Says who has stopped a request, as far as the journal and the replicated log show.
    pub fn known_stop(&self, tx_id: &TxId, request: &Request) -> Option<String> {
        if let Some(kept) = self.consent(tx_id, request).stops.last() {
            return Some(super::stops::stop_words(&kept.stop));
        }
        if request.answer_of(&self.config.node_id) == RequestAct::Decline {
            return Some("this trustee has declined it".to_owned());
        }
        let requested = self.state.requested(tx_id)?;
        if self.state.request_state(requested, request) == RequestState::Declined {
            return Some("the other trustees have declined it".to_owned());
        }
        None
    }

    /// Ends the doubt that a loss has cast on a request. The policy then judges it as usual.
    pub(crate) fn continue_after_loss(
        &mut self,
        now: Now,
        tx_id: &TxId,
        digest: &[u8],
    ) -> Result<(), Reject> {
        self.check_live()?;
        self.recall_vetoes(tx_id);
        let requested = self.state.requested(tx_id).cloned().unwrap_or_default();
        let Some(request) = requested.of_digest(digest) else {
            return Err(RequestError::Unknown(tx_id.clone()).into());
        };
        // An operator may end only the doubt. A known stop needs its caller's approval or an
        // overrule.
        if let Some(why) = self.known_stop(tx_id, request) {
            return Err(Reject::Policy {
                reason: reasons::DECLINED,
                why,
            });
        }
        let mut consents = self.consents(tx_id);
        let consent = consents.of(request.digest, request.expires_ms);
        consent.doubt.take_if(|doubt| doubt == LOST);
        self.keep_consents(tx_id, Some(consents));
        self.revisit(now, tx_id);
        Ok(())
    }
}
