//! Implements `CancelRequests`. The replicated log knows only which trustee has made a request, so
//! the node checks which of its people has.

use quorate_engine::{Engine, Reject};
use quorate_invoice::warning::item_error;
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::payments::facts::{Facts, Viewer};
use quorate_node_payments::payments::item::refused_by_log;
use quorate_protocol::request::RequestError;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::{AnswerResult, ItemError, RequestAct, RequestName, RequestState};
use quorate_protocol::{TxId, reasons};
use quorate_tls::Role;

use super::say::{Call, read_names, too_late};
use super::stops::{add_outcomes, unpublished};
use crate::service::name_of;

/// The cancellation of an open request and the request's maker, or why the log would refuse it.
fn cancellation(
    engine: &Engine,
    (tx_id, digest): &(TxId, Vec<u8>),
) -> Option<Result<(RequestBody, Option<String>), ItemError>> {
    let request = engine.state().requested(tx_id)?.of_digest(digest)?;
    let said = RequestBody::new(
        RequestAct::Cancel,
        tx_id.clone(),
        request.value.clone(),
        request.expires_ms,
    );
    Some(
        match engine.state().takes_request(engine.node_id(), &said) {
            Ok(_) => Ok((said, engine.staff(wall_ms(), tx_id, request).maker)),
            Err(error) => Err(refused_by_log("tx_id", &error, engine.account_name())),
        },
    )
}

/// The error of a cancellation whose request has not ended yet.
fn unproven(tx_id: &TxId) -> ItemError {
    let why = format!(
        "{tx_id} is not cancelled yet, and may still be paid, because too few trustees' nodes have \
         confirmed the cancellation. It ends when they have, and repeating the call is safe"
    );
    item_error("tx_id", reasons::NOT_RECORDED, why)
}

impl Call<'_> {
    pub(super) async fn cancel(
        self,
        requests: &[RequestName],
    ) -> Result<Vec<AnswerResult>, ApiError> {
        let (names, caller) = (read_names(requests)?, name_of(self.client.as_ref()));
        let is_operator = self
            .client
            .as_ref()
            .is_some_and(|it| it.identity.role == Role::Operator);
        let mut viewer = Viewer::lenient(&self.api.services.assessor).0;
        let judge = |(said, maker): (RequestBody, Option<String>)| match maker {
            _ if is_operator => Ok(said),
            Some(maker) if maker == caller => Ok(said),
            maker => Err(item_error(
                "tx_id",
                "NOT_OWN_REQUEST",
                format!(
                    "only {}an operator can cancel this request. An approver can decline it",
                    maker
                        .map(|it| format!("{it}, who has made it, or "))
                        .unwrap_or_default()
                ),
            )),
        };
        let before = viewer.look_up(&names, cancellation).await?;
        let all = Vec::from_iter(before.into_iter().filter_map(|it| it?.and_then(judge).ok()));
        let codes = &self.api.services.people.codes;
        codes.stop(all.iter().map(|said| &said.tx_id));
        for verdict in self.say(all).await? {
            // The state of the request explains a refusal by the log, below.
            if !matches!(verdict, Err(Reject::Request(_))) {
                verdict?;
            }
        }
        self.await_stops(&names).await?;
        let after = viewer.look_up(&names, |engine, name| {
            let request = engine.state().requested(&name.0)?.of_digest(&name.1)?;
            Some((
                Facts::of_request(engine, &name.0, request),
                cancellation(engine, name)?,
            ))
        });
        let after = after.await?;
        if after.iter().any(Option::is_none) {
            viewer.catch_up().await?;
        }
        let ids = Vec::from_iter(names.iter().map(|(tx_id, _)| tx_id.clone()));
        let mut results = Vec::with_capacity(names.len());
        for ((tx_id, digest), open) in names.into_iter().zip(after) {
            let (facts, refusal) = match open {
                Some((facts, said)) => {
                    let waiting = || unpublished(&viewer.payment(&tx_id, facts.clone()));
                    let refusal = said.and_then(judge).err().or_else(waiting);
                    let refusal = refusal.unwrap_or_else(|| unproven(&tx_id));
                    (Some(facts), Some(refusal))
                }
                None => (viewer.ended(&tx_id, &digest).await?, None),
            };
            let payment = facts.map(|it| viewer.payment(&tx_id, it));
            let error = refusal.or_else(|| {
                match payment
                    .as_ref()
                    .and_then(|it| Some((it.request.as_ref()?, &it.status)))
                {
                    Some((request, _)) if request.state() == RequestState::Cancelled => None,
                    Some((_, status)) => Some(too_late(&tx_id, status)),
                    None => Some(refused_by_log(
                        "digest",
                        &RequestError::Unknown(tx_id),
                        viewer.account(),
                    )),
                }
            });
            results.push(AnswerResult {
                payment,
                error,
                ..AnswerResult::default()
            });
        }
        add_outcomes(&mut viewer, &ids, &mut results).await?;
        Ok(results)
    }
}
