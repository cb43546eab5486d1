//! Gossip for large clusters, as a pure state machine for one node. It uses no clock, randomness or
//! socket. Times and seeds are arguments.
//!
//! With up to [`FULL_MESH`] nodes, every node sends to every other and gossip is not used. In a
//! larger cluster a node pushes new messages to its *mesh* of about [`Params::degree`] peers, which
//! push them on. It also *announces* the ids of new messages to a few other peers. A peer that
//! lacks a message *requests* it, and asks another announcer if the first does not deliver.
//!
//! The design follows GossipSub. The mesh, the heartbeat and announcements are from version 1.0 of
//! its specification ("Mesh maintenance", "Gossip emission", "Message cache"). Version 1.1 adds the
//! backoff ("Prune backoff"), the scores ("Peer scoring": P2 first deliveries, P3 mesh deliveries,
//! P7 broken promises and grafts within the backoff) and the limits ("Spam protection measures").
//!
//! As in Plumtree (Leitão, Pereira, Rodrigues: *Epidemic Broadcast Trees*, 2007, section 3.3), a
//! node waits briefly for the push of an announced message, and then asks one announcer after
//! another. The mesh is not pruned to a tree, because each lost frame would cut off a branch. Flood
//! publishing and peer exchange are not used either, because the members are known and all streams
//! stay open.
//!
//! | module | content |
//! |---|---|
//! | [`mesh`](Mesh) | the state machine |
//! | `cache` | the messages that peers may request, and the ids that were seen |
//! | `wants` | the ids that were announced but have not arrived |
//! | `peers` | each peer's mesh membership, score and quotas |
//!
//! This module verifies nothing. The caller passes in only verified messages, and supplies their
//! ids and authors.

mod cache;
mod mesh;
mod params;
mod peers;
mod rng;
mod wants;

pub use mesh::{Counts, Load, Mesh, Output, VerifiedMessage};
pub use params::{FULL_MESH, MessageId, Params};
pub use peers::{SCORE_FLOOR, SCORE_LEAST, SCORE_MOST};
