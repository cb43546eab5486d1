//! Chooses the messages of a batch when more are waiting than fit.
//!
//! Approvals and stops come first, but only up to a third of the batch, which their trustees share
//! equally. The messages that let open ballots finish come next. Votes that open ballots get the
//! rest, so an overloaded cluster begins no more than it can finish. They always get an eighth of
//! the batch, because liars could fill it with reports.

use std::collections::BTreeMap;

use quorate_protocol::segment::{MAX_BATCH_LEN, MAX_MESSAGES};
use quorate_protocol::state::LogState;
use quorate_protocol::wire::LogMessage;
use quorate_protocol::wire::log_message::Said;

use super::{Backlog, Lane, Waiting};
use crate::api::Now;
use crate::engine::log::writer::flights::Flights;

/// A batch may open ballots so many milliseconds early, because the clocks round differently.
const EARLY_MS: u64 = 5;

/// An amount of messages.
#[derive(Clone, Copy, Default)]
struct Size {
    bytes: usize,
    messages: usize,
}

/// Four such batches fit into what a PBFT replica keeps for one member.
const FULL: Size = Size {
    bytes: 3 * MAX_BATCH_LEN,
    messages: 3 * MAX_MESSAGES / 4,
};

/// The last proof may fill a batch up to this size, because its parts count only together. The rest
/// of a segment is for the heads.
const WITH_LAST_PROOF: Size = Size {
    bytes: 4 * MAX_BATCH_LEN,
    messages: MAX_MESSAGES - 256,
};

impl Size {
    fn divided_by(self, parts: usize) -> Self {
        Self {
            bytes: self.bytes / parts,
            messages: self.messages / parts,
        }
    }

    /// Adds a message if it is the first one, or if the sum stays within a limit.
    fn add(&mut self, waiting: &Waiting, limit: Self) -> bool {
        let fits = self.messages == 0
            || self.bytes + waiting.len <= limit.bytes && self.messages < limit.messages;
        if fits {
            self.bytes += waiting.len;
            self.messages += 1;
        }
        fits
    }
}

/// Which messages a batch may take.
#[derive(Clone, Copy)]
pub(in crate::engine::log::writer) enum Scope {
    /// Only those that no other node has, so that the writer's work is not done twice.
    Own,
    /// All of them, but votes that open a ballot only from this time on.
    All { opens_mono: u64 },
}

fn is_part_of_a_proof(waiting: &Waiting) -> bool {
    matches!(
        waiting.message.said,
        Some(Said::Decision(_) | Said::Abort(_) | Said::Observation(_) | Said::Act(_))
    )
}

impl Backlog {
    /// Whether the messages that no batch has taken yet would fill one.
    pub(in crate::engine::log::writer) fn fills_a_batch(&self) -> bool {
        self.unsent_bytes >= FULL.bytes
    }

    /// Takes the messages for the next batch, in the order of their arrival. Later batches leave
    /// them out while this one is on its way.
    pub(in crate::engine::log::writer) fn batch(
        &mut self,
        state: &LogState,
        now: Now,
        flights: &Flights,
        scope: Scope,
    ) -> Vec<LogMessage> {
        // A proof that was written without effect may lack parts that went into another batch.
        let repeats_proofs = self.waiting.values().any(|waiting| {
            is_part_of_a_proof(waiting) && waiting.batch.is_some() && !waiting.is_in(flights)
        });
        let is_ready = |waiting: &Waiting| {
            let is_in_scope = match scope {
                Scope::Own => waiting.is_own_business(),
                Scope::All { opens_mono } => {
                    waiting.lane != Lane::Opening || now.mono_ms + EARLY_MS >= opens_mono
                }
            };
            is_in_scope
                && (!waiting.is_in(flights) || repeats_proofs && is_part_of_a_proof(waiting))
                && !state.is_ahead(waiting.dated_ms, now.wall_ms)
        };
        let places = self.choose(is_ready);
        let mut messages = Vec::with_capacity(places.len());
        for place in places {
            let Some(waiting) = self.waiting.get_mut(&place) else {
                continue;
            };
            if waiting.batch.replace(flights.next_id()).is_none() {
                self.unsent_bytes -= waiting.len;
            }
            if waiting.lane == Lane::Opening {
                self.opened_mono = now.mono_ms;
            }
            messages.push(waiting.message.clone());
        }
        messages
    }

    /// The places of the ready messages that fit into one batch, in ascending order.
    fn choose(&self, is_ready: impl Fn(&Waiting) -> bool) -> Vec<u64> {
        let ready = Vec::from_iter(self.waiting.iter().filter(|(_, waiting)| is_ready(waiting)));
        let in_lane = |lane| {
            ready
                .iter()
                .copied()
                .filter(move |(_, waiting)| waiting.lane == lane)
        };
        let mut by_trustee = BTreeMap::<_, Vec<_>>::new();
        for (place, waiting) in in_lane(Lane::Trustee) {
            by_trustee
                .entry(&waiting.author)
                .or_default()
                .push((place, waiting));
        }
        let mut places = Vec::new();
        let mut size = Size::default();
        for queue in by_trustee.values() {
            let share = FULL.divided_by(3 * by_trustee.len());
            let mut used = Size::default();
            for (place, waiting) in queue {
                if !used.add(waiting, share) || !size.add(waiting, FULL) {
                    break;
                }
                places.push(**place);
            }
        }
        let mut used = Size::default();
        let reserved = in_lane(Lane::Opening)
            .take_while(|(_, waiting)| used.add(waiting, FULL.divided_by(8)))
            .count();
        let in_order = in_lane(Lane::Opening)
            .take(reserved)
            .chain(in_lane(Lane::Finishing))
            .chain(in_lane(Lane::Opening).skip(reserved));
        for (place, waiting) in in_order {
            let limit = if waiting.continues_proof {
                WITH_LAST_PROOF
            } else {
                FULL
            };
            if !size.add(waiting, limit) {
                break;
            }
            places.push(*place);
        }
        places.sort_unstable();
        places
    }
}
