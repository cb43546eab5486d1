//! The events that a world reports to its invariants, and the trait that invariants implement.

use std::collections::BTreeSet;

use quorate_engine::{Answer, Effect, Event, Reject};
use quorate_pbft::{Notice, Record};
use quorate_protocol::Rules;
use quorate_protocol::attempt::Attempt;
use quorate_protocol::wire::BoardEntry;

use crate::liars::Lie;
use crate::plan::Disk;
use crate::world::World;
use crate::world::chain::Mined;

/// What an invariant is shown.
#[derive(Debug)]
pub enum Happening<'a> {
    /// The store's log took an operation. Lying stores keep several logs; an
    /// honest one has view 0 only. (What a lying store forges is not shown here.)
    Entry {
        /// Which of the store's logs.
        view: usize,
        /// Its new entry.
        entry: &'a BoardEntry,
    },
    /// A log of the store has accepted an attempt, which makes no entry.
    Accepted {
        /// Which of the store's logs.
        view: usize,
        /// The attempt.
        attempt: &'a Attempt,
    },
    /// An engine is about to be given an event.
    Event {
        /// Where it runs: an index of [`World::places`].
        place: usize,
        /// The event.
        event: &'a Event,
    },
    /// An engine's effect is about to be carried out.
    Effect {
        /// Where it runs.
        place: usize,
        /// The effect.
        effect: &'a Effect,
    },
    /// A PBFT replica has taken a step, and its records are durable.
    Stepped {
        /// Where it runs.
        place: usize,
        /// The rules that name its committee.
        rules: &'a Rules,
        /// What it has written.
        records: &'a [Record],
        /// What it reports.
        notices: &'a [Notice],
    },
    /// A liar does something.
    Lied {
        /// Where it lives.
        place: usize,
        /// What it does.
        lie: &'a Lie,
    },
    /// A client heard an answer; it asks again unless that is final.
    Answered {
        /// Which: an index of [`World::clients`].
        client: usize,
        /// The answer.
        result: &'a Result<Answer, Reject>,
    },
    /// The chain put a transaction into a block.
    Mined(&'a Mined),
    /// The chain took a transaction out of its last blocks.
    Undone(&'a Mined),
    /// A process died.
    Died {
        /// Where.
        place: usize,
        /// What is left of its disk.
        disk: Disk,
    },
    /// A process started.
    Started {
        /// Where.
        place: usize,
    },
}

impl Happening<'_> {
    /// Its sort.
    pub fn sort(&self) -> Sort {
        match self {
            Self::Entry { .. } => Sort::Entry,
            Self::Event { event, .. } => match event {
                Event::Frame { .. } => Sort::Frame,
                Event::Head { .. } => Sort::Head,
                Event::Chain { .. } => Sort::Seen,
                Event::StreamUp { .. }
                | Event::StreamDown { .. }
                | Event::QueueFull { .. }
                | Event::Drained { .. } => Sort::Stream,
                _ => Sort::OtherEvent,
            },
            Self::Effect { effect, .. } => match effect {
                Effect::Sign { .. } => Sort::Sign,
                Effect::Write { .. } => Sort::Write,
                Effect::Send { .. } => Sort::Send,
                Effect::Chain { .. } => Sort::AskChain,
                Effect::Believed { .. } => Sort::Believed,
                _ => Sort::OtherEffect,
            },
            Self::Accepted { .. } => Sort::Accepted,
            Self::Stepped { .. } => Sort::Stepped,
            Self::Lied { .. } => Sort::Lied,
            Self::Answered { .. } => Sort::Answered,
            Self::Mined(_) => Sort::Mined,
            Self::Undone(_) => Sort::Undone,
            Self::Died { .. } => Sort::Died,
            Self::Started { .. } => Sort::Started,
        }
    }
}

/// A property that must always hold. An error describes the violation.
pub trait Invariant: Send {
    /// Its name: that of its file.
    fn name(&self) -> &'static str;

    /// The sorts of happenings that it is shown: all that it judges or counts.
    fn watches(&self) -> &'static [Sort];

    /// Checks one happening before it takes effect. The exception is a new entry, which the store's
    /// log already holds.
    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String>;

    /// Checks the final state, after all faults have ended and the world is idle or out of time.
    fn ends(&mut self, _world: &World) -> Result<(), String> {
        Ok(())
    }

    /// The situations that it has checked, for the tally.
    fn reached(&self) -> BTreeSet<&'static str> {
        BTreeSet::new()
    }
}

macro_rules! sorts {
    ($($(#[$doc:meta])* $sort:ident,)*) => {
        /// What sort of happening it is. There are many events and effects, and most
        /// invariants judge few of them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Sort {
            $($(#[$doc])* $sort,)*
        }

        impl Sort {
            /// All of them, each at the place that its number gives it.
            pub const ALL: &[Self] = &[$(Self::$sort),*];
        }
    };
}

sorts! {
    /// [`Happening::Entry`].
    Entry,
    /// [`Happening::Accepted`].
    Accepted,
    /// [`Event::Frame`].
    Frame,
    /// [`Event::Head`].
    Head,
    /// [`Event::Chain`].
    Seen,
    /// A stream opens or closes, or its queue fills up or drains.
    Stream,
    /// Any other event.
    OtherEvent,
    /// [`Effect::Sign`].
    Sign,
    /// [`Effect::Write`].
    Write,
    /// [`Effect::Send`].
    Send,
    /// [`Effect::Chain`].
    AskChain,
    /// [`Effect::Believed`].
    Believed,
    /// Any other effect.
    OtherEffect,
    /// [`Happening::Stepped`].
    Stepped,
    /// [`Happening::Lied`].
    Lied,
    /// [`Happening::Answered`].
    Answered,
    /// [`Happening::Mined`].
    Mined,
    /// [`Happening::Undone`].
    Undone,
    /// [`Happening::Died`].
    Died,
    /// [`Happening::Started`].
    Started,
}
