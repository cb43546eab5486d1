//! Records what each machine's operator has exempted from its pause. That ends with the process, and
//! whenever somebody pauses or resumes.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Event, OperatorAct};
use quorate_protocol::proof::rules_value;
use quorate_protocol::state::LogState;
use quorate_protocol::{TxId, Value};

use crate::world::happening::Happening;

#[derive(Default)]
pub(super) struct Passes(BTreeMap<usize, Exemptions>);

#[derive(Default)]
struct Exemptions {
    /// The payments that may be paid so that a cancellation can follow.
    chosen: BTreeSet<TxId>,
    /// The value of the change of rules that is let through.
    change: Option<Value>,
    /// The payments that may be paid so that this change can follow.
    before_change: BTreeSet<TxId>,
}

impl Passes {
    pub(super) fn follow(&mut self, what: &Happening<'_>) {
        match what {
            Happening::Died { place, .. } => drop(self.0.remove(place)),
            Happening::Event {
                place,
                event: Event::Operate { act, .. },
            } => {
                let own = self.0.entry(*place).or_default();
                match act {
                    OperatorAct::Pause(_) => *own = Exemptions::default(),
                    OperatorAct::ResolveRelated { let_pay, .. } => {
                        own.chosen.extend(let_pay.clone())
                    }
                    OperatorAct::LetThrough { digest, let_pay } => {
                        own.change = Some(rules_value(*digest));
                        own.before_change.extend(let_pay.clone());
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    pub(super) fn is_chosen(&self, place: usize, id: &TxId) -> bool {
        self.0
            .get(&place)
            .is_some_and(|own| own.chosen.contains(id))
    }

    pub(super) fn is_let_through(&self, place: usize, state: &LogState, id: &TxId) -> bool {
        let Some(own) = self.0.get(&place) else {
            return false;
        };
        if !id.is_rules() {
            return own.before_change.contains(id);
        }
        let decided = state.observable(id).and_then(|ballot| ballot.value.clone());
        let proposed = state
            .proposal(id)
            .map(|proposal| rules_value(proposal.rules.digest()));
        own.change.is_some() && own.change == decided.or(proposed)
    }
}
