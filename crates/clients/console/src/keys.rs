//! The flags that say where a new trustee's keys are, and the creation of those keys and of the
//! member record that they sign.

use std::path::{Path, PathBuf};

use clap::Args;
use quorate_crypto::member::{chain_message, unsigned_record};
use quorate_crypto::{Ed25519Verifier, EthereumKeyError, SigningKey};
use quorate_http::{BadEndpoint, ClientCertificate};
use quorate_protocol::chain_key::{ChainAddress, ChainKey};
use quorate_protocol::wire::SignedMemberRecord;
use quorate_protocol::{Domain, NodeId};
use quorate_signer::{
    AccountKey, Curve, KeySource, KeyUri, OpenError, StatementKey, TokenUri, Web3SignerAt,
};
use quorate_tls::pki::NodeFiles;

use crate::config_file::{Setting, path, text};
use crate::failure::{Failure, Outcome};

// URIs and URLs are taken as text, because clap would repeat an invalid one with its secrets.
/// The flags that say where a trustee's keys are.
#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Keys, which are new files by default")]
pub struct KeyArgs {
    /// Generate the vote key and the chain key in this PKCS#11 token, as in
    /// pkcs11:token=NAME?module-path=/path/module.so&pin-source=/path/pin
    #[arg(long, value_name = "URI")]
    pkcs11: Option<String>,

    /// The pkcs11: URI of the vote key, which is generated if it does not exist, or awskms:ARN
    #[arg(long, value_name = "URI")]
    vote_key_uri: Option<String>,

    /// The pkcs11: URI of the node key, which is generated if it does not exist. This key signs
    /// often, so a slow token slows the node down
    #[arg(long, value_name = "URI")]
    node_key_uri: Option<String>,

    /// Create post-quantum keys, which combine Ed25519 and ML-DSA-87
    #[arg(long, conflicts_with_all = ["pkcs11", "vote_key_uri", "node_key_uri"])]
    hybrid: bool,

    /// The pkcs11: URI of the chain key, which is generated if it does not exist, or awskms:ARN,
    /// or azurekv:URL
    #[arg(long, value_name = "URI", conflicts_with_all = ["chain_key", "chain_password_file", "chain_signer"])]
    chain_key_uri: Option<String>,

    /// Use an existing chain key: a keystore, a file with 64 hexadecimal digits, or a Solana keypair
    #[arg(long, value_name = "FILE")]
    chain_key: Option<PathBuf>,

    /// A file whose first line is the chain key's password
    #[arg(long, value_name = "FILE", conflicts_with = "pkcs11")]
    chain_password_file: Option<PathBuf>,

    /// The URL of a Web3Signer that holds the chain key, instead of a key file
    #[arg(long, value_name = "URL", requires = "chain_address")]
    #[arg(conflicts_with_all = ["chain_key", "chain_password_file"])]
    chain_signer: Option<String>,

    /// The address of the key that the Web3Signer should use
    #[arg(long, value_name = "0xADDRESS", requires = "chain_signer")]
    chain_address: Option<ChainAddress>,

    /// The CA of the Web3Signer's TLS certificate, if the system does not trust it
    #[arg(long, value_name = "FILE", requires = "chain_signer")]
    signer_ca: Option<PathBuf>,

    /// The TLS certificate to present to the Web3Signer
    #[arg(long, value_name = "FILE", requires_all = ["chain_signer", "signer_key"])]
    signer_cert: Option<PathBuf>,

    /// The private key of that TLS certificate
    #[arg(long, value_name = "FILE", requires = "signer_cert")]
    signer_key: Option<PathBuf>,
}

/// Where one trustee's keys are, or will be.
pub struct TrusteeKeys<'a> {
    /// The key that signs votes.
    pub vote: KeySource,
    /// The key that signs the node's other statements.
    pub node: KeySource,
    /// The key that signs for the chain, if there is one.
    pub chain: Option<KeySource>,
    curve: Curve,
    args: &'a KeyArgs,
    trustee: (&'a str, &'a NodeId),
}

impl From<OpenError> for Failure {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::ChainKey(EthereumKeyError::NoPassword(_)) => {
                Self::usage(error).hint("add --chain-password-file <FILE>")
            }
            // Scripts repeat a command after exit code 3, which would try a wrong PIN again.
            OpenError::Signer(_) | OpenError::Key(_) => Self::failed(error),
            OpenError::ChainKey(_) | OpenError::Settings(_) => Self::usage(error),
        }
    }
}

