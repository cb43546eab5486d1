//! Reads the settings that say where this trustee's keys are: `[keys]`, and the gas wallet in
//! `[chain]`.

use quorate_http::ClientCertificate;
use quorate_signer::{KeySource, KeyUri, Web3SignerAt};

use super::ConfigError;
use super::reader::Reader;
use super::source::Raw;

/// `[keys]`: where the signing keys are.
#[derive(Clone, Debug)]
pub struct KeysSection {
    /// The key that signs votes. `None` if clients sign the votes.
    pub vote: Option<KeySource>,
    /// The key that signs all other statements of the node.
    pub node: KeySource,
    /// The key that approves payments on Ethereum.
    pub chain: Option<KeySource>,
}

impl Reader {
    pub(super) fn keys(&self) -> Result<KeysSection, ConfigError> {
        let node = self.file_or_uri("keys", ["node_key_path", "node_key_uri"])?;
        if let Some(Err(why)) = node.as_ref().map(KeySource::check_for_node_key) {
            self.take::<()>("keys", "node_key_uri", |_| Err(why.to_owned()))?;
        }
        let chain = [
            "chain_key_path",
            "chain_key_uri",
            "chain_password_path",
            "chain_signer_url",
        ];
        Ok(KeysSection {
            chain: self.ethereum_key("keys", chain)?,
            vote: self.file_or_uri("keys", ["vote_key_path", "vote_key_uri"])?,
            node: Self::need("keys", "node_key_path", node)?,
        })
    }

    fn file_or_uri(
        &self,
        section: &'static str,
        [path, uri]: [&'static str; 2],
    ) -> Result<Option<KeySource>, ConfigError> {
        self.alone(section, [path, uri])?;
        // An error about a missing file would repeat the URI, with any PIN in it.
        let file = self.take(section, path, |raw| match raw {
            Raw::Text(text) if KeyUri::is_meant(text) => {
                Err(format!("must name a file: put a URI into {section}.{uri}"))
            }
            Raw::Text(text) => Ok(KeySource::file(text.into())),
            _ => Err("must be a string".to_owned()),
        })?;
        Ok(file
            .map(|(file, _)| file)
            .or(self.text(section, uri)?.map(KeySource::Uri)))
    }

    /// Reads a key that may also be a keystore, or be in a Web3Signer.
    pub(super) fn ethereum_key(
        &self,
        section: &'static str,
        [path, uri, password, url]: [&'static str; 4],
    ) -> Result<Option<KeySource>, ConfigError> {
        self.alone(section, [path, url])?;
        self.alone(section, [uri, url])?;
        match (
            self.file_or_uri(section, [path, uri])?,
            self.text(section, password)?,
        ) {
            (Some(KeySource::File { path, .. }), password) => {
                Ok(Some(KeySource::File { path, password }))
            }
            (_, Some(_)) => Self::need(section, path, None),
            (Some(uri), None) => Ok(Some(uri)),
            (None, None) => self.web3signer(section, url),
        }
    }

    fn web3signer(
        &self,
        section: &'static str,
        url: &'static str,
    ) -> Result<Option<KeySource>, ConfigError> {
        let Some(endpoint) = self.text(section, url)? else {
            return Ok(None);
        };
        let client = match (
            self.text("keys", "signer_cert_path")?,
            self.text("keys", "signer_key_path")?,
        ) {
            (None, None) => None,
            (cert, key) => Some(ClientCertificate {
                cert: Self::need("keys", "signer_cert_path", cert)?,
                key: Self::need("keys", "signer_key_path", key)?,
            }),
        };
        let ca_path = self
            .text("keys", "signer_ca_path")?
            .or(self.text("chain", "ca_path")?);
        Ok(Some(KeySource::Web3Signer(Box::new(Web3SignerAt {
            endpoint,
            ca_path,
            client,
        }))))
    }
}
