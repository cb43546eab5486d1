//! Signs this trustee's requests and answers, and votes for the released requests that it approves.
//!
//! Only this node has its statements about requests, so it writes them to the log itself. Callers
//! see in the log's state when a statement has arrived, and repeat it if it has not.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::ballot::is_final;
use quorate_protocol::request::Request;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{
    AttachedRequest, Attachment, EndingAct, RequestAct, RequestChange, RequestChanged,
    SignedStatement,
};
use quorate_protocol::{Choice, TxId};

use crate::api::{Approval, Consents, Funding, NODE_WITHDRAWAL, Now, Record, Reject};
use crate::engine::clock::STORE_EVERY_MS;
use crate::engine::gate::{Holding, OwedVote, Voter};
use crate::engine::local::Journal;
use crate::engine::{Engine, Pending, Signing, Timer};

/// The most votes for requests that are under way at once. Thousands of requests can be released
/// together, and their ballots would miss their deadlines if all started at the same time.
const MOST_UNDER_WAY: usize = 256;

/// A vote stops counting as under way after so long, so that ballots which a liar leaves unfinished
/// do not hold up the others.
const UNDER_WAY_MS: u64 = 5_000;

/// How soon the released requests are looked at again while the limit holds votes back, and
/// otherwise.
const BUSY_MS: u64 = 50;
const AGAIN_MS: u64 = 1_000;

/// A higher counter in the journal came from a thief of the trustee's keys. If the node continued it
/// with new keys, it could run out of counters, and the log would take no further answer.
const HIGHEST_OWN_COUNTER: u64 = u64::MAX / 2;

/// What this node alone knows about requests.
#[derive(Default)]
pub(crate) struct Approvals {
    /// The approvals in the journal.
    pub(crate) approved: BTreeMap<TxId, Approval>,
    /// The counter of each answer that is on its way to the log.
    said: BTreeMap<TxId, u64>,
    /// The give-ups and promises that are on their way to the log.
    pub(crate) endings: BTreeMap<TxId, EndingAct>,
    /// The ids whose requests have changed since they were compared with the journal.
    pub(crate) changed: BTreeSet<TxId>,
    /// The released requests that this trustee approves, by the segment of the release. All nodes
    /// vote in this order.
    released: BTreeSet<(u64, TxId)>,
    /// Whether a vote waits until t members hold the log.
    pub(crate) awaits_heads: bool,
    /// Whether the account can pay each try.
    pub(crate) funding: BTreeMap<TxId, Funding>,
    /// The released ids that the last complete check has found short of money or failing, and since when.
    pub(crate) unpayable: BTreeMap<TxId, u64>,
}

impl Approvals {
    pub(crate) fn new(approved: BTreeMap<TxId, Approval>) -> Self {
        Self {
            approved,
            ..Self::default()
        }
    }
}

impl Engine {
    /// Whether the node holds the vote key. Otherwise its client must vote for released requests.
    pub fn signs_votes(&self) -> bool {
        self.config.signs_votes
    }

    /// Whether both the journal and the log show that this trustee approves a request.
    pub fn approves(&self, tx_id: &TxId, request: &Request) -> bool {
        // The log alone can show an approval whose withdrawal the node has lost with its disk. The
        // expiry keeps an approval from covering a later request for the same value.
        let kept = self.approvals.approved.get(tx_id);
        request.answer_of(&self.config.node_id) == RequestAct::Approve
            && kept.is_some_and(|approval| {
                approval.digest == request.digest && approval.expires_ms == request.expires_ms
            })
    }

    /// Whether an answer of this trustee is still on its way to the log.
    pub fn is_answering(&self, tx_id: &TxId) -> bool {
        let said = self.approvals.said.get(tx_id);
        said.is_some_and(|said| *said > self.counter_in_log(tx_id))
    }

    fn counter_in_log(&self, tx_id: &TxId) -> u64 {
        let requested = self.state.requested(tx_id);
        requested.map_or(0, |requested| requested.counter_of(&self.config.node_id))
    }

