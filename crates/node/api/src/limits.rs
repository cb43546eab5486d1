//! Defines the rate limits and quotas that protect a node from its clients and peers.

use std::num::NonZeroU32;
use std::time::Duration;

/// The rate limits and quotas for clients and peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Calls per second that one client identity may make.
    pub calls_per_sec: NonZeroU32,
    /// Calls that one client identity may make in a burst.
    pub burst: NonZeroU32,
    /// Frames per second that one peer may send. Further frames are delayed.
    pub frames_per_sec: NonZeroU32,
    /// Ballots that one client may keep open while too few others have voted on them.
    pub unstarted_per_client: NonZeroU32,
    /// How long a request may take to arrive.
    pub request_time: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        let limit = |n| NonZeroU32::new(n).unwrap_or(NonZeroU32::MIN);
        Self {
            calls_per_sec: limit(5_000),
            burst: limit(5_000),
            frames_per_sec: limit(10_000),
            unstarted_per_client: limit(2_500),
            request_time: Duration::from_secs(10),
        }
    }
}
