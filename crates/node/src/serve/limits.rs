//! How much a caller and a peer may ask for.

use std::num::NonZeroU32;
use std::time::Duration;

/// How much a caller and a peer may ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Calls of one client identity in a second.
    pub calls_per_sec: NonZeroU32,
    /// Calls beyond that which it may save up.
    pub burst: NonZeroU32,
    /// Frames of one peer in a second; more are left waiting.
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
            calls_per_sec: limit(1000),
            burst: limit(1000),
            frames_per_sec: limit(10_000),
            unstarted_per_client: limit(2_500),
            request_time: Duration::from_secs(10),
        }
    }
}
