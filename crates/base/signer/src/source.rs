//! Says where a key is, and opens the signer for it.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use quorate_crypto::{EthereumKey, EthereumKeyError, KeyError, SigningKey};
use quorate_protocol::PublicKey;
use quorate_protocol::chain_key::{ChainAddress, ChainKey};
use reqsign_core::OsEnv;

use crate::key::answer_of;
use crate::web3signer::Web3Signer;
use crate::{
    AccountKey, Curve, Identity, KeyVault, Kms, KmsUri, SignError, Signer, StatementKey, Token,
    TokenUri, VaultUri, Web3SignerAt,
};

/// The name of a key in hardware. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyUri {
    /// `pkcs11:…`
    Token(Box<TokenUri>),
    /// `awskms:…`
    Kms(KmsUri),
    /// `azurekv:…`
    Vault(Box<VaultUri>),
}

impl KeyUri {
    /// Whether a text is meant as a key's URI, even if it is not a valid one.
    pub fn is_meant(text: &str) -> bool {
        let text = text.trim_start().to_ascii_lowercase();
        ["pkcs11:", "awskms:", "azurekv:"]
            .iter()
            .any(|it| text.starts_with(it))
    }
}

impl FromStr for KeyUri {
    /// The error never repeats a value from the URI, which could be a PIN.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            text if text.starts_with("pkcs11:") => Ok(Self::Token(Box::new(text.parse()?))),
            text if text.starts_with("awskms:") => Ok(Self::Kms(text.parse()?)),
            text if text.starts_with("azurekv:") => Ok(Self::Vault(Box::new(text.parse()?))),
            _ => Err("a key's URI must begin with pkcs11:, awskms: or azurekv:".into()),
        }
    }
}

impl fmt::Display for KeyUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Token(uri) => uri.fmt(f),
            Self::Kms(uri) => uri.fmt(f),
            Self::Vault(uri) => uri.fmt(f),
        }
    }
}

/// Where a private key is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// In a file.
    File {
        /// The file.
        path: PathBuf,
        /// For an Ethereum keystore, the file with its password.
        password: Option<PathBuf>,
    },
    /// In a PKCS#11 token, in AWS KMS or in Azure Key Vault.
    Uri(KeyUri),
    /// In a Web3Signer.
    Web3Signer(Box<Web3SignerAt>),
}

