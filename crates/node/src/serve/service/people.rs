//! Implements `PeopleService`: operators manage people, and people sign in and approve with passkeys.

use quorate_audit::rows::PasskeyApproval;
use quorate_grpc::v1::people_service_server::PeopleService;
use quorate_protocol::wire::{
    ActivatePersonRequest, ActivatePersonResponse, ApproveWithPasskeyRequest,
    ApproveWithPasskeyResponse, CreateChallengeRequest, CreateChallengeResponse,
    EndSessionsRequest, EndSessionsResponse, GetCallerRequest, GetCallerResponse,
    GetInvitationRequest, GetInvitationResponse, InvitePersonRequest, InvitePersonResponse,
    ListPeopleRequest, ListPeopleResponse, RegisterPasskeyRequest, RegisterPasskeyResponse,
    RemovePersonRequest, RemovePersonResponse, SignInRequest, SignInResponse, SignOutRequest,
    SignOutResponse,
};
use quorate_tls::{Identity, PeerInfo};
use tonic::{Request, Response, Status};

use super::requests::say::{Call, challenged};
use super::sessions::{SignedIn, role_named};
use super::{Api, name_of};
use crate::people::challenges::Action;
use crate::people::refused;
use crate::people::store::{INVITATION_MS, Person, SESSION_MS};
use crate::people::webauthn::{Passkey, sha256};
use crate::shared::pages::PagesUrl;
use crate::shared::status::{ApiError, invalid};

type Answer<T> = Result<Response<T>, Status>;

fn not_possible(reason: &'static str, why: impl ToString) -> ApiError {
    let why = why.to_string();
    ApiError::NotPossible { reason, why }
}

fn used_invitation() -> ApiError {
    not_possible(
        "BAD_INVITATION",
        "this invitation has been used or replaced, has expired, or is incomplete. If you have not \
         registered a passkey with it, tell your operator, who can invite you again",
    )
}

/// The approver whose session makes a call.
fn approver<T>(request: &Request<T>) -> Result<&Person, ApiError> {
    let person = request.extensions().get::<SignedIn>().map(|it| &it.person);
    let why = "only an approver who has signed in with a passkey can approve with one";
    person
        .filter(|it| it.role == "approver")
        .ok_or_else(|| not_possible("NOT_SIGNED_IN", why))
}

impl Api {
    fn person(&self, name: &str) -> Result<Person, ApiError> {
        let found = self.people.store.named(name, self.clock.wall_ms())?;
        let why = format!(
            "this trustee has no person named {name:.64?}. `quorate people list` shows the names"
        );
        found.ok_or_else(|| not_possible("UNKNOWN_PERSON", why))
    }

    fn invited(&self, token: &str) -> Result<Person, ApiError> {
        let found = self
            .people
            .store
            .invited(token.trim(), self.clock.wall_ms())?;
        found.ok_or_else(used_invitation)
    }

    fn url_for_passkeys(&self, given: &str) -> Result<PagesUrl, ApiError> {
        let missing =
            "the node does not know the address of the pages. Give --url, or set node.pages_url";
        let url = match given {
            "" => self
                .people
                .url
                .clone()
                .ok_or_else(|| invalid("url", missing))?,
            given => given.parse().map_err(|why| invalid("url", why))?,
        };
        match url.takes_passkeys() {
            true => Ok(url),
            false => Err(invalid(
                "url",
                format!(
                    "browsers offer no passkeys on {url}. Use https:// and a host name, or http://localhost"
                ),
            )),
        }
    }
}

#[tonic::async_trait]
impl PeopleService for Api {
    async fn invite_person(
        &self,
        request: Request<InvitePersonRequest>,
    ) -> Answer<InvitePersonResponse> {
        let (by, now_ms) = (name_of(request.extensions().get()), self.clock.wall_ms());
        let InvitePersonRequest { name, role, url } = request.into_inner();
        let known = role_named(&role)
            .ok_or_else(|| invalid("role", "must be reader, requester or approver"))?;
        Identity::person("", known, self.own.clone(), &name).map_err(|why| invalid("name", why))?;
        let url = self.url_for_passkeys(&url)?;
        let token = self.people.store.invite(&name, &role, &url, now_ms)?.ok_or_else(|| {
            not_possible("PERSON_EXISTS", format!(
                "{name} already has an active passkey. To replace it or to change the role, first run \
                 `quorate people remove {name}`, which also drops their pending approvals"
            ))
        })?;
        // Manual: An operator has invited a [person](docs/operate/people.md).
        tracing::info!(name, role, by, "people.invited");
        Ok(Response::new(InvitePersonResponse {
            person: Some(self.person(&name)?.view(now_ms)),
            link: format!("{url}join?token={token}"),
            expires_ms: now_ms + INVITATION_MS,
        }))
    }

