//! Lets a call that names a session act as that session's person.

use quorate_node_common::shared::status::ApiError;
use quorate_node_payments::people::store::Person;
use quorate_node_payments::people::{People, not_possible};
use quorate_tls::identity::PersonRole;
use quorate_tls::{Identity, PeerInfo};

/// The session of a call. The gate adds it to the call's extensions.
#[derive(Clone)]
pub(super) struct SignedIn {
    pub(super) person: Person,
    pub(super) session: String,
}

/// The person whose session makes a call.
pub(super) fn signed_in<T>(request: &tonic::Request<T>) -> Result<&Person, ApiError> {
    let person = request.extensions().get::<SignedIn>().map(|it| &it.person);
    let why = "only a person who has signed in with a passkey can do this";
    person.ok_or_else(|| not_possible("NOT_SIGNED_IN", why))
}

/// The roles that a person can have. Direct votes and operations need a TLS certificate.
pub(super) fn role_named(name: &str) -> Option<PersonRole> {
    match name {
        "reader" => Some(PersonRole::Reader),
        "requester" => Some(PersonRole::Requester),
        "approver" => Some(PersonRole::Approver),
        _ => None,
    }
}

/// Finds a session's person, and returns the connection with that person's identity. The serial
/// number stays, so that revoking a gateway's certificate drops the approvals that came through it.
pub(super) fn resume(
    people: &People,
    peer: &PeerInfo,
    session: &str,
    now_ms: u64,
) -> Result<(PeerInfo, SignedIn), ApiError> {
    let person = people
        .store
        .in_session(session, now_ms)?
        .ok_or(ApiError::NoSession)?;
    let Identity {
        cluster, node_id, ..
    } = peer.identity.clone();
    let identity = role_named(&person.role)
        .and_then(|role| Identity::person(cluster, role, node_id, &person.name).ok());
    let peer = PeerInfo {
        identity: identity.ok_or(ApiError::NoSession)?,
        ..peer.clone()
    };
    let session = session.to_owned();
    Ok((peer, SignedIn { person, session }))
}
