//! What must always hold, one file each, with the sentence of the design that asks for
//! it. An invariant sees everything that happens in a world, and judges; it knows more
//! than any member could, and tells nobody.

use quorate_engine::{Answer, Effect, Event, Now, Reject};
use quorate_protocol::statement::{Body, KeyRole};
use quorate_protocol::wire::{self, BoardEntry, SignedStatement};
use quorate_protocol::{NodeId, Verifier};

use quorate_testkit::FakeVerifier;

use crate::liars::Lie;
use crate::plan::Disk;
use crate::world::World;
use crate::world::chain::Mined;
use parsed::parse;

/// What an invariant is shown.
#[derive(Debug)]
pub enum Happening<'a> {
    /// The store's board took an operation. Lying stores keep several boards; an
    /// honest one has view 0 only. (What a lying store forges is not shown here.)
    Entry {
        /// Which of the store's boards.
        view: usize,
        /// Its new entry.
        entry: &'a BoardEntry,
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
    /// [`Event::Frame`].
    Frame,
    /// [`Event::Head`].
    Head,
    /// [`Event::Chain`].
    Seen,
    /// A stream stands or is no more, or its queue is full or has room.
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
            Self::Lied { .. } => Sort::Lied,
            Self::Answered { .. } => Sort::Answered,
            Self::Mined(_) => Sort::Mined,
            Self::Undone(_) => Sort::Undone,
            Self::Died { .. } => Sort::Died,
            Self::Started { .. } => Sort::Started,
        }
    }
}

/// Something that must always hold. Errors say what broke it.
pub trait Invariant: Send {
    /// Its name: that of its file.
    fn name(&self) -> &'static str;

    /// The sorts of happenings that it is shown: all that it judges or counts.
    fn watches(&self) -> &'static [Sort];

    /// Judges one happening, before it has any effect but on the store's boards, which
    /// already hold a new entry.
    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String>;

    /// Judges the end: all faults are over and the world has come to rest, or its time
    /// is up.
    fn ends(&mut self, _world: &World) -> Result<(), String> {
        Ok(())
    }
}

mod ledger;
mod parsed;
#[cfg(test)]
mod tests;

/// The store keeps one board and shows it as it is.
fn honest_store(world: &World) -> bool {
    let views = world.store().views();
    views.len() == 1 && views.iter().all(|view| !view.is_forged())
}

/// Whether statements bind at all: while the store is honest and fewer than t members
/// lie, and on a lying store while fewer than 2t − N do. There a trustee that lost its
/// disk counts as a liar: nothing else remembers for it.
fn is_binding(world: &World) -> bool {
    let (n, t) = (world.rules().total(), world.rules().threshold());
    let liars = world.plan().liars.len();
    if honest_store(world) {
        return liars < world.least_threshold();
    }
    let forgetful = (0..n).filter(|member| world.has_forgotten(*member));
    let forgetful = forgetful.filter(|member| !world.is_liar_member(*member));
    liars + forgetful.count() + n < 2 * t
}

/// Who says what, if the signature is good. Put together here from parts, lest the
/// judge believe what the accused does.
fn verified<B: Body + Clone + 'static>(
    world: &World,
    signed: &SignedStatement,
) -> Result<(NodeId, B), String> {
    let parsed = parse::<B>(&signed.statement);
    let (header, body) = parsed.map_err(|error| error.to_string())?;
    let rules = body
        .ballot()
        .map_or(world.rules(), |tx_id| world.rules_of(tx_id.as_str()));
    if header.cluster_id != rules.cluster_id() || header.rules_digest != rules.digest() {
        return Err(format!("{} signed under other rules", header.node_id));
    }
    let Some(member) = rules.member(&header.node_id) else {
        return Err(format!("{} is no member", header.node_id));
    };
    let key = match B::KEY {
        KeyRole::Vote => &member.vote_key,
        KeyRole::Node => &member.node_key,
    };
    match FakeVerifier.verify(key, B::DOMAIN, &signed.statement, &signed.signature) {
        true => Ok((header.node_id, body)),
        false => Err(format!("the signature of {} is not good", header.node_id)),
    }
}

/// The two clocks of a machine.
fn clocks(world: &World, place: usize) -> Now {
    Now {
        wall_ms: world.wall(place),
        mono_ms: world.now_ms(),
    }
}

/// Whom an entry of the board bans.
fn banned_by(entry: &BoardEntry) -> impl Iterator<Item = &str> {
    entry.events.iter().filter_map(|event| match &event.event {
        Some(wire::board_event::Event::Banned(banned)) => Some(banned.node_id.as_str()),
        _ => None,
    })
}

macro_rules! invariants {
    ($($module:ident $type:ident,)*) => {
        $(mod $module;)*

        /// A fresh set of all invariants.
        pub fn all() -> Vec<Box<dyn Invariant>> {
            vec![$(Box::<$module::$type>::default()),*]
        }

        /// Their names, and what they are written as.
        #[cfg(test)]
        const SOURCES: &[(&str, &str)] =
            &[$((stringify!($module), include_str!(concat!(stringify!($module), ".rs")))),*];
    };
}

invariants! {
    agreement Agreement,
    threshold Threshold,
    once Once,
    innocent Innocent,
    guard Guard,
    verdicts Verdicts,
    committed Committed,
    finished Finished,
    stage Stage,
    eyes Eyes,
    table Table,
    silence Silence,
    reputation Reputation,
    proven_bans ProvenBans,
    pardoned Pardoned,
    rounds Rounds,
    paid Paid,
    afresh Afresh,
    drained Drained,
    lawful Lawful,
    welcome Welcome,
    caught Caught,
    acknowledged Acknowledged,
    burned Burned,
    order Order,
    audit Audit,
    bounded Bounded,
    epochs Epochs,
    liveness Liveness,
    snapshots Snapshots,
}
