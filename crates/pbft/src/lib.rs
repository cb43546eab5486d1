//! PBFT as a pure state machine: messages and time in; records, messages and segments out. It
//! only orders batches, and knows nothing of what they mean.
//!
//! Segments are chained, so a certificate for one covers all before it. That leaves one rule for
//! a change of view: *its first vote is for the tip*, the highest lock that a quorum names, and
//! none is for a number below. It is enough because
//!
//! 1. two certificates of one view share an honest member, who prepared rising numbers of one
//!    chain: so one follows the other;
//! 2. whoever commits a segment keeps a lock on it or on what follows, and commits nothing in a
//!    view that it has left. Every quorum of VIEW-CHANGEs has such a member, so the tip is that
//!    segment or follows it.
//!
//! Certificates of COMMITs are kept with the log. They stand for PBFT's checkpoints: they prove
//! the log to who is behind, and move the window of open numbers.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod api;
mod archive;
mod committee;
mod handover;
mod parts;
mod replica;

pub use api::{Cause, Config, Notice, Output, Signer, To};
pub use archive::{Archive, serve};
pub use committee::{MAX_MEMBERS, quorum, tolerated};
pub use handover::vouched_handover;
pub use parts::MAX_PAYLOAD;
pub use quorate_protocol::wire::pbft_message::Kind as Message;
pub use quorate_protocol::wire::pbft_record::Kind as Record;
pub use replica::Replica;

/// BLAKE3-256 of a header or a batch.
pub type Digest = [u8; 32];
