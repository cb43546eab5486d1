//! Implements `Status` and `GetCertificate`, which each answer for one ballot.

use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::payments::facts::Viewer;
use quorate_node_payments::payments::resolve::{InState, is_known};
use quorate_protocol::TxId;
use quorate_protocol::wire::{GetCertificateResponse, StatusResponse};

use super::archived;
use crate::service::Api;

pub(super) async fn status(api: &Api, tx_id: TxId) -> Result<StatusResponse, ApiError> {
    let wanted = tx_id.clone();
    let waits = api.node.reports.waits();
    // One query gives both, so that the ballot and the outcome cannot contradict each other.
    let look = api.look(move |engine| InState::of(engine, &wanted, waits.as_ref()));
    let in_state = look.await?;
    let ballot = in_state.ballot(&tx_id).cloned();
    let mut viewer = Viewer::lenient(&api.services.assessor).0;
    viewer.catch_up().await?;
    let outcome = Some(in_state.outcome(&mut viewer).await?).filter(is_known);
    let Some(mut ballot) = ballot else {
        return Err(match outcome {
            None => api.unknown(tx_id).await,
            outcome => ApiError::no_ballot(tx_id, outcome),
        });
    };
    api.services.assessor.add_transaction(&mut ballot).await;
    Ok(StatusResponse {
        ballot: Some(ballot),
        outcome,
    })
}

pub(super) async fn certificate(
    api: &Api,
    tx_id: TxId,
) -> Result<GetCertificateResponse, ApiError> {
    let wanted = tx_id.clone();
    let look = api.look(move |engine| {
        let state = engine.state();
        (state.collected(&wanted).is_some(), state.proofs(&wanted))
    });
    match look.await? {
        (true, _) => archived::certificate(api.storage.audit.store(), &tx_id).await,
        (false, Some(proofs)) => Ok(proofs),
        (false, None) => {
            let mut viewer = Viewer::lenient(&api.services.assessor).0;
            let outcome = Some(viewer.outcome(&tx_id).await?).filter(is_known);
            Err(ApiError::no_ballot(tx_id, outcome))
        }
    }
}
