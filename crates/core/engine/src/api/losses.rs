//! What the journal keeps about its own loss.

/// The last time that the journal was found to be lost or out of date. The journal stores it in
/// protobuf's encoding.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Loss {
    /// The segment that marks the loss. It is absent until the node has read that segment.
    #[prost(uint64, optional, tag = "1")]
    pub segment: Option<u64>,
    /// What the node's clock showed when it found the loss. No approval depends on this time.
    #[prost(uint64, tag = "2")]
    pub found_ms: u64,
    /// How many marks this journal has set. Unlike a segment's number, it never goes back.
    #[prost(uint64, tag = "3")]
    pub(crate) marks: u64,
    /// The first nonce that was free at the mark.
    #[prost(uint64, tag = "4")]
    pub(crate) next_nonce: u64,
    /// The ids of the ballots that were unfinished at the mark, in ascending order.
    #[prost(string, repeated, tag = "5")]
    pub(crate) unfinished: Vec<String>,
}
