//! Handles runs that break assumption `pbft` in docs/design/security.md: fewer than a third of the members
//! lie or have lost their votes. The members change during a run, so this cannot be checked when a
//! plan is drawn or shrunk.

use quorate_pbft::tolerated;
use quorate_protocol::segment::Head;

use crate::plan::Disk;
use crate::world::World;

impl World {
    fn tolerates(&self, is_faulty: impl Fn(usize) -> bool) -> bool {
        let rules = self.rules();
        let faulty = self
            .committee(rules)
            .into_iter()
            .filter(|it| is_faulty(*it));
        faulty.count() <= tolerated(rules.total())
    }

    /// Once liars break assumption `pbft` in docs/design/security.md, PBFT counts as a lying store.
    pub(in crate::world) fn check_committee(&mut self) {
        if self.has_pbft() && !self.tolerates(|it| self.is_liar_member(it)) {
            self.store.views[0].forged = true;
        }
    }

    /// Puts a machine on the branch that has the segment that it is about to read.
    pub(super) fn follow_branch(&mut self, place: usize, number: u64, segment: &[u8]) {
        let (views, before) = (&mut self.store.views, number as usize - 1);
        let mut known = views.iter().map(|it| it.segments().get(before));
        if let Some(index) = known.position(|it| it.is_some_and(|it| it == segment)) {
            return self.places[place].view = index;
        }
        let mut heads = views.iter().map(|it| Some(it.state().head()));
        let index = heads
            .position(|it| it == Head::before(segment))
            .unwrap_or_else(|| {
                let mut branch = views[self.places[place].view].clone();
                branch.kept = before;
                views.push(branch);
                views.len() - 1
            });
        self.places[place].view = index;
        self.log_append(index, number, segment.to_vec());
    }

    /// Whether members that have not recovered from a lost disk break assumption `pbft` in
    /// docs/design/security.md. The log may then stop, but it must not fork and nobody may be banned.
    pub(crate) fn pbft_may_stall(&self) -> bool {
        let votes = |member: usize| {
            let instance = self.places[member].pbft.instance.as_ref();
            instance.is_some_and(|it| it.base == self.latest_base() && !it.replica.status().quiet)
        };
        self.has_pbft()
            && !self.tolerates(|it| self.is_liar_member(it) || self.has_forgotten(it) && !votes(it))
    }

    /// In a bounded plan, turns the loss of a disk into a power cut if it would break assumption
    /// `pbft` in docs/design/security.md, so that the run still has to make progress.
    pub(in crate::world) fn bound_loss(&self, place: usize, disk: Disk) -> Disk {
        let member = self.places[place].member;
        let is_faulty = |it| it == member || self.is_liar_member(it) || self.has_forgotten(it);
        let is_bounded = self.plan.pbft.is_some_and(|it| it.is_bounded);
        match disk {
            Disk::Lost | Disk::Restored if is_bounded && !self.tolerates(is_faulty) => {
                Disk::Unsynced
            }
            _ => disk,
        }
    }
}
