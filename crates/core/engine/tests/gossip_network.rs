//! Tests that every message reaches all of a hundred nodes on a bad network, and measures the cost.
//!
//! One frame in five is lost, whatever its kind. This is far worse than a real stream, which loses
//! frames only when a queue is full or the stream breaks. Silent nodes receive everything and send
//! nothing.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]
// They print what a vote costs in messages.
#![allow(clippy::disallowed_macros)]

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::gossip::{Mesh, MessageId, Output, Params};

type Node = usize;

/// A frame, on its way or as it is.
type Frame = Output<Node, u64>;

/// What the last nodes do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bad {
    /// Take everything and say nothing.
    Silent,
    /// Graft everybody again and again, announce to everybody whatever they hear of, and
    /// deliver nothing.
    Greedy,
}

/// As even as a digest.
fn id(n: u64) -> MessageId {
    let mut rng = fastrand::Rng::with_seed(n);
    MessageId(std::array::from_fn(|_| rng.u8(..)))
}

/// What was sent, lost frames included. A frame with five messages counts five times
/// in `copies` and once in `frames`.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    copies: u64,
    announcements: u64,
    requests: u64,
    others: u64,
    frames: u64,
}

impl Cost {
    fn messages(&self) -> u64 {
        self.copies + self.announcements + self.requests + self.others
    }
}

struct Net {
    nodes: Vec<Mesh<Node, u64>>,
    silent: BTreeSet<Node>,
    bad: Bad,
    /// Frames between the first so many nodes and the others are lost.
    split: Option<Node>,
    /// When each node wants to be woken.
    wakes: BTreeSet<(u64, Node)>,
    wake_of: Vec<Option<u64>>,
    rng: fastrand::Rng,
    now: u64,
    /// By time and number: receiver, sender, frame.
    queue: BTreeMap<(u64, u64), (Node, Node, Frame)>,
    number: u64,
    lost: f64,
    cost: Cost,
    /// When each node had each message.
    had: BTreeMap<(u64, Node), u64>,
}

impl Net {
    fn new(seed: u64, n: usize, silent: usize, lost: f64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut nodes: Vec<_> = (0..n)
            .map(|_| Mesh::new(Params::default(), rng.u64(..)))
            .collect();
        for (a, node) in nodes.iter_mut().enumerate() {
            for b in (0..n).filter(|b| *b != a) {
                node.peer_up(rng.u64(0..200), b, true);
            }
        }
        let mut net = Self {
            wakes: BTreeSet::new(),
            wake_of: vec![None; n],
            nodes,
            silent: (n - silent..n).collect(),
            bad: Bad::Silent,
            split: None,
            rng,
            now: 200,
            queue: BTreeMap::new(),
            number: 0,
            lost,
            cost: Cost::default(),
            had: BTreeMap::new(),
        };
        (0..n).for_each(|node| net.carry(node));
        net
    }

    fn honest(&self) -> Vec<Node> {
        let all = 0..self.nodes.len();
        all.filter(|node| !self.silent.contains(node)).collect()
    }

    /// Carries what a node says.
    fn carry(&mut self, from: Node) {
        if let Some(at) = self.wake_of[from].take() {
            self.wakes.remove(&(at, from));
        }
        self.wake_of[from] = self.nodes[from].next_wake();
        if let Some(at) = self.wake_of[from] {
            self.wakes.insert((at, from));
        }
        for frame in self.nodes[from].take_outputs() {
            if self.silent.contains(&from) {
                continue;
            }
            self.cost.frames += 1;
            let to = match &frame {
                Output::Send { to, messages } => {
                    self.cost.copies += messages.len() as u64;
                    *to
                }
                Output::Announce { to, .. } => {
                    self.cost.announcements += 1;
                    *to
                }
                Output::Request { to, .. } => {
                    self.cost.requests += 1;
                    *to
                }
                Output::Graft { to } | Output::Prune { to, .. } => {
                    self.cost.others += 1;
                    *to
                }
            };
            self.send(to, from, frame);
        }
    }

    fn send(&mut self, to: Node, from: Node, frame: Frame) {
        let apart = |split: Node| (from < split) != (to < split);
        if self.rng.f64() >= self.lost && !self.split.is_some_and(apart) {
            let at = self.now + self.rng.u64(5..=40);
            self.number += 1;
            self.queue.insert((at, self.number), (to, from, frame));
        }
    }

