//! Carries challenges and assertions between `passkeys.js` and the node.

use axum::Json;
use maud::{Markup, html};
use prost::Message as _;
use quorate_protocol::wire::{
    CreateChallengeResponse, PasskeyAssertion, PasskeyChallenge, PasskeyCredential,
};
use serde_json::{Value, json};

use super::field;
use crate::api::Pairs;
use crate::error::Problem;

/// The fields that the script adds to a form that a passkey has signed.
pub(super) const FIELDS: [&str; 5] = [
    "challenge",
    "credential_id",
    "client_data",
    "authenticator_data",
    "signature",
];

fn damaged() -> Problem {
    Problem::invalid(
        "the form has no valid answer of a passkey. Turn JavaScript on, and load the page again",
    )
}

/// A binary field that the script has added to a form.
pub(super) fn bytes(form: &Pairs, name: &str) -> Result<Vec<u8>, Problem> {
    hex::decode(field(form, name))
        .ok()
        .filter(|it| !it.is_empty())
        .ok_or_else(damaged)
}

pub(super) fn assertion(form: &Pairs) -> Result<PasskeyAssertion, Problem> {
    let challenge = PasskeyChallenge::decode(&*bytes(form, "challenge")?);
    Ok(PasskeyAssertion {
        challenge: Some(challenge.map_err(|_| damaged())?),
        credential_id: bytes(form, "credential_id")?,
        client_data: bytes(form, "client_data")?,
        authenticator_data: bytes(form, "authenticator_data")?,
        signature: bytes(form, "signature")?,
    })
}

pub(super) fn descriptors(all: &[PasskeyCredential]) -> Value {
    all.iter()
        .map(|it| json!({ "id": hex::encode(&it.id), "transports": it.transports }))
        .collect()
}

pub(super) fn offer(mut made: CreateChallengeResponse) -> Json<Value> {
    // An earlier release names only one passkey.
    if made.credentials.is_empty() && !made.credential_id.is_empty() {
        let (id, transports) = (made.credential_id.clone(), Vec::new());
        made.credentials.push(PasskeyCredential { id, transports });
    }
    Json(json!({
        "hash": hex::encode(made.hash),
        "credential": hex::encode(made.credential_id),
        "credentials": descriptors(&made.credentials),
        "challenge": hex::encode(made.challenge.unwrap_or_default().encode_to_vec()),
    }))
}

/// Where a form with `data-passkey` says why it was not sent.
pub(super) fn trouble() -> Markup {
    html! {
        p .notice.warn.trouble role="alert" {}
        noscript { p .notice.warn { "Passkeys need JavaScript, which is turned off in this browser." } }
    }
}
