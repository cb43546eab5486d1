//! This liar signs two values for one transaction and sends each value to one half of the members
//! (DOUBLE_VOTING, row 2).
//!
//! Expected result: a node that has both votes writes the second one to the replicated log. The
//! ballot is aborted, or under `outvote` the liar's votes are struck. Both votes are kept as
//! evidence, and the liar is banned.

use quorate_protocol::NodeId;

use super::{Cue, Liar, Lie, Stage, another, votes};

/// Two values for every transaction that it is asked about.
#[derive(Debug, Default)]
pub(super) struct Equivocator;

impl Liar for Equivocator {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let Cue::Asked { tx_id, choice } = cue else {
            return Vec::new();
        };
        let both = [
            stage.vote(tx_id, choice.clone()),
            stage.vote(tx_id, another(choice).into()),
        ];
        let say = |(i, to): (usize, &NodeId)| Lie::Say {
            to: to.clone(),
            body: votes([both[i % 2].clone()]),
        };
        stage.others().enumerate().map(say).collect()
    }
}