    /// What greedy nodes do with what they hear.
    fn greedy(&mut self, liar: Node, frame: Frame) {
        let Output::Send { messages, .. } = frame else {
            return;
        };
        let ids: Vec<MessageId> = messages.into_iter().map(id).collect();
        for to in self.honest() {
            let ids = ids.clone();
            self.send(to, liar, Output::Announce { to, ids });
        }
    }

    fn graft_everybody(&mut self) {
        for liar in self.silent.clone() {
            for to in self.honest() {
                self.send(to, liar, Output::Graft { to });
            }
        }
    }

    fn publish(&mut self, node: Node, message: u64) {
        self.had.insert((message, node), self.now);
        self.nodes[node].accept(self.now, None, id(message), node, message, 200);
        self.carry(node);
    }

    fn hear(&mut self, to: Node, from: Node, frame: Frame) {
        if self.bad == Bad::Greedy && self.silent.contains(&to) {
            self.greedy(to, frame);
            return;
        }
        let now = self.now;
        let node = &mut self.nodes[to];
        match frame {
            Output::Send { messages, .. } => {
                for message in messages {
                    let known = node.arrived(&from, &id(message));
                    let author = usize::try_from(message % 1_000).unwrap();
                    node.accept(now, Some(&from), id(message), author, message, 200);
                    if !known {
                        self.had.entry((message, to)).or_insert(now);
                    }
                }
            }
            Output::Announce { ids, .. } => node.announced(now, &from, &ids),
            Output::Request { ids, .. } => node.requested(&from, &ids),
            Output::Graft { .. } => node.grafted(now, &from),
            Output::Prune { backoff_ms, .. } => node.pruned(now, &from, backoff_ms),
        }
        self.carry(to);
    }

    /// Runs up to a time.
    fn run(&mut self, until: u64) {
        loop {
            let wake = self.wakes.first().copied();
            let frame = self.queue.first_key_value().map(|((at, _), _)| *at);
            let next = wake.map(|(at, _)| at).into_iter().chain(frame).min();
            let Some(next) = next.filter(|at| *at <= until) else {
                break;
            };
            self.now = self.now.max(next);
            if frame == Some(next) {
                let (_, (to, from, frame)) = self.queue.pop_first().unwrap();
                self.hear(to, from, frame);
            } else if let Some((_, node)) = wake {
                self.nodes[node].tick(self.now);
                self.carry(node);
            }
        }
        self.now = until;
    }

    /// How many honest nodes lack a message.
    fn lacking(&self, message: u64) -> usize {
        let honest = self.honest();
        let lacks = |node: &&Node| !self.had.contains_key(&(message, **node));
        honest.iter().filter(lacks).count()
    }

    /// How long a message took to be everywhere.
    fn took(&self, message: u64) -> u64 {
        let times = self.had.range((message, 0)..(message + 1, 0));
        let times: Vec<u64> = times.map(|(_, at)| *at).collect();
        times.iter().max().unwrap() - times.iter().min().unwrap()
    }
}

/// Every honest node votes once, within a second. Gives the messages.
fn ballot(net: &mut Net, number: u64) -> Vec<u64> {
    let begin = net.now;
    let mut at: Vec<(u64, Node)> = Vec::new();
    for node in net.honest() {
        at.push((begin + net.rng.u64(0..1_000), node));
    }
    at.sort_unstable();
    let mut messages = Vec::new();
    for (at, node) in at {
        net.run(at);
        let message = number * 1_000 + node as u64;
        net.publish(node, message);
        messages.push(message);
    }
    messages
}

fn percentile(mut times: Vec<u64>, share: usize) -> u64 {
    times.sort_unstable();
    times[(times.len() - 1) * share / 100]
}

#[test]
fn a_hundred_nodes_a_fifth_lost_and_f_silent_every_vote_is_everywhere() {
    ballots_of_a_hundred(1..=2);
}

#[test]
#[ignore = "make test-full"]
fn the_same_with_more_seeds_at_full_size() {
    ballots_of_a_hundred(3..=5);
}

