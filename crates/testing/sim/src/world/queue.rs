//! The event queue of a world, ordered by simulated time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use quorate_engine::Event;

use super::{guards, log, net, pbft};
use crate::tx::Tx;

/// A scheduled event. Most are engine events, which are stored inline and do not move until they
/// are taken out.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)]
pub(super) enum Due {
    /// An event for the engine of a place, in one life of its process.
    Event(usize, u64, Event),
    /// An engine's timer may ring.
    Tick(usize, u64),
    /// A machine reads the store's log on.
    Feed(usize, u64),
    /// Something reaches the store.
    Store {
        place: usize,
        life: u64,
        turn: Box<log::Turn>,
    },
    /// Something reaches the PBFT host of a place, in one life of its process.
    Pbft(usize, u64, Box<pbft::Input>),
    /// The plan's next step.
    Step(usize),
    /// A client asks again.
    Client(usize, u64),
    /// Two machines try to connect.
    Dial(usize, usize),
    /// A stream is found to be broken.
    Hangup(u64),
    /// A queue may have room again.
    Drain(usize),
    /// A process that stood still goes on.
    Resume(usize),
    /// A machine's process starts.
    Start(usize),
    /// A liar is woken.
    Wake(usize, u64),
    /// A liar's frame-level business.
    Mail(Box<net::Mail>),
    /// A clock is put right.
    ClockRight(usize),
    /// An operator has reconciled a machine's view of the chain.
    Reconcile(usize),
    /// The trustees look how far their change of rules has come.
    Rules,
    /// People look whether their requests and answers have arrived.
    People,
    /// Nodes read their peers' clocks, and the staff's waiting callers try again.
    StaffRound,
    /// The turn of a waiting caller has come.
    StaffCalls,
    /// A machine looks at its engine's questions, in one life of its process.
    Checks(usize, u64),
    /// A fault of a machine's claims ends.
    Claims(usize, guards::ClaimsDue),
    /// A machine's operator tries again to give a payment up.
    GiveUp(usize, Tx),
    /// A machine's operator tries again to give an id up for good.
    GiveUpForGood(usize, Tx),
    /// An epoch has begun.
    Epoch,
    /// A chain with attempts gets its next block, and the operators look at the account.
    Block,
    /// The faults are over.
    Calm,
    /// Does the world rest?
    Rest,
}

/// By time, and then in the order in which it was put in.
#[derive(Default)]
pub(super) struct Queue {
    /// Time, number and slot. The entries are small because a heap moves them around.
    order: BinaryHeap<Reverse<(u64, u64, usize)>>,
    slots: Vec<Option<Due>>,
    free: Vec<usize>,
    number: u64,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) fn put(&mut self, at: u64, due: Due) {
        self.number += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(due);
        self.order.push(Reverse((at, self.number, slot)));
    }

    /// The next with its time and number, unless it is due after `end`.
    pub(super) fn take(&mut self, end: u64) -> Option<(u64, u64, Due)> {
        let Reverse((at, number, slot)) = *self.order.peek().filter(|next| next.0.0 <= end)?;
        self.order.pop();
        self.free.push(slot);
        Some((at, number, self.slots[slot].take()?))
    }
}