    /// Signs a statement that the gate lets pass, and stores what the clients have said with it.
    pub(crate) fn say_request(
        &mut self,
        now: Now,
        mut said: RequestBody,
        mut consents: Consents,
    ) -> Result<(), Reject> {
        self.check_live()?;
        let own = &self.config.node_id;
        let tx_id = said.tx_id.clone();
        let kept = self.approvals.approved.get(&tx_id).copied();
        if said.is_answer() {
            let counters = [
                self.counter_in_log(&tx_id),
                consents.counter.min(HIGHEST_OWN_COUNTER),
                kept.map_or(0, |approval| approval.counter),
                self.approvals.said.get(&tx_id).copied().unwrap_or(0),
            ];
            // The clock keeps the counter rising when the disk is lost.
            let after = counters.into_iter().max().unwrap_or(0);
            said.counter = now.wall_ms.max(after.saturating_add(1));
        }
        if !self.state.takes_request(own, &said)? {
            return Ok(());
        }
        let attachment = said.attachment.take();
        let permit = self.permit_answer(now, &said, &mut consents)?;
        if said.is_answer()
            && let Some(requested) = self.state.requested(&tx_id)
            && let Some(request) = requested.of_value(&said.value)
        {
            let approval = Approval {
                digest: request.digest,
                expires_ms: request.expires_ms,
                counter: said.counter,
            };
            if said.act == RequestAct::Approve {
                // The approval is durable before it is signed, because a node withdraws an approval
                // that only the log shows.
                self.keep_approval(&tx_id, Some(approval));
                let consent = consents.of(approval.digest, approval.expires_ms);
                consent.overruled = consent.is_vetoed();
                if consent.overruled {
                    self.forget_id_declines(&tx_id, &approval.digest);
                }
            } else {
                self.drop_approval_of(&tx_id, approval.digest);
            }
            self.approvals.said.insert(tx_id.clone(), said.counter);
            consents.counter = said.counter;
        }
        self.keep_consents(&tx_id, Some(consents));
        self.sign_permitted(now, Pending::SignRequest(tx_id, attachment), permit);
        Ok(())
    }

    /// Drops the journal's approval if it is for this request, so that the node does not vote for it.
    pub(super) fn drop_approval_of(&mut self, tx_id: &TxId, digest: [u8; 32]) {
        let kept = self.approvals.approved.get(tx_id);
        if kept.is_some_and(|approval| approval.digest == digest) {
            self.keep_approval(tx_id, None);
        }
    }

    pub(crate) fn keep_approval(&mut self, tx_id: &TxId, approval: Option<Approval>) {
        match approval {
            Some(approval) => self.approvals.approved.insert(tx_id.clone(), approval),
            None => self.approvals.approved.remove(tx_id),
        };
        let tx_id = tx_id.clone();
        self.persist(Record::Approval { tx_id, approval });
    }

    pub(crate) fn request_signed(
        &mut self,
        now: Now,
        tx_id: TxId,
        attachment: Option<&Attachment>,
        result: Result<SignedStatement, String>,
    ) {
        let message = result.ok().map(|signed| match attachment {
            None => Said::Request(signed),
            Some(attachment) => Said::AttachedRequest(AttachedRequest {
                request: Some(signed),
                attachment: Some(attachment.clone()),
            }),
        });
        // The rules may have changed while the statement was being signed.
        let wanted = |said: &Said| {
            let said = Some(said.clone());
            self.state
                .wants(&quorate_protocol::wire::LogMessage { said })
        };
        match message.filter(wanted) {
            Some(said) => self.write_request(now, said),
            None => {
                self.approvals.said.remove(&tx_id);
                self.approvals.changed.insert(tx_id);
                self.timers.wake_by(Timer::Requests, now.mono_ms + AGAIN_MS);
            }
        }
    }

    pub(crate) fn request_changed(&mut self, now: Now, tx_id: &TxId, changed: &RequestChanged) {
        match changed.change() {
            RequestChange::Requested if self.has_replayed() => {
                let digest = changed
                    .request
                    .as_ref()
                    .map_or(&[][..], |request| &request.digest);
                self.rule_on(now, "request", tx_id, digest);
            }
            RequestChange::Released => self.tell_head_soon(),
            // The log may no longer want the answer that is on its way.
            RequestChange::Closed => drop(self.approvals.said.remove(tx_id)),
            _ => {}
        }
        self.revisit(now, tx_id);
    }

