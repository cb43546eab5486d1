//! Implements `PeopleService`: operators manage people, and people sign in and approve with passkeys.

use quorate_grpc::v1::people_service_server::PeopleService;
use quorate_node_common::shared::pages::PagesUrl;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_driver::record::journal::outbox::Assertion;
use quorate_node_payments::people::challenges::{Action, Subject};
use quorate_node_payments::people::codes::Signed;
use quorate_node_payments::people::store::{
    INVITATION_MS, MOST_PASSKEYS, Person, SESSION_MS, view,
};
use quorate_node_payments::people::webauthn::{Passkey, registration_challenge, sha256};
use quorate_node_payments::people::{not_possible, refused};
use quorate_protocol::wire::{
    self, ActivatePersonRequest, ActivatePersonResponse, AddPasskeyRequest, AddPasskeyResponse,
    ApproveWithPasskeyRequest, ApproveWithPasskeyResponse, CreateChallengeRequest,
    CreateChallengeResponse, EndSessionsRequest, EndSessionsResponse, GetCallerRequest,
    GetCallerResponse, GetInvitationRequest, GetInvitationResponse, InvitePersonRequest,
    InvitePersonResponse, ListColleaguesRequest, ListColleaguesResponse, ListPeopleRequest,
    ListPeopleResponse, PasskeyAssertion, PersonState, RegisterAttestationRequest,
    RegisterAttestationResponse, RegisterPasskeyRequest, RegisterPasskeyResponse,
    RemovePasskeyRequest, RemovePasskeyResponse, RemovePersonRequest, RemovePersonResponse,
    SignInRequest, SignInResponse, SignOutRequest, SignOutResponse,
};
use quorate_protocol::{command, reasons};
use quorate_tls::{Identity, PeerInfo};
use tonic::{Request, Response, Status};

use super::requests::say::{Call, challenged};
use super::sessions::{SignedIn, role_named, signed_in};
use super::{Api, name_of, payees};

type Answer<T> = Result<Response<T>, Status>;

fn used_invitation() -> ApiError {
    not_possible(
        "BAD_INVITATION",
        "this invitation has been used or replaced, has expired, or is incomplete. If you have not \
         registered a passkey with it, tell your operator, who can invite you again",
    )
}

/// The approver whose session makes a call.
fn approver<T>(request: &Request<T>) -> Result<&Person, ApiError> {
    let person = signed_in(request).ok();
    let why = "only an approver who has signed in with a passkey can approve with one";
    person
        .filter(|it| it.role == "approver")
        .ok_or_else(|| not_possible("NOT_SIGNED_IN", why))
}

/// A person as anybody but they and the operator sees them.
fn without_passkeys(mut person: wire::Person) -> wire::Person {
    (person.passkeys, person.sessions) = (Vec::new(), 0);
    person
}

impl Api {
    fn person(&self, name: &str) -> Result<wire::Person, ApiError> {
        let now_ms = self.node.clock.wall_ms();
        let found = view(&self.services.people.store.named(name, now_ms)?, now_ms);
        let why = format!(
            "this trustee has no person named {name:.64?}. `quorate people list` shows the names"
        );
        found.ok_or_else(|| not_possible("UNKNOWN_PERSON", why))
    }

    fn everybody(&self) -> Result<Vec<wire::Person>, ApiError> {
        let now_ms = self.node.clock.wall_ms();
        let all = self.services.people.store.all(now_ms)?;
        let each = all.chunk_by(|one, other| one.name == other.name);
        Ok(each.filter_map(|it| view(it, now_ms)).collect())
    }

    /// The person's passkey that has a code, and the SHA-256 of its public key.
    fn with_code(&self, name: &str, code: &str) -> Result<Option<(Person, String)>, ApiError> {
        let digits = |code: &str| code.replace(|c: char| !c.is_alphanumeric(), "");
        let fits = |it: &Passkey| digits(code).eq_ignore_ascii_case(&digits(&it.code()));
        let mut all = self.services.people.store.named(name, 0)?.into_iter();
        Ok(all.find_map(|it| {
            let key = it.passkey.clone().filter(fits)?.public_key;
            Some((it, hex::encode(sha256(&key))))
        }))
    }

    fn invitation(
        &self,
        name: &str,
        token: &str,
        by: &str,
    ) -> Result<InvitePersonResponse, ApiError> {
        let person = self.person(name)?;
        // Manual: An operator has invited a [person](docs/operate/people.md).
        tracing::info!(name, role = person.role, by, "people.invited");
        Ok(InvitePersonResponse {
            link: format!("{}join?token={token}", person.url),
            expires_ms: self.node.clock.wall_ms() + INVITATION_MS,
            person: Some(person),
        })
    }

