//! This liar sends bytes that are not a valid frame, and frames with invalid statements
//! (MALFORMED).
//!
//! Expected result: each node that receives them closes the stream, refuses the liar and accuses
//! it. With t accusations the liar is banned. A node accepts neither the malformed data nor
//! anything after it in the same frame.

use quorate_protocol::statement::{KeyRole, MAX_STATEMENT_LEN};
use quorate_protocol::wire::{self, SignedStatement, TracedVote};
use quorate_protocol::{Choice, Domain, TxId};

use super::{Cue, Liar, Lie, Stage, batch, votes};

/// Field 1 announces more bytes than there are, which no reader can take for a frame.
const NO_FRAME: [u8; 4] = [0x0a, 0x7f, 0xff, 0xff];

/// The liar that sends malformed data whenever it is asked to vote.
#[derive(Debug, Default)]
pub(super) struct Malformed;

impl Liar for Malformed {
    fn cue(&mut self, stage: &Stage<'_>, cue: Cue<'_>) -> Vec<Lie> {
        let Cue::Asked { tx_id, choice } = cue else {
            return Vec::new();
        };
        let Some(body) = nonsense(stage, tx_id, choice) else {
            let garble = |to: &quorate_protocol::NodeId| Lie::Garble {
                to: to.clone(),
                bytes: NO_FRAME.to_vec(),
            };
            return stage.others().map(garble).collect();
        };
        stage.to_all(&body)
    }
}

/// A frame with a malformed but correctly signed statement. `None` means that the liar should send
/// bytes that are not a frame at all.
fn nonsense(stage: &Stage<'_>, tx_id: &TxId, choice: &Choice) -> Option<wire::frame::Body> {
    let vote = stage.vote(tx_id, choice.clone());
    let with = |statement: Vec<u8>| SignedStatement {
        signature: stage.keys.sign(KeyRole::Vote, Domain::Vote, &statement),
        statement,
        approval: Vec::new(),
    };
    let body = match stage.pick(7, 1) {
        0 => return None,
        // An unknown field at the end: two readers could see two meanings.
        1 => {
            let mut bytes = vote.statement;
            bytes.extend([0x98, 0x06, 0x01]);
            votes([with(bytes)])
        }
        // A field twice.
        2 => {
            let mut bytes = vote.statement;
            bytes.extend([0x30, 0x01]);
            votes([with(bytes)])
        }
        // Cut off.
        3 => {
            let half = vote.statement.len() / 2;
            votes([with(vote.statement[..half].to_vec())])
        }
        // No vote in a vote.
        4 => batch(wire::Batch {
            votes: vec![TracedVote::default()],
            ..wire::Batch::default()
        }),
        // Too long for any statement.
        5 => votes([with(vec![0x0a; MAX_STATEMENT_LEN + 1])]),
        // A vote in the list of decisions. A valid vote next to it does not excuse that.
        _ => batch(wire::Batch {
            decisions: vec![vote],
            ..wire::Batch::default()
        }),
    };
    Some(body)
}
