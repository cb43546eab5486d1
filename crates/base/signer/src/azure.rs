//! Signs for an Ethereum address with a `P-256K` key in Azure Key Vault or Managed HSM.

mod login;
mod uri;

use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{Method, Request};
use quorate_http::{Answer, Http};
use reqsign_core::Env;
use serde_json::{Value, json};

use crate::SignError::{self, Unavailable, WrongKey};
use crate::{Identity, Signer, ecdsa};
pub use login::AzureLogin;
pub use uri::VaultUri;

/// A key in Azure Key Vault.
pub struct KeyVault {
    uri: VaultUri,
    http: Http,
    login: AzureLogin,
}

fn bytes_of(field: &Value) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD
        .decode(field.as_str()?.trim_end_matches('='))
        .ok()
}

/// The uncompressed point of a JSON Web Key, whose coordinates may lack their leading zeros.
fn point_of(key: &Value) -> Option<Vec<u8>> {
    let mut point = vec![4];
    for coordinate in [bytes_of(&key["x"])?, bytes_of(&key["y"])?] {
        point.extend([vec![0; 32], coordinate].concat().last_chunk::<32>()?);
    }
    Some(point)
}

impl KeyVault {
    /// Prepares the client, without contacting Azure. `env` provides the `AZURE_…` variables.
    ///
    /// # Errors
    /// A description of why TLS cannot be set up.
    pub fn new(uri: &VaultUri, env: impl Env) -> Result<Self, String> {
        Ok(Self {
            uri: uri.clone(),
            http: Http::trusting(None, "SSL_CERT_FILE", Duration::from_secs(4))?,
            login: AzureLogin::new(uri, env),
        })
    }

    async fn send(&self, method: &Method, path: &str, body: &str) -> Result<Answer, String> {
        let token = self.login.token(&self.http).await?;
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}?api-version=7.4", self.uri.key.uri()))
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", "application/json")
            .body(Bytes::from(body.to_owned()))
            .map_err(|error| error.to_string())?;
        self.http.send(request).await
    }

    async fn call(&self, method: Method, path: &str, body: &str) -> Result<Value, SignError> {
        let mut answer = self.send(&method, path, body).await.map_err(Unavailable)?;
        if matches!(answer.status.as_u16(), 401 | 403) {
            self.login.discard().await;
            answer = self.send(&method, path, body).await.map_err(Unavailable)?;
        }
        let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        if answer.status.is_success() && json.is_object() {
            return Ok(json);
        }
        let code = json["error"]["code"].as_str().unwrap_or("no error code");
        let message = json["error"]["message"]
            .as_str()
            .unwrap_or("the answer cannot be parsed");
        let why = format!("it answered {} ({code}): {message}", answer.status);
        let why = self.uri.key.hide(&why, 600);
        Err(match code {
            "KeyNotFound" => WrongKey(why),
            _ => Unavailable(why),
        })
    }
}

#[async_trait]
impl Signer for KeyVault {
    fn place(&self) -> String {
        self.uri.to_string()
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        let answer = self.call(Method::GET, "", "").await?;
        let point = point_of(&answer["key"]).filter(|_| answer["key"]["crv"] == "P-256K");
        let address = point.and_then(|it| ecdsa::address_in(&it));
        address
            .map(Identity::Address)
            .ok_or_else(|| WrongKey("the key's curve must be P-256K".into()))
    }

    async fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let digest = URL_SAFE_NO_PAD.encode(message);
        let question = json!({ "alg": "ES256K", "value": digest }).to_string();
        let answer = self.call(Method::POST, "/sign", &question).await?;
        bytes_of(&answer["value"]).ok_or_else(|| Unavailable("its answer has no signature".into()))
    }
}
