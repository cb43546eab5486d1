//! Reads payment runs, requests their rows, and compares a run with the one that it pays again.

use std::collections::{BTreeMap, HashMap, HashSet};

use quorate_client::Error;
use quorate_invoice::Status;
use quorate_protocol::reasons;
use quorate_protocol::wire::{
    AcceptedDoubt, CreateRequestsRequest, CreateRequestsResponse, CreateRunRequest,
    ExtendRunRequest, FindRunsRequest, LabelledRun, ListRunHistoryRequest, PastRun, Payment,
    PaymentOutcome, RequestAct, RequestItem, RequestName, RunId, RunLabel, SearchPaymentsRequest,
    SearchPaymentsResponse,
};

use crate::session::{
    Answered, CHUNK, Interrupted, Pick, Session, Skipped, has_threshold, is_open,
    is_unknown_method, refusal,
};

/// What became of the outdated rows of a corrected run.
pub struct Cancellations {
    /// The rows whose requests have not closed as CANCELLED.
    pub left: Vec<Skipped>,
    /// What will become of each id, by the id. An older node does not say.
    pub outcomes: BTreeMap<String, PaymentOutcome>,
}

/// The most runs that are read for one comparison. Each takes a search of the whole history.
pub(crate) const MOST_RUNS: usize = 50;

/// How often a run is read if its rows change meanwhile.
const READINGS: usize = 3;

/// A payment run on one account.
pub struct RunRows {
    /// Its rows in the order of their file, with their sums. Rows that the label lacks come last.
    pub found: SearchPaymentsResponse,
    /// What its requester says about it. It is empty if the node knows nothing.
    pub label: RunLabel,
    /// The doubts that its maker has accepted, if this trustee has made it.
    pub doubts: Vec<AcceptedDoubt>,
    /// False if the rows kept changing while they were read, so that some may be missing.
    pub is_whole: bool,
}

fn is_not_your_run(error: &Error) -> bool {
    error.reason().as_deref() == Some(reasons::NOT_YOUR_RUN)
}

