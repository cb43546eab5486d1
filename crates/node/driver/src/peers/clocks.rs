//! Reads the clocks of this node's peers, by which the engine judges its own clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_engine::{ClockOff, ClockReadings, ClockVerdict, Event, Now};
use quorate_node_common::config::PeerAddress;
use quorate_node_common::shared::clock::Clock;
use quorate_node_common::shared::mailbox::{Gone, Mailbox};
use quorate_node_common::shared::rules::InForce;
use quorate_protocol::NodeId;
use quorate_tasks::{Task, spawn};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::peers::backoff::Backoff;
use crate::peers::dialler::Dialler;
use crate::peers::exchange::Roster;

/// Every answer of a node carries its wall clock under this name: milliseconds since the
/// Unix epoch, in decimal.
pub const HEADER: &str = "quorate-time-ms";

/// And the version of its program under this one.
pub const VERSION_HEADER: &str = "quorate-version";

/// How often each peer's clock is read.
const EVERY: Duration = Duration::from_secs(60);

/// Each reading takes a TLS handshake, so a node reads only about so many clocks in that
/// time. It notices a jump of its own clock without any reading.
const READINGS: usize = 12;

/// How long one reading may take.
const READING: Duration = Duration::from_secs(5);

/// Where the peers are, and what they are dialled with.
#[derive(Clone)]
pub struct Whereabouts {
    pub(crate) own: NodeId,
    pub(crate) rules: InForce,
    /// As configured.
    pub(crate) bootstrap: Vec<PeerAddress>,
    /// As learned.
    pub(crate) roster: Arc<Roster>,
    /// Opens the connections.
    pub dialler: Arc<Dialler>,
}

impl Whereabouts {
    /// Every address that may lead to a peer.
    pub fn all(&self) -> Vec<PeerAddress> {
        let rules = self.rules.get();
        let learned = |member| Some(PeerAddress::at(member, &self.roster.learned(member)?));
        let learned = rules
            .members()
            .map(|member| &member.node_id)
            .filter_map(learned);
        learned.chain(self.bootstrap.iter().cloned()).collect()
    }
}

/// What was read from the peers.
#[derive(Debug)]
pub struct PeerClocks {
    clock: Clock,
    own: NodeId,
    rules: InForce,
    readings: watch::Sender<ClockReadings>,
    versions: Mutex<BTreeMap<NodeId, String>>,
}

/// Reads the peers' clocks until the node stops.
#[derive(Clone)]
struct Reader {
    clocks: Arc<PeerClocks>,
    peers: Whereabouts,
    stopping: CancellationToken,
}

impl Reader {
    async fn read_address(self, address: PeerAddress) {
        let reads = self.clocks.ask(self.peers.dialler, address);
        self.stopping.run_until_cancelled(reads).await;
    }

    async fn read_members(self) {
        let begin = |member: NodeId| {
            let read = move |reader: Self| reader.read_member(member.clone());
            spawn("clock of a peer", Task::restarted(&self, read))
        };
        let rules = self.peers.rules.clone();
        rules.for_each_peer(self.peers.own.clone(), begin).await;
    }

    async fn read_member(self, member: NodeId) {
        let Whereabouts {
            bootstrap,
            roster,
            dialler,
            ..
        } = self.peers;
        let of_member = |peer: &PeerAddress| peer.node_id.as_ref() == Some(&member);
        let configured = bootstrap.into_iter().filter(of_member).collect();
        let reads = self.clocks.follow(dialler, member, configured, roster);
        self.stopping.run_until_cancelled(reads).await;
    }
}

impl PeerClocks {
    /// Begins to read the clocks of these peers.
    pub(crate) fn start(
        clock: Clock,
        peers: Whereabouts,
        stopping: &CancellationToken,
    ) -> Arc<Self> {
        let clocks = Arc::new(Self::new(clock, peers.own.clone(), peers.rules.clone()));
        let reader = Reader {
            clocks: clocks.clone(),
            peers,
            stopping: stopping.clone(),
        };
        for address in &reader.peers.bootstrap {
            if address.node_id.is_none() {
                let address = address.clone();
                let read = move |reader: Reader| reader.read_address(address.clone());
                spawn("clock of a peer", Task::restarted(&reader, read));
            }
        }
        spawn(
            "clocks of the members",
            Task::restarted(&reader, Reader::read_members),
        );
        clocks
    }

    fn new(clock: Clock, own: NodeId, rules: InForce) -> Self {
        Self {
            clock,
            own,
            rules,
            readings: watch::Sender::default(),
            versions: Mutex::default(),
        }
    }

