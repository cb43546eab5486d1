//! What the gate reads: the trustee's policy and stops, and the checks that the driver reports.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_protocol::TxId;

use crate::api::{LoadedPolicy, PolicyRecords, Trust};
use crate::engine::ClaimedIds;
use crate::engine::requests::dates::Dates;
use crate::engine::requests::limits::Counted;
use crate::engine::requests::screening::Screenings;
use crate::engine::requests::vetoes::Vetoes;
use crate::engine::settlement::destinations::Checks;
use crate::engine::votes::consequences::Forecasts;
use crate::signals::Habits;

/// Everything that this node keeps for its trustee's policy.
pub(crate) struct Gate {
    pub(crate) dates: Dates,
    pub(crate) loaded_policy: LoadedPolicy,
    /// It is `None` if the trustee has only one account.
    pub(crate) claimed: Option<Arc<dyn ClaimedIds>>,
    pub(crate) destinations: Checks,
    pub(crate) forecasts: Forecasts,
    pub(crate) screenings: Screenings,
    pub(crate) vetoes: Vetoes,
    /// How many pauses this process has begun.
    pub(crate) pauses: u64,
    /// Whether this process has found that its journal was lost or is out of date.
    pub(crate) has_found_loss: bool,
    pub(crate) trust: Trust,
    /// The numbers of the active passkeys.
    pub(crate) passkeys: BTreeSet<u64>,
    pub(crate) kept: PolicyRecords,
    /// See [`crate::Engine::changed_consents`].
    pub(crate) changed_consents: u64,
    /// The use of the limits. It is `None` until the count of the payments has begun.
    pub(crate) counted: Option<Counted>,
    pub(crate) habits: Habits,
    /// When the delay of each held request ends, on the stopwatch.
    pub(crate) delays: BTreeSet<(u64, TxId)>,
    pub(crate) refused: VecDeque<TxId>,
}
