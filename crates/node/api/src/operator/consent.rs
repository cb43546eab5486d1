//! Implements `AcceptConsequences` and `DismissLeftBehind`.

use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::RulesDigest;
use quorate_protocol::wire::{
    AcceptConsequencesRequest, AcceptConsequencesResponse, DismissLeftBehindRequest,
    DismissLeftBehindResponse,
};

use super::Operators;

pub(super) async fn accept(
    node: &Operators,
    by: &str,
    request: AcceptConsequencesRequest,
) -> Result<AcceptConsequencesResponse, ApiError> {
    let digest =
        RulesDigest::try_from(&request.digest[..]).map_err(|error| invalid("digest", error))?;
    let consent = request.consent.unwrap_or_default();
    let forecast = node.forecasts.accept(digest, &consent).await?;
    if forecast.is_none() {
        let why = "no open proposal has this digest: list the proposals with `quorate rules diff`";
        return Err(invalid("digest", why));
    }
    // Manual: An operator accepted consequences of a proposed change of the rules, so that the node can
    // vote for it.
    tracing::warn!(
        operator = by,
        %digest,
        missing_keys = ?consent.missing_keys,
        releases = ?consent.releases,
        leaves = ?consent.leaves,
        "operator.accept_consequences"
    );
    Ok(AcceptConsequencesResponse { forecast })
}

pub(super) async fn dismiss(
    node: &Operators,
    by: &str,
    request: &DismissLeftBehindRequest,
) -> Result<DismissLeftBehindResponse, ApiError> {
    let dismissed = node
        .old_addresses
        .dismiss(request.epoch, &request.asset)
        .await?;
    // Manual: An operator ended the report of money at an earlier address.
    tracing::warn!(operator = by, dismissed, "operator.dismiss_left_behind");
    Ok(DismissLeftBehindResponse { dismissed })
}