    /// Reads a member's clock again and again, wherever it is.
    async fn follow(
        self: Arc<Self>,
        dialler: Arc<Dialler>,
        member: NodeId,
        configured: Vec<PeerAddress>,
        roster: Arc<Roster>,
    ) {
        let mut changes = roster.changes();
        let mut backoff = Backoff::default();
        loop {
            changes.borrow_and_update();
            let began = Instant::now();
            let announced = roster.learned(&member);
            let learned = announced.as_ref().map(|at| PeerAddress::at(&member, at));
            let mut addresses = Vec::from_iter(learned);
            for address in &configured {
                if !addresses.contains(address) {
                    addresses.push(address.clone());
                }
            }
            let is_member = self.rules.get().is_member(&member);
            let is_read = is_member && self.look_at_any(&dialler, &addresses).await;
            if is_read {
                backoff = Backoff::default();
                // A peer whose stream breaks may return with another clock or version.
                let leaves = async {
                    for is_up in [false, true] {
                        while roster.is_connected(&member) == is_up
                            && changes.changed().await.is_ok()
                        {}
                    }
                };
                // If all clocks were corrected together, only new readings show that.
                let differs = async {
                    tokio::time::sleep(EVERY).await;
                    while self.off().is_none() {
                        tokio::time::sleep(EVERY).await;
                    }
                };
                tokio::select! {
                    () = tokio::time::sleep(self.extra_pause()) => {}
                    () = leaves => {}
                    () = differs => continue,
                }
            }
            // Only news about this member makes an early attempt worth a handshake.
            let may_answer = async {
                while roster.learned(&member) == announced {
                    let is_up = roster.is_connected(&member) && !addresses.is_empty();
                    if is_up || changes.changed().await.is_err() {
                        return tokio::time::sleep_until(backoff.next_attempt(began, false)).await;
                    }
                }
            };
            tokio::select! {
                () = tokio::time::sleep(EVERY) => {}
                () = may_answer, if !is_read => {}
            }
        }
    }

    /// How much later than usual a member's clock is read again. The pause is random, so that the
    /// handshakes of a large cluster do not all happen at once.
    fn extra_pause(&self) -> Duration {
        let extra = self.rules.get().total().div_ceil(READINGS) - 1;
        EVERY.mul_f64(2.0 * extra as f64 * rand::random::<f64>())
    }

    /// Reads the clock of whoever answers at an address, again and again.
    async fn ask(self: Arc<Self>, dialler: Arc<Dialler>, address: PeerAddress) {
        loop {
            self.look(&dialler, &address).await;
            tokio::time::sleep(EVERY).await;
        }
    }

    /// Tries a member's addresses in turn, as its streams do. A member that this node reaches only at
    /// a configured address would otherwise keep its first reading for ever, or have none.
    async fn look_at_any(&self, dialler: &Dialler, addresses: &[PeerAddress]) -> bool {
        for address in addresses {
            if self.look(dialler, address).await {
                return true;
            }
        }
        false
    }

    /// Reads one peer's clock; one that cannot be read says nothing.
    async fn look(&self, dialler: &Dialler, peer: &PeerAddress) -> bool {
        let read = self.read(dialler, peer).await;
        if let Err(why) = &read {
            // Manual: The node could not read a peer's clock. The event gives the reason.
            tracing::debug!(%peer, why, "peer.clock_unread");
        }
        read.is_ok()
    }

    async fn read(&self, dialler: &Dialler, peer: &PeerAddress) -> Result<(), String> {
        let dialled = dialler.connect_once(peer).await?;
        let node_id = dialled.peer.identity.node_id.clone();
        let asked = self.clock.now().mono_ms;
        let mut client = HealthClient::new(dialled.channel);
        let answer =
            tokio::time::timeout(READING, client.check(HealthCheckRequest::default())).await;
        let answered = self.clock.now().mono_ms;
        dialled.peer.cancel.cancel();
        let answer = answer.map_err(|_| "the peer did not answer in time")?;
        // Also a refusal says what time it is.
        let metadata = match &answer {
            Ok(answer) => answer.metadata(),
            Err(status) => status.metadata(),
        };
        let theirs = metadata.get(HEADER).and_then(|value| value.to_str().ok());
        let theirs: u64 = theirs
            .and_then(|text| text.parse().ok())
            .ok_or("the peer's response does not include its time")?;
        let reading = Now {
            wall_ms: theirs,
            mono_ms: asked.midpoint(answered),
        };
        let version = metadata
            .get(VERSION_HEADER)
            .and_then(|value| value.to_str().ok());
        let version = format!("{:.32}", version.unwrap_or_default());
        self.note(node_id, reading, version)
    }

    /// Records a reading if it comes from another member. An address may lead to this node
    /// itself, whose clock would always agree.
    fn note(&self, node_id: NodeId, reading: Now, version: String) -> Result<(), String> {
        if node_id == self.own || !self.rules.get().is_member(&node_id) {
            return Err(format!("{node_id} is this node itself or is not a member"));
        }
        self.versions.lock().insert(node_id.clone(), version);
        self.readings.send_modify(|readings| {
            readings.0.insert(node_id, reading);
        });
        Ok(())
    }

