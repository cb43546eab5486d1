//! Intercepts the engines' effects while a test controls the world. It records each effect, and
//! lets the test delay it, fail it, or crash the node before it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Accepted, Answer, ChainAnswer, ChainAsk, Delivery, Effect, Event, Reject};
use quorate_protocol::wire::{Frame, frame};
use quorate_protocol::{Address, Domain, NodeId};

use crate::plan::Disk;
use crate::world::World;

/// What becomes of an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is carried out.
    Done,
    /// So it is, and the answer of key, journal, chain or a look at the store's end takes so
    /// many milliseconds longer.
    Late(u64),
    /// Key, store or chain does not do it, and says so after so many milliseconds. A frame is lost.
    Fails(u64),
    /// The process is killed before it.
    Dies,
}

impl Fate {
    /// This, if a condition holds; else the effect is carried out.
    #[must_use]
    pub fn when(self, holds: bool) -> Self {
        if holds { self } else { Self::Done }
    }
}

/// What engines have wanted so far.
#[derive(Debug, Default)]
pub struct Seen {
    /// How many effects.
    pub effects: u64,
    /// Answers to clients, by request.
    pub answers: BTreeMap<u64, Result<Answer, Reject>>,
    /// Answers to operators.
    pub operated: BTreeMap<u64, Result<Accepted, Reject>>,
    /// Direct messages that were shown: at which node, from whom, what.
    pub messages: Vec<(usize, NodeId, Vec<u8>)>,
    /// Who has signed which bytes.
    pub signed: Vec<(usize, Domain, Vec<u8>)>,
    /// Who has handed which approvals over.
    pub delivered: Vec<(usize, Delivery)>,
    /// Where each node would dial the others.
    pub reaches: Vec<BTreeMap<NodeId, Address>>,
    /// The frames that came out of each stream whose other end is the test's.
    pub tapped: BTreeMap<u64, Vec<Frame>>,
}

type Meddler = Box<dyn FnMut(usize, &Effect) -> Fate>;

pub(in crate::world) struct Hand {
    /// The pairs that may dial, the lower index first.
    pub(in crate::world) links: BTreeSet<(usize, usize)>,
    /// Who does not start again by itself.
    pub(in crate::world) down: BTreeSet<usize>,
    pub(super) meddler: Meddler,
    pub(super) seen: Seen,
}

impl Hand {
    pub(super) fn new(n: usize) -> Self {
        Self {
            links: BTreeSet::new(),
            down: BTreeSet::new(),
            meddler: Box::new(|_, _| Fate::Done),
            seen: Seen {
                reaches: vec![BTreeMap::new(); n],
                ..Seen::default()
            },
        }
    }

    pub(in crate::world) fn fate(&mut self, place: usize, effect: &Effect) -> Fate {
        self.seen.effects += 1;
        (self.meddler)(place, effect)
    }
}

impl Seen {
    /// Notes an effect, and gives it back unless it was for the test alone.
    fn note(&mut self, place: usize, effect: Effect) -> Option<Effect> {
        match effect {
            Effect::Answer { request, result } => {
                let again = self.answers.insert(request.0, *result);
                assert!(again.is_none(), "two answers to one request");
            }
            Effect::Operated { request, result } => {
                let again = self.operated.insert(request.0, result);
                assert!(again.is_none(), "two answers to one request");
            }
            Effect::Message { from, data } => self.messages.push((place, from, data)),
            Effect::Reach { node_id, address } => {
                self.reaches[place].insert(node_id, address);
            }
            Effect::Send { stream, frame } if self.tapped.contains_key(&stream.0) => {
                self.tapped.get_mut(&stream.0)?.push(frame);
            }
            Effect::Close { stream, goodbye } if self.tapped.contains_key(&stream.0) => {
                let body = Some(frame::Body::Goodbye(goodbye));
                self.tapped.get_mut(&stream.0)?.push(Frame { body });
            }
            Effect::Sign {
                domain,
                ref statement,
                ..
            } => {
                self.signed.push((place, domain, statement.clone()));
                return Some(effect);
            }
            Effect::Chain {
                ask: ChainAsk::Deliver(ref delivery),
                ..
            } => {
                self.delivered.push((place, delivery.clone()));
                return Some(effect);
            }
            other => return Some(other),
        }
        None
    }
}

impl World {
    /// A process is gone, and neither starts nor is dialled until the test says so.
    pub(in crate::world) fn kill(&mut self, place: usize, disk: Disk) {
        if let Some(hand) = &mut self.hand {
            hand.down.insert(place);
            hand.links.retain(|(a, b)| ![*a, *b].contains(&place));
        }
        self.die(place, disk, 0);
    }

    /// Carries an effect out as far as its fate lets it.
    pub(in crate::world) fn meet(&mut self, place: usize, effect: Effect, fate: Fate) {
        let away = || "away".to_owned();
        let (in_ms, failed) = match (fate, &effect) {
            (Fate::Fails(in_ms), &Effect::Sign { ticket, .. }) => {
                let result = Err(away());
                (in_ms, Event::Signed { ticket, result })
            }
            (Fate::Fails(in_ms), &Effect::Write { ticket, .. }) => {
                let result = Err(away());
                (in_ms, Event::Written { ticket, result })
            }
            (Fate::Fails(in_ms), &Effect::Chain { ticket, .. }) => {
                let answer = ChainAnswer::Unavailable(away());
                (in_ms, Event::Chain { ticket, answer })
            }
            (Fate::Fails(_), Effect::Send { .. }) => return,
            (Fate::Fails(_), _) => panic!("{effect:?} cannot fail"),
            _ => {
                let late_ms = if let Fate::Late(ms) = fate { ms } else { 0 };
                let hand = self.hand.as_mut();
                if let Some(effect) = hand.and_then(|hand| hand.seen.note(place, effect)) {
                    self.carry_out(place, effect, late_ms);
                }
                return;
            }
        };
        self.post(in_ms, place, failed);
    }
}
