//! Reads from the configuration where a key is.

use quorate_http::ClientCertificate;
use quorate_settings::{ConfigError, Settings};

use crate::{KeySource, KeyUri, Web3SignerAt};

impl KeySource {
    /// Reads a key that is named either by the setting `path` or by the setting `uri`.
    ///
    /// # Errors
    /// [`ConfigError`] if both are set, or if one is not valid.
    pub fn from_settings(
        settings: &Settings,
        path: &str,
        uri: &str,
    ) -> Result<Option<Self>, ConfigError> {
        settings.not_both(path, uri)?;
        match settings.text(path) {
            // An error about a missing file would repeat the URI, with any PIN in it.
            Some(text) if KeyUri::is_meant(text) => {
                Err(settings.invalid(path, format!("must name a file: put a URI into {uri}")))
            }
            Some(text) => Ok(Some(Self::file(text.into()))),
            None => Ok(settings.parse(uri)?.map(Self::Uri)),
        }
    }

    /// Reads an account's key, which may also be a keystore with a password, or be in a
    /// Web3Signer. A Web3Signer also uses `keys.signer_*_path` and `chain.ca_path`.
    ///
    /// # Errors
    /// [`ConfigError`] if the settings name more than one place, or are incomplete.
    pub fn account_from_settings(
        settings: &Settings,
        [path, uri, url]: [&'static str; 3],
        password: &str,
    ) -> Result<Option<Self>, ConfigError> {
        settings.not_both(path, url)?;
        settings.not_both(uri, url)?;
        let source = Self::from_settings(settings, path, uri)?;
        match (source, settings.parse(password)?, settings.parse(url)?) {
            (Some(Self::File { path, .. }), password, _) => Ok(Some(Self::File { path, password })),
            (_, Some(_), _) => Err(ConfigError::missing(path)),
            (source, None, None) => Ok(source),
            (_, None, Some(endpoint)) => {
                let client = settings.pair("keys.signer_cert_path", "keys.signer_key_path")?;
                let ca_path = settings.parse("keys.signer_ca_path")?;
                Ok(Some(Self::Web3Signer(Box::new(Web3SignerAt {
                    endpoint,
                    ca_path: ca_path.or(settings.parse("chain.ca_path")?),
                    client: client.map(|(cert, key)| ClientCertificate { cert, key }),
                }))))
            }
        }
    }
}
