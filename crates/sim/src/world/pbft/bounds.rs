//! Keeps the faults within the limits that `docs/pbft.md` states. These limits depend on the state
//! of the run, so they cannot be checked when a plan is drawn or shrunk.

use quorate_pbft::{Record, quorum, tolerated};

use crate::plan::Disk;
use crate::world::World;

impl World {
    fn is_bounded(&self) -> bool {
        self.plan.pbft.is_some_and(|it| it.is_bounded)
    }

    fn tolerates(&self, is_faulty: impl Fn(usize) -> bool) -> bool {
        let rules = self.rules();
        let faulty = self
            .committee(rules)
            .into_iter()
            .filter(|it| is_faulty(*it));
        faulty.count() <= tolerated(rules.total())
    }

    /// Ends the run without a verdict if the committee has more liars than PBFT tolerates.
    pub(in crate::world) fn check_committee(&mut self) {
        self.split |= self.is_bounded() && !self.tolerates(|it| self.is_liar_member(it));
    }

    /// Turns the loss of a disk into a power cut if PBFT does not promise to survive the loss.
    pub(in crate::world) fn bound_loss(&mut self, place: usize, disk: Disk) -> Disk {
        if !self.is_bounded() || matches!(disk, Disk::Kept | Disk::Unsynced) {
            return disk;
        }
        let member = self.places[place].member;
        let is_faulty = |it| it == member || self.is_liar_member(it) || self.has_forgotten(it);
        if !self.tolerates(is_faulty) || !self.is_remembered(member) {
            return Disk::Unsynced;
        }
        // The operator follows `docs/recovery.md` and installs the current rules file.
        self.places[place].keys = self.cluster.clone();
        disk
    }

    /// Whether every quorum has a member that can show this member one of its votes in the latest
    /// instance. Otherwise the member cannot tell a lost disk from its first start.
    fn is_remembered(&self, member: usize) -> bool {
        let members = self.committee(self.rules());
        let is_its_vote = |record: &Record| {
            matches!(record, Record::Heard(vote)
                if vote.signatures.iter().all(|it| members[it.member as usize] == member))
        };
        let disks = self
            .honest()
            .filter_map(|it| self.places[it].pbft.disks.get(&self.latest_base()));
        let witnesses = disks.filter(|disk| disk.records().iter().any(is_its_vote));
        witnesses.count() > members.len() - quorum(members.len())
    }
}
