//! Parses `azurekv:` URIs, and tells from the host which of Azure's clouds has the key.

use std::fmt;
use std::str::FromStr;

use quorate_http::Endpoint;

/// The domain of each kind of vault, and the host that issues its access tokens.
const CLOUDS: [(&str, &str); 4] = [
    ("vault.azure.net", "login.microsoftonline.com"),
    ("managedhsm.azure.net", "login.microsoftonline.com"),
    ("vault.azure.cn", "login.chinacloudapi.cn"),
    ("vault.usgovcloudapi.net", "login.microsoftonline.us"),
];

const FORM: &str = "azurekv: must be followed by a key's identifier with its version, as in \
     azurekv:https://VAULT.vault.azure.net/keys/NAME/VERSION";

/// `azurekv:` followed by a key's identifier. The version is required, because a rotation would
/// otherwise change the address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VaultUri {
    pub(super) key: Endpoint,
    pub(super) domain: &'static str,
    pub(super) authority: &'static str,
}

pub(super) fn is_name(text: &str) -> bool {
    text.split('.')
        .all(|it| !it.is_empty() && it.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-'))
}

impl FromStr for VaultUri {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url = text.trim_start_matches("azurekv:").trim_end_matches('/');
        let key: Endpoint = url.parse().or(Err(FORM))?;
        let names_a_version = match url.split('/').collect::<Vec<_>>()[..] {
            [_, "", _, "keys", name, version] => is_name(name) && is_name(version),
            _ => false,
        };
        if !names_a_version || !key.is_private() || !key.headers().is_empty() {
            return Err(FORM.into());
        }
        // An access token is valid at every vault, so a mistyped domain must not receive one.
        let host = key.uri().host().unwrap_or_default().to_lowercase();
        let is_emulator = matches!(&*host, "localhost" | "127.0.0.1");
        let cloud = CLOUDS
            .into_iter()
            .find(|(domain, _)| is_emulator || host.ends_with(&format!(".{domain}")));
        let Some((domain, authority)) = cloud else {
            let domains = CLOUDS.map(|(domain, _)| domain).join(", ");
            return Err(format!(
                "a vault's host must be in one of these domains: {domains}"
            ));
        };
        Ok(Self {
            key,
            domain,
            authority,
        })
    }
}

impl fmt::Display for VaultUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "azurekv:{}", self.key.uri())
    }
}
