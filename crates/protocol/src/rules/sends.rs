//! Records what a node's own endpoints have answered to its sends. Apart from the chain's price, this
//! is the only evidence on which a node raises a fee.

use std::collections::BTreeMap;

use super::attempt::{AttemptId, Cause, Work};

/// The best answer of any endpoint to one send. A refusal comes with the endpoint's words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sent {
    /// An endpoint has accepted the transaction, or had it already.
    Held,
    /// The mempool has a rival that this transaction cannot replace.
    RivalHeld(String),
    /// The mempool demands a higher fee.
    TooCheap(String),
    /// It was not accepted for another reason, which says nothing about its fee.
    Failed(String),
}

impl Sent {
    /// Whether a mempool has the transaction or a rival of it.
    pub fn is_in_mempool(&self) -> bool {
        matches!(self, Self::Held | Self::RivalHeld(_))
    }
}

#[derive(Clone, Debug)]
struct Record {
    last: Sent,
    /// When the last answer came.
    at: u64,
    /// See [`Sends::held_for`].
    held_for: u64,
    /// A pause has withheld the attempt since the last answer.
    is_interrupted: bool,
}

/// The answers for each attempt. The caller chooses the unit of time, such as blocks.
#[derive(Clone, Debug, Default)]
pub struct Sends(BTreeMap<AttemptId, Record>);

impl Sends {
    /// Records an answer.
    pub fn note(&mut self, id: AttemptId, last: Sent, at: u64) {
        let mut record = Record {
            last,
            at,
            held_for: 0,
            is_interrupted: false,
        };
        // Only an unbroken stay in a mempool counts, so that an outage never raises a fee.
        if let Some(before) = self.0.get(&id)
            && before.last.is_in_mempool()
            && record.last.is_in_mempool()
        {
            record.held_for = before.held_for;
            if !before.is_interrupted {
                record.held_for += at.saturating_sub(before.at);
            }
            // An endpoint's height can go back, and the same blocks must not count twice.
            record.at = at.max(before.at);
        }
        self.0.insert(id, record);
    }

    /// Takes note of the attempts that a pause withholds. Their refusals are no longer current, and the
    /// length of the pause says nothing about their fees.
    pub fn follow_pause(&mut self, work: &Work) {
        for attempt in work
            .attempts
            .iter()
            .filter(|attempt| work.withholds(attempt))
        {
            let id = attempt.built.id;
            if let Some(mut record) = self.0.remove(&id)
                && record.last.is_in_mempool()
            {
                record.is_interrupted = true;
                self.0.insert(id, record);
            }
        }
    }

    /// Forgets the attempts that no longer matter.
    pub fn retain(&mut self, keeps: impl Fn(&AttemptId) -> bool) {
        self.0.retain(|id, _| keeps(id));
    }

    /// The latest answer, or `None` if this process has never sent the attempt.
    pub fn last(&self, id: &AttemptId) -> Option<&Sent> {
        self.0.get(id).map(|record| &record.last)
    }

    /// For how long every send has found the attempt or a rival in a mempool. The time since the last
    /// send does not count.
    pub fn held_for(&self, id: &AttemptId) -> u64 {
        self.0.get(id).map_or(0, |record| record.held_for)
    }

    /// What a complete attempt waits for. `subject` names its transaction.
    pub fn wait(&self, id: &AttemptId, subject: &str) -> (Cause, String) {
        match self.last(id) {
            None => (
                Cause::Block,
                format!("{subject} is signed, but this node has not sent it"),
            ),
            Some(Sent::Held) => (Cause::Block, format!("{subject} waits for a block")),
            Some(Sent::RivalHeld(why)) => (
                Cause::Block,
                format!(
                    "{subject} has not replaced a rival transaction, which waits for a block ({why})"
                ),
            ),
            Some(Sent::TooCheap(why) | Sent::Failed(why)) => (
                Cause::Unsent,
                format!(
                    "{subject} was not accepted ({why}). It is sent again and may still be executed, \
                     so do not pay it in another way"
                ),
            ),
        }
    }
}