/// Why a key could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file of a vote key or a node key is unusable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The file of a chain key or a gas wallet is unusable.
    #[error(transparent)]
    ChainKey(#[from] EthereumKeyError),
    /// The settings of a signer are unusable.
    #[error("{0}")]
    Settings(String),
    /// A signer was asked for its key, and failed.
    #[error(transparent)]
    Signer(#[from] SignError),
}

fn wrong_curve() -> OpenError {
    OpenError::Settings(
        "a vote key, a node key or a key for Solana must be an Ed25519 key, which Azure Key Vault \
         and Web3Signer do not offer. On other chains, a chain key or a gas wallet must be a \
         secp256k1 key"
            .into(),
    )
}

fn no_password() -> OpenError {
    let why = "the file of a key for Solana cannot have a password: remove the password, or keep \
               the key in a PKCS#11 token or in AWS KMS";
    OpenError::Settings(why.into())
}

fn ed25519_id(key: &PublicKey) -> Result<ChainKey, OpenError> {
    let bytes = key.bytes[..].try_into().map_err(|_| wrong_curve())?;
    Ok(ChainKey::Ed25519(bytes))
}

impl KeySource {
    /// A key file that has no password.
    pub fn file(path: PathBuf) -> Self {
        Self::File {
            path,
            password: None,
        }
    }

    /// The key's file, if it is in one.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::File { path, .. } => Some(path),
            Self::Uri(_) | Self::Web3Signer(_) => None,
        }
    }

    /// The file with the PIN, if the key is in a token.
    pub fn pin_file(&self) -> Option<&Path> {
        match self {
            Self::Uri(KeyUri::Token(uri)) => Some(&uri.pin_file),
            _ => None,
        }
    }

    /// Checks that this place can hold a node key.
    ///
    /// # Errors
    /// The reason, which continues a sentence that begins with the name of the setting.
    pub fn check_for_node_key(&self) -> Result<(), &'static str> {
        match self {
            Self::File { .. } | Self::Uri(KeyUri::Token(_)) => Ok(()),
            _ => Err(
                "must be a pkcs11: URI. The node key signs up to 16 KiB with Ed25519, but \
                 AWS KMS accepts only 4 KiB, and Azure Key Vault has no Ed25519",
            ),
        }
    }

    fn signer(
        &self,
        curve: Curve,
        address: Option<ChainAddress>,
        state: Option<&Path>,
    ) -> Result<Arc<dyn Signer>, OpenError> {
        Ok(match (self, curve) {
            (
                Self::File {
                    password: Some(_), ..
                },
                Curve::Ed25519,
            ) => return Err(no_password()),
            (Self::File { path, .. }, Curve::Ed25519) => Arc::new(SigningKey::read(path)?),
            (Self::File { path, password }, _) => {
                Arc::new(EthereumKey::read(path, password.as_deref())?)
            }
            (Self::Uri(KeyUri::Token(uri)), _) => {
                Arc::new(Token::new(uri, curve, state).map_err(OpenError::Settings)?)
            }
            (Self::Uri(KeyUri::Kms(uri)), _) => {
                Arc::new(Kms::new(uri, curve, OsEnv).map_err(OpenError::Settings)?)
            }
            (_, Curve::Ed25519) => return Err(wrong_curve()),
            (Self::Uri(KeyUri::Vault(uri)), _) => {
                Arc::new(KeyVault::new(uri, OsEnv).map_err(OpenError::Settings)?)
            }
            (Self::Web3Signer(at), _) => {
                Arc::new(Web3Signer::new(at, address).map_err(OpenError::Settings)?)
            }
        })
    }

    /// Opens a vote key or a node key without contacting its signer, so that a node can start while
    /// the signer is unavailable. A signer must hold the key `expected`, whereas a file brings its
    /// own public key. A refused PIN is recorded in the directory `state`.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn statement_key(
        &self,
        expected: &PublicKey,
        state: &Path,
    ) -> Result<StatementKey, OpenError> {
        Ok(match self {
            Self::File { path, .. } => SigningKey::read(path)?.into(),
            _ => StatementKey::new(
                self.signer(Curve::Ed25519, None, Some(state))?,
                expected.clone(),
            ),
        })
    }

    /// Opens a chain key or a gas wallet in the same way as [`Self::statement_key`].
    ///
    /// # Errors
    /// [`OpenError`], also if no address is expected of a signer.
    pub fn account_key(
        &self,
        curve: Curve,
        expected: Option<ChainKey>,
        state: &Path,
    ) -> Result<AccountKey, OpenError> {
        Ok(match (self, curve, expected) {
            (Self::File { path, password }, Curve::Secp256k1, _) => {
                EthereumKey::read(path, password.as_deref())?.into()
            }
            (
                Self::File {
                    password: Some(_), ..
                },
                ..,
            ) => return Err(no_password()),
            (Self::File { path, .. }, ..) => {
                let key = SigningKey::read(path)?;
                let id = ed25519_id(&key.public_key())?;
                AccountKey::new(Arc::new(key), id)
            }
            (.., Some(id)) if id.curve() != curve => return Err(wrong_curve()),
            (.., Some(id)) => AccountKey::new(self.signer(curve, id.address(), Some(state))?, id),
            (.., None) => {
                return Err(OpenError::Settings(
                    "the address of the signer's key is not known".into(),
                ));
            }
        })
    }

    /// Opens a vote key or a node key whose public key is not known yet, and asks for that.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn find_statement_key(&self) -> Result<StatementKey, OpenError> {
        let signer = self.signer(Curve::Ed25519, None, None)?;
        match answer_of(&*signer, signer.identity()).await? {
            Identity::Key(public) => Ok(StatementKey::new(signer, public)),
            Identity::Address(_) => Err(wrong_curve()),
        }
    }

    /// Opens a chain key or a gas wallet, and asks for its address. Only a Web3Signer needs
    /// `address`, to choose among its keys.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn find_account_key(
        &self,
        address: Option<ChainAddress>,
    ) -> Result<AccountKey, OpenError> {
        self.find_chain_key(Curve::Secp256k1, address).await
    }

    /// Like [`Self::find_account_key`], on either curve.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn find_chain_key(
        &self,
        curve: Curve,
        address: Option<ChainAddress>,
    ) -> Result<AccountKey, OpenError> {
        let signer = self.signer(curve, address, None)?;
        let id = match answer_of(&*signer, signer.identity()).await? {
            Identity::Address(address) => address.into(),
            Identity::Key(key) => ed25519_id(&key)?,
        };
        match id.curve() == curve {
            true => Ok(AccountKey::new(signer, id)),
            false => Err(wrong_curve()),
        }
    }

    /// Like [`Self::generate_if_missing`], for a chain key or a gas wallet. The chain's own tools can
    /// read its file.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn generate_chain_key(&self, curve: Curve) -> Result<bool, OpenError> {
        match (self, curve) {
            (
                Self::File {
                    password: Some(_), ..
                },
                Curve::Ed25519,
            ) => Err(no_password()),
            (Self::File { path, .. }, Curve::Ed25519) if !path.exists() => {
                SigningKey::generate()?.write_keypair(path)?;
                Ok(true)
            }
            _ => self.generate_if_missing(curve).await,
        }
    }

    /// Generates the key in its file or its token, unless it exists there. Returns whether it is
    /// new. Keys in a service are created with that service's own tools.
    ///
    /// # Errors
    /// [`OpenError`].
    pub async fn generate_if_missing(&self, curve: Curve) -> Result<bool, OpenError> {
        match (self, curve) {
            (Self::File { path, .. }, _) if path.exists() => return Ok(false),
            (Self::File { path, .. }, Curve::Ed25519) => SigningKey::generate()?.write_new(path)?,
            (Self::File { path, password }, _) => {
                EthereumKey::generate()?.write_new(path, password.as_deref())?
            }
            (Self::Uri(KeyUri::Token(uri)), _) => {
                let token = Token::new(uri, curve, None).map_err(OpenError::Settings)?;
                return Ok(answer_of(&token, token.generate_if_missing()).await?);
            }
            (Self::Uri(KeyUri::Kms(_) | KeyUri::Vault(_)) | Self::Web3Signer(_), _) => {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, .. } => path.display().fmt(f),
            Self::Uri(uri) => uri.fmt(f),
            Self::Web3Signer(at) => at.endpoint.fmt(f),
        }
    }
}
