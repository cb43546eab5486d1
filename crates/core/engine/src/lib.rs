//! The logic of one trustee, as a pure state machine. An [`Engine`] takes events and returns
//! effects. It uses no clock, randomness, I/O or async, so the real node and the simulator run the
//! same code.
//!
//! The engine holds the sign guard, which keeps a trustee from contradicting itself. It applies the
//! trustee's `policy` with its limits, and raises anomaly `signals`. It signs approvals, votes,
//! decisions and aborts, and follows attempts, deliveries and observations. It also admits new
//! ballots, chooses who writes the replicated log, and exchanges `gossip` with its peers.
//!
//! The engine must not wait, or hold an effect back. Ordering is the caller's job: the caller makes
//! a `Persist` effect durable before it carries out the effects that follow.
//!
//! # Folders
//!
//! `engine/mod.rs` holds the engine's state, and passes each event to a handler in one of the
//! folders beside it.
//!
//! | folder | code belongs there when it |
//! |---|---|
//! | `votes` | accepts this trustee's votes, or signs decisions and aborts |
//! | `requests` | signs approvals under the trustee's policy, or votes for released requests |
//! | `settlement` | delivers, cancels or observes a transaction on the chain |
//! | `peers` | runs the peer protocol |
//! | `log` | reads or writes the replicated log, or reacts to its events |
//!
//! # Stops
//!
//! `docs/design/security.md#until-when-a-stop-works` says what each stop promises. These files in
//! `engine` keep those promises:
//!
//! | file | job |
//! |---|---|
//! | `gate` | Every approval, vote for a value, decision, attempt and send needs a permit, which only this folder can create. A new reason to withhold one of them belongs there. Stops pass it unchecked. |
//! | `pause.rs`, `decimals.rs` | They say what a pause and a wrong address book bar. |
//! | `clock.rs` | It judges the wall clock before every event, and measures delays with a stopwatch that the journal keeps. |
//! | `requests/stops.rs`, `requests/vetoes.rs` | Each caller's stop takes effect in the journal, outlasts its request, and is published whenever the replicated log differs. |
//! | `requests/losses.rs` | After a lost or restored journal, everything that was requested before the node's next start needs a person. |
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod api;
mod engine;
pub mod gossip;
pub mod policy;
pub mod signals;

pub use crate::gossip::Counts as MeshCounts;
pub use api::*;
pub use engine::replacements;
pub use engine::{
    ClaimedIds, Config, Demands, DoubtedRequest, Engine, Holder, Holding, JournalContents, Load,
    OwedVote, PROTOCOL_MIN, PROTOCOL_VERSION, Setup, SimulationRequest, StoredVetoes,
};
