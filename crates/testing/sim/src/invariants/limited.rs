//! While N − t + 1 honest trustees enforce a rolling limit, the chain never pays more than that limit
//! in any window of true time.
//!
//! This needs the assumptions `trustees`, `endpoints` and `enforcers`, and `finality` if the chain
//! revives a payment that had failed. A trustee whose clock jumps does not count as an enforcer.

use std::collections::BTreeMap;

use quorate_ethereum_rules::Call;
use quorate_protocol::Value;
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::board_event::Event;

use super::is_binding;
use crate::calls;
use crate::plan::{Act, LIMITED};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The cluster keeps to a rolling limit.
#[derive(Default)]
pub(super) struct Limited {
    /// The amount of each reserved payload that falls under the limit.
    amounts: BTreeMap<Vec<u8>, u64>,
    /// When each of them was first paid. A reorganisation that moves a payment makes no new one.
    paid: BTreeMap<Vec<u8>, u64>,
    /// Whether the assumptions have failed at some time.
    is_void: bool,
}

impl Invariant for Limited {
    fn name(&self) -> &'static str {
        "limited"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Mined]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Entry { entry, .. } => {
                for event in &entry.events {
                    self.follow(world, event.event.as_ref());
                }
                Ok(())
            }
            Happening::Mined(mined) if mined.succeeded && !mined.foreign => {
                self.pays(world, &mined.payload)
            }
            _ => Ok(()),
        }
    }
}

impl Limited {
    fn follow(&mut self, world: &World, event: Option<&Event>) -> Option<()> {
        match event? {
            Event::Reserved(reserved) => {
                let amount = limited_amount(&Value::try_from(reserved.value.as_ref()?).ok()?)?;
                let payload = &reserved.reservation.as_ref()?.payload;
                self.amounts.insert(payload.clone(), amount);
                self.is_void |= enforced(world).is_none();
            }
            Event::StateChanged(changed) if !self.is_void => {
                self.is_void = match changed.from() {
                    // A ballot keeps the N and t under which it opened.
                    BallotState::Unspecified => enforced(world).is_none(),
                    // The chain has broken its finality, and revived a payment that had failed.
                    from => from == BallotState::Failed,
                };
            }
            _ => {}
        }
        None
    }

    fn pays(&mut self, world: &World, payload: &[u8]) -> Result<(), String> {
        if self.is_void || !self.amounts.contains_key(payload) || self.paid.contains_key(payload) {
            return Ok(());
        }
        self.paid.insert(payload.to_vec(), world.now_ms());
        let Some((most, window_ms)) = enforced(world) else {
            return Ok(());
        };
        let recent = self
            .paid
            .iter()
            .filter(|(_, at_ms)| **at_ms + window_ms > world.now_ms());
        // A payment that a reorganisation has dropped may be cancelled instead of repeated.
        let recent = recent.filter(|(paid, _)| {
            *paid == payload || world.mined().any(|it| it.succeeded && it.payload == **paid)
        });
        match recent
            .map(|(payload, _)| self.amounts[payload])
            .sum::<u64>()
        {
            sum if sum > most => Err(format!(
                "{sum} is paid within {window_ms} ms, but the limit is {most}"
            )),
            _ => Ok(()),
        }
    }
}

/// The amount of a value, if it falls under the limit.
pub(super) fn limited_amount(value: &Value) -> Option<u64> {
    let amount = match value {
        Value::Number(number) => *number,
        other => match calls::output(other) {
            Some((_, amount)) => amount,
            None => calls::batch_amount(other)
                .or_else(|| Call::read(other).ok()?.amount.0.try_into().ok())?,
        },
    };
    LIMITED.contains(&amount).then_some(amount)
}

/// The limit and its window, if enough trustees have enforced it from the start.
fn enforced(world: &World) -> Option<(u64, u64)> {
    let steps = || world.plan().steps.iter();
    let jumpers = steps().filter_map(|step| match step.act {
        Act::Clock { node, .. } => Some(node),
        _ => None,
    });
    let jumpers: Vec<_> = jumpers.collect();

    let limits = steps().filter_map(|step| match step.act {
        Act::Limit {
            node,
            most,
            window_ms,
        } => Some((node, (step.at_ms, most, window_ms))),
        _ => None,
    });
    let mut limits: BTreeMap<_, _> = limits.collect();
    let (_, most, window_ms) = *limits.values().next()?;
    limits.retain(|node, limit| {
        *limit == (0, most, window_ms)
            && world.honest().any(|it| it == *node)
            && !jumpers.contains(node)
    });
    let holds =
        limits.len() >= world.rules().starters() && is_binding(world) && world.sees_clearly();
    holds.then_some((most, window_ms))
}
