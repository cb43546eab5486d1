//! Makes requests, as a new payment run or as further rows of one.

use std::collections::BTreeSet;

use quorate_engine::{Engine, Reject};
use quorate_invoice::{Finding, Origin};
use quorate_node_common::shared::status::{ApiError, invalid, refused_request};
use quorate_node_payments::payments::assess::{Purpose, Row, assess};
use quorate_node_payments::payments::facts::Viewer;
use quorate_node_payments::payments::item::read_item;
use quorate_node_payments::payments::review::{error_of, rows};
use quorate_protocol::request::{
    DEFAULT_LIFETIME_MS, MAX_LIFETIME_MS, MAX_OPEN_REQUESTS, RequestError,
};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{CreateRequestsRequest, CreateRequestsResponse, Payment, RunId};

use super::check_count;
use super::runs::Description;
use super::say::{Call, check_distinct, is_settled, repeat};
use crate::service::name_of;

/// The shortest time for which a request stays open.
const LEAST_LIFETIME_MS: u64 = 1_000;

/// The expiries of this trustee's open requests, from `from_ms` on.
fn own_expiries(engine: &Engine, from_ms: u64) -> BTreeSet<u64> {
    let own = engine.node_id();
    let all = engine.state().requests().flat_map(|it| &it.1.all);
    let later = all.filter(|request| request.expires_ms >= from_ms && request.by == *own);
    later.map(|request| request.expires_ms).collect()
}

impl Call<'_> {
    /// Publishes the label of a correction that requests nothing. The label gets an expiry of its own,
    /// because the corrected run keeps its label, and may have expired or be a colleague's.
    pub(super) async fn mark_late_rows(self, description: Description) -> Result<(), ApiError> {
        let maker = name_of(self.client.as_ref());
        let now_ms = self.api.clocks.likely_wall_ms();
        let wanted_ms = now_ms + DEFAULT_LIFETIME_MS;
        let expiries = self.api.look(move |engine| own_expiries(engine, wanted_ms));
        let expiries = expiries.await?;
        let expires_ms = self
            .api
            .storage
            .runs
            .begin(&maker, wanted_ms, &expiries, now_ms)?;
        description.publish(self.api, expires_ms).await
    }

    /// Makes requests, as a new payment run or in the caller's run with this expiry.
    pub(super) async fn create(
        self,
        request: CreateRequestsRequest,
        run: Option<u64>,
        description: Description,
    ) -> Result<CreateRequestsResponse, ApiError> {
        check_count("items", request.items.len())?;
        let lifetime_ms = match request.lifetime_ms {
            0 => DEFAULT_LIFETIME_MS,
            ms @ LEAST_LIFETIME_MS..=MAX_LIFETIME_MS => ms,
            _ => return Err(invalid("lifetime_ms", "must be 0, or 1 s to 90 days")),
        };
        let mut viewer = Viewer::new(&self.api.services.assessor)?;
        let refused = |at: usize, why: &str| {
            invalid(
                "items",
                format!("item {}: {why}. Nothing was requested", at + 1),
            )
        };
        let mut items = Vec::with_capacity(request.items.len());
        for (at, item) in request.items.iter().enumerate() {
            let read = read_item(&viewer, item).await;
            items.push(read.map_err(|error| refused(at, &error.message))?);
        }
        check_distinct("items", items.iter().map(|it| &it.tx_id))?;
        let maker = name_of(self.client.as_ref());
        let now_ms = self.api.clocks.likely_wall_ms();
        run.map_or(Ok(()), |it| self.api.storage.runs.check(&maker, it))?;
        let mut expires_ms = run.unwrap_or(now_ms + lifetime_ms);
        let mut new = Vec::new();
        let (mut checked, standings) = rows(&mut viewer, items.clone()).await?;
        assess(&viewer, &mut checked, Purpose::Request, &[]).await?;
        for (at, (row, standing)) in checked.iter().zip(standings).enumerate() {
            let stop = row.stop(Origin::Request).filter(|_| row.is_new());
            let unpayable = stop.clone().filter(|it| it.field != "tx_id");
            if let Some(error) = error_of(&row.item, None, viewer.account()).or(unpayable) {
                return Err(refused(at, &error.message));
            }
            if let Some(refusal) = &standing.refusal {
                return Err(refused_request(refusal, viewer.account()));
            }
            if let Some(error) = stop
                && let Some(finding) = Finding::of(&error.reason)
            {
                let (reason, why) = (
                    finding.reason(),
                    format!("{}. Nothing was requested", error.message),
                );
                return Err(ApiError::NotPossible { reason, why });
            }
            new.extend(row.is_new().then(|| RequestBody {
                memo: request.items[at].memo.clone(),
                ..row.item.request(expires_ms)
            }));
        }
        let own = self.api.look(move |engine| {
            let open = engine.state().requests_of(engine.node_id());
            (open, own_expiries(engine, expires_ms))
        });
        let (open, expiries) = own.await?;
        if open + new.len() > MAX_OPEN_REQUESTS {
            return Err(Reject::Request(RequestError::TooMany).into());
        }
        if run.is_none() && !new.is_empty() {
            expires_ms = self
                .api
                .storage
                .runs
                .begin(&maker, expires_ms, &expiries, now_ms)?;
            new.iter_mut().for_each(|it| it.expires_ms = expires_ms);
        }
        if !new.is_empty() {
            description.publish(self.api, expires_ms).await?;
        }
        let created = new.len() as u32;
        for verdict in self.say(new.clone()).await? {
            match verdict {
                Ok(_) => {}
                Err(Reject::Request(error)) => {
                    return Err(refused_request(&error, viewer.account()));
                }
                Err(reject) => return Err(reject.into()),
            }
        }
        self.wait(new.clone(), is_settled).await?;
        let (rows, standings) = rows(&mut viewer, items).await?;
        let mut payments = Vec::with_capacity(rows.len());
        for (row, standing) in rows.into_iter().zip(standings) {
            if !row.is_new() {
                payments.push(row.payment);
                continue;
            }
            if let Some(refusal) = standing.refusal {
                return Err(refused_request(&refusal, viewer.account()));
            }
            let said = new.iter().find(|said| said.tx_id == row.item.tx_id);
            payments.push(Box::pin(self.ended_meanwhile(&viewer, row, said)).await?);
        }
        let run = (created > 0).then(|| RunId {
            requested_by: self.api.node.node_id.to_string(),
            expires_ms,
        });
        Ok(CreateRequestsResponse {
            payments,
            created,
            run,
        })
    }

    /// Describes a row that has no open request at the end of the call. `said` is the request that
    /// this call has made for it, if any.
    ///
    /// The row is not requested again, because that would undo a colleague's cancellation.
    async fn ended_meanwhile(
        &self,
        viewer: &Viewer<'_>,
        row: Row,
        said: Option<&RequestBody>,
    ) -> Result<Payment, ApiError> {
        let tx_id = &row.item.tx_id;
        let ended = viewer.ended(tx_id, &row.payment.digest).await?;
        let ended = ended.map(|facts| viewer.payment(tx_id, facts));
        let Some(said) = said.cloned() else {
            return ended.ok_or_else(repeat);
        };
        if let Some(ended) = ended
            && let Some(request) = &ended.request
            && request.expires_ms == said.expires_ms
        {
            return Ok(ended);
        }
        // The replicated log has refused this call's request, or may still record it.
        let verdict = move |engine: &Engine| engine.state().takes_request(engine.node_id(), &said);
        match self.api.look(verdict).await? {
            Ok(_) => Err(repeat()),
            Err(refusal) => Err(refused_request(&refusal, viewer.account())),
        }
    }
}
