//! Signs with a secp256k1 key or an Ed25519 key in AWS KMS.
//!
//! Only two calls of KMS are needed, so they use the node's own HTTP client instead of the AWS SDK.
//! `reqsign` finds the credentials and signs the requests.

mod context;
mod credentials;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Request, StatusCode};
use parking_lot::Mutex;
use quorate_http::{Endpoint, Http};
use quorate_protocol::PublicKey;
use quorate_protocol::wire::SignatureScheme;
use reqsign_aws_v4::{Credential, RequestSigner};
use reqsign_core::Env;
use serde_json::{Value, json};

use crate::SignError::{self, Unavailable, WrongKey};
use crate::{Curve, Identity, Signer, ecdsa};
use credentials::Sources;

/// The DER that precedes the 32 bytes of an Ed25519 public key (RFC 8410).
const ED25519_PREFIX: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";

/// `awskms:` followed by the ARN of a key or an alias. An ARN fixes the account and the region, so
/// the URI means the same key in a shell and in a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsUri {
    arn: String,
    region: String,
}

impl FromStr for KmsUri {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Sigstore and the Go CDK write `awskms:///`.
        let arn = text.trim_start_matches("awskms:").trim_start_matches('/');
        let is_name =
            |it: &str| !it.is_empty() && it.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "kms", region, _, key] if is_name(region) && key.contains('/') => Ok(Self {
                arn: arn.into(),
                region: region.into(),
            }),
            _ => Err(
                "awskms: must be followed by the ARN of a key or an alias, as in \
                 awskms:arn:aws:kms:eu-west-1:111122223333:alias/quorate-chain"
                    .into(),
            ),
        }
    }
}

impl fmt::Display for KmsUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "awskms:{}", self.arn)
    }
}

/// A key in AWS KMS.
pub struct Kms {
    uri: KmsUri,
    endpoint: Endpoint,
    http: Arc<Http>,
    curve: Curve,
    /// This keeps its credentials until they expire, which those from a file never do.
    requests: Mutex<reqsign_core::Signer<Credential>>,
}

impl Kms {
    /// Prepares the client, without contacting AWS. `env` provides the usual `AWS_…` variables.
    ///
    /// # Errors
    /// A description of the variable that is unusable.
    pub fn new(uri: &KmsUri, curve: Curve, env: impl Env) -> Result<Self, String> {
        let set = |name| env.var(name).filter(|value| !value.is_empty());
        let china = if uri.region.starts_with("cn-") {
            ".cn"
        } else {
            ""
        };
        let url = set("AWS_ENDPOINT_URL_KMS").or_else(|| set("AWS_ENDPOINT_URL"));
        let url =
            url.unwrap_or_else(|| format!("https://kms.{}.amazonaws.com{china}/", uri.region));
        let endpoint = url
            .parse()
            .map_err(|why| format!("AWS_ENDPOINT_URL: {why}"))?;
        let ca = set("AWS_CA_BUNDLE");
        let ca = ca.as_deref().map(std::path::Path::new);
        let http = Arc::new(Http::trusting(ca, "AWS_CA_BUNDLE", Duration::from_secs(4))?);
        let requests = reqsign_core::Signer::new(
            context::over(http.clone()).with_env(env),
            Sources::new(),
            RequestSigner::new("kms", &uri.region),
        );
        Ok(Self {
            uri: uri.clone(),
            endpoint,
            http,
            curve,
            requests: Mutex::new(requests),
        })
    }

    fn discard_credentials(&self) {
        let mut requests = self.requests.lock();
        *requests = requests.clone().with_credential_provider(Sources::new());
    }

    /// After its first line, a complaint about a request repeats the session token.
    fn first_line(&self, message: &str) -> String {
        self.endpoint
            .hide(message.lines().next().unwrap_or_default(), 400)
    }

    async fn send(&self, action: &str, body: &Value) -> Result<(StatusCode, Value), SignError> {
        let body = body.to_string();
        let request = Request::post(self.endpoint.uri())
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("TrentService.{action}"))
            .header(
                "x-amz-content-sha256",
                hex::encode(digest(&SHA256, body.as_bytes())),
            )
            .body(body.into());
        let (mut head, body) = request
            .map_err(|e| Unavailable(e.to_string()))?
            .into_parts();
        let requests = self.requests.lock().clone();
        let signed = requests.sign(&mut head, None).await;
        signed.map_err(|error| Unavailable(self.first_line(&error.to_string())))?;
        let answer = self
            .http
            .send(Request::from_parts(head, body))
            .await
            .map_err(Unavailable)?;
        let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        Ok((answer.status, json))
    }

    /// Calls an action for this key, and returns one Base64 field of the answer.
    async fn call(&self, action: &str, mut body: Value, field: &str) -> Result<Vec<u8>, SignError> {
        body["KeyId"] = self.uri.arn.clone().into();
        let (mut status, mut json) = self.send(action, &body).await?;
        // AWS refuses credentials under many names, and mostly with the status 400.
        if status.is_client_error() && !json["__type"].to_string().contains("Throttling") {
            self.discard_credentials();
            (status, json) = self.send(action, &body).await?;
        }
        if status.is_success() {
            let bytes = json[field].as_str().and_then(|it| STANDARD.decode(it).ok());
            return bytes
                .ok_or_else(|| Unavailable(format!("its answer to {action} has no {field}")));
        }
        let kind = json["__type"].as_str().unwrap_or(status.as_str());
        let message = json["message"].as_str().or(json["Message"].as_str());
        let message = message.unwrap_or_default();
        let why = self.first_line(&format!("kms:{action} failed with {kind}: {message}"));
        Err(match kind.ends_with("NotFoundException") {
            true => WrongKey(why),
            false => Unavailable(why),
        })
    }
}

#[async_trait]
impl Signer for Kms {
    fn place(&self) -> String {
        self.uri.to_string()
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        let key = self.call("GetPublicKey", json!({}), "PublicKey").await?;
        let ed25519 = |bytes: &[u8]| {
            Identity::Key(PublicKey {
                scheme: SignatureScheme::Ed25519,
                bytes: bytes.into(),
            })
        };
        let (identity, spec) = match self.curve {
            Curve::Ed25519 => (
                key.strip_prefix(ED25519_PREFIX)
                    .filter(|it| it.len() == 32)
                    .map(ed25519),
                "ECC_NIST_EDWARDS25519",
            ),
            Curve::Secp256k1 => (
                ecdsa::address_in(&key).map(Identity::Address),
                "ECC_SECG_P256K1",
            ),
        };
        identity.ok_or_else(|| WrongKey(format!("the key spec must be {spec}")))
    }

    async fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        if self.curve == Curve::Ed25519 {
            let question = json!({
                "Message": STANDARD.encode(message),
                "MessageType": "RAW",
                "SigningAlgorithm": "ED25519_SHA_512",
            });
            return self.call("Sign", question, "Signature").await;
        }
        // KMS takes any 32 bytes as the digest, although the algorithm's name says SHA-256.
        let question = json!({
            "Message": STANDARD.encode(message),
            "MessageType": "DIGEST",
            "SigningAlgorithm": "ECDSA_SHA_256",
        });
        let der = self.call("Sign", question, "Signature").await?;
        let signature = k256::ecdsa::Signature::from_der(&der);
        let signature =
            signature.map_err(|_| Unavailable("its signature is not valid DER".into()))?;
        Ok(signature.to_bytes().to_vec())
    }
}
