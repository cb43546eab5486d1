//! No outage and no liar makes an honest node sign or pay a fee rate above three times the highest price
//! so far, or else above the small fee. The small fee needs a liar, or a rival that a mempool has held.
//! Bitcoin forces these exceptions:
//!
//! - A node has no estimate.
//! - A transaction outbids a rival that pays a given-up payment, if that rival is complete, has an honest
//!   signature, or is within the bound. Nodes also find a hidden rival's fee in steps, each after a
//!   refusal by the mempool.
//! - A transaction pays the total fee of a larger complete rival, and 1 sat/vB more.
//!
//! A transaction from outside Quorate that keeps a rival out of the mempool falls under `owners`.

use quorate_engine::{ChainAsk, Effect};
use quorate_protocol::attempt::Attempt;

use super::thrifty::{cancelling, outbid, rivals};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Steady;

impl Invariant for Steady {
    fn name(&self) -> &'static str {
        "steady"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::AskChain]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Effect {
                place,
                effect:
                    Effect::Chain {
                        ask: ChainAsk::Sign(attempt),
                        ..
                    },
            } => excess(world, *place, attempt).map_or(Ok(()), Err),
            _ => Ok(()),
        }
    }
}

fn excess(world: &World, place: usize, attempt: &Attempt) -> Option<String> {
    let (own, machine) = (world.multisig()?, &world.places()[place]);
    let payer = match attempt.is_paid_by_proposer() {
        true => world.cluster().index(&attempt.by)?,
        false => machine.member(),
    };
    if world.is_liar_member(payer) || own.trustees[payer].has_guessed {
        return None;
    }
    let (content, state) = (own.chain.read(attempt)?, machine.engine()?.state());
    let forced = rivals(own, state, attempt).map(|(rival, other)| match () {
        () if !state.still_wants(rival) => outbid(&other, &content),
        () if own
            .candidates
            .get(&rival.built.id)
            .is_some_and(|it| it.is_outbid) =>
        {
            outbid(&other, &content)
        }
        () if other.size > content.size => other.fee + content.fee_at(1_000),
        () => 0,
    });
    let usual = content.fee_at(own.highest_price);
    let small_fee = own.trustees[payer].ceilings.max_fee / 100;
    let may_be_small = own.candidates.values().any(|rival| {
        rival.attempt.slot() == attempt.slot()
            && rival.attempt.is_complete()
            && (rival.was_held
                || world.is_liar_id(&attempt.by)
                || world.is_liar_id(&rival.attempt.by))
    });
    let bound = (3 * usual)
        .max(small_fee * u64::from(may_be_small))
        .max(cancelling(own, state, attempt, small_fee));
    (content.fee > forced.fold(bound, u64::max)).then(|| {
        format!(
            "{} signs a fee of {}, but the usual one is {usual}",
            world.node_id(place),
            content.fee
        )
    })
}
