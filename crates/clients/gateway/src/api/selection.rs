//! Narrows an export to the matches of a search or to one run, and finds the name of each row's run.

use std::collections::{HashMap, HashSet};

use axum::http::StatusCode;
use quorate_protocol::wire::{
    FindRunsRequest, ListPaymentsRequest, ListPaymentsResponse, Payment, PaymentStage, RunId,
    SearchPaymentsRequest,
};

use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Node;

/// The most matches, whose ids an export keeps in memory.
const MOST_MATCHES: u32 = 50_000;

/// How far a payment's time in the search can be from its block's.
const MARGIN_MS: u64 = 86_400_000;

/// The parameters of an export that the node's list does not know.
#[derive(Default)]
pub(super) struct Selection {
    text: String,
    run: Option<RunId>,
    /// Whether the file gets a last column with the name of the run.
    pub(super) names_runs: bool,
    /// The ids of the matches. Without a search, every payment of the list is exported.
    ids: Option<HashSet<String>>,
}

/// The names of the runs of one page.
#[derive(Default)]
pub(super) struct RunNames(HashMap<RunId, String>);

impl RunNames {
    pub(super) fn of(&self, payment: &Payment) -> &str {
        let name = payment.run_id().and_then(|run| self.0.get(&run));
        name.map_or("", String::as_str)
    }
}

impl Selection {
    /// Takes its parameters out of a query.
    pub(super) fn take_from(query: &mut Pairs) -> Result<Self, Problem> {
        let mut selection = Self::default();
        for (name, value) in std::mem::take(query) {
            match name.as_str() {
                "search" => selection.text = value,
                "run" => {
                    let split = value.rsplit_once(':');
                    let run = split.and_then(|(trustee, expiry)| {
                        Some(RunId {
                            requested_by: trustee.to_owned(),
                            expires_ms: expiry.parse().ok()?,
                        })
                    });
                    let why = "run must be a trustee and an expiry, as in alice:1800000000000";
                    selection.run = Some(run.ok_or_else(|| Problem::invalid(why))?);
                }
                "run_names" => {
                    let why = "run_names must be true or false";
                    selection.names_runs = value.parse().map_err(|_| Problem::invalid(why))?;
                }
                _ => query.push((name, value)),
            }
        }
        Ok(selection)
    }

    /// How the name of the file begins, so that an export of one run cannot pass for all payments.
    pub(super) async fn contents(&self, node: &Node) -> Result<String, Problem> {
        let Some(run) = &self.run else {
            return Ok("payments".to_owned());
        };
        let wanted = FindRunsRequest {
            runs: vec![run.clone()],
            ..FindRunsRequest::default()
        };
        let found = node.session().find_runs(wanted).await?.pop();
        let name = found.and_then(|run| run.label).unwrap_or_default().name;
        let words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
        let words = ["run"]
            .into_iter()
            .chain(words.filter(|word| !word.is_empty()));
        Ok(Vec::from_iter(words).join("-"))
    }

    /// Finds the paid matches, and shortens the list's period to theirs.
    pub(super) async fn search(
        &mut self,
        node: &Node,
        list: &mut ListPaymentsRequest,
    ) -> Result<(), Problem> {
        if self.text.trim().is_empty() && self.run.is_none() {
            return Ok(());
        }
        let mut wanted = SearchPaymentsRequest {
            text: self.text.clone(),
            run: self.run.clone(),
            from_ms: list.from_ms,
            until_ms: list.until_ms,
            page_size: 1_000,
            ..SearchPaymentsRequest::default()
        };
        if list.confirmed_only {
            wanted.set_stage(PaymentStage::Paid);
        }
        let mut ids = HashSet::new();
        let mut first_ms = u64::MAX;
        loop {
            let mut found = node.client.search_payments(wanted.clone()).await?;
            if found.lags {
                let why = "the search is still being prepared, so the export could miss payments. \
                           Try again in a minute";
                let status = StatusCode::SERVICE_UNAVAILABLE;
                return Err(Problem::new(status, "SEARCH_UNAVAILABLE", why));
            }
            if found.total > MOST_MATCHES {
                return Err(Problem::invalid(format!(
                    "the search has {} matches, and an export can follow {MOST_MATCHES}. Choose a \
                     shorter period, or export without a search",
                    found.total
                )));
            }
            for payment in found.payments {
                first_ms = first_ms.min(payment.opened_ms);
                ids.insert(payment.tx_id);
            }
            match found.page_tokens.pop() {
                Some(token) if found.more => wanted.page_token = token,
                _ => break,
            }
        }
        if !ids.is_empty() {
            list.from_ms = list.from_ms.max(first_ms.saturating_sub(MARGIN_MS));
        }
        self.ids = Some(ids);
        Ok(())
    }

    /// Keeps only the matches of a page. Returns the names of their runs, if the file has that column.
    pub(super) async fn apply(
        &self,
        node: &Node,
        page: &mut ListPaymentsResponse,
    ) -> Result<Option<RunNames>, Problem> {
        if let Some(ids) = &self.ids {
            page.payments.retain(|payment| ids.contains(&payment.tx_id));
            page.undone.retain(|payment| ids.contains(&payment.tx_id));
        }
        if !self.names_runs {
            return Ok(None);
        }
        let runs = HashSet::<_>::from_iter(page.payments.iter().filter_map(Payment::run_id));
        let wanted = FindRunsRequest {
            runs: Vec::from_iter(runs),
            ..FindRunsRequest::default()
        };
        let found = node.session().find_runs(wanted).await?.into_iter();
        let names = found.filter_map(|run| Some((run.id?, run.label?.name)));
        Ok(Some(RunNames(names.collect())))
    }
}