impl Session<'_> {
    /// The runs that match. An older node knows no labels, and finds none.
    pub async fn find_runs(self, wanted: FindRunsRequest) -> Result<Vec<LabelledRun>, Error> {
        match self.client.find_runs(wanted).await {
            Err(error) if is_unknown_method(&error) => Ok(Vec::new()),
            answer => Ok(answer?.runs),
        }
    }

    /// The runs of a run's series on this account, newest first. An older node knows no series.
    pub async fn series(self, id: &RunId) -> Result<Vec<PastRun>, Error> {
        let wanted = ListRunHistoryRequest {
            series_of: Some(id.clone()),
            page_size: CHUNK as u32,
            ..ListRunHistoryRequest::default()
        };
        match self.client.list_run_history(wanted).await {
            Err(error) if is_unknown_method(&error) => Ok(Vec::new()),
            answer => Ok(answer?.runs),
        }
    }

    async fn search_run(self, id: &RunId) -> Result<SearchPaymentsResponse, Error> {
        let mut all = SearchPaymentsResponse::default();
        loop {
            let request = SearchPaymentsRequest {
                run: Some(id.clone()),
                page_size: CHUNK as u32,
                page_token: all.page_tokens.pop().unwrap_or_default(),
                ..Default::default()
            };
            let earlier = all.payments;
            all = self.client.search_payments(request).await?;
            all.payments.extend(earlier);
            if !all.more || all.page_tokens.is_empty() {
                // A row that is paid between two pages can be on both.
                let mut seen = HashSet::new();
                all.payments.retain(|row| seen.insert(row.digest.clone()));
                return Ok(all);
            }
        }
    }

    /// Reads all rows of a run.
    pub async fn run(self, id: &RunId) -> Result<RunRows, Error> {
        let is_whole =
            |found: &SearchPaymentsResponse| found.payments.len() == found.total as usize;
        let mut found = self.search_run(id).await?;
        for _ in 1..READINGS {
            if !is_whole(&found) {
                found = self.search_run(id).await?;
            }
        }
        let wanted = FindRunsRequest {
            runs: vec![id.clone()],
            with_rows: true,
            ..FindRunsRequest::default()
        };
        // People stop a run from the list of its rows, so the lack of a label must not hide them.
        let labelled = self.find_runs(wanted).await.unwrap_or_default();
        let labelled = labelled.into_iter().next().unwrap_or_default();
        let label = labelled.label.unwrap_or_default();
        let places = HashMap::<_, usize>::from_iter(label.tx_ids.iter().zip(0..));
        found.payments.sort_by_cached_key(|row| {
            let place = places.get(&row.tx_id).copied().unwrap_or(usize::MAX);
            (place, row.tx_id.len(), row.tx_id.clone())
        });
        Ok(RunRows {
            is_whole: is_whole(&found),
            found,
            label,
            doubts: labelled.doubts,
        })
    }

    /// Cancels the outdated rows of a corrected run. Nothing may be requested in their place while
    /// any of them is left.
    pub async fn cancel_outdated(self, rows: &[RequestName]) -> Result<Cancellations, Interrupted> {
        let picks = Vec::from_iter(rows.iter().map(|name| Pick {
            name: name.clone(),
            replaces_decline: false,
            stop_ids: Vec::new(),
        }));
        // One call takes each id once, but an earlier addition may have given an id a second request.
        let mut rounds = Vec::<Vec<Pick>>::new();
        let mut counts = HashMap::<String, usize>::new();
        for pick in picks {
            let count = counts.entry(pick.name.tx_id.clone()).or_default();
            if rounds.len() == *count {
                rounds.push(Vec::new());
            }
            rounds[*count].push(pick);
            *count += 1;
        }
        let mut answered = Answered::default();
        let mut outcomes = BTreeMap::new();
        for picks in rounds {
            let part = self.answer(RequestAct::Cancel, "", &picks).await?;
            answered.recorded.extend(part.recorded);
            answered.skipped.extend(part.skipped);
            for outcome in part.outcomes {
                outcomes.insert(outcome.tx_id.clone(), outcome);
            }
        }
        let cancelled = answered.recorded.iter();
        let cancelled = cancelled.filter(|payment| Status::of(payment) == Status::Cancelled);
        let cancelled = HashSet::<_>::from_iter(cancelled.map(|payment| &payment.digest));
        let refused = answered.skipped.iter();
        let refused = HashMap::<_, _>::from_iter(refused.map(|row| (&row.tx_id, &row.error)));
        let unheard = refusal(
            reasons::NOT_RECORDED,
            "the other trustees have not heard of its cancellation yet",
        );
        let left = rows.iter().filter(|name| !cancelled.contains(&name.digest));
        let left = Vec::from_iter(left.map(|name| {
            Skipped {
                tx_id: name.tx_id.clone(),
                row: None,
                payee: String::new(),
                error: refused
                    .get(&name.tx_id)
                    .copied()
                    .unwrap_or(&unheard)
                    .clone(),
            }
        }));
        Ok(Cancellations { left, outcomes })
    }

    /// Publishes [`crate::Plan::late_label`], so that nobody pays those rows again unawares.
    pub async fn mark_late_rows(self, label: RunLabel) -> Result<(), Error> {
        let request = CreateRunRequest {
            label: Some(label),
            ..CreateRunRequest::default()
        };
        self.client.create_run(request).await?;
        Ok(())
    }

    /// Creates requests in a run that the caller has begun, also on another account, or else in the run
    /// that `details` names, or else in a new one. A node that is too old or on another machine cannot
    /// continue a run, and the response then names a new one.
    ///
    /// `details` is [`crate::Plan::run`]. Its label is taken out once the node has it.
    pub async fn create_in(
        self,
        run: Option<RunId>,
        items: &[RequestItem],
        lifetime_ms: u64,
        details: &mut CreateRunRequest,
    ) -> Result<CreateRequestsResponse, Interrupted> {
        let mut all = CreateRequestsResponse {
            run,
            ..Default::default()
        };
        for chunk in items.chunks(CHUNK) {
            let done = all.payments.len();
            (self.progress)(done, items.len());
            let ids = HashSet::<_>::from_iter(chunk.iter().map(|item| &item.tx_id));
            let doubts = details.doubts.iter();
            let doubts =
                doubts.filter(|doubt| doubt.tx_id.is_empty() || ids.contains(&doubt.tx_id));
            let request = CreateRunRequest {
                items: chunk.to_vec(),
                lifetime_ms,
                expires_ms: all
                    .run
                    .as_ref()
                    .map_or(details.expires_ms, |run| run.expires_ms),
                label: details.label.clone(),
                doubts: doubts.cloned().collect(),
            };
            let part = self.create_part(request).await;
            let part = part.map_err(|error| Interrupted { done, error })?;
            if part.created > 0 {
                details.label = None;
            }
            all.created += part.created;
            all.payments.extend(part.payments);
            all.run = part.run.or(all.run);
        }
        Ok(all)
    }

    async fn create_part(
        self,
        mut request: CreateRunRequest,
    ) -> Result<CreateRequestsResponse, Error> {
        match self.send_part(request.clone()).await {
            Err(error)
                if request.expires_ms > 0
                    && (is_not_your_run(&error) || is_unknown_method(&error)) =>
            {
                request.expires_ms = 0;
                self.send_part(request).await
            }
            answer => answer,
        }
    }

    /// Uses the older methods if there is nothing to say about the run, or if the node has no others.
    async fn send_part(self, request: CreateRunRequest) -> Result<CreateRequestsResponse, Error> {
        if request.label.is_some() || !request.doubts.is_empty() {
            match self.client.create_run(request.clone()).await {
                Err(error) if is_unknown_method(&error) => {}
                answer => return Ok(answer?.requests.unwrap_or_default()),
            }
        }
        let CreateRunRequest {
            items,
            lifetime_ms,
            expires_ms,
            ..
        } = request;
        if expires_ms == 0 {
            let request = CreateRequestsRequest { items, lifetime_ms };
            return self.client.create_requests(request).await;
        }
        let extended = self
            .client
            .extend_run(ExtendRunRequest { items, expires_ms });
        Ok(extended.await?.requests.unwrap_or_default())
    }
}

