//! The view change, which replaces one primary with the next.

use quorate_protocol::segment::Head;
use quorate_protocol::wire::{PbftNewView, PbftPhase, PbftViewChange, PbftVotes};

use super::Replica;
use crate::committee::{Point, tolerated, voter};
use crate::{Cause, Digest, Message, Notice};

/// How long a primary leads after its first segment. Regular rotation also replaces a primary that
/// is just fast enough to avoid the timeout, and lets the others join a member that left a view
/// alone.
const TURN_MS: u64 = 60_000;

/// How often the timeout doubles at most.
const MOST_DOUBLINGS: u32 = 5;

/// The timeout halves again after this many segments.
pub(super) const CHECKPOINT: u64 = 100;

#[derive(Default)]
pub(super) struct Timers {
    /// The oldest batch that waits; and since when it is that, in this view.
    oldest: Option<Digest>,
    pub(super) moved_ms: u64,
    pub(super) delivered_ms: u64,
    give_up_ms: Option<u64>,
    turn_ms: Option<u64>,
    doublings: u32,
    pub(super) left: u64,
}

impl Timers {
    pub(super) fn next_ms(&self) -> Option<u64> {
        self.give_up_ms.into_iter().chain(self.turn_ms).min()
    }

    pub(super) fn delivered(&mut self, now_ms: u64, number: u64) {
        self.delivered_ms = now_ms;
        self.turn_ms.get_or_insert(now_ms + TURN_MS);
        if number.is_multiple_of(CHECKPOINT) {
            self.relax();
        }
    }

    fn relax(&mut self) {
        self.doublings = self.doublings.saturating_sub(1);
    }
}

impl Replica {
    /// Leaves the view, or begins the one that it leads, if it is time to.
    pub(super) fn change_view(&mut self) -> bool {
        let oldest = self.parts.waiting.first().map(|it| it.digest);
        if oldest != self.timers.oldest && !self.promises.changing {
            (
                self.timers.oldest,
                self.timers.moved_ms,
                self.timers.give_up_ms,
            ) = (oldest, self.now_ms, None);
        }
        // A member that is cut off or behind cannot tell whether the primary is slow.
        let can_tell = self.may_vote() && self.is_current();
        if !can_tell || self.promises.changing {
            self.timers.turn_ms = None;
        }
        if !can_tell {
            self.timers.give_up_ms = None;
        }
        if !self.may_vote() {
            return false;
        }
        let (view, liars) = (self.promises.view, tolerated(self.peers.len()));
        let mut later: Vec<_> = self.asked_for().filter(|asked| *asked > view).collect();
        if later.len() > liars {
            later.sort_unstable();
            self.leave(later[later.len() - 1 - liars], Cause::Followed);
            return true;
        }
        self.lead()
            || can_tell
                && self
                    .cause_to_leave()
                    .map(|cause| self.leave(view + 1, cause))
                    .is_some()
    }

    fn asked_for(&self) -> impl Iterator<Item = u64> {
        self.peers
            .iter()
            .filter_map(|peer| Some(peer.change.as_ref()?.vote.as_ref()?.view))
    }

    /// How many ask for this view or a later one.
    pub(super) fn asking(&self) -> usize {
        self.asked_for()
            .filter(|asked| *asked >= self.promises.view)
            .count()
    }

    fn cause_to_leave(&mut self) -> Option<Cause> {
        let (changing, primary) = (self.promises.changing, &self.peers[self.primary()]);
        // No member moves further ahead without a quorum. The handling of outdated disks relies on
        // this too.
        if changing && self.asking() < self.committee.quorum {
            return None;
        }
        if primary.banned || primary.lied_in == Some(self.promises.view) {
            return Some(Cause::Lie);
        }
        if self.timers.turn_ms.is_some_and(|at| at <= self.now_ms) {
            self.timers.relax();
            return Some(Cause::Turn);
        }
        if !changing && self.timers.oldest.is_none() {
            return None;
        }
        // A member that is known to be down must not cost a timeout at each of its turns.
        let is_down = changing && !self.reaches(self.primary());
        // Nor must one behind a slow link, which can propose nothing until it has caught up.
        let is_late = primary.is_far_behind && self.timers.turn_ms.is_none();
        let timeout_ms = self.committee.config.view_timeout_ms << self.timers.doublings;
        let timeout_ms = if is_down || is_late {
            timeout_ms / 16
        } else {
            timeout_ms
        };
        if *self
            .timers
            .give_up_ms
            .get_or_insert(self.now_ms + timeout_ms)
            > self.now_ms
        {
            return None;
        }
        self.timers.doublings = MOST_DOUBLINGS.min(self.timers.doublings + 1);
        Some(Cause::Slow)
    }