    /// The version that a peer has named beside its time; empty if none.
    pub fn version(&self, node_id: &str) -> String {
        self.versions
            .lock()
            .get(node_id)
            .cloned()
            .unwrap_or_default()
    }

    /// Passes every new reading to the engine.
    pub(crate) async fn keep_reporting(self: Arc<Self>, mailbox: Mailbox) -> Result<(), Gone> {
        let mut changes = self.readings.subscribe();
        loop {
            let readings = changes.borrow_and_update().clone();
            mailbox.event(Event::Clocks(readings)).await?;
            changes.changed().await.map_err(|_| Gone)?;
        }
    }

    /// How far off this clock is, if more than half of the peers' say so.
    pub fn off(&self) -> Option<ClockOff> {
        match self
            .readings
            .borrow()
            .judge(self.clock.now(), &self.rules.get())
        {
            ClockVerdict::Off(off) => Some(off),
            ClockVerdict::Confirmed { .. } | ClockVerdict::Unconfirmed => None,
        }
    }

    /// The wall clock, or the peers' time while they contradict it.
    pub fn likely_wall_ms(&self) -> u64 {
        let ahead_ms = self.off().map_or(0, |off| off.ahead_ms);
        self.clock.wall_ms().saturating_add_signed(-ahead_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> NodeId {
        NodeId::new(name).unwrap()
    }

    /// The reading of a peer's clock, of which this node's clock is so far ahead.
    fn reading(clocks: &PeerClocks, ahead_ms: i64) -> Now {
        let mut now = clocks.clock.now();
        // The margin keeps the rounding of the two clocks out of the printed tenths.
        now.wall_ms = now
            .wall_ms
            .saturating_add_signed(-ahead_ms - 50 * ahead_ms.signum());
        now
    }

    /// Of a node that has so many others beside it.
    fn clocks(others: usize, readings: &[(&str, i64)]) -> PeerClocks {
        let cluster = quorate_testkit::Cluster::new(others + 1, 1);
        let rules = InForce::new(cluster.rules().clone());
        let clocks = PeerClocks::new(Clock::start(0), cluster.node_id(others), rules);
        for (peer, ahead) in readings {
            clocks
                .note(id(peer), reading(&clocks, *ahead), String::new())
                .unwrap();
        }
        clocks
    }

    #[tokio::test]
    async fn an_own_clock_and_an_outsiders_say_nothing() {
        let clocks = clocks(1, &[]);
        for outsider in ["self", "node2"] {
            clocks
                .note(id(outsider), reading(&clocks, 0), String::new())
                .unwrap_err();
        }
        clocks
            .note(id("node1"), reading(&clocks, 300_000), String::new())
            .unwrap();
        assert!(clocks.off().is_some(), "two agree with this clock");
    }

    #[tokio::test]
    async fn more_than_half_of_the_clocks_must_disagree_with_ours() {
        let minutes = 300_000;
        let tried: [(&[(&str, i64)], bool); 7] = [
            (&[], false),
            (&[("node1", 5_000), ("node2", -5_000)], false),
            // One alone proves nothing.
            (&[("node1", minutes)], false),
            // Two that say opposite things, or one liar among three.
            (&[("node1", minutes), ("node2", 0)], false),
            (&[("node1", minutes), ("node2", 0), ("node3", 10)], false),
            (
                &[("node1", minutes), ("node2", minutes), ("node3", 0)],
                true,
            ),
            (&[("node1", -minutes), ("node2", -minutes)], true),
        ];
        for (readings, off) in tried {
            assert_eq!(clocks(4, readings).off().is_some(), off, "{readings:?}");
        }
        assert!(
            clocks(1, &[("node1", minutes)]).off().is_some(),
            "there is no other"
        );
        let ahead = clocks(
            4,
            &[("node1", minutes), ("node2", minutes + 100), ("node3", 0)],
        );
        let told = ahead.off().unwrap().to_string();
        assert!(
            told.starts_with(
                "this node's clock is 300.1 s ahead of node1's and node2's, \
                 but the rules allow only 30 s"
            ),
            "{told}"
        );
        let behind = clocks(1, &[("node1", -minutes)]).off().unwrap().to_string();
        assert!(behind.contains("300.0 s behind node1's"), "{behind}");
    }

    #[tokio::test]
    async fn a_clock_that_is_set_is_seen_without_a_new_reading() {
        let clocks = clocks(4, &[("node1", 300_000), ("node2", 300_000)]);
        assert!(clocks.off().is_some());
        let mut now = clocks.clock.now();
        now.wall_ms -= 300_000;
        let verdict = clocks.readings.borrow().judge(now, &clocks.rules.get());
        assert!(matches!(verdict, ClockVerdict::Confirmed { .. }));
    }
}
