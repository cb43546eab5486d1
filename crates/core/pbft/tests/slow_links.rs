//! Counts the bytes and the time that replicas need when one member's link is slow.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use quorate_pbft::Message;

use crate::world::World;

const TICK_MS: u64 = 10;
const DELAY_MS: u64 = 100;
const TLS_RECORD: usize = 16 * 1_024;
const FAST: usize = 1_000_000;
const LARGE: usize = 250_000;

/// The member that has to catch up.
const LATE: usize = 3;

struct Queued {
    message: Message,
    ready_ms: Option<u64>,
    sent: usize,
}

/// The messages from one member to another.
type Queues = BTreeMap<(usize, usize), VecDeque<Queued>>;

/// A world in which one member's connections share a link.
struct Link {
    world: World,
    member: usize,
    kbit_s: usize,
    queues: Rc<RefCell<Queues>>,
    received: usize,
    sent: usize,
}

impl Link {
    fn new(mut world: World, member: usize, kbit_s: usize) -> Self {
        let queues = Rc::<RefCell<Queues>>::default();
        let filled = queues.clone();
        world.let_pass(move |from, to, message| {
            let crosses = from == member || to == member;
            if crosses {
                let queued = Queued {
                    message: message.clone(),
                    ready_ms: None,
                    sent: 0,
                };
                filled
                    .borrow_mut()
                    .entry((from, to))
                    .or_default()
                    .push_back(queued);
            }
            !crosses
        });
        Self {
            world,
            member,
            kbit_s,
            queues,
            received: 0,
            sent: 0,
        }
    }

    fn tick(&mut self) {
        self.world.run(TICK_MS);
        self.received += self.carry(true);
        self.sent += self.carry(false);
    }

    /// Shares one tick of one direction among the busy connections, and returns the bytes carried.
    fn carry(&mut self, is_inward: bool) -> usize {
        let now_ms = self.world.now_ms;
        let mut queues = self.queues.borrow_mut();
        for queued in queues.values_mut().flatten() {
            queued.ready_ms.get_or_insert(now_ms + DELAY_MS);
        }
        let is_ready = |queue: &VecDeque<Queued>| {
            queue
                .front()
                .is_some_and(|first| first.ready_ms <= Some(now_ms))
        };
        let busy = Vec::from_iter(
            queues
                .iter_mut()
                .filter(|((_, to), queue)| (*to == self.member) == is_inward && is_ready(queue)),
        );
        let share = self.kbit_s * TICK_MS as usize / 8 / busy.len().max(1);
        let mut carried = 0;
        let mut arrived = Vec::new();
        for (&(from, to), queue) in busy {
            let mut left = share;
            while left > 0 && is_ready(queue) {
                let first = &mut queue[0];
                let bytes = left.min(first.message.encoded_len() - first.sent);
                let records = (first.sent + bytes) / TLS_RECORD - first.sent / TLS_RECORD;
                first.sent += bytes;
                left -= bytes;
                if first.sent == first.message.encoded_len() {
                    arrived.push((from, to, queue.pop_front().unwrap().message));
                } else if records > 0 {
                    self.world.hand_bytes(from, to, records * TLS_RECORD);
                }
            }
            carried += share - left;
        }
        drop(queues);
        for (from, to, message) in arrived {
            self.world.hand(from, to, message);
        }
        carried
    }

    /// Returns how long the late member needs to catch up.
    fn catch_up(&mut self) -> u64 {
        let began_ms = self.world.now_ms;
        while is_behind(&self.world) {
            self.tick();
            assert!(
                self.world.now_ms < began_ms + 300_000,
                "not caught up after {} bytes",
                self.received
            );
        }
        self.world.now_ms - began_ms
    }

    fn run(&mut self, ms: u64) {
        (0..ms / TICK_MS).for_each(|_| self.tick());
    }
}

fn is_behind(world: &World) -> bool {
    world.machines[LATE].disk.log.len() < world.log.len()
}

/// The late member has just started, and lacks so many segments of this length.
fn after_missing(segments: usize, len: usize) -> World {
    let mut world = World::new(4);
    world.stop(LATE);
    for _ in 0..segments {
        world.submit_bytes(0, len).unwrap();
        world.run(10);
    }
    assert_eq!(world.log.len(), segments);
    world.start(LATE);
    world
}