    async fn activate_person(
        &self,
        request: Request<ActivatePersonRequest>,
    ) -> Answer<ActivatePersonResponse> {
        let (by, now_ms) = (name_of(request.extensions().get()), self.clock.wall_ms());
        let person = self.person(&request.get_ref().name)?;
        let name = &person.name;
        let passkey = person.passkey.as_ref().ok_or_else(|| {
            not_possible(
                "NOT_REGISTERED",
                format!("{name} has not registered a passkey yet. Ask them to open their link"),
            )
        })?;
        let digits = |code: &str| {
            code.replace(|c: char| !c.is_alphanumeric(), "")
                .to_uppercase()
        };
        if digits(&request.get_ref().code) != digits(&passkey.code()) {
            return Err(not_possible("WRONG_CODE", format!(
                "that is not the code of the passkey that was registered for {name}. If you have typed \
                 it correctly, somebody else may have used the link, so invite {name} again"
            )).into());
        }
        self.people.store.activate(&person, now_ms)?;
        self.people.catch_up().await?;
        // Manual: An operator has activated a passkey. `key` is the SHA-256 of its public key, so
        // keep this event for audits.
        tracing::warn!(
            name,
            by,
            key = hex::encode(sha256(&passkey.public_key)),
            "people.activated"
        );
        let person = Some(self.person(name)?.view(now_ms));
        Ok(Response::new(ActivatePersonResponse { person }))
    }

    async fn remove_person(
        &self,
        request: Request<RemovePersonRequest>,
    ) -> Answer<RemovePersonResponse> {
        let person = self.person(&request.get_ref().name)?;
        self.people.store.remove(&person)?;
        self.people.catch_up().await?;
        // Manual: An operator has removed a person, whose pending approvals no longer count.
        tracing::warn!(
            name = person.name,
            by = name_of(request.extensions().get()),
            "people.removed"
        );
        let person = Some(person.view(self.clock.wall_ms()));
        Ok(Response::new(RemovePersonResponse { person }))
    }

    async fn end_sessions(
        &self,
        request: Request<EndSessionsRequest>,
    ) -> Answer<EndSessionsResponse> {
        let person = self.person(&request.get_ref().name)?;
        self.people.store.end_sessions(&person)?;
        // Manual: An operator has ended all of a person's sessions.
        tracing::info!(
            name = person.name,
            by = name_of(request.extensions().get()),
            "people.signed_out"
        );
        let person = Some(person.view(self.clock.wall_ms()));
        Ok(Response::new(EndSessionsResponse { person }))
    }

    async fn list_people(&self, _: Request<ListPeopleRequest>) -> Answer<ListPeopleResponse> {
        // `quorate people remove` calls this on the other accounts, so that they follow at once.
        self.people.catch_up().await?;
        let now_ms = self.clock.wall_ms();
        let people = self
            .people
            .store
            .all(now_ms)?
            .iter()
            .map(|it| it.view(now_ms))
            .collect();
        Ok(Response::new(ListPeopleResponse { people }))
    }

    async fn get_invitation(
        &self,
        request: Request<GetInvitationRequest>,
    ) -> Answer<GetInvitationResponse> {
        let person = self.invited(&request.get_ref().token)?;
        Ok(Response::new(GetInvitationResponse {
            // A device replaces a passkey that has the same user handle, so a person keeps only one.
            user_id: sha256(
                format!(
                    "{} {} {}",
                    self.rules.get().cluster_id(),
                    self.own,
                    person.name.to_lowercase()
                )
                .as_bytes(),
            ),
            label: format!("{} at {}", person.name, self.own),
            person: Some(person.view(self.clock.wall_ms())),
        }))
    }

