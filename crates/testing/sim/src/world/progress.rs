//! Says whether a world must make progress, and whether it has come to rest.

use quorate_engine::Engine;
use quorate_protocol::NodeId;

use super::{Client, Machine, NOTICED_MS, World};

/// How long a world runs after the faults end if liveness is not required of it.
const UNSURE_MS: u64 = 30_000;

impl World {
    /// All that can end has ended.
    pub(super) fn rests(&self) -> bool {
        if self.awaits_keys() {
            return false;
        }
        if !self.is_live() && self.now >= self.plan.calm_ms + UNSURE_MS {
            // An accusation may be on its way to the log.
            return self.unexplained_refusal().is_none()
                || self.now >= self.plan.calm_ms + 2 * UNSURE_MS;
        }
        let asking = self.clients.iter().any(|client| {
            !client.is_done() && !self.is_liar_member(client.node) && self.may_answer(client)
        });
        if asking || self.awaits_staff() || self.wants_rules() || self.has_requests_under_way() {
            return false;
        }
        // What was undone is noticed in the end.
        if self
            .broken_ms()
            .is_some_and(|at| self.now < at + NOTICED_MS)
        {
            return false;
        }
        // A node that could not reach the chain until the faults ended needs one more look.
        let looking = |at| at + NOTICED_MS..self.plan.calm_ms + NOTICED_MS / 2;
        if self
            .undone_ms
            .is_some_and(|at| looking(at).contains(&self.now))
        {
            return false;
        }
        // A failure that lying endpoints have faked is corrected at the nodes' next look.
        if self.multisig().is_some()
            && !self.sees_clearly()
            && self.now < self.plan.calm_ms + NOTICED_MS
        {
            return false;
        }
        let alive = self.is_live();
        alive
            && self.unexplained_refusal().is_none()
            && self.pbft_straggler().is_none()
            && !self.holds_votes()
            && !self.awaits_endings()
            && !self.awaits_operators()
            && self.store.views.iter().all(|view| {
                view.state().ballots().all(|ballot| {
                    let called = ballot.roll_called || ballot.deadline_ms().is_none();
                    quorate_protocol::ballot::is_final(ballot.state) && called && ballot.is_proven()
                })
            })
    }

    /// Whether liveness is required once the faults end: the store is honest, the threshold
    /// tolerates the liars, t other members are unbanned and may sign, and one of them holds the
    /// chain key.
    pub fn is_live(&self) -> bool {
        let view = &self.store.views[0];
        if !self.store.is_honest() {
            return false;
        }
        let signs = |member: &usize| {
            let place = &self.places[*member];
            let stopped = place.engine.as_deref().is_some_and(Engine::is_stopped);
            !stopped && !view.state().is_banned(&place.node_id)
        };
        let able: Vec<usize> = self.honest().filter(signs).collect();
        self.are_enough(&able) && able.iter().any(|i| *i < self.plan.shape.submitters)
    }

    /// Whether an honest engine holds a vote that the log may lack. In the end such a vote is
    /// recorded, refused or too old. If the engine keeps it for ever, `bounded` fails.
    fn holds_votes(&self) -> bool {
        let mut honest = self.places.iter().enumerate();
        honest.any(|(index, place)| {
            let holds = |engine: &Engine| {
                let load = engine.load();
                engine.is_member() && load.own_votes + load.held_votes > 0
            };
            !self.is_liar(index) && place.engine().is_some_and(holds)
        })
    }

    /// Finds an honest member that refuses a peer although the log has neither a ban of that peer
    /// nor an accusation by this member. This is briefly normal while an accusation is on its way.
    pub fn unexplained_refusal(&self) -> Option<(&NodeId, &NodeId)> {
        let state = self.store.views[0].state();
        let judged = self.places.iter().enumerate().filter(|(index, place)| {
            let is_behind = |engine: &Engine| engine.state().revision() < state.revision();
            // A banned member's accusations reach the log no more.
            !self.is_liar(*index)
                && !place.engine().is_none_or(is_behind)
                && !state.is_banned(self.node_id(*index))
        });
        let refusals = judged.flat_map(|(index, place)| {
            let own = self.node_id(index);
            place.unwelcome().map(move |refused| (own, refused))
        });
        refusals.into_iter().find(|(own, refused)| {
            let accused = state.member(refused);
            let accused = accused.is_some_and(|m| m.accusations.contains_key(*own));
            !accused
                && !state.is_banned(refused)
                && [own, refused].iter().all(|id| self.rules().is_member(id))
        })
    }

    fn may_answer(&self, client: &Client) -> bool {
        let stopped = |place: &Machine| place.engine.as_deref().is_none_or(Engine::is_stopped);
        let mut machines = self.places.iter().filter(|p| p.member == client.node);
        machines.any(|place| !stopped(place))
    }
}