/// Parses the value of a flag that names a key by its URI.
pub fn uri(flag: &str, given: Option<&String>) -> Outcome<Option<KeySource>> {
    let parsed = given.map(|uri| uri.parse().map(KeySource::Uri)).transpose();
    parsed.map_err(|why| Failure::usage(format!("{flag}: {why}")))
}

/// The settings for a key in a file or at a URI. `prefix` is the start of their names, such as
/// `keys.vote`.
pub fn settings_of(prefix: &str, source: &KeySource) -> Vec<Setting> {
    let files = match source {
        KeySource::Uri(uri) => return vec![text(&format!("{prefix}_key_uri"), uri)],
        KeySource::File { path, password } => vec![
            (format!("{prefix}_key_path"), Some(path)),
            (format!("{prefix}_password_path"), password.as_ref()),
        ],
        KeySource::Web3Signer(at) => vec![
            ("keys.signer_ca_path".into(), at.ca_path.as_ref()),
            (
                "keys.signer_cert_path".into(),
                at.client.as_ref().map(|it| &it.cert),
            ),
            (
                "keys.signer_key_path".into(),
                at.client.as_ref().map(|it| &it.key),
            ),
        ],
    };
    files
        .into_iter()
        .filter_map(|(key, file)| Some(path(&key, file?)))
        .collect()
}

impl KeyArgs {
    /// Decides where each key is. `curve` is that of the chain key, if there is one. An added
    /// `account` is part of the labels in a token. Nothing is created or contacted.
    pub fn locate<'a>(
        &'a self,
        dir: &Path,
        trustee: (&'a str, &'a NodeId),
        account: Option<&str>,
        curve: Option<Curve>,
    ) -> Outcome<TrusteeKeys<'a>> {
        let ((cluster, node_id), has_chain_key) = (trustee, curve.is_some());
        let account = account.map(|it| format!(".{it}")).unwrap_or_default();
        let in_token = |role: &str| {
            let named = |token: &String| {
                token
                    .parse::<TokenUri>()?
                    .with_object(&format!("{cluster}{account}-{node_id}-{role}"))
            };
            match self.pkcs11.as_ref().map(named).transpose() {
                Ok(uri) => Ok(uri.map(|uri| KeySource::Uri(KeyUri::Token(uri.into())))),
                Err(why) => Err(Failure::usage(format!("--pkcs11: {why}"))),
            }
        };
        let (given, password) = (self.given_chain_key()?, self.chain_password_file.clone());
        if !has_chain_key && (given.is_some() || password.is_some()) {
            return Err(Failure::usage(
                "a chain key is only used in a cluster that pays on a public chain",
            )
            .hint(
                "remove the chain key options. With `certs request`, you can add \
                 --chain ethereum, bitcoin, cosmos or solana instead",
            ));
        }
        let end = if password.is_some() { "json" } else { "key" };
        let path = dir.join(format!("{node_id}-chain.{end}"));
        let chain = given
            .or(in_token("chain")?)
            .unwrap_or(KeySource::File { path, password });
        let files = NodeFiles::in_dir(dir, node_id);
        let vote = uri("--vote-key-uri", self.vote_key_uri.as_ref())?.or(in_token("vote")?);
        let node = uri("--node-key-uri", self.node_key_uri.as_ref())?;
        if let Some(Err(why)) = node.as_ref().map(KeySource::check_for_node_key) {
            return Err(Failure::usage(format!("--node-key-uri {why}")));
        }
        Ok(TrusteeKeys {
            vote: vote.unwrap_or(KeySource::file(files.vote_key)),
            node: node.unwrap_or(KeySource::file(files.node_key)),
            chain: has_chain_key.then_some(chain),
            curve: curve.unwrap_or(Curve::Secp256k1),
            args: self,
            trustee,
        })
    }

    /// Refuses a chain key that could enrol for this chain, but could never sign a payment.
    pub fn check_signs_digests(&self, chain: &str) -> Outcome {
        if self.chain_signer.is_none() {
            return Ok(());
        }
        let message =
            format!("a Web3Signer cannot sign for {chain}, because it always hashes with Keccak");
        Err(Failure::named("SIGNER_UNSUPPORTED", message)
            .hint("keep the chain key in a file, a PKCS#11 token, AWS KMS or, except on Solana, Azure Key Vault"))
    }

    fn given_chain_key(&self) -> Outcome<Option<KeySource>> {
        if let Some(url) = &self.chain_signer {
            let bad =
                |e: BadEndpoint| Failure::named("BAD_ENDPOINT", format!("--chain-signer: {e}"));
            let client = self.signer_cert.clone().zip(self.signer_key.clone());
            return Ok(Some(KeySource::Web3Signer(Box::new(Web3SignerAt {
                endpoint: url.parse().map_err(bad)?,
                ca_path: self.signer_ca.clone(),
                client: client.map(|(cert, key)| ClientCertificate { cert, key }),
            }))));
        }
        match self.chain_key.clone() {
            Some(path) if KeyUri::is_meant(&path.to_string_lossy()) => {
                Err(Failure::usage("--chain-key must name a file").hint("use --chain-key-uri"))
            }
            Some(path) => Ok(Some(KeySource::File {
                path,
                password: self.chain_password_file.clone(),
            })),
            None => uri("--chain-key-uri", self.chain_key_uri.as_ref()),
        }
    }
}