    fn register(
        &self,
        token: &str,
        read: impl FnOnce(&PagesUrl) -> Result<Passkey, String>,
    ) -> Result<RegisterPasskeyResponse, ApiError> {
        let Person { name, url, .. } = self.invited(token)?;
        let (passkey, now_ms) = (read(&url).map_err(refused)?, self.node.clock.wall_ms());
        if !self
            .services
            .people
            .store
            .register(token.trim(), &passkey, now_ms)?
        {
            return Err(refused("it is already registered"));
        }
        // Manual: A person has registered a passkey.
        tracing::info!(name, "people.registered");
        Ok(RegisterPasskeyResponse {
            person: Some(without_passkeys(self.person(&name)?)),
            code: passkey.code(),
        })
    }

    /// Adds a verified assertion to the audit record, with the key that has signed it.
    pub(super) fn note_assertion(&self, signer: &Person, assertion: PasskeyAssertion) {
        let key = signer.passkey.clone();
        let row = Assertion {
            person: signer.name.clone(),
            assertion,
            public_key: key.map(|it| it.public_key).unwrap_or_default(),
            time_ms: self.node.clock.wall_ms(),
        };
        self.storage.requests.note_assertion(row);
    }

    fn invited(&self, token: &str) -> Result<Person, ApiError> {
        let found = self
            .services
            .people
            .store
            .invited(token.trim(), self.node.clock.wall_ms())?;
        found.ok_or_else(used_invitation)
    }