    fn enter(&mut self, view: u64, changing: bool) {
        (self.promises.view, self.promises.changing, self.promised) = (view, changing, true);
        (self.timers.give_up_ms, self.timers.turn_ms) = (None, None);
        self.forget_what_is_over();
        let proposed = self
            .votes
            .keys()
            .filter_map(|(number, view, _)| self.proposed(*view, *number));
        self.parts.keep_written_and(&proposed.collect());
    }

    fn leave(&mut self, view: u64, cause: Cause) {
        self.enter(view, true);
        self.timers.left += 1;
        self.out.notices.push(Notice::Left(cause));
        let (point, lock) = (self.lock(), self.promises.lock.clone());
        let vote = PbftVotes {
            view,
            lock_view: point.view,
            ..point.unsigned(PbftPhase::ViewChange)
        };
        self.say(vote, |vote| {
            Message::ViewChange(PbftViewChange {
                vote: Some(vote),
                lock,
            })
        });
    }

    /// Whether a view has not begun here yet.
    pub(super) fn awaits(&self, view: u64) -> bool {
        view > self.promises.view || view == self.promises.view && self.promises.changing
    }

    pub(super) fn begin(&mut self, view: u64, accepted: Head) {
        self.promises.accepted = accepted;
        self.enter(view, false);
        self.mind_old_disk();
    }

    pub(super) fn on_view_change(&mut self, from: usize, change: PbftViewChange) {
        let Some(vote) = &change.vote else { return };
        let known = self.peers[from]
            .change
            .as_ref()
            .and_then(|it| it.vote.as_ref());
        if known.is_none_or(|known| known.view < vote.view)
            && vote.lock_view < vote.view
            && self.committee.is_vote(vote, PbftPhase::ViewChange, from)
            && self
                .committee
                .proves(change.lock.as_ref(), Point::locked_by(vote))
        {
            self.note(from, vote);
            self.peers[from].change = Some(change);
        }
    }

    /// The primary begins its view when a quorum asks for it.
    fn lead(&mut self) -> bool {
        let view = self.promises.view;
        if !self.promises.changing || self.primary() != self.own {
            return false;
        }
        let asked = self.peers.iter().filter_map(|peer| peer.change.as_ref());
        let asked = asked
            .filter_map(|it| Some((it.vote.clone().filter(|vote| vote.view == view)?, &it.lock)));
        let (changes, locks): (Vec<_>, Vec<_>) = asked.take(self.committee.quorum).unzip();
        let Some(point) = tip_of(&changes).filter(|_| changes.len() == self.committee.quorum)
        else {
            return false;
        };
        let tip = locks
            .into_iter()
            .flatten()
            .find(|it| Point::of(it) == point)
            .cloned();
        self.begin(view, point.head);
        tip.iter().for_each(|tip| self.raise_lock(tip));
        self.prepare(point.head, |vote| {
            Message::NewView(PbftNewView {
                vote: Some(vote),
                changes,
                tip,
            })
        });
        true
    }

    pub(super) fn on_new_view(&mut self, from: usize, new_view: PbftNewView) {
        let PbftNewView {
            vote: Some(vote),
            changes,
            tip,
        } = new_view
        else {
            return;
        };
        let (Point { view, head }, committee) = (Point::of(&vote), &self.committee);
        let asks = |change: &PbftVotes| {
            change.view == view
                && change.lock_view < view
                && voter(change)
                    .is_some_and(|member| committee.is_vote(change, PbftPhase::ViewChange, member))
        };
        if self.awaits(view)
            && self.is_welcome()
            && changes.len() == committee.quorum
            && changes.is_sorted_by(|a, b| voter(a) < voter(b))
            && committee.is_vote(&vote, PbftPhase::Prepare, committee.primary(view))
            && changes.iter().all(asks)
            && tip_of(&changes)
                .is_some_and(|it| it.head == head && committee.proves(tip.as_ref(), it))
        {
            self.begin(view, head);
            tip.iter().for_each(|tip| self.raise_lock(tip));
            // The tip need not be available here. The quorum that certified it keeps it until it is
            // delivered.
            if self.may_vote() {
                self.prepare(head, Message::Votes);
            }
        }
        self.on_vote(from, vote);
    }
}

fn tip_of(changes: &[PbftVotes]) -> Option<Point> {
    changes.iter().map(Point::locked_by).max()
}