fn ballots_of_a_hundred(seeds: std::ops::RangeInclusive<u64>) {
    let (n, f) = (100, 16); // t = 67
    for seed in seeds {
        let mut net = Net::new(seed, n, f, 0.2);
        net.run(5_000);
        for number in 1..=3 {
            net.cost = Cost::default();
            let messages = ballot(&mut net, number);
            net.run(net.now + 10_000);
            let lacking: usize = messages.iter().map(|m| net.lacking(*m)).sum();
            let votes = messages.len() as u64;
            let times: Vec<u64> = messages.iter().map(|m| net.took(*m)).collect();
            let per_vote = net.cost.messages() / votes;
            println!(
                "seed {seed} ballot {number}: {lacking} lacking, {per_vote} messages a vote \
                 ({:?}), everywhere after p50 {} ms, most {} ms",
                net.cost,
                percentile(times.clone(), 50),
                percentile(times, 100),
            );
            assert_eq!(lacking, 0, "seed {seed}");
            assert!(per_vote <= 700, "seed {seed}: {per_vote} messages a vote");
        }
        let degrees: Vec<usize> = net
            .honest()
            .iter()
            .map(|i| net.nodes[*i].load().degree)
            .collect();
        println!(
            "degrees {:?} {}",
            degrees.iter().min().zip(degrees.iter().max()),
            degrees.iter().sum::<usize>()
        );
        assert!(degrees.iter().all(|d| (4..=12).contains(d)), "{degrees:?}");
    }
}

#[test]
fn lone_votes_are_everywhere_too_and_cost_no_more() {
    let mut net = Net::new(11, 100, 16, 0.2);
    net.run(5_000);
    ballot(&mut net, 1);
    net.run(net.now + 10_000);
    net.cost = Cost::default();
    let mut times = Vec::new();
    let mut lacking = 0;
    for number in 2..42 {
        let node = net.rng.usize(0..84);
        let message = number * 1_000 + node as u64;
        net.publish(node, message);
        net.run(net.now + 10_000);
        lacking += net.lacking(message);
        times.push(net.took(message));
    }
    println!(
        "{lacking} lacking, {} messages a vote ({:?}), p50 {} ms, most {} ms",
        net.cost.messages() / 40,
        net.cost,
        percentile(times.clone(), 50),
        percentile(times, 100)
    );
    assert_eq!(lacking, 0);
    assert!(net.cost.messages() / 40 <= 700);
}

#[test]
fn who_grafts_everybody_and_delivers_nothing_keeps_nothing_from_anybody() {
    let mut net = Net::new(21, 100, 16, 0.2);
    net.bad = Bad::Greedy;
    net.graft_everybody();
    net.run(5_000);
    for number in 1..=2 {
        net.graft_everybody();
        net.cost = Cost::default();
        let messages = ballot(&mut net, number);
        net.run(net.now + 10_000);
        let lacking: usize = messages.iter().map(|m| net.lacking(*m)).sum();
        let times: Vec<u64> = messages.iter().map(|m| net.took(*m)).collect();
        println!(
            "ballot {number}: {lacking} lacking, {} messages a vote ({:?}), p50 {} ms, most {} ms",
            net.cost.messages() / 84,
            net.cost,
            percentile(times.clone(), 50),
            percentile(times, 100)
        );
        assert_eq!(lacking, 0);
    }
    // By now they are in few meshes.
    let liars = net.silent.clone();
    let places = net.honest().into_iter().map(|node| {
        let mesh = net.nodes[node].mesh_peers();
        mesh.iter().filter(|peer| liars.contains(peer)).count()
    });
    let places: usize = places.sum();
    println!("{places} places in the meshes of 84");
    assert!(places <= 84, "{places}");
}

#[test]
fn after_a_partition_everything_comes_to_both_sides() {
    let mut net = Net::new(31, 40, 0, 0.0);
    net.run(5_000);
    net.split = Some(20);
    for a in 0..40 {
        for b in (0..40).filter(|b| (*b < 20) != (a < 20)) {
            net.nodes[a].peer_down(&b);
        }
        net.carry(a);
    }
    let messages = ballot(&mut net, 1);
    net.run(net.now + 20_000);
    let lacking: usize = messages.iter().map(|m| net.lacking(*m)).sum();
    assert_eq!(lacking, 40 * 20, "nothing went over");
    // The streams come up again, and each end is who it was.
    net.split = None;
    for a in 0..40 {
        for b in (0..40).filter(|b| (*b < 20) != (a < 20)) {
            let now = net.now;
            net.nodes[a].peer_up(now, b, false);
        }
        net.carry(a);
    }
    let healed = net.now;
    net.run(healed + 10_000);
    let lacking: usize = messages.iter().map(|m| net.lacking(*m)).sum();
    assert_eq!(lacking, 0);
    let last = messages
        .iter()
        .map(|m| net.had.range((*m, 0)..(*m + 1, 0)).map(|(_, at)| *at).max());
    let last = last.flatten().max().unwrap();
    println!(
        "everything everywhere {} ms after the streams stand again",
        last - healed
    );
}
