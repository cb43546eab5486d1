//! The methods of `PeopleService` with which people add payees.

use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::people::challenges::{Action, SignedPayee, Subject};
use quorate_node_payments::policy::payees::Payees;
use quorate_protocol::statement::to_memo;
use quorate_protocol::wire::{
    CreateChallengeResponse, CreatePayeeChallengeRequest, CreatePayeeChallengeResponse,
    CreatePayeeListChallengeRequest, CreatePayeeListChallengeResponse, ListPayeeProposalsRequest,
    ListPayeeProposalsResponse, PayeeProposal, ReviewPayeesRequest, ReviewPayeesResponse,
    ShownPayee, SignPayeeRequest, SignPayeeResponse, StopPayeeRequest, StopPayeeResponse,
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

fn shown(ShownPayee { id, name, address }: ShownPayee) -> PayeeProposal {
    proposal(SignedPayee { id, name, address })
}

pub(super) async fn list(
    api: &Api,
    _: Request<ListPayeeProposalsRequest>,
) -> Result<ListPayeeProposalsResponse, ApiError> {
    api.services.payees.with(Payees::list).await
}

pub(super) async fn review(
    api: &Api,
    request: Request<ReviewPayeesRequest>,
) -> Result<ReviewPayeesResponse, ApiError> {
    let wanted = request.into_inner().payees.into_iter().map(shown).collect();
    api.services
        .payees
        .with(|payees| payees.review(wanted))
        .await
}

/// The payees as the node has read them, if the person may sign for all of them.
async fn admitted(
    api: &Api,
    person: &str,
    wanted: Vec<PayeeProposal>,
) -> Result<Vec<PayeeProposal>, ApiError> {
    let person = person.to_owned();
    let all = api
        .services
        .payees
        .with(move |payees| payees.admit(&person, wanted));
    Ok(all
        .await?
        .into_iter()
        .map(|proposal| proposal.view)
        .collect())
}

fn challenge_for(
    api: &Api,
    person: &str,
    payees: &[PayeeProposal],
) -> Result<CreateChallengeResponse, ApiError> {
    let signed = Vec::from_iter(payees.iter().map(|payee| SignedPayee {
        id: payee.id.clone(),
        name: payee.name.clone(),
        address: payee.address.clone(),
    }));
    let subject = match signed.iter().all(|payee| payee.id.is_empty()) {
        true => Subject::Propose(signed),
        false => Subject::Confirm(signed),
    };
    api.services
        .people
        .challenge(person, subject, api.node.clock.wall_ms())
}

pub(super) async fn challenge(
    api: &Api,
    request: Request<CreatePayeeChallengeRequest>,
) -> Result<CreatePayeeChallengeResponse, ApiError> {
    let person = signed_in(&request)?.name.clone();
    let CreatePayeeChallengeRequest { name, address, id } = request.into_inner();
    let wanted = vec![proposal(SignedPayee { id, name, address })];
    let mut payees = admitted(api, &person, wanted).await?;
    Ok(CreatePayeeChallengeResponse {
        challenge: Some(challenge_for(api, &person, &payees)?),
        proposal: payees.pop(),
    })
}

pub(super) async fn list_challenge(
    api: &Api,
    request: Request<CreatePayeeListChallengeRequest>,
) -> Result<CreatePayeeListChallengeResponse, ApiError> {
    let person = signed_in(&request)?.name.clone();
    let wanted = request.into_inner().payees.into_iter().map(shown).collect();
    let payees = admitted(api, &person, wanted).await?;
    let challenge = Some(challenge_for(api, &person, &payees)?);
    Ok(CreatePayeeListChallengeResponse { challenge })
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
    let signed = challenge.payees.into_iter().map(proposal).collect();
    let stored = api
        .services
        .payees
        .with(move |it| it.sign(&signer, signed, &assertion));
    let proposals = stored.await?;
    Ok(SignPayeeResponse {
        proposal: proposals.first().cloned(),
        proposals,
    })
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
