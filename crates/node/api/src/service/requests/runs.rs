//! Implements what `CreateRun` adds to a request, `FindRuns`, and the remembered choice of columns.

use std::collections::BTreeSet;
use std::time::Duration;

use prost::Message as _;
use quorate_engine::OperatorAct;
use quorate_node_common::shared::status::{ApiError, invalid, shutting_down};
use quorate_node_driver::record::runs::labels::{self, MOST_ROWS};
use quorate_protocol::wire::{
    AcceptedDoubt, FindRunsRequest, FindRunsResponse, LabelledRun, RequestAct, RunId, RunLabel,
    SaveColumnChoiceRequest, SaveUsedColumnsRequest,
};
use tokio::time::{Instant, sleep};

use crate::service::Api;

const MOST_DOUBTS: usize = 5_000;

/// The most bytes of a doubt or a heading.
const MAX_TEXT_LEN: usize = 1_024;

const MOST_COLUMNS: usize = 100;

/// The most runs whose ids one response has.
const MOST_WITH_ROWS: usize = 10;

/// How long `FindRuns` waits for the search index, which lags after a large run.
const SEARCH_PATIENCE: Duration = Duration::from_secs(15);

/// What a maker says about the file of a run.
#[derive(Default)]
pub(super) struct Description {
    label: Option<RunLabel>,
    doubts: Vec<AcceptedDoubt>,
}

impl Description {
    pub(super) fn read(
        label: Option<RunLabel>,
        doubts: Vec<AcceptedDoubt>,
    ) -> Result<Self, ApiError> {
        if let Some(label) = &label {
            labels::check(label).map_err(|why| invalid("label", why))?;
        }
        let is_valid = |doubt: &AcceptedDoubt| {
            doubt.tx_id.len().max(doubt.message.len()) <= MAX_TEXT_LEN
                && !doubt.message.contains(char::is_control)
        };
        if doubts.len() > MOST_DOUBTS || !doubts.iter().all(is_valid) {
            let why = format!(
                "must be at most {MOST_DOUBTS}, and each must be one line of at most {MAX_TEXT_LEN} bytes"
            );
            return Err(invalid("doubts", why));
        }
        Ok(Self { label, doubts })
    }

    /// Whether it only marks rows of earlier runs as corrected too late. Such a label needs no rows,
    /// because no file can find it by a name or an id, and take it for a run.
    pub(super) fn only_marks_late_rows(&self) -> bool {
        let Some(label) = &self.label else {
            return false;
        };
        let marks_rows = !label.late_tx_ids.is_empty() && !label.continues_ms.is_empty();
        let names_run =
            !label.name.is_empty() || !label.id_prefix.is_empty() || !label.tx_ids.is_empty();
        marks_rows && !names_run && self.doubts.is_empty()
    }

    /// Stores it, and tells the other trustees of the label. This comes before the requests, so that no
    /// colleague sees a row without its doubts.
    pub(super) async fn publish(self, api: &Api, expires_ms: u64) -> Result<(), ApiError> {
        if self.label.is_none() && self.doubts.is_empty() {
            return Ok(());
        }
        let now_ms = api.node.clock.wall_ms();
        let notes = self
            .label
            .map(|label| labels::notes(label, expires_ms, now_ms))
            .unwrap_or_default();
        let acts = Vec::from_iter(
            notes
                .iter()
                .map(|note| OperatorAct::Note(note.encode_to_vec())),
        );
        let node = api.services.assessor.clone();
        blocking(move || {
            let own = (node.rules.get().cluster_id(), &node.own);
            node.runs
                .describe_own(own, expires_ms, &notes, &self.doubts)
        })
        .await?;
        for verdict in api
            .node
            .mailbox
            .operate(&api.node.next_request, acts)
            .await?
        {
            verdict?;
        }
        Ok(())
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| shutting_down())?
}

