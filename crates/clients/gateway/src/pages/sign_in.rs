//! Signing in with a passkey, a token or a link, signing out, and accepting an invitation. These
//! routes are open to anybody.

use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::{get, post};
use axum::{Form, Json, Router};
use maud::{Markup, html};
use quorate_client::Client;
use quorate_protocol::wire::{
    GetInvitationRequest, GetInvitationResponse, RegisterAttestationRequest,
    RegisterPasskeyRequest, SignInRequest,
};

use super::{Page, document, field, passkeys};
use crate::access::{self, Site, check_origin, new_token, unknown};
use crate::api::Pairs;
use crate::error::Problem;
use crate::node::Caller;
use crate::sessions::OF_PERSON;

pub(crate) fn routes() -> Router<Arc<Site>> {
    Router::new()
        .route("/enter", get(by_link).post(enter))
        .route("/enter-challenge", post(challenge))
        .route("/leave", post(leave))
        .route("/join", get(invitation).post(register))
        .route("/join-challenge", post(join_challenge))
}

/// Makes a call for a person who has not signed in.
async fn ask<A, F>(site: &Site, call: impl Fn(Client) -> F) -> Result<A, Problem>
where
    F: Future<Output = Result<A, quorate_client::Error>>,
{
    let why = "this gateway does not offer passkeys. Its operator must add the section [people] to its configuration";
    let people = site.access.people.as_ref();
    let people =
        people.ok_or_else(|| Problem::new(StatusCode::NOT_IMPLEMENTED, "NO_PASSKEYS", why))?;
    people.ask_any(|client| call(client.clone())).await
}

/// The form that takes the place of a page. It leads back to that page.
pub(super) fn form(site: &Site, problem: &Problem, root: &str, opened: Option<&Uri>) -> Markup {
    let query = match opened {
        Some(uri) if uri.path() == "/enter" => uri
            .query()
            .filter(|it| it.starts_with("next="))
            .unwrap_or_default()
            .to_owned(),
        Some(uri) => serde_urlencoded::to_string([(
            "next",
            uri.path_and_query().map_or("/", |it| it.as_str()),
        )])
        .unwrap_or_default(),
        None => String::new(),
    };
    let action = format!("{root}enter?{query}");
    html! { div .card.entry {
        @if !problem.is_anonymous {
            p #problem .notice.warn { (super::words::sentence(&problem.message)) }
        }
        @if site.access.people.is_some() {
            p { "Your device asks for your fingerprint, your face or your PIN. There is no password." }
            form .passkey method="post" action=(action) data-passkey={ (root) "enter-challenge" } {
                button autofocus { "Sign in with a passkey" }
                (passkeys::trouble())
            }
            p .faint.small { "If you have no passkey, or have lost it, ask your operator for an invitation." }
        }
        @if site.access.has_tokens() || site.access.people.is_none() {
            form method="post" action=(action) {
                label { "Token" input type="password" name="token" required; }
                button .quiet[site.access.people.is_some()] { "Sign in" }
            }
            p .faint.small { code { "quorate ui" } " prints a token. For a gateway, ask the person who runs it." }
        }
    } }
}

/// `next` is a path of this gateway. It stays relative, so that it can lead to no other site.
fn signed_in(site: &Site, cookie: &str, next: &str) -> Response {
    let is_path = next.starts_with('/') && next.bytes().all(|it| it.is_ascii_graphic());
    let next = format!(".{}", if is_path { next } else { "/" });
    (site.sessions.set_cookie(Some(cookie)), Redirect::to(&next)).into_response()
}

pub(super) fn start_session(
    site: &Site,
    caller: &Arc<Caller>,
    next: &str,
) -> Result<Response, Problem> {
    let secret = new_token().map_err(Problem::internal)?;
    site.sessions.start(&secret, caller.clone());
    Ok(signed_in(site, &secret, next))
}

async fn by_link(
    State(site): State<Arc<Site>>,
    Query(query): Query<Pairs>,
    request: Request,
) -> Result<Response, Problem> {
    let link = field(&query, "token");
    if let Some(caller) = site.access.by_link(link) {
        return start_session(&site, caller, "/");
    }
    match access::caller(&site, &mut request.into_parts().0).await {
        Ok(_) => Ok(Redirect::to("./").into_response()),
        Err(problem) if link.is_empty() => Err(problem),
        Err(_) => Err(unknown(
            "this link has been used already, or it is from an earlier start. If you did not use it, stop the command that printed it",
        )),
    }
}

async fn challenge(
    State(site): State<Arc<Site>>,
    headers: HeaderMap,
) -> Result<Json<serde_json::Value>, Problem> {
    check_origin(&site, &headers)?;
    let made = ask(&site, |node| async move {
        node.create_challenge(Default::default()).await
    });
    made.await.map(passkeys::offer)
}

