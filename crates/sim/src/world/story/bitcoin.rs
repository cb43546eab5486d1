//! Describes attempts and Bitcoin's own steps for the story.

use quorate_protocol::attempt::Attempt;

use crate::plan::bitcoin::BitcoinAct;
use crate::world::World;
use crate::world::story::seconds;

/// A short name for an attempt.
pub(super) fn name(attempt: &Attempt) -> String {
    let [first, second, ..] = attempt.built.id;
    format!("attempt {first:02x}{second:02x}")
}

pub(super) fn accepted(attempt: &Attempt) -> String {
    let (name, by, nonces, fee) = (
        name(attempt),
        &attempt.by,
        &attempt.draft.nonces,
        attempt.built.fee,
    );
    let mut said = format!("accepts {name} of {by} for the nonces {nonces:?}, with a fee of {fee}");
    if !attempt.cancelled.is_empty() {
        said += &format!(", which cancels {:?}", attempt.cancelled);
    }
    said
}

pub(super) fn act(world: &World, act: BitcoinAct) -> String {
    match act {
        BitcoinAct::Deposit { satoshis, times } => {
            format!("the account is sent {times} × {satoshis} satoshis")
        }
        BitcoinAct::Terms {
            node,
            percent,
            ceilings,
        } => format!(
            "{} estimates {percent}% of the market's rate, and allows fees of {} at once and {} a day",
            world.node_id(node),
            ceilings.max_fee,
            ceilings.max_daily_fees
        ),
        BitcoinAct::Pause { node, for_ms } => format!(
            "the trustee of {} pauses for {} s",
            world.node_id(node),
            seconds(for_ms)
        ),
        BitcoinAct::Root { is_mistyped: false } => "the trustees want a new root".into(),
        BitcoinAct::Root { is_mistyped: true } => {
            "the trustees want a root that does not exist".into()
        }
    }
}