/// How a run differs from what an earlier run has really paid. Payees are compared by their addresses.
#[derive(Default)]
pub struct Differences<'a> {
    /// How many rows pay the same amount to the same address.
    pub unchanged: usize,
    /// Each paid row, with the new row that has its payee and its asset but differs otherwise.
    pub changed: Vec<(&'a Payment, &'a Payment)>,
    /// The new rows that repeat a row which a corrected file has dropped or changed too late.
    pub mistaken: Vec<&'a Payment>,
    /// The new rows for other payees.
    pub added: Vec<&'a Payment>,
    /// The paid rows that the new run lacks.
    pub dropped: Vec<&'a Payment>,
}

impl<'a> Differences<'a> {
    /// Compares the rows that are new, paid or can still be paid with the earlier rows that were paid.
    /// `late_ids` is [`crate::WholeRun::late_ids`].
    pub fn of(earlier: &'a [Payment], late_ids: &HashSet<String>, now: &'a [Payment]) -> Self {
        type Key = fn(&Payment) -> Option<[&str; 4]>;
        let same: Key = |row| Some([&row.payee, &row.token, &row.amount, &row.chain_memo]);
        let same_address: Key = |row| Some([&row.payee, &row.token, "", ""]);
        let same_name: Key = |row| {
            let name = Some(row.payee_name.as_str()).filter(|name| !name.is_empty())?;
            Some([name, &row.token, "", ""])
        };
        let same_stated_name: Key = |row| {
            let name = Some(row.stated_name.as_str()).filter(|name| !name.is_empty())?;
            Some([name, &row.token, "", ""])
        };
        let is_due = |row: &&Payment| row.status.is_empty() || is_open(row) || has_threshold(row);
        let paid = earlier
            .iter()
            .filter(|row| Status::of(row) == Status::Confirmed);
        let mut paid = Vec::from_iter(paid.map(Some));
        let is_late = |row: &Payment| late_ids.contains(&row.tx_id);
        // Of two equal rows, a new row repeats the one that the correction has kept.
        paid.sort_by_key(|row| row.is_some_and(is_late));
        let mut differences = Self {
            added: Vec::from_iter(now.iter().filter(is_due)),
            ..Self::default()
        };
        for (key, is_unchanged) in [
            (same, true),
            (same_address, false),
            (same_name, false),
            (same_stated_name, false),
        ] {
            // A contract call has no payee, and so is like no other row.
            let key = |row: &'a Payment| key(row).filter(|_| !row.payee.is_empty());
            let mut places = BTreeMap::<_, Vec<usize>>::new();
            for (at, row) in paid.iter().enumerate().rev() {
                if let Some(key) = row.and_then(key) {
                    places.entry(key).or_default().push(at);
                }
            }
            for row in std::mem::take(&mut differences.added) {
                let place = key(row).and_then(|key| places.get_mut(&key)?.pop());
                match place.and_then(|at| paid[at].take()) {
                    None => differences.added.push(row),
                    Some(old) if is_unchanged && is_late(old) => differences.mistaken.push(row),
                    Some(_) if is_unchanged => differences.unchanged += 1,
                    Some(old) => differences.changed.push((old, row)),
                }
            }
        }
        differences.dropped = paid.into_iter().flatten().collect();
        differences
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::Request;

    use super::*;

    /// Each row has a name, an address, an amount and a status.
    fn rows(all: &[&str]) -> Vec<Payment> {
        let row = |text: &&str| {
            let words = Vec::from_iter(text.split(' ').map(str::to_owned));
            Payment {
                tx_id: (*text).to_owned(),
                payee_name: words[0].clone(),
                payee: words[1].clone(),
                amount: words[2].clone(),
                status: words[3].clone(),
                request: Some(Request {
                    closed: words[3] != "OPEN",
                    ..Request::default()
                }),
                ..Payment::default()
            }
        };
        all.iter().map(row).collect()
    }

    #[test]
    fn a_run_is_compared_only_with_what_was_paid() {
        let earlier = rows(&[
            "ann 0xa 1 CONFIRMED",
            "ben 0xb 2 CONFIRMED",
            "cy 0xc 3 CONFIRMED",
            "dee 0xd 4 EXPIRED",
            "eve 0xe 5 CONFIRMED",
        ]);
        let now = rows(&[
            "ann 0xa 1 OPEN",
            "ann 0xa 1 OPEN",
            "ben 0xb 9 OPEN",
            "cy 0xf 3 OPEN",
            "dee 0xd 4 OPEN",
            "eve 0xe 5 CANCELLED",
        ]);
        let found = Differences::of(&earlier, &HashSet::new(), &now);
        assert_eq!(found.unchanged, 1);
        assert_eq!(
            found.changed,
            [(&earlier[1], &now[2]), (&earlier[2], &now[3])]
        );
        assert_eq!(found.added, [&now[1], &now[4]]);
        assert_eq!(found.dropped, [&earlier[4]]);
    }
}
