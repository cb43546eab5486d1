//! Normal operation within one view: the PRE-PREPARE, PREPARE and COMMIT phases.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::segment::{Head, MAX_BATCHES};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{DoubleVote, PbftPhase, PbftPrePrepare, PbftVotes};

use super::{OPEN, Replica, WINDOW};
use crate::committee::{Point, voter};
use crate::parts::{Header, MAX_PAYLOAD};
use crate::{Message, Notice, To};

/// The votes of one phase for one number in one view.
#[derive(Default)]
pub(super) struct Slot {
    pub(super) votes: BTreeMap<usize, PbftVotes>,
    /// What a quorum has voted for.
    agreed: Option<Head>,
    /// Its certificate was acted on.
    done: bool,
}

impl Replica {
    /// The primary puts what waits into the next segment, the oldest first.
    pub(super) fn propose(&mut self) -> bool {
        if self.primary() != self.own || self.parts.waiting.is_empty() || !self.may_accept() {
            return false;
        }
        let Ok(open) = self.parts.path(self.head, self.promises.accepted) else {
            return false;
        };
        let placed: BTreeSet<_> = open
            .iter()
            .flat_map(|it| &self.parts.headers[it].batches)
            .collect();
        let (mut batches, mut len) = (Vec::new(), 0);
        for batch in self
            .parts
            .waiting
            .iter()
            .filter(|it| !placed.contains(&it.digest))
            .take(MAX_BATCHES)
        {
            len += batch.bytes.len();
            if len > MAX_PAYLOAD {
                break;
            }
            batches.push(batch.digest);
        }
        let Some(next) = Header::read(&Header::compose(self.promises.accepted, &batches)) else {
            return false;
        };
        let (head, header) = (next.head, next.bytes.clone());
        self.parts.add_header(next, false);
        self.out.notices.push(Notice::Proposed);
        self.prepare(head, |vote| {
            Message::PrePrepare(PbftPrePrepare {
                vote: Some(vote),
                header,
            })
        });
        true
    }

    pub(super) fn on_pre_prepare(&mut self, from: usize, proposal: PbftPrePrepare) {
        let Some(vote) = proposal.vote else { return };
        let point = Point::of(&vote);
        self.on_vote(from, vote);
        if self.proposed(point.view, point.head.number) == Some(point.head)
            && point.head.number > self.head.number
            && !self.parts.headers.contains_key(&point.head)
            && let Some(header) = Header::read(&proposal.header).filter(|it| it.head == point.head)
        {
            self.parts.add_header(header, false);
        }
    }

    /// What a view's primary has proposed for a number.
    pub(super) fn proposed(&self, view: u64, number: u64) -> Option<Head> {
        let slot = self.votes.get(&(number, view, PbftPhase::Prepare))?;
        Some(Point::of(slot.votes.get(&self.committee.primary(view))?).head)
    }

    fn may_accept(&self) -> bool {
        !self.promises.changing
            && self.promises.accepted.number < self.head.number + OPEN
            && self.may_vote()
    }

    /// Prepares the proposal that follows the last one, when all of it is here.
    pub(super) fn accept(&mut self) -> bool {
        let last = self.promises.accepted;
        let next = self
            .proposed(self.promises.view, last.number + 1)
            .filter(|next| {
                self.may_accept()
                    && self.parts.is_whole(next)
                    && self.parts.headers[next].previous == last
            });
        next.map(|next| self.prepare(next, Message::Votes))
            .is_some()
    }

    pub(super) fn prepare(&mut self, head: Head, wrap: impl FnOnce(PbftVotes) -> Message) {
        self.promises.accepted = head;
        self.parts.write(&head, &mut self.out.records);
        if let Some(header) = self.parts.headers.get_mut(&head) {
            header.prepared_ms = Some(self.now_ms);
        }
        let view = self.promises.view;
        self.say(Point { view, head }.unsigned(PbftPhase::Prepare), wrap);
    }

    /// Whether votes for this view and number are kept. The head is included, because it may be the
    /// tip of a new view.
    pub(super) fn is_in_window(&self, view: u64, number: u64) -> bool {
        view.abs_diff(self.promises.view) <= 1
            && (self.head.number..=self.head.number + WINDOW).contains(&number)
    }

