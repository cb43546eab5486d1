//! Gets access tokens for Key Vault from Microsoft Entra ID. The variables are those of Azure's
//! SDKs, but they choose exactly one identity, so a failure never leads to another one.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_http::{Endpoint, Http};
use reqsign_core::Env;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::uri::{VaultUri, is_name};

/// A token is replaced this many seconds before it expires.
const MARGIN: u64 = 120;

const METADATA: &str = "http://169.254.169.254/metadata/identity/oauth2/token";
const ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The identity with which a node calls a vault, and its current access token.
pub struct AzureLogin {
    vault: VaultUri,
    env: Box<dyn Env>,
    token: Mutex<Option<(String, Instant)>>,
}

fn form(fields: &[(&str, String)]) -> String {
    let pairs = fields
        .iter()
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    Vec::from_iter(pairs).join("&")
}

impl AzureLogin {
    /// The variables are checked only when a token is needed, because commands that read a node's
    /// configuration usually run without them.
    pub fn new(vault: &VaultUri, env: impl Env) -> Self {
        Self {
            vault: vault.clone(),
            env: Box::new(env),
            token: Mutex::default(),
        }
    }

    fn var(&self, name: &str) -> Option<String> {
        self.env.var(name).filter(|it| !it.is_empty())
    }

    fn need(&self, name: &str) -> Result<String, String> {
        self.var(name).ok_or_else(|| {
            format!(
                "{name} is not set. Set AZURE_TENANT_ID, AZURE_CLIENT_ID and either \
                 AZURE_CLIENT_SECRET or AZURE_FEDERATED_TOKEN_FILE. For the identity of a virtual \
                 machine, set AZURE_TOKEN_CREDENTIALS=ManagedIdentityCredential instead"
            )
        })
    }

    /// Builds the request for an access token, without sending it.
    ///
    /// # Errors
    /// A description of the variable that is missing or unusable.
    pub async fn request(&self) -> Result<Request<Bytes>, String> {
        let resource = format!("https://{}", self.vault.domain);
        let chosen = self.var("AZURE_TOKEN_CREDENTIALS").unwrap_or_default();
        let request = if chosen.eq_ignore_ascii_case("ManagedIdentityCredential") {
            let mut fields = vec![("resource", resource)];
            fields.extend(self.var("AZURE_CLIENT_ID").map(|id| ("client_id", id)));
            Request::get(format!(
                "{METADATA}?api-version=2018-02-01&{}",
                form(&fields)
            ))
            .header("metadata", "true")
            .body(Bytes::new())
        } else {
            let mut fields = self.credentials().await?;
            fields.push(("grant_type", "client_credentials".into()));
            fields.push(("scope", format!("{resource}/.default")));
            Request::post(self.token_endpoint()?.uri())
                .header("content-type", "application/x-www-form-urlencoded")
                .body(form(&fields).into())
        };
        request.map_err(|error| error.to_string())
    }

    async fn credentials(&self) -> Result<Vec<(&'static str, String)>, String> {
        let id = ("client_id", self.need("AZURE_CLIENT_ID")?);
        match (
            self.need("AZURE_CLIENT_SECRET"),
            self.var("AZURE_FEDERATED_TOKEN_FILE"),
        ) {
            // Kubernetes replaces this file regularly, so it is read each time.
            (Err(_), Some(path)) => {
                let token = tokio::fs::read_to_string(path).await;
                let token = token
                    .map_err(|why| format!("cannot read AZURE_FEDERATED_TOKEN_FILE: {why}"))?;
                Ok(vec![
                    id,
                    ("client_assertion_type", ASSERTION.into()),
                    ("client_assertion", token.trim().into()),
                ])
            }
            (secret, _) => Ok(vec![id, ("client_secret", secret?)]),
        }
    }

    fn token_endpoint(&self) -> Result<Endpoint, String> {
        let tenant = self.need("AZURE_TENANT_ID")?;
        if !is_name(&tenant) {
            return Err("AZURE_TENANT_ID must be the tenant's id or its domain name".into());
        }
        let host = self.var("AZURE_AUTHORITY_HOST");
        let host = host
            .as_deref()
            .unwrap_or(self.vault.authority)
            .trim_end_matches('/');
        let scheme = if host.contains("://") { "" } else { "https://" };
        let url = format!("{scheme}{host}/{tenant}/oauth2/v2.0/token");
        url.parse()
            .map_err(|why| format!("AZURE_AUTHORITY_HOST: {why}"))
    }

    pub(super) async fn discard(&self) {
        *self.token.lock().await = None;
    }

    pub(super) async fn token(&self, http: &Http) -> Result<String, String> {
        let mut kept = self.token.lock().await;
        if let Some((token, until)) = &*kept
            && Instant::now() < *until
        {
            return Ok(token.clone());
        }
        let request = self.request().await?;
        let failed = format!(
            "{} gave no access token",
            request.uri().host().unwrap_or_default()
        );
        let answer = http
            .send(request)
            .await
            .map_err(|why| format!("{failed}: {why}"))?;
        let json: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let Some(token) = json["access_token"].as_str() else {
            let why = json["error_description"].as_str().unwrap_or_default();
            let why = match self.var("AZURE_CLIENT_SECRET") {
                Some(secret) => why.replace(&secret, "…"),
                None => why.to_owned(),
            };
            return Err(self
                .vault
                .key
                .hide(&format!("{failed} ({}). {why}", answer.status), 400));
        };
        // Entra ID sends a number, and the metadata service sends a string.
        let seconds: u32 = json["expires_in"]
            .to_string()
            .trim_matches('"')
            .parse()
            .unwrap_or(0);
        let usable = Duration::from_secs(u64::from(seconds).saturating_sub(MARGIN));
        *kept = Some((token.to_owned(), Instant::now() + usable));
        Ok(token.to_owned())
    }
}
