//! One PBFT replica as a pure state machine. A [`Replica`] takes messages and the time, and returns
//! records to persist, messages to send and delivered segments. It only orders batches, and must
//! not know what a batch means. `docs/design/pbft.md` describes the algorithm.
//!
//! Segments form a hash chain, so a certificate for one segment covers all earlier ones. A view
//! change therefore needs only one rule: the first vote of the new view is for the *tip*, which is
//! the highest lock that a quorum reports, and no vote is for a lower number. This rule is enough
//! for two reasons:
//!
//! 1. Two certificates of one view share an honest member, which prepared increasing numbers of one
//!    chain. One of the two segments therefore extends the other.
//! 2. A member that commits a segment keeps a lock on it or on a later one, and commits nothing in
//!    a view that it has left. Every quorum of VIEW-CHANGEs includes such a member, so the tip is
//!    that segment or extends it.
//!
//! COMMIT certificates are stored with the log and replace PBFT's checkpoints. They prove the log
//! to a member that is behind, and they advance the window of open numbers.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod api;
mod archive;
mod committee;
mod handover;
mod memory;
mod parts;
mod past;
mod replica;

pub use api::{Cause, Config, Notice, Output, Signer, To};
pub use archive::{Archive, Query, serve};
pub use committee::{MAX_MEMBERS, quorum, tolerated};
pub use handover::{Role, retired_by, vouched_handover};
pub use memory::MemoryDisk;
pub use parts::MAX_PAYLOAD;
pub use past::Past;
pub use quorate_protocol::wire::pbft_message::Kind as Message;
pub use quorate_protocol::wire::pbft_record::Kind as Record;
pub use replica::Replica;

/// BLAKE3-256 of a header or a batch.
pub type Digest = [u8; 32];