impl TrusteeKeys<'_> {
    /// The file of the chain key, if the command generates one.
    pub fn new_chain_file(&self) -> Option<&Path> {
        self.chain
            .as_ref()?
            .path()
            .filter(|_| self.args.chain_key.is_none())
    }

    /// The settings with which a node finds these keys.
    pub fn settings(&self) -> Vec<Setting> {
        let mut all = settings_of("keys.vote", &self.vote);
        all.extend(settings_of("keys.node", &self.node));
        if let Some(url) = &self.args.chain_signer {
            all.push(text("keys.chain_signer_url", url));
        }
        if let Some(key) = &self.chain {
            all.extend(settings_of("keys.chain", key));
        }
        all
    }

    async fn statement_key(&self, source: &KeySource) -> Result<StatementKey, OpenError> {
        if let Some(path) = source.path().filter(|it| self.args.hybrid && !it.exists()) {
            SigningKey::generate()?.hybrid()?.write_new(path)?;
        }
        source.generate_if_missing(Curve::Ed25519).await?;
        source.find_statement_key().await
    }

    async fn chain_key(&self) -> Outcome<Option<AccountKey>> {
        let Some(source) = &self.chain else {
            return Ok(None);
        };
        if self.args.chain_key.is_none() {
            source
                .generate_chain_key(self.curve)
                .await
                .map_err(Failure::failed)?;
        }
        Ok(Some(
            source
                .find_chain_key(self.curve, self.args.chain_address)
                .await?,
        ))
    }

    /// Generates the keys that do not exist, and has all keys sign the member record. Also returns
    /// the chain key's address.
    pub async fn enrol(&self) -> Outcome<(SignedMemberRecord, Option<ChainKey>)> {
        let chain = self.chain_key().await?;
        let (vote, node) = (
            self.statement_key(&self.vote).await?,
            self.statement_key(&self.node).await?,
        );
        let ((cluster, node_id), address) = (self.trustee, chain.as_ref().map(AccountKey::id));
        let record = unsigned_record(
            cluster,
            node_id,
            vote.public_key().clone(),
            node.public_key().clone(),
            address,
        );
        let record = record.map_err(Failure::failed)?;
        let sign = async |key: &StatementKey| {
            key.sign(&Ed25519Verifier, Domain::Member, &record)
                .await
                .map_err(Failure::failed)
        };
        let signed = SignedMemberRecord {
            vote_signature: sign(&vote).await?,
            node_signature: sign(&node).await?,
            chain_signature: match (chain, self.curve) {
                (Some(key), Curve::Secp256k1) => {
                    key.sign(&chain_message(&record)).await.map(Vec::from)
                }
                (Some(key), Curve::Ed25519) => key.sign_ed25519(&chain_message(&record)).await,
                (None, _) => Ok(Vec::new()),
            }
            .map_err(Failure::failed)?,
            record,
        };
        Ok((signed, address))
    }

    /// Tells the trustee to back up its chain key, if it has one.
    pub fn backup_advice(&self) -> Option<String> {
        let what = match self.chain.as_ref()? {
            KeySource::File {
                path,
                password: Some(password),
            } => format!(
                "Back up {} and {} in separate places",
                path.display(),
                password.display()
            ),
            KeySource::File { path, .. } => format!("Back up {}", path.display()),
            KeySource::Uri(_) | KeySource::Web3Signer(_) => {
                "Make sure that the signer's key is backed up".into()
            }
        };
        Some(format!(
            "{what}: if too many trustees lose their chain keys, nobody can pay from the account \
             any more, and its money is lost."
        ))
    }
}
