//! Honest PBFT replicas deliver the same segments, and every honest node stores the same log across
//! all handovers. No replica finds two conflicting votes of an honest member. Where liveness is
//! required, every honest member ends with a current replica of the latest instance.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_engine::Effect;
use quorate_pbft::{Notice, Record};

use super::honest_store;
use super::liveness::is_asked;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// PBFT gives all honest nodes one log.
#[derive(Default)]
pub(super) struct Ordered {
    /// The digest of the first delivery, by epoch and segment number.
    delivered: BTreeMap<(u64, u64), Bytes>,
}

impl Invariant for Ordered {
    fn name(&self) -> &'static str {
        "ordered"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Stepped, Sort::OtherEffect]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        // Too many liars break assumption `pbft` in docs/design/security.md. Lost disks excuse nothing here.
        if !honest_store(world) {
            return Ok(());
        }
        match *what {
            Happening::Stepped {
                place,
                rules,
                records,
                notices,
            } if !world.is_liar(place) => {
                let name = world.node_id(place);
                for record in records {
                    let Record::Delivered(it) = record else {
                        continue;
                    };
                    let first = self.delivered.entry((rules.epoch(), it.number));
                    if *first.or_insert_with(|| it.digest.clone()) != it.digest {
                        return Err(format!("{name} delivers a second segment {}", it.number));
                    }
                }
                for notice in notices {
                    if let Notice::Equivocation(index) = notice
                        && let Some(accused) = rules.members().nth(*index).map(|it| &it.node_id)
                        && !world.is_liar_id(accused)
                    {
                        return Err(format!(
                            "{name} holds conflicting PBFT votes of {accused}, which is honest"
                        ));
                    }
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Persist(quorate_engine::Record::Segment {
                        number, segment, ..
                    }),
            } if world.plan().pbft.is_some() && !world.is_liar(place) => {
                let log = world.store().views()[0].segments();
                match log.get(*number as usize - 1) == Some(segment) {
                    true => Ok(()),
                    false => Err(format!(
                        "{} stores a segment {number} that is not in the log",
                        world.node_id(place)
                    )),
                }
            }
            _ => Ok(()),
        }
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        match world.pbft_straggler().filter(|_| is_asked(world)) {
            Some(member) => Err(format!(
                "{} never returns to service with a current replica",
                world.node_id(member)
            )),
            None => Ok(()),
        }
    }
}
