//! Reads a payment run on all accounts, together with its corrections and additions.

use std::collections::{BTreeSet, HashSet};

use quorate_client::Error;
use quorate_protocol::wire::{FindRunsRequest, Payment, RunId, RunLabel};

use crate::earlier::original_id;
use crate::runs::{MOST_RUNS, RunRows};
use crate::session::Session;

/// A run, and the runs that hold the other rows of its file.
#[derive(Default)]
pub struct WholeRun {
    /// The run's label, from the first account that has one.
    pub label: RunLabel,
    /// The rows of each account.
    pub rows: Vec<Vec<Payment>>,
    /// The ids of the rows that a corrected file has dropped or changed too late, as the requester says.
    pub late_ids: HashSet<String>,
    /// Whether the rows kept changing while they were read, so that some may be missing.
    pub may_lack_rows: bool,
}

impl WholeRun {
    /// Takes one session for each account. A correction leaves no label on an account where it requests
    /// nothing, so every account reads the runs that any account has found.
    pub async fn read(sessions: &[Session<'_>], id: &RunId) -> Result<Self, Error> {
        let mut whole = Self::default();
        let mut ids = HashSet::new();
        let mut expiries = BTreeSet::<u64>::new();
        for (at, session) in sessions.iter().enumerate() {
            let part = session.run(id).await?;
            ids.extend(part.found.payments.iter().map(|row| row.tx_id.clone()));
            ids.extend(part.label.tx_ids.iter().cloned());
            expiries.extend(&part.label.continues_ms);
            if whole.label == RunLabel::default() {
                whole.label.clone_from(&part.label);
            }
            whole.rows.push(Vec::new());
            whole.add(at, part);
        }
        for session in sessions {
            expiries.extend(whole.related(*session, id, &ids).await?);
        }
        expiries.remove(&id.expires_ms);
        for expires_ms in expiries {
            let other = RunId {
                expires_ms,
                ..id.clone()
            };
            for (at, session) in sessions.iter().enumerate() {
                whole.add(at, session.run(&other).await?);
                whole.add_late_labels(*session, &other).await?;
            }
        }
        Ok(whole)
    }

    fn add(&mut self, at: usize, part: RunRows) {
        self.may_lack_rows |= !part.is_whole;
        self.late_ids.extend(part.label.late_tx_ids);
        self.rows[at].extend(part.found.payments);
    }

    /// Reads the corrections of a run that have requested nothing. Their labels have no name, and do not
    /// know the parts that were added later.
    async fn add_late_labels(&mut self, session: Session<'_>, id: &RunId) -> Result<(), Error> {
        let wanted = FindRunsRequest {
            continues_ms: id.expires_ms,
            requested_by: id.requested_by.clone(),
            ..FindRunsRequest::default()
        };
        for later in session.find_runs(wanted).await?.into_iter().take(MOST_RUNS) {
            if later.label.is_none_or(|label| label.file_rows > 0) {
                continue;
            }
            let wanted = FindRunsRequest {
                runs: Vec::from_iter(later.id),
                with_rows: true,
                ..FindRunsRequest::default()
            };
            for found in session.find_runs(wanted).await? {
                let label = found.label.unwrap_or_default();
                self.late_ids.extend(label.late_tx_ids);
            }
        }
        Ok(())
    }

    /// The expiries of the runs that continue this one, or that have its name. Each month's run may
    /// have that name, so such a run must also share the prefix or an id.
    async fn related(
        &self,
        session: Session<'_>,
        id: &RunId,
        ids: &HashSet<String>,
    ) -> Result<Vec<u64>, Error> {
        let wanted = FindRunsRequest {
            // With a run that matches, the node always brings its search up to date.
            runs: vec![id.clone()],
            name: self.label.name.clone(),
            continues_ms: id.expires_ms,
            requested_by: id.requested_by.clone(),
            await_search: true,
            ..FindRunsRequest::default()
        };
        let prefix = &self.label.id_prefix;
        // A further payment of one of these rows is another month's, even under the same name.
        let originals = HashSet::<_>::from_iter(ids.iter().map(|tx_id| original_id(tx_id)));
        let is_other_month = |label: &RunLabel| {
            label
                .tx_ids
                .iter()
                .any(|tx_id| originals.contains(original_id(tx_id)))
        };
        let belongs = |label: &RunLabel| {
            label.continues_ms.contains(&id.expires_ms)
                || !prefix.is_empty() && label.id_prefix == *prefix && !is_other_month(label)
                || label.tx_ids.iter().any(|tx_id| ids.contains(tx_id))
        };
        let mut expiries = Vec::new();
        for candidate in session.find_runs(wanted).await?.into_iter().take(MOST_RUNS) {
            let Some(other) = candidate.id.filter(|other| other != id) else {
                continue;
            };
            let wanted = FindRunsRequest {
                runs: vec![other.clone()],
                with_rows: true,
                ..FindRunsRequest::default()
            };
            let found = session.find_runs(wanted).await?;
            if found.iter().flat_map(|run| &run.label).any(belongs) {
                expiries.push(other.expires_ms);
            }
        }
        Ok(expiries)
    }
}
