//! Compares a node's wall clock with the clocks of its peers.
//!
//! One peer's clock proves nothing against this node's. The node doubts its own clock only if it
//! differs from more than half of the clocks that it has read. It needs at least two readings for
//! that, or one in a cluster of two.

use std::collections::BTreeMap;
use std::fmt;

use quorate_protocol::words::duration;
use quorate_protocol::{NodeId, Rules};

use super::Now;

/// The peers' wall clocks, each with this node's monotonic time of the reading. A jump of this
/// node's wall clock therefore shows at once, without a new reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockReadings(pub BTreeMap<NodeId, Now>);

/// What the peers' clocks say about this node's wall clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClockVerdict {
    /// Most of the clocks that were read agree with it, and they are t together with this one.
    Confirmed {
        /// How far this clock is ahead of their median. It is within the clock skew.
        ahead_ms: i64,
    },
    /// The readings neither confirm nor contradict it.
    Unconfirmed,
    /// Most of the clocks that were read contradict it.
    Off(ClockOff),
}

/// This node's clock is too far from the clocks of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockOff {
    /// The median offset from those peers. It is negative if this clock is behind.
    pub ahead_ms: i64,
    peers: Vec<NodeId>,
    allowed_ms: u64,
}

/// The time by which delays are measured. The journal stores it in protobuf's encoding.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Stopwatch {
    /// The time that has certainly passed since an arbitrary beginning.
    #[prost(uint64, tag = "1")]
    pub(crate) elapsed_ms: u64,
    /// What the stopwatch showed when the wall clock was last confirmed.
    #[prost(uint64, tag = "2")]
    pub(crate) confirmed_elapsed_ms: u64,
    /// What the wall clock showed then.
    #[prost(uint64, tag = "3")]
    pub(crate) confirmed_wall_ms: u64,
}

impl Now {
    /// The wall clock minus the monotonic clock, which changes only when the wall clock is set.
    pub(crate) fn base_ms(self) -> i64 {
        let bounded = |ms: u64| ms.min(u64::MAX / 8).cast_signed();
        bounded(self.wall_ms) - bounded(self.mono_ms)
    }
}

impl ClockReadings {
    /// Judges this node's clock. Nobody can contradict the clock of a cluster's only member.
    pub fn judge(&self, now: Now, rules: &Rules) -> ClockVerdict {
        if rules.total() == 1 {
            return ClockVerdict::Confirmed { ahead_ms: 0 };
        }
        let allowed_ms = rules.clock_skew_ms();
        let of_members = self.0.iter().filter(|(peer, _)| rules.is_member(peer));
        let mut offsets: Vec<_> = of_members
            .map(|(peer, reading)| (now.base_ms() - reading.base_ms(), peer))
            .collect();
        offsets.sort_unstable();
        // A wrong clock withholds every approval and vote, so one faulty peer must not be enough to
        // declare it wrong, unless it is the only peer.
        let has_enough = offsets.len() >= (rules.total() - 1).min(2);
        let (agreeing, differing): (Vec<_>, Vec<_>) = offsets
            .into_iter()
            .partition(|(ahead_ms, _)| ahead_ms.unsigned_abs() <= allowed_ms);
        if has_enough && differing.len() > agreeing.len() {
            let (ahead_ms, _) = differing[differing.len() / 2];
            let peers = differing.into_iter().map(|(_, peer)| peer.clone());
            ClockVerdict::Off(ClockOff {
                ahead_ms,
                peers: peers.collect(),
                allowed_ms,
            })
        } else if agreeing.len() > differing.len() && agreeing.len() + 1 >= rules.threshold() {
            let (ahead_ms, _) = agreeing[agreeing.len() / 2];
            ClockVerdict::Confirmed { ahead_ms }
        } else {
            ClockVerdict::Unconfirmed
        }
    }
}

impl fmt::Display for ClockOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let off_ms = self.ahead_ms.unsigned_abs();
        // Tenths matter near the limit, which is 5 minutes at most.
        let off = match off_ms {
            ..600_000 => format!("{}.{} s", off_ms / 1000, off_ms / 100 % 10),
            _ => duration(off_ms),
        };
        let side = match self.ahead_ms < 0 {
            true => "behind",
            false => "ahead of",
        };
        let peers: Vec<&str> = self.peers.iter().map(NodeId::as_str).collect();
        write!(
            f,
            "this node's clock is {off} {side} {}'s, but the rules allow only {}: correct this \
             machine's clock (NTP, chrony)",
            peers.join("'s and "),
            duration(self.allowed_ms)
        )
    }
}
