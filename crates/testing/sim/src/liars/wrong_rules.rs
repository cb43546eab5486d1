//! This liar signs its votes and decisions under rules that no other node has.
//!
//! Expected result: none of its statements counts, as if it were silent, and the replicated log
//! rejects them. Peers do not accuse it, because it could be in an epoch that they have not seen
//! yet. Its missing votes can lead to SILENT_FAILURE.

use quorate_protocol::RulesDigest;
use quorate_protocol::statement::{DecisionBody, VoteBody};
use quorate_protocol::wire::{self, board_event::Event};
use quorate_testkit::ops;

use super::{Budget, Cue, Liar, Lie, Stage, batch, told, votes};

/// The liar that signs under unknown rules.
#[derive(Debug, Default)]
pub(super) struct WrongRules {
    budget: Budget<400>,
}

impl Liar for WrongRules {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let nobodys = RulesDigest(stage.rules.digest().0.map(|byte| !byte));
        let lies = match cue {
            Cue::Asked { tx_id, choice } => {
                let body = VoteBody {
                    tx_id: tx_id.clone(),
                    choice: choice.clone(),
                    time_ms: stage.now_ms,
                };
                let vote = stage.state_under(nobodys, &body);
                let mut lies = stage.to_all(&votes([vote.clone()]));
                lies.push(stage.propose(ops::record_vote(vote)));
                lies
            }
            Cue::Entries(entries) => {
                let mut decisions = Vec::new();
                for (tx_id, event) in told(entries) {
                    let Event::Reserved(reserved) = event else {
                        continue;
                    };
                    let value = reserved.value.as_ref().map(TryInto::try_into);
                    if let Some(Ok(value)) = value {
                        let body = DecisionBody {
                            tx_id,
                            value,
                            reservation: reserved.reservation.clone(),
                        };
                        decisions.push(stage.state_under(nobodys, &body));
                    }
                }
                if decisions.is_empty() {
                    return Vec::new();
                }
                stage.to_all(&batch(wire::Batch {
                    decisions,
                    ..wire::Batch::default()
                }))
            }
            _ => Vec::new(),
        };
        self.budget.of(lies)
    }
}