    async fn register_passkey(
        &self,
        request: Request<RegisterPasskeyRequest>,
    ) -> Answer<RegisterPasskeyResponse> {
        let (new, now_ms) = (request.get_ref(), self.clock.wall_ms());
        let Person { name, url, .. } = self.invited(&new.token)?;
        let passkey = Passkey::register(&url, new).map_err(refused)?;
        if !self
            .people
            .store
            .register(new.token.trim(), &passkey, now_ms)?
        {
            return Err(refused("it is already registered").into());
        }
        // Manual: A person has registered a passkey.
        tracing::info!(name, "people.registered");
        Ok(Response::new(RegisterPasskeyResponse {
            person: Some(self.person(&name)?.view(now_ms)),
            code: passkey.code(),
        }))
    }

    async fn create_challenge(
        &self,
        request: Request<CreateChallengeRequest>,
    ) -> Answer<CreateChallengeResponse> {
        let (action, person, requests) = match request.get_ref() {
            wanted if wanted.requests.is_empty() => (Action::SignIn, None, Vec::new()),
            wanted => (
                Action::Approve,
                Some(approver(&request)?),
                challenged(self, wanted).await?,
            ),
        };
        let name = person.map_or("", |it| &it.name);
        let challenge = self
            .people
            .challenges
            .make(action, name, requests, self.clock.wall_ms());
        let passkey = person.and_then(|it| it.passkey.clone());
        Ok(Response::new(CreateChallengeResponse {
            hash: sha256(challenge.text.as_bytes()),
            challenge: Some(challenge),
            credential_id: passkey.map(|it| it.credential_id).unwrap_or_default(),
        }))
    }

    async fn sign_in(&self, request: Request<SignInRequest>) -> Answer<SignInResponse> {
        let (assertion, now_ms) = (
            request.into_inner().assertion.unwrap_or_default(),
            self.clock.wall_ms(),
        );
        let (person, _) = self.people.verify(Action::SignIn, &assertion, now_ms)?;
        let session = self.people.store.start_session(&person, now_ms)?;
        // Manual: A person has started a session.
        tracing::info!(name = person.name, "people.signed_in");
        Ok(Response::new(SignInResponse {
            session,
            expires_ms: now_ms + SESSION_MS,
        }))
    }

    async fn sign_out(&self, request: Request<SignOutRequest>) -> Answer<SignOutResponse> {
        if let Some(SignedIn { session, .. }) = request.extensions().get() {
            self.people.store.end_session(session)?;
        }
        Ok(Response::new(SignOutResponse {}))
    }

    async fn get_caller(&self, request: Request<GetCallerRequest>) -> Answer<GetCallerResponse> {
        let caller = request.extensions().get::<PeerInfo>();
        Ok(Response::new(GetCallerResponse {
            name: name_of(caller),
            role: caller
                .ok_or(ApiError::NoIdentity)?
                .identity
                .role
                .to_string(),
        }))
    }

    async fn approve_with_passkey(
        &self,
        request: Request<ApproveWithPasskeyRequest>,
    ) -> Answer<ApproveWithPasskeyResponse> {
        let (own, now_ms) = (approver(&request)?, self.clock.wall_ms());
        let assertion = request.get_ref().assertion.clone().unwrap_or_default();
        let (person, challenge) = self.people.verify(Action::Approve, &assertion, now_ms)?;
        if person.id != own.id || challenge.person != own.name {
            return Err(refused(format!(
                "it belongs to {}, and the approval was not meant for them",
                person.name
            ))
            .into());
        }
        self.people.catch_up().await?;
        let row = PasskeyApproval {
            node_id: self.own.clone(),
            person: person.name,
            assertion,
            public_key: person.passkey.map(|it| it.public_key).unwrap_or_default(),
            approved_ms: now_ms,
        };
        self.requests.note_assertion(self.audit.store(), row).await;
        let results = Call::new(self, &request)
            .approve_signed(person.id, challenge.requests)
            .await?;
        Ok(Response::new(ApproveWithPasskeyResponse { results }))
    }
}
