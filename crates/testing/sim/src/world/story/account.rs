//! Describes attempts and the steps of an account for the story.

use quorate_protocol::attempt::Attempt;

use crate::plan::account::AccountAct;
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

pub(super) fn act(world: &World, act: AccountAct) -> String {
    match act {
        AccountAct::Deposit { units, times } => {
            format!("the account is sent {times} × {units} units")
        }
        AccountAct::Terms {
            node,
            percent,
            ceilings,
        } => format!(
            "{} estimates {percent}% of the market's rate, and allows fees of {} at once and {} a day",
            world.node_id(node),
            ceilings.max_fee,
            ceilings.max_daily_fees
        ),
        AccountAct::Pause { node, for_ms } => format!(
            "the trustee of {} pauses for {} s",
            world.node_id(node),
            seconds(for_ms)
        ),
        AccountAct::GiveUp { tx, related } => format!(
            "the operators give {} up (related payments: {})",
            tx.id(),
            related.name()
        ),
        AccountAct::Tokens { units } => format!("the account is sent {units} tokens"),
        AccountAct::Seize { left } => format!("the issuer takes all but {left} tokens away"),
        AccountAct::GiveUpHandover => "the operators will give the next handover up".into(),
        AccountAct::Drain { left } => format!("the owners take all but {left} units out"),
        AccountAct::Landing { percent } => format!("blocks demand {percent}% of the usual price"),
        AccountAct::Endpoint { node, percent } => format!(
            "the endpoint of {} demands {percent}% of the usual price",
            world.node_id(node)
        ),
        AccountAct::Minimum { percent } => format!("mempools demand {percent}% of the usual price"),
        AccountAct::Empty { for_ms } => format!("blocks are empty for {} s", seconds(for_ms)),
        AccountAct::Unverified { for_ms } => {
            format!("no new account can be verified for {} s", seconds(for_ms))
        }
        AccountAct::Root { is_mistyped: false } => "the trustees want a new root".into(),
        AccountAct::Root { is_mistyped: true } => {
            "the trustees want a root that does not exist".into()
        }
    }
}