#[test]
fn catching_up_fetches_everything_once_and_uses_the_link() {
    for (segments, len) in [(200, 9_000), (12, LARGE), (2, 1_200_000)] {
        for kbit_s in [FAST, 2_000, 512] {
            let mut link = Link::new(after_missing(segments, len), LATE, kbit_s);
            let took_ms = link.catch_up() as usize;
            // Needless copies may still be on their way.
            link.run(20_000);
            let needed = segments * len;
            let case = format!(
                "{segments} x {len} at {kbit_s} kbit/s: {} bytes in {took_ms} ms",
                link.received
            );
            assert!(link.received < needed * 11 / 10, "{case}");
            assert!(took_ms < 12_000 + needed * 8 / kbit_s * 5 / 4, "{case}");
        }
    }
}

#[test]
fn a_slow_source_costs_a_fast_member_one_turn() {
    for slow in 0..LATE {
        for kbit_s in [512, 32] {
            let mut link = Link::new(after_missing(40, 100_000), slow, kbit_s);
            // The slow member is the first source, because the others' answers are held back.
            for other in (0..LATE).filter(|other| *other != slow) {
                link.world.stop(other);
            }
            link.run(1_000);
            for other in (0..LATE).filter(|other| *other != slow) {
                link.world.start(other);
            }
            let took_ms = link.catch_up();
            assert!(
                took_ms < 6_000,
                "{took_ms} ms with member {slow} at {kbit_s} kbit/s"
            );
        }
    }
}

#[test]
fn a_source_that_never_finishes_is_replaced() {
    for (bytes_per_tick, within_ms) in [(0, 2_000), (100, 2_000), (10_000, 42_000)] {
        let mut world = after_missing(20, 9_000);
        world.let_pass(|from, _, message| from != 0 || !matches!(message, Message::Batch(_)));
        for tick in 0..within_ms / TICK_MS {
            world.hand_bytes(0, LATE, bytes_per_tick);
            world.run(TICK_MS);
            if tick * TICK_MS < within_ms / 5 {
                assert!(is_behind(&world), "the source was not waited for");
            }
        }
        assert!(!is_behind(&world), "at {bytes_per_tick} bytes a tick");
    }
}

#[test]
fn a_slow_member_gets_new_batches_once_and_delays_nobody() {
    for (len, every_ms) in [(LARGE, 5_000), (LARGE, 1_000), (9_000, 200), (9_000, 50)] {
        let mut link = Link::new(World::new(4), LATE, 512);
        let segments = 1_800_000 / len;
        for number in 1..=segments {
            link.world.submit_bytes(0, len).unwrap();
            link.tick();
            assert_eq!(link.world.log.len(), number);
            link.run(every_ms);
        }
        link.catch_up();
        link.run(20_000);
        let case = format!(
            "{len} every {every_ms} ms: {} bytes received, {} sent",
            link.received, link.sent
        );
        assert!(link.received < segments * len * 3 / 2, "{case}");
        assert!(link.sent < segments * len / 4, "{case}");
    }
}

#[test]
fn a_slow_member_does_not_repeat_a_batch_that_is_still_leaving() {
    let mut link = Link::new(World::new(4), LATE, 512);
    link.world.submit_bytes(LATE, LARGE).unwrap();
    link.run(40_000);
    assert_eq!(link.world.log.len(), 1);
    assert!(link.sent < 4 * LARGE, "{} bytes", link.sent);
}

#[test]
fn a_slow_member_costs_little_when_its_turn_as_the_primary_comes() {
    let mut link = Link::new(World::new(4), LATE, 512);
    let mut waited_ms = 0;
    // The load is more than the slow link carries, and lasts until every member has had its turn.
    while link.world.now_ms < 270_000 {
        let before = link.world.log.len();
        link.world.submit_bytes(0, 20_000).unwrap();
        link.run(200);
        while link.world.log.len() == before {
            link.tick();
            waited_ms += TICK_MS;
        }
    }
    assert!(waited_ms < 500, "the others have waited for {waited_ms} ms");
}
