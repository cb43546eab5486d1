//! Turns every error into an HTTP status, a stable reason, and advice on what to do.

use quorate_protocol::reasons;

use std::collections::BTreeMap;
use std::error::Error;

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Why a request was not carried out.
#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) reason: String,
    pub(crate) message: String,
    /// The caller has yet to sign in, which a page does not show as an error.
    pub(crate) is_anonymous: bool,
    metadata: BTreeMap<String, String>,
    retry_secs: Option<u64>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, reason: &str, message: impl ToString) -> Self {
        Self {
            status,
            reason: reason.to_owned(),
            message: message.to_string(),
            is_anonymous: false,
            metadata: BTreeMap::new(),
            retry_secs: None,
        }
    }

    pub(crate) fn invalid(message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", message)
    }

    pub(crate) fn internal(message: impl ToString) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", message)
    }

    /// For a method that every role may call. An older node refuses a method that it does not know
    /// as if the caller had the wrong role.
    pub(crate) fn of_reading(self) -> Self {
        match &*self.reason {
            reasons::WRONG_ROLE => Status::unimplemented("").into(),
            _ => self,
        }
    }

    /// What to do next.
    pub(crate) fn advice(&self) -> &'static str {
        match (&*self.reason, self.status.as_u16()) {
            (reasons::SECOND_CHOICE, _) => {
                "a vote cannot be changed. If the ballot fails or is aborted, its `advice` says how to repeat the payment"
            }
            (reasons::BAD_INVITATION | reasons::BAD_PASSKEY, _) => {
                "if you have registered a passkey, sign in with it, which shows its code until it is activated. Otherwise ask your operator for a new invitation"
            }
            (reasons::STALE_CHALLENGE | reasons::PASSKEY_REQUIRED, _) => {
                "open the request again to see whether your approval counts, and approve it if it does not"
            }
            (reasons::BANNED, _) => "the operators of t trustees can lift the ban",
            (reasons::NOT_A_MEMBER, _) => "/v1/rules says who the trustees are",
            (reasons::NODE_UNREACHABLE, _) => {
                "check that the node is running. `quorate doctor` says what is wrong"
            }
            (reasons::CROSS_ORIGIN, _) => {
                "use the pages of this address, or send a token in the Authorization header"
            }
            (reasons::NO_SUCH_ROUTE, _) | (_, 405) => {
                "/v1/openapi.json lists all routes and their methods"
            }
            (_, 401) => {
                "send `Authorization: Bearer <token>`, or a client certificate that the gateway knows"
            }
            (_, 403) => {
                "ask the trustee for a token or TLS certificate with a role that allows this: requester to request, approver to approve, client to vote, or operator for everything"
            }
            (_, 404) => {
                "check the tx_id. A ballot exists from its first vote, and its proof a moment after its end. A request is under /v1/payments even without a ballot. The routes of another account begin with /accounts/NAME"
            }
            (_, 409) => {
                "check the current state of the request, the ballot or the trustee, because repeating the request will not help"
            }
            ("REQUEST_TOO_SLOW", _) | (_, 429 | 503) => {
                "wait a moment and repeat the same request, which is safe"
            }
            (_, 504) => {
                "a vote, request or answer may have been recorded. Look its tx_id up, or repeat the same call, which is safe"
            }
            (_, 400..500) => {
                "correct what the message names; /v1/openapi.json describes each field"
            }
            _ => "the node's log output has the details",
        }
    }
}

impl From<quorate_client::Error> for Problem {
    fn from(error: quorate_client::Error) -> Self {
        match error {
            quorate_client::Error::Status(status) => status.into(),
            quorate_client::Error::NoAnswer(_) => {
                Self::new(StatusCode::BAD_GATEWAY, reasons::NODE_UNREACHABLE, error)
            }
        }
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        if status.code() == Code::Unimplemented {
            let message = "the node's version does not support this: upgrade the node";
            return Self::new(StatusCode::NOT_IMPLEMENTED, reasons::NODE_TOO_OLD, message);
        }
        let details = status.get_error_details();
        // A node names a reason for all that it refuses.
        let Some(info) = details.error_info() else {
            let cause = std::iter::successors(status.source(), |&cause| cause.source()).last();
            let cause = cause.map_or_else(|| status.message().to_owned(), ToString::to_string);
            return Self::new(
                StatusCode::BAD_GATEWAY,
                reasons::NODE_UNREACHABLE,
                format!("the node does not answer: {cause}"),
            );
        };
        let code = match status.code() {
            Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::Unauthenticated if info.reason == reasons::SESSION_ENDED => {
                StatusCode::UNAUTHORIZED
            }
            Code::Unauthenticated | Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        let retry = details.retry_info().and_then(|retry| retry.retry_delay);
        Self {
            metadata: info.metadata.clone().into_iter().collect(),
            retry_secs: retry.map(|delay| delay.as_secs_f64().ceil() as u64),
            ..Self::new(code, &info.reason, status.message())
        }
    }
}

impl From<&Problem> for serde_json::Value {
    fn from(problem: &Problem) -> Self {
        json!({ "error": {
            "status": problem.status.as_u16(),
            "reason": problem.reason,
            "message": problem.message,
            "advice": problem.advice(),
            "metadata": problem.metadata,
        }})
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(serde_json::Value::from(&self))).into_response();
        let headers = response.headers_mut();
        headers.extend(
            self.retry_secs
                .map(|secs| (header::RETRY_AFTER, HeaderValue::from(secs))),
        );
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(
                header::WWW_AUTHENTICATE,
                HeaderValue::from_static("Bearer realm=\"quorate\""),
            );
        }
        // The server renders it as a page outside `/v1`.
        response.extensions_mut().insert(self);
        response
    }
}