    fn url_for_passkeys(&self, given: &str) -> Result<PagesUrl, ApiError> {
        let missing =
            "the node does not know the address of the pages. Give --url, or set node.pages_url";
        let url = match given {
            "" => self
                .services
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
        let (by, now_ms) = (
            name_of(request.extensions().get()),
            self.node.clock.wall_ms(),
        );
        let InvitePersonRequest { name, role, url } = request.into_inner();
        let known = role_named(&role)
            .ok_or_else(|| invalid("role", "must be reader, requester or approver"))?;
        Identity::person("", known, self.node.node_id.clone(), &name)
            .map_err(|why| invalid("name", why))?;
        let url = self.url_for_passkeys(&url)?;
        let token = self.services.people.store.invite(&name, &role, &url, now_ms)?.ok_or_else(|| {
            not_possible("PERSON_EXISTS", format!(
                "{name} already has an active passkey. {} adds another. To change the role, first \
                 run {}, which drops their pending approvals",
                command!("quorate people add-passkey {}", name),
                command!("quorate people remove {}", name)
            ))
        })?;
        Ok(Response::new(self.invitation(&name, &token, &by)?))
    }

    async fn add_passkey(&self, request: Request<AddPasskeyRequest>) -> Answer<AddPasskeyResponse> {
        let (by, now_ms) = (
            name_of(request.extensions().get()),
            self.node.clock.wall_ms(),
        );
        let person = self.person(&request.get_ref().name)?;
        let name = &person.name;
        if person.state() != PersonState::Active {
            // Without the role, the new invitation would make the person an approver.
            let invite = command!("quorate people invite {} --role {}", name, person.role);
            let why = format!("{name} is not active yet. {invite} gives a new link");
            return Err(not_possible("NOT_ACTIVATED", why).into());
        }
        let why = format!("{name} has {MOST_PASSKEYS} passkeys already. Remove one of them first");
        let token = self.services.people.store.invite_spare(name, now_ms)?;
        let token = token.ok_or_else(|| not_possible("TOO_MANY_PASSKEYS", why))?;
        let invitation = Some(self.invitation(name, &token, &by)?);
        Ok(Response::new(AddPasskeyResponse { invitation }))
    }

    async fn remove_passkey(
        &self,
        request: Request<RemovePasskeyRequest>,
    ) -> Answer<RemovePasskeyResponse> {
        let by = name_of(request.extensions().get());
        let name = self.person(&request.get_ref().name)?.name;
        let why = format!("{name} has no passkey with that code. See `quorate people list`");
        let found = self.with_code(&name, &request.get_ref().code)?;
        let (passkey, key) = found.ok_or_else(|| not_possible(reasons::WRONG_CODE, why))?;
        let removed = self.services.people.store.remove_passkey(&passkey);
        let stop = format!("the removal of a passkey of {name}");
        if !self.pause_unless_stored(&stop, removed).await? {
            let why = format!(
                "nothing was removed, because {name} has no other active passkey. Run {} instead",
                command!("quorate people remove {}", name)
            );
            return Err(not_possible("LAST_PASSKEY", why).into());
        }
        self.services.people.catch_up().await?;
        // Manual: An operator has removed one of a person's passkeys, whose pending approvals no
        // longer count.
        tracing::warn!(name, by, key, "people.passkey_removed");
        let person = Some(self.person(&name)?);
        Ok(Response::new(RemovePasskeyResponse { person }))
    }

    async fn activate_person(
        &self,
        request: Request<ActivatePersonRequest>,
    ) -> Answer<ActivatePersonResponse> {
        let (by, now_ms) = (
            name_of(request.extensions().get()),
            self.node.clock.wall_ms(),
        );
        let person = self.person(&request.get_ref().name)?;
        let name = &person.name;
        let is_unused =
            |it: &wire::Passkey| matches!(it.state(), PersonState::Invited | PersonState::Expired);
        let key = match self.with_code(name, &request.get_ref().code)? {
            Some((passkey, key)) if self.services.people.store.activate(&passkey, now_ms)? => key,
            _ if person.passkeys.iter().any(is_unused) => {
                let why =
                    format!("{name} has not registered a passkey yet. Ask them to open their link");
                return Err(not_possible("NOT_REGISTERED", why).into());
            }
            _ => {
                let why = format!(
                    "that is not the code of the passkey that was registered for {name}. If you have typed \
                     it correctly, somebody else may have used the link, so send {name} a new one"
                );
                return Err(not_possible(reasons::WRONG_CODE, why).into());
            }
        };
        self.services.people.catch_up().await?;
        // Manual: An operator has activated a passkey. `key` is the SHA-256 of its public key, so
        // keep this event for audits.
        tracing::warn!(name, by, key, "people.activated");
        let person = Some(self.person(name)?);
        Ok(Response::new(ActivatePersonResponse { person }))
    }

    async fn remove_person(
        &self,
        request: Request<RemovePersonRequest>,
    ) -> Answer<RemovePersonResponse> {
        let person = self.person(&request.get_ref().name)?;
        let removed = self.services.people.store.remove(&person.name);
        let stop = format!("the removal of {}", person.name);
        self.pause_unless_stored(&stop, removed).await?;
        self.services.people.catch_up().await?;
        // Manual: An operator has removed a person, whose pending approvals no longer count.
        tracing::warn!(
            name = person.name,
            by = name_of(request.extensions().get()),
            "people.removed"
        );
        let person = Some(person);
        Ok(Response::new(RemovePersonResponse { person }))
    }

    async fn end_sessions(
        &self,
        request: Request<EndSessionsRequest>,
    ) -> Answer<EndSessionsResponse> {
        let person = self.person(&request.get_ref().name)?;
        self.services.people.store.end_sessions(&person.name)?;
        // Manual: An operator has ended all of a person's sessions.
        tracing::info!(
            name = person.name,
            by = name_of(request.extensions().get()),
            "people.signed_out"
        );
        let person = Some(person);
        Ok(Response::new(EndSessionsResponse { person }))
    }

    async fn list_people(&self, _: Request<ListPeopleRequest>) -> Answer<ListPeopleResponse> {
        // `quorate people remove` calls this on the other accounts, so that they follow at once.
        self.services.people.catch_up().await?;
        let people = self.everybody()?;
        Ok(Response::new(ListPeopleResponse { people }))
    }

    async fn list_colleagues(
        &self,
        request: Request<ListColleaguesRequest>,
    ) -> Answer<ListColleaguesResponse> {
        let own = signed_in(&request).ok().map(|it| &it.name);
        let shown = |it: wire::Person| match own == Some(&it.name) {
            true => it,
            false => without_passkeys(it),
        };
        let all = self.everybody()?.into_iter().map(shown);
        let people = all.filter(|it| it.state() == PersonState::Active).collect();
        Ok(Response::new(ListColleaguesResponse { people }))
    }

    async fn get_invitation(
        &self,
        request: Request<GetInvitationRequest>,
    ) -> Answer<GetInvitationResponse> {
        let person = self.invited(&request.get_ref().token)?;
        Ok(Response::new(GetInvitationResponse {
            // A device replaces a passkey that has the same user handle, so each handle is new.
            user_id: rand::random::<[u8; 32]>().into(),
            label: format!("{} at {}", person.name, self.node.node_id),
            challenge: registration_challenge(&request.get_ref().token),
            excluded: self.services.people.credentials(&person.name)?,
            person: Some(without_passkeys(self.person(&person.name)?)),
        }))
    }

    async fn register_passkey(
        &self,
        request: Request<RegisterPasskeyRequest>,
    ) -> Answer<RegisterPasskeyResponse> {
        let new = request.get_ref();
        let done = self.register(&new.token, |url| Passkey::register(url, None, new))?;
        Ok(Response::new(done))
    }

    async fn register_attestation(
        &self,
        request: Request<RegisterAttestationRequest>,
    ) -> Answer<RegisterAttestationResponse> {
        let new = request.get_ref();
        let registration = Some(self.register(&new.token, |url| Passkey::attested(url, new))?);
        Ok(Response::new(RegisterAttestationResponse { registration }))
    }

    async fn create_challenge(
        &self,
        request: Request<CreateChallengeRequest>,
    ) -> Answer<CreateChallengeResponse> {
        let (name, subject) = match request.get_ref() {
            wanted if wanted.requests.is_empty() => ("", Subject::SignIn),
            wanted => (
                &*approver(&request)?.name,
                Subject::Approve(challenged(self, wanted).await?),
            ),
        };
        let made = self
            .services
            .people
            .challenge(name, subject, self.node.clock.wall_ms())?;
        Ok(Response::new(made))
    }

    async fn sign_in(&self, request: Request<SignInRequest>) -> Answer<SignInResponse> {
        let (assertion, now_ms) = (
            request.into_inner().assertion.unwrap_or_default(),
            self.node.clock.wall_ms(),
        );
        let (person, _) =
            self.services
                .people
                .verify(&[Action::SignIn], None, &assertion, now_ms)?;
        let session = self.services.people.store.start_session(&person, now_ms)?;
        // Manual: A person has started a session.
        tracing::info!(name = person.name, "people.signed_in");
        Ok(Response::new(SignInResponse {
            session,
            expires_ms: now_ms + SESSION_MS,
        }))
    }

    async fn sign_out(&self, request: Request<SignOutRequest>) -> Answer<SignOutResponse> {
        if let Some(SignedIn { session, .. }) = request.extensions().get() {
            self.services.people.store.end_session(session)?;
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
        let (own, now_ms) = (approver(&request)?, self.node.clock.wall_ms());
        let assertion = request.get_ref().assertion.clone().unwrap_or_default();
        let (person, challenge) =
            self.services
                .people
                .verify(&[Action::Approve], Some(own), &assertion, now_ms)?;
        let signed = Signed {
            person,
            requests: challenge.requests,
            assertion,
        };
        let call = Call::new(self, &request);
        let results = self.approve_or_ask_for_code(call, signed).await?;
        Ok(Response::new(ApproveWithPasskeyResponse { results }))
    }

    async fn confirm_approval(
        &self,
        request: Request<wire::ConfirmApprovalRequest>,
    ) -> Answer<wire::ConfirmApprovalResponse> {
        let person = &approver(&request)?.name;
        let call = Call::new(self, &request);
        let results = self
            .approve_with_code(call, person, request.get_ref())
            .await?;
        Ok(Response::new(wire::ConfirmApprovalResponse { results }))
    }

    async fn list_payee_proposals(
        &self,
        request: Request<wire::ListPayeeProposalsRequest>,
    ) -> Answer<wire::ListPayeeProposalsResponse> {
        Ok(Response::new(payees::list(self, request).await?))
    }

    async fn create_payee_challenge(
        &self,
        request: Request<wire::CreatePayeeChallengeRequest>,
    ) -> Answer<wire::CreatePayeeChallengeResponse> {
        Ok(Response::new(payees::challenge(self, request).await?))
    }

    async fn create_payee_list_challenge(
        &self,
        request: Request<wire::CreatePayeeListChallengeRequest>,
    ) -> Answer<wire::CreatePayeeListChallengeResponse> {
        Ok(Response::new(payees::list_challenge(self, request).await?))
    }

    async fn review_payees(
        &self,
        request: Request<wire::ReviewPayeesRequest>,
    ) -> Answer<wire::ReviewPayeesResponse> {
        Ok(Response::new(payees::review(self, request).await?))
    }

    async fn sign_payee(
        &self,
        request: Request<wire::SignPayeeRequest>,
    ) -> Answer<wire::SignPayeeResponse> {
        Ok(Response::new(payees::sign(self, request).await?))
    }

    async fn stop_payee(
        &self,
        request: Request<wire::StopPayeeRequest>,
    ) -> Answer<wire::StopPayeeResponse> {
        Ok(Response::new(payees::stop(self, request).await?))
    }
}
