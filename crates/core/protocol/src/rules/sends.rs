//! Records what a node's own endpoints have answered to its sends. Apart from the chain's price, this
//! is the only evidence on which a node raises a fee.

use std::collections::BTreeMap;

use super::attempt::{AttemptId, Cause, Work};
use super::multisig::Wait;

/// An endpoint's answer to one send. A refusal comes with the endpoint's words.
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
    /// The position of the answer that counts among those of several endpoints. One that accepts the
    /// transaction is enough, unless most of them refuse its fee, because it may accept anything.
    pub fn prevailing(answers: &[&Self]) -> Option<usize> {
        let count = |is_wanted: fn(&Self) -> bool| {
            answers.iter().filter(|answer| is_wanted(answer)).count()
        };
        let is_outvoted = count(|answer| matches!(answer, Self::TooCheap(_) | Self::RivalHeld(_)))
            > answers.len() / 2;
        let is_too_cheap = count(|answer| matches!(answer, Self::TooCheap(_))) > answers.len() / 2;
        (0..answers.len()).min_by_key(|&at| match answers[at] {
            Self::Held if !is_outvoted => 0,
            Self::RivalHeld(_) if !is_too_cheap => 1,
            Self::TooCheap(_) => 2,
            _ => 3,
        })
    }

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
    pub fn wait(&self, id: &AttemptId, subject: &str) -> Wait {
        match self.last(id) {
            None => Wait::new(
                Cause::Block,
                format!("{subject} is signed, but this node has not sent it"),
            ),
            Some(Sent::Held) => Wait::new(Cause::Block, format!("{subject} waits for a block")),
            Some(Sent::RivalHeld(why)) => Wait::new(
                Cause::Block,
                format!(
                    "{subject} has not replaced a rival transaction, which waits for a block ({why})"
                ),
            ),
            Some(Sent::TooCheap(why) | Sent::Failed(why)) => Wait::new(
                Cause::Unsent,
                format!(
                    "{subject} was not accepted ({why}). It is sent again and may still be executed, \
                     so do not pay it in another way"
                ),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Sent;

    #[test]
    fn one_endpoint_neither_hides_nor_invents_a_refusal() {
        let held = &Sent::Held;
        let cheap = &Sent::TooCheap(String::new());
        let rival = &Sent::RivalHeld(String::new());
        let failed = &Sent::Failed(String::new());
        for (answers, expected) in [
            (vec![held, cheap, cheap], cheap),
            (vec![held, rival, rival], rival),
            (vec![rival, cheap, cheap], cheap),
            (vec![cheap, held, held], held),
            (vec![cheap, held], held),
            (vec![failed, failed, held], held),
            (vec![failed, cheap], cheap),
        ] {
            assert_eq!(answers[Sent::prevailing(&answers).unwrap()], expected);
        }
    }
}
