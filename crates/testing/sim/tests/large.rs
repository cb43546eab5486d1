//! Runs a hundred real engines, checks that every vote reaches every node over the streams, and
//! measures the cost.
//!
//! Frames are lost as on a real stream: the stream breaks, and both ends reconnect, repeat the
//! handshake and resynchronise. Messages are counted when they are sent, including those for
//! resynchronisation. Each copy of a vote in a batch is one message, and so is each announcement,
//! request, graft and prune.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_engine::{Effect, Event};
use quorate_protocol::wire::{BallotState, frame};
use quorate_sim::hunt::Runner;
use quorate_sim::plan::Plan;
use quorate_sim::world::World;
use quorate_sim::world::happening::{Happening, Invariant, Sort};

/// What was sent, and who had which vote when.
#[derive(Clone, Debug, Default)]
struct Seen {
    votes_sent: u64,
    others_sent: u64,
    announcements: u64,
    requests: u64,
    grafts: u64,
    hellos: u64,
    frames: u64,
    /// The first time of each vote at each machine; its author's is when it left it.
    had: BTreeMap<Vec<u8>, BTreeMap<usize, u64>>,
    states: Vec<BallotState>,
    decided_ms: Option<u64>,
    confirmed_ms: Option<u64>,
}

/// Tests run beside each other: each has its own.
static SEEN: Mutex<BTreeMap<u64, Seen>> = Mutex::new(BTreeMap::new());

struct Counts(Seen);

impl Invariant for Counts {
    fn name(&self) -> &'static str {
        "counts"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Send, Sort::Frame, Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let seen = &mut self.0;
        let now = world.now_ms();
        match what {
            Happening::Effect {
                place,
                effect: Effect::Send { frame, .. },
            } => {
                seen.frames += 1;
                match &frame.body {
                    Some(frame::Body::Batch(batch)) => {
                        seen.votes_sent += batch.votes.len() as u64;
                        let others = batch.decisions.len()
                            + batch.aborts.len()
                            + batch.observations.len()
                            + batch.accusations.len()
                            + batch.evidence.len();
                        seen.others_sent += others as u64;
                        for vote in &batch.votes {
                            let id = vote.vote.clone().unwrap().signature;
                            seen.had.entry(id).or_default().entry(*place).or_insert(now);
                        }
                    }
                    Some(frame::Body::Announcement(_)) => seen.announcements += 1,
                    Some(frame::Body::StatementRequest(_)) => seen.requests += 1,
                    Some(frame::Body::Graft(_) | frame::Body::Prune(_)) => seen.grafts += 1,
                    Some(frame::Body::Hello(_)) => seen.hellos += 1,
                    _ => {}
                }
            }
            Happening::Event {
                place,
                event: Event::Frame { frame, .. },
            } => {
                if let Some(frame::Body::Batch(batch)) = &frame.body {
                    for vote in &batch.votes {
                        let id = vote.vote.clone().unwrap().signature;
                        seen.had.entry(id).or_default().entry(*place).or_insert(now);
                    }
                }
            }
            Happening::Entry { .. } => {
                let ballots = world.store().views()[0].state();
                let state = ballots.ballots().next().map(|ballot| ballot.state);
                if state == Some(BallotState::Submitted) {
                    seen.decided_ms.get_or_insert(now);
                }
                if state == Some(BallotState::Confirmed) {
                    seen.confirmed_ms.get_or_insert(now);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        let ballots = world.store().views()[0].state();
        self.0.states = ballots.ballots().map(|ballot| ballot.state).collect();
        let seed = world.plan().seed;
        SEEN.lock().insert(seed, self.0.clone());
        Ok(())
    }
}

/// The honest members vote within a second, from 3 s on.
fn plan(seed: u64, nodes: usize, silent: usize, noise: &str) -> Plan {
    let width = nodes.to_string().len();
    let mut text = format!("nodes {nodes}\nseed {seed}\ntimeout 60000\n");
    for member in nodes - silent..nodes {
        let number = member + 1;
        writeln!(text, "liar node{number:0width$} silent").unwrap();
    }
    writeln!(text, "noise frame 1..20 {noise}\ncalm 20000").unwrap();
    let honest = nodes - silent;
    for member in 0..honest {
        let at = 3_000 + member * 1_000 / honest;
        let number = member + 1;
        writeln!(text, "at {at} vote node{number:0width$} tx-1 42").unwrap();
    }
    text.parse().unwrap_or_else(|error| panic!("{error}"))
}

fn run(seed: u64, nodes: usize, silent: usize, noise: &str, most: u64) {
    let plan = Arc::new(plan(seed, nodes, silent, noise));
    let mut runner = Runner::watched_by(|| vec![Box::new(Counts(Seen::default()))]);
    let outcome = runner.run(&plan);
    assert_eq!(outcome.failure, None);
    let seen = SEEN.lock().remove(&seed).unwrap();
    let honest = nodes - silent;
    let votes = honest as u64;
    let honest: BTreeSet<usize> = (0..honest).collect();
    let mut times = Vec::new();
    let mut lacking = 0;
    for had in seen.had.values() {
        lacking += honest
            .iter()
            .filter(|place| !had.contains_key(place))
            .count();
        let those = had.iter().filter(|(place, _)| honest.contains(place));
        let those: Vec<u64> = those.map(|(_, at)| *at).collect();
        times.push(those.iter().max().unwrap() - those.iter().min().unwrap());
    }
    times.sort_unstable();
    let others = seen.announcements + seen.requests + seen.grafts;
    let per_vote = (seen.votes_sent + others) / votes;
    println!(
        "N {nodes}, {silent} silent, {noise}, seed {seed}: {lacking} lacking; \
         {per_vote} messages a vote ({} copies of votes, {} announcements, {} requests, \
         {} grafts and prunes); {} copies of other statements; {} frames, {} hellos; \
         everywhere after p50 {} ms, most {} ms; submitted {:?} ms, confirmed {:?} ms; {} events",
        seen.votes_sent,
        seen.announcements,
        seen.requests,
        seen.grafts,
        seen.others_sent,
        seen.frames,
        seen.hellos,
        times[times.len() / 2],
        times[times.len() - 1],
        seen.decided_ms,
        seen.confirmed_ms,
        outcome.events,
    );
    assert_eq!(seen.had.len(), honest.len(), "votes on the streams");
    assert_eq!(lacking, 0, "votes that are not everywhere");
    assert_eq!(seen.states, [BallotState::Confirmed]);
    assert!(per_vote <= most, "{per_vote} messages a vote");
}

#[test]
fn twenty_five_nodes() {
    run(1, 25, 4, "lost 50", 700);
}

#[test]
#[ignore = "make test-all"]
fn a_hundred_nodes_and_every_fifth_frame_vanishes() {
    run(2, 100, 16, "vanished 200", 750);
}

#[test]
#[ignore = "make test-full"]
fn a_hundred_nodes_whose_streams_break_at_full_size() {
    run(3, 100, 16, "lost 20", 700);
}

#[test]
#[ignore = "make test-full"]
fn a_hundred_nodes_and_nothing_is_lost_at_full_size() {
    run(4, 100, 16, "lost 0", 700);
}

/// An extreme case: a stream lasts for about five frames and is then down for 0.7 s.
#[test]
#[ignore = "make test-full"]
fn a_hundred_nodes_and_every_fifth_frame_breaks_its_stream_at_full_size() {
    run(5, 100, 16, "lost 200", 1_000);
}