    /// Looks at the requests for an id again soon.
    pub(crate) fn revisit(&mut self, now: Now, tx_id: &TxId) {
        if self.is_in_service() {
            self.approvals.changed.insert(tx_id.clone());
            self.timers.wake_by(Timer::Requests, now.mono_ms);
        }
    }

    /// Compares all requests with the journal, after a start or a change of rules.
    pub(crate) fn review_requests(&mut self, now: Now) {
        self.approvals.said.clear();
        self.approvals.endings.clear();
        self.revisit_requests(now);
    }

    /// Looks at all requests again soon.
    pub(crate) fn revisit_requests(&mut self, now: Now) {
        let requests = &mut self.approvals;
        let open = self.state.requests().map(|(tx_id, _)| tx_id);
        let all = open
            .chain(requests.approved.keys())
            .chain(self.gate.kept.consents.keys())
            .chain(&self.gate.kept.give_ups_for_good)
            .chain(self.state.promising().keys());
        requests.changed.extend(all.cloned());
        if !requests.changed.is_empty() || !self.limits().is_empty() {
            self.timers.wake_by(Timer::Requests, now.mono_ms);
        }
    }

    /// Drops the approvals that can still be taken back.
    pub(crate) fn drop_undecided_approvals(&mut self) {
        let approved = self.approvals.approved.keys();
        let undecided = approved.filter(|tx_id| !self.state.is_used(tx_id));
        for tx_id in undecided.cloned().collect::<Vec<_>>() {
            self.keep_approval(&tx_id, None);
        }
    }

    /// Does what is due for requests, and sets the timer again.
    pub(crate) fn pursue_requests(&mut self, now: Now) {
        if !self.is_in_service() || matches!(self.signing, Signing::Stopped(_)) {
            return;
        }
        self.count_history(now);
        self.forget_absent(now);
        self.end_delays();
        while let Some(tx_id) = self.approvals.changed.pop_first() {
            self.count_pending(&tx_id);
            self.compare_with_journal(now, &tx_id);
        }
        if let Some((at_ms, _)) = self.gate.delays.first() {
            let wait_ms = at_ms.saturating_sub(self.elapsed_ms()).min(STORE_EVERY_MS);
            self.timers.wake_by(Timer::Requests, now.mono_ms + wait_ms);
        }
        let is_counting = self.settle_limits(now);
        let mut released = std::mem::take(&mut self.approvals.released);
        let mut under_way = 0;
        self.approvals.awaits_heads = false;
        self.pursue_promises(now);
        released.retain(|(segment, tx_id)| {
            under_way >= MOST_UNDER_WAY || self.pursue_release(now, *segment, tx_id, &mut under_way)
        });
        if !released.is_empty() || is_counting {
            let is_busy = under_way >= MOST_UNDER_WAY;
            let wait_ms = if is_busy { BUSY_MS } else { AGAIN_MS };
            self.timers.wake_by(Timer::Requests, now.mono_ms + wait_ms);
        }
        self.approvals.released = released;
    }

    fn compare_with_journal(&mut self, now: Now, tx_id: &TxId) {
        let requested = self.state.requested(tx_id).cloned().unwrap_or_default();
        let kept = self.approvals.approved.get(tx_id);
        let is_open = |approval: &Approval| {
            let request = requested.of_digest(&approval.digest);
            request.is_some_and(|request| request.expires_ms == approval.expires_ms)
        };
        // After a give-up this node will not vote, so the others must not count on its approval.
        if kept.is_some_and(|approval| !is_open(approval) || self.give_up_refusal(tx_id).is_some())
        {
            self.keep_approval(tx_id, None);
        }
        if !self.is_answering(tx_id) {
            self.approvals.said.remove(tx_id);
        }
        self.gate.screenings.tidy(tx_id, &requested);
        // Vetoes and revocations come before the policy's answer, which could otherwise approve a
        // request that a person has stopped.
        self.recall_vetoes(tx_id);
        self.tidy_consents(tx_id, &requested);
        self.drop_revoked(tx_id);
        self.publish_give_up(now, tx_id);
        self.publish_stops(now, tx_id, &requested);
        self.answer_by_policy(now, tx_id, &requested);
        let Some(request) = requested.approved_by(&self.config.node_id) else {
            return;
        };
        if self.approves(tx_id, request) {
            if self.config.signs_votes
                && let Some(release) = &requested.release
            {
                self.approvals
                    .released
                    .insert((release.segment, tx_id.clone()));
            }
        } else if !self.is_answering(tx_id) {
            // This node will not vote, so the others must not count on its approval. The request
            // returns to the trustee's inbox.
            self.answer_by_itself(now, tx_id, request, RequestAct::Withdraw);
        }
    }