async fn enter(
    State(site): State<Arc<Site>>,
    Query(query): Query<Pairs>,
    headers: HeaderMap,
    Form(form): Form<Pairs>,
) -> Result<Response, Problem> {
    check_origin(&site, &headers)?;
    let next = field(&query, "next");
    if form.iter().any(|(name, _)| name == "token") {
        let caller = site.access.by_token(field(&form, "token").trim());
        let caller = caller.ok_or_else(|| unknown("this gateway does not know the token"))?;
        return start_session(&site, caller, next);
    }
    let request = &SignInRequest {
        assertion: Some(passkeys::assertion(&form)?),
    };
    match ask(
        &site,
        |node| async move { node.sign_in(request.clone()).await },
    )
    .await
    {
        Ok(started) => Ok(signed_in(
            &site,
            &format!("{OF_PERSON}{}", started.session),
            next,
        )),
        // The person gets the form again, with the node's reason.
        Err(problem) if problem.status == StatusCode::CONFLICT => Err(unknown(&problem.message)),
        Err(problem) => Err(problem),
    }
}

async fn leave(State(site): State<Arc<Site>>, headers: HeaderMap) -> Result<Response, Problem> {
    check_origin(&site, &headers)?;
    for cookie in site.sessions.cookies(&headers) {
        site.sessions.end(cookie);
        if let Some(session) = cookie.strip_prefix(OF_PERSON) {
            let ended = ask(&site, |node| async move {
                node.in_session(session).sign_out(Default::default()).await
            });
            if let Some(problem) = ended
                .await
                .err()
                .filter(|it| it.status != StatusCode::UNAUTHORIZED)
            {
                return Err(problem);
            }
        }
    }
    Ok((site.sessions.set_cookie(None), Redirect::to("./")).into_response())
}

async fn invited(site: &Site, fields: &Pairs) -> Result<GetInvitationResponse, Problem> {
    let call = |node: Client| async move {
        let token = field(fields, "token").to_owned();
        let found = node.get_invitation(GetInvitationRequest { token }).await?;
        // With an earlier release, the device could overwrite a passkey that works.
        match found.challenge.is_empty() {
            true => Err(quorate_client::Error::Status(tonic::Status::unimplemented(
                "",
            ))),
            false => Ok(found),
        }
    };
    ask(site, call).await
}

fn entry(title: &str, main: &Markup) -> Page {
    let main = html! { div .card.entry { (main) } };
    Ok(document(title, &main, false, "./"))
}

/// Opening the link does not use it up, because chat programs open links to show a preview.
async fn invitation(State(site): State<Arc<Site>>, Query(query): Query<Pairs>) -> Page {
    let found = invited(&site, &query).await?;
    let person = found.person.unwrap_or_default();
    let main = html! {
        @if found.excluded.is_empty() {
            p { "You are invited to " (super::settings::may(&person.role)) " as " strong { (found.label) } "." }
            p { "Create a passkey on the device that you will use for that." }
        } @else {
            p { "Add a spare passkey for " strong { (found.label) } "." }
            p { "Use a device or a security key that has no passkey of yours yet. The others keep working." }
        }
        form .passkey method="post" action="./join" data-passkey="./join-challenge" {
            input type="hidden" name="token" value=(field(&query, "token"));
            button autofocus { "Create a passkey" }
            (passkeys::trouble())
        }
        p .faint.small { "The device asks for your fingerprint, your face or your PIN. You then get a code for your operator." }
    };
    entry(&format!("Welcome, {}", person.name), &main)
}

/// The page may have been open for long, so the invitation is checked before a device stores anything.
async fn join_challenge(
    State(site): State<Arc<Site>>,
    headers: HeaderMap,
    Form(form): Form<Pairs>,
) -> Result<Json<serde_json::Value>, Problem> {
    check_origin(&site, &headers)?;
    let found = invited(&site, &form).await?;
    Ok(Json(serde_json::json!({
        "hash": hex::encode(found.challenge),
        "credentials": passkeys::descriptors(&found.excluded),
        "user": hex::encode(found.user_id),
        "label": found.label,
    })))
}

async fn register(
    State(site): State<Arc<Site>>,
    headers: HeaderMap,
    Form(form): Form<Pairs>,
) -> Page {
    check_origin(&site, &headers)?;
    let token = field(&form, "token").to_owned();
    let client_data = passkeys::bytes(&form, "client_data")?;
    let done = if let Ok(attestation_object) = passkeys::bytes(&form, "attestation_object") {
        let transports = field(&form, "transports").split_whitespace();
        let request = &RegisterAttestationRequest {
            token,
            client_data,
            attestation_object,
            transports: transports.map(Into::into).collect(),
        };
        let call = |node: Client| async move { node.register_attestation(request.clone()).await };
        ask(&site, call).await?.registration.unwrap_or_default()
    } else {
        let request = &RegisterPasskeyRequest {
            token,
            credential_id: passkeys::bytes(&form, "credential_id")?,
            algorithm: field(&form, "algorithm").parse().unwrap_or_default(),
            public_key: passkeys::bytes(&form, "public_key")?,
            client_data,
            authenticator_data: passkeys::bytes(&form, "authenticator_data")?,
        };
        let call = |node: Client| async move { node.register_passkey(request.clone()).await };
        ask(&site, call).await?
    };
    let main = html! {
        p { "Your passkey works once your operator has activated it. Tell them this code in person or on a call:" }
        p #code { (done.code) }
        p { a .button href="./" { "Go to the sign-in page" } }
        p .faint.small { "If you lose the code, sign in with this passkey to see it again." }
    };
    entry("Your passkey is registered", &main)
}