fn matching(api: &Api, wanted: &FindRunsRequest) -> Result<Vec<LabelledRun>, ApiError> {
    let cluster_id = api.node.rules.get().cluster_id();
    let own = api.node.node_id.as_str();
    let trustee = match wanted.requested_by.as_str() {
        "" => own,
        other => other,
    };
    let mut found = BTreeSet::new();
    for run in &wanted.runs {
        found.insert((run.expires_ms, run.requested_by.as_str()));
    }
    for expires_ms in api.storage.runs.named(cluster_id, trustee, wanted)? {
        found.insert((expires_ms, trustee));
    }
    if wanted.continues_ms > 0 {
        let later = api
            .storage
            .runs
            .continuing(cluster_id, trustee, wanted.continues_ms)?;
        found.extend(later.into_iter().map(|expires_ms| (expires_ms, trustee)));
    }
    for expires_ms in api.storage.runs.with_ids(cluster_id, &wanted.tx_ids)? {
        found.insert((expires_ms, own));
    }
    if wanted.with_rows && found.len() > MOST_WITH_ROWS {
        let why = format!("cannot be set, because more than {MOST_WITH_ROWS} runs match");
        return Err(invalid("with_rows", why));
    }
    let mut runs = Vec::new();
    for (expires_ms, requested_by) in found.into_iter().rev() {
        let id = RunId {
            requested_by: requested_by.to_owned(),
            expires_ms,
        };
        runs.push(LabelledRun {
            label: api.storage.runs.label(cluster_id, &id, wanted.with_rows)?,
            doubts: match wanted.with_rows && requested_by == own {
                true => api.storage.runs.doubts(expires_ms)?,
                false => Vec::new(),
            },
            id: Some(id),
        });
    }
    Ok(runs)
}

/// Waits until the search has everything that the replicated log has now. Returns false if it gives up.
async fn await_search(api: &Api) -> Result<bool, ApiError> {
    let revision = api.look(|engine| engine.state().revision()).await?;
    let until = Instant::now() + SEARCH_PATIENCE;
    while Instant::now() < until {
        let progress = api.services.assessor.indexed(revision).await?;
        if progress.covers(revision) {
            return Ok(true);
        }
        quorate_tasks::turn::end();
        sleep(Duration::from_millis(200)).await;
    }
    Ok(false)
}

pub(super) async fn find(api: &Api, wanted: FindRunsRequest) -> Result<FindRunsResponse, ApiError> {
    for (field, count) in [("runs", wanted.runs.len()), ("tx_ids", wanted.tx_ids.len())] {
        if count > MOST_ROWS {
            return Err(invalid(field, format!("must be at most {MOST_ROWS}")));
        }
    }
    let awaits_search = wanted.await_search;
    let node = api.clone();
    let runs = blocking(move || matching(&node, &wanted)).await?;
    let search_lags = awaits_search && !runs.is_empty() && !await_search(api).await?;
    Ok(FindRunsResponse { runs, search_lags })
}

pub(super) fn check_headings(headings: &[String]) -> Result<(), ApiError> {
    let are_short = headings.iter().all(|heading| heading.len() <= MAX_TEXT_LEN);
    if are_short && (1..=MOST_COLUMNS).contains(&headings.len()) {
        return Ok(());
    }
    let why = format!("must be 1 to {MOST_COLUMNS}, with at most {MAX_TEXT_LEN} bytes each");
    Err(invalid("headings", why))
}

fn check_columns(headings: &[String], columns: &[String]) -> Result<(), ApiError> {
    check_headings(headings)?;
    let is_name = |name: &String| {
        let is_letter = |letter: char| letter.is_ascii_lowercase() || letter == '_';
        name.len() <= 32 && name.chars().all(is_letter)
    };
    if columns.len() != headings.len() || !columns.iter().all(is_name) {
        let why = "must have a name such as payee, or an empty text, for each heading";
        return Err(invalid("columns", why));
    }
    Ok(())
}

pub(super) fn save_columns(api: &Api, choice: &SaveColumnChoiceRequest) -> Result<(), ApiError> {
    check_columns(&choice.headings, &choice.columns)?;
    api.storage
        .runs
        .save_column_choice(&choice.headings, &choice.columns)
}

pub(super) fn save_used_columns(
    api: &Api,
    request: &SaveUsedColumnsRequest,
    may_approve: bool,
) -> Result<(), ApiError> {
    let act = request.act();
    // A requester could otherwise choose the column with which the approvers check the run.
    if act != RequestAct::Request && !(act == RequestAct::Approve && may_approve) {
        let why = "must be REQUEST, or APPROVE for a caller who may approve";
        return Err(invalid("act", why));
    }
    let used = request.used.clone().unwrap_or_default();
    check_columns(&request.headings, &used.columns)?;
    if used.with_numbers.len() > used.columns.len() {
        return Err(invalid("with_numbers", "must not outnumber the columns"));
    }
    api.storage
        .runs
        .save_used_columns(&request.headings, act, &used)
}