    pub(super) fn on_vote(&mut self, from: usize, vote: PbftVotes) {
        let (phase, head, Some(member)) = (vote.phase(), Point::of(&vote).head, voter(&vote))
        else {
            return;
        };
        if !matches!(phase, PbftPhase::Prepare | PbftPhase::Commit)
            || !self.is_in_window(vote.view, vote.number)
        {
            return;
        }
        let (place, primary) = (
            (vote.number, vote.view, phase),
            self.committee.primary(vote.view),
        );
        let slot = self.votes.get(&place);
        let first = slot.and_then(|slot| slot.votes.get(&member));
        let is_needless = match first {
            Some(first) => first.digest == vote.digest,
            // Verify a surplus vote occasionally, so that its sender can be shown it after losing
            // its disk.
            None => {
                member != primary
                    && slot.is_some_and(|slot| slot.agreed == Some(head))
                    && self.has_heard_lately(member, phase)
            }
        };
        if is_needless || from != self.own && !self.committee.is_vote(&vote, phase, member) {
            return;
        }
        if let Some(first) = first.cloned() {
            return self.convict(member, &first, &vote);
        }
        self.note(member, &vote);
        let slot = self.votes.entry(place).or_default();
        // If the primary proposed something else to that member, it then has both votes as
        // evidence.
        if let Some(told) = slot
            .votes
            .get(&primary)
            .filter(|it| it.digest != vote.digest && member != self.own)
        {
            self.out
                .messages
                .push((To::Member(member), Message::Votes(told.clone())));
        }
        let equal = slot
            .votes
            .values()
            .filter(|it| it.digest == vote.digest)
            .count();
        slot.votes.insert(member, vote);
        if equal + 1 == self.committee.quorum {
            slot.agreed = Some(head);
        }
    }

    fn convict(&mut self, member: usize, first: &PbftVotes, second: &PbftVotes) {
        let peer = &mut self.peers[member];
        if peer.banned || peer.lied_in >= Some(first.view) {
            return;
        }
        peer.lied_in = Some(first.view);
        self.out.notices.push(Notice::Equivocation(member));
        for vote in [first, second] {
            self.out
                .messages
                .push((To::All, Message::Votes(vote.clone())));
        }
        let [first, second] = [first, second].map(|vote| self.committee.spelled_out(vote));
        self.log(Said::Equivocation(DoubleVote { first, second }));
    }

    fn may_commit_in(&self, view: u64) -> bool {
        view == self.promises.view && !self.promises.changing && self.may_vote()
    }

    /// Acts on one quorum of votes.
    pub(super) fn certify(&mut self) -> bool {
        let due = self
            .votes
            .iter()
            .find_map(|(place @ (_, view, phase), slot)| {
                let head = slot.agreed.filter(|_| !slot.done)?;
                (*phase == PbftPhase::Commit || self.may_commit_in(*view)).then_some((*place, head))
            });
        let Some((place @ (_, view, phase), head)) = due else {
            return false;
        };
        let slot = self.votes.entry(place).or_default();
        slot.done = true;
        let mut certificate = Point { view, head }.unsigned(phase);
        let equal = slot.votes.values().filter(|it| *it.digest == head.digest);
        certificate.signatures = equal
            .flat_map(|it| it.signatures.iter().cloned())
            .take(self.committee.quorum)
            .collect();
        self.certified(certificate);
        true
    }

    pub(super) fn on_certificate(&mut self, certificate: PbftVotes) {
        let point = Point::of(&certificate);
        let is_news = match certificate.phase() {
            PbftPhase::Commit => point > self.committed(),
            _ => point > self.lock() && self.may_commit_in(point.view),
        };
        if is_news && self.committee.is_certificate(&certificate) {
            self.certified(certificate);
        }
    }

    pub(super) fn raise_lock(&mut self, certificate: &PbftVotes) {
        if Point::of(certificate) > self.lock() {
            (self.promises.lock, self.promised) = (Some(certificate.clone()), true);
        }
    }

    /// Commits what a quorum has prepared, and follows what a quorum has committed.
    pub(super) fn certified(&mut self, certificate: PbftVotes) {
        let point = Point::of(&certificate);
        if point <= self.committed() {
            return;
        }
        self.raise_lock(&certificate);
        if certificate.phase() == PbftPhase::Prepare {
            if let Some(header) = self.parts.headers.get_mut(&point.head) {
                header.locked_ms = Some(self.now_ms);
            }
            return self.say(point.unsigned(PbftPhase::Commit), Message::Votes);
        }
        self.committed = Some(certificate);
        // A COMMIT certificate proves the NEW-VIEW that preceded it.
        if self.awaits(point.view) {
            self.begin(point.view, point.head);
        } else if point.view == self.promises.view
            && point.head.number >= self.promises.accepted.number
        {
            self.promised |= self.promises.accepted != point.head;
            self.promises.accepted = point.head;
        }
    }
}