    fn answer_by_itself(&mut self, now: Now, tx_id: &TxId, request: &Request, act: RequestAct) {
        let said = RequestBody {
            voted_otherwise: act == RequestAct::Approve,
            memo: match act {
                RequestAct::Withdraw => NODE_WITHDRAWAL.to_owned(),
                _ => String::new(),
            },
            ..RequestBody::new(
                act,
                tx_id.clone(),
                request.value.clone(),
                request.expires_ms,
            )
        };
        // A refusal means that the node signs nothing now, or that the request has ended.
        let _ = self.say_request(now, said, self.consents(tx_id));
    }

    /// Begins the vote for one release if it is due. Returns whether the release must be kept.
    fn pursue_release(
        &mut self,
        now: Now,
        segment: u64,
        tx_id: &TxId,
        under_way: &mut usize,
    ) -> bool {
        let release = self
            .state
            .requested(tx_id)
            .and_then(|requested| requested.release.as_ref());
        let Some(release) = release.filter(|release| release.segment == segment) else {
            return false;
        };
        let ballot = release.ballot.clone();
        if let Some(vote) = self.own_recorded(&ballot) {
            // Until it has a proof, the ballot can still expire and need the vote again.
            let is_open = self
                .state
                .ballot(&ballot)
                .is_some_and(|ballot| !ballot.is_proven());
            let is_recent = now.wall_ms.abs_diff(vote.body.time_ms) < UNDER_WAY_MS;
            *under_way += usize::from(is_open && is_recent);
            self.approvals.funding.remove(&ballot);
            return is_open;
        }
        match self.owed_vote(tx_id) {
            // A replacement is not owed while the failure before it is undone. That payment can fail
            // again, and no event of the request would then bring the release back.
            None => {
                let ballot = self.state.ballot(&ballot);
                return ballot.is_none_or(|ballot| !is_final(ballot.state))
                    && self.check_replacement(tx_id, &release.value).is_err();
            }
            Some(OwedVote {
                holding: Some(holding),
                ..
            }) => self.approvals.awaits_heads |= holding == Holding::Unheld,
            Some(_) if self.own_ban().is_some() => {}
            Some(_) => {
                *under_way += 1;
                self.local(now, &ballot).is_requested = true;
                self.touch(&ballot);
            }
        }
        true
    }

    /// Votes in a try, once the journal has said whether this trustee has voted there before.
    pub(crate) fn vote_for_request(&mut self, now: Now, ballot: &TxId) {
        let Some(local) = self.locals.get_mut(ballot) else {
            return;
        };
        if local.journal != Journal::Known {
            return;
        }
        local.is_requested = false;
        let is_voting = local.is_voting();
        let tx_id = ballot.user_id();
        let choice = match self.owed_vote(&tx_id) {
            Some(OwedVote {
                release,
                holding: None,
            }) if release.ballot == *ballot => Choice::from(release.value.clone()),
            _ => return,
        };
        if self
            .first_choice(ballot)
            .is_some_and(|first| first != choice)
        {
            // A second choice in this ballot would be double voting. The node reports its earlier
            // vote instead, so that the request goes on in the next try.
            let requested = self.state.requested(&tx_id).cloned().unwrap_or_default();
            let request = requested.approved_by(&self.config.node_id);
            if let Some(request) = request.filter(|request| !request.needs_fresh_id)
                && !self.is_answering(&tx_id)
            {
                self.answer_by_itself(now, &tx_id, request, RequestAct::Approve);
            }
        } else if !is_voting {
            // If the node cannot vote now, the timer brings it here again.
            let _ = self.begin_vote(now, ballot, choice, Voter::Node, None);
        }
    }
}
