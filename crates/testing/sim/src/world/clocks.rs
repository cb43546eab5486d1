//! Gives each engine the readings of its peers' clocks, as a node does. A reading stays until the peer
//! is read again or the process ends.

use quorate_engine::Event;

use super::World;

/// How often a peer's clock is read. A node's minute is shortened like the timeouts.
const READ_EVERY_MS: u64 = 3_000;

impl World {
    pub(super) fn read_clocks(&mut self, place: usize) {
        if !self.is_responsive(place) {
            return;
        }
        let member = self.places[place].member;
        let mut has_news = false;
        for peer in (0..self.cluster.n()).filter(|peer| *peer != member) {
            let is_cut_off = self.faults.blocked(member, peer, self.now)
                || self.faults.blocked(peer, member, self.now);
            if is_cut_off || !self.is_responsive(peer) {
                continue;
            }
            let reading = self.now_of(&self.places[peer]);
            let name = &self.places[peer].node_id;
            let known = &mut self.staff.clocks.entry(place).or_default().0;
            if known
                .get(name)
                .is_none_or(|last| last.mono_ms + READ_EVERY_MS <= self.now)
            {
                known.insert(name.clone(), reading);
                has_news = true;
            }
        }
        if has_news {
            self.feed(place, Event::Clocks(self.staff.clocks[&place].clone()));
        }
    }

    /// Whether a machine's process runs, and does not stand still.
    pub(super) fn is_responsive(&self, place: usize) -> bool {
        self.places[place].engine.is_some() && self.places[place].paused.is_none()
    }
}
