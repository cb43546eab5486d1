//! The methods of `PeopleService` with which people add payees.

use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::people::challenges::{Action, SignedPayee, Subject};
use quorate_node_payments::policy::payees::Payees;
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::{
    CreatePayeeChallengeRequest, CreatePayeeChallengeResponse, ListPayeeProposalsRequest,
    ListPayeeProposalsResponse, PayeeProposal, SignPayeeRequest, SignPayeeResponse,
    StopPayeeRequest, StopPayeeResponse,
};
use quorate_tls::PeerInfo;
use tonic::Request;

use super::sessions::signed_in;
use super::{Api, name_of};

fn proposal(SignedPayee { id, name, address }: SignedPayee) -> PayeeProposal {
    PayeeProposal {
        id,
        name,
        address,
        ..PayeeProposal::default()
    }
}

pub(super) async fn list(
    api: &Api,
    _: Request<ListPayeeProposalsRequest>,
) -> Result<ListPayeeProposalsResponse, ApiError> {
    api.services.payees.with(Payees::list).await
}

pub(super) async fn challenge(
    api: &Api,
    request: Request<CreatePayeeChallengeRequest>,
) -> Result<CreatePayeeChallengeResponse, ApiError> {
    let person = signed_in(&request)?.name.clone();
    let CreatePayeeChallengeRequest { name, address, id } = request.into_inner();
    let (wanted, own) = (proposal(SignedPayee { id, name, address }), person.clone());
    let view = api
        .services
        .payees
        .with(move |it| it.admit(&own, wanted))
        .await?
        .view;
    let PayeeProposal {
        id, name, address, ..
    } = view.clone();
    let subject = match id.is_empty() {
        true => Subject::Propose(SignedPayee { id, name, address }),
        false => Subject::Confirm(SignedPayee { id, name, address }),
    };
    Ok(CreatePayeeChallengeResponse {
        challenge: Some(api.services.people.challenge(
            &person,
            subject,
            api.node.clock.wall_ms(),
        )?),
        proposal: Some(view),
    })
}

pub(super) async fn sign(
    api: &Api,
    request: Request<SignPayeeRequest>,
) -> Result<SignPayeeResponse, ApiError> {
    let assertion = request.get_ref().assertion.clone().unwrap_or_default();
    let (own, now_ms) = (Some(signed_in(&request)?), api.node.clock.wall_ms());
    let actions = [Action::ProposePayee, Action::ConfirmPayee];
    let (signer, challenge) = api
        .services
        .people
        .verify(&actions, own, &assertion, now_ms)?;
    let signed = challenge.payee.map(proposal).unwrap_or_default();
    let stored = api
        .services
        .payees
        .with(|it| it.sign(signer, signed, assertion));
    let proposal = Some(stored.await?);
    Ok(SignPayeeResponse { proposal })
}

pub(super) async fn stop(
    api: &Api,
    request: Request<StopPayeeRequest>,
) -> Result<StopPayeeResponse, ApiError> {
    let peer = request.extensions().get::<PeerInfo>();
    let caller = (
        name_of(peer),
        peer.ok_or(ApiError::NoIdentity)?.identity.role,
    );
    let StopPayeeRequest { id, reason } = request.into_inner();
    let reason = to_memo(&reason);
    let stop = format!("the stop of the payee {}", to_memo(&id));
    let stopped = api
        .services
        .payees
        .with(move |it| it.stop(caller, id.trim(), &reason));
    let proposal = Some(match stopped.await {
        failed @ Err(ApiError::NotPossible {
            reason: "JOURNAL_FAILED",
            ..
        }) => api.pause_unless_stored(&stop, failed).await?,
        stopped => stopped?,
    });
    Ok(StopPayeeResponse { proposal })
}
