//! Defines how a chain's client is configured, checked and opened.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use quorate_protocol::chain_key::{ChainKey, Curve};
use quorate_protocol::payment::Address;
use quorate_protocol::wire::ChainTarget;
use quorate_protocol::{NodeId, Rules};
use quorate_settings::{ConfigError, Key, Settings};
use quorate_signer::{AccountKey, KeySource};

use crate::api::{ChainError, SigningChain, Trouble};
use crate::none::NoChain;
use crate::recovery::Recovery;
use crate::remote::Remote;
use crate::rpc::Pool;

type Read = fn(&Settings) -> Result<Arc<dyn ChainProvider>, ConfigError>;

/// What the registry knows about a chain's client.
pub struct ChainClient {
    /// The configuration keys that it owns. Two chains may own the same key.
    pub keys: &'static [Key],
    /// Who pays the fees.
    pub payer: Payer,
    /// What an error says about one of its keys if the rules name another chain.
    pub purpose: &'static str,
    /// What an error about another chain's key adds if the rules name this chain.
    pub advice: Option<&'static str>,
    /// Reads its keys. None may be required here, because the rules may name another chain.
    pub read: Read,
    /// How an account is set up, unless the chain is a local file.
    pub profile: Option<Profile>,
}

/// Who pays the fees of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Payer {
    /// The account does, so every node can submit payments.
    Account,
    /// The node does, so it can submit payments only if one of these configuration keys is set.
    Node(&'static [&'static str]),
}

impl Payer {
    /// The configuration keys that can name the payer.
    pub fn keys(self) -> &'static [&'static str] {
        match self {
            Self::Account => &[],
            Self::Node(keys) => keys,
        }
    }
}

/// What the commands that set an account up need to know about a chain on a network.
pub struct Profile {
    /// The chain's part of a genesis with its defaults, and without a network.
    pub draft: fn() -> ChainTarget,
    /// The flag that names a network.
    pub network_flag: &'static str,
    /// The values of that flag, for a question.
    pub networks: &'static str,
    /// The other flags that apply on this chain, but not on all.
    pub flags: &'static [&'static str],
    /// Whether only an endpoint can describe a network.
    pub needs_endpoint: bool,
    /// Whether chain keys sign something other than Keccak-256 hashes.
    pub signs_digests: bool,
    /// What a trustee sends to its gas wallet, if it has one.
    pub gas_money: Option<&'static str>,
    /// How the account comes to exist.
    pub creation: Creation,
    /// What `quorate dry-run` pays, in the smallest unit of the native asset.
    pub test_units: u128,
    /// The values for a network on which the defaults would keep ordinary payments waiting.
    pub fee_preset: fn(&str) -> Option<FeePreset>,
    /// Why a name that earlier releases accepted as a network is refused, if it is.
    pub withdrawn_preset: fn(&str) -> Option<Notice>,
    /// What an account on this network, with these tokens, must be warned of.
    pub notice: fn(&ChainTarget, &[Address]) -> Option<Notice>,
}

/// Values that fit a network's prices. They are written into new files, and are no defaults, so that
/// existing rules and configurations keep their meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeePreset {
    /// `call_gas` of the rules.
    pub call_gas: u64,
    /// `chain.max_fee_gwei` of each node.
    pub max_fee_gwei: u32,
}

/// A report that a network or a token ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// What is reported, by whom, and what follows from it.
    pub report: String,
    /// What to do about it.
    pub advice: String,
}

/// The advice comes first, because a reader may stop after one line.
impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.advice, self.report)
    }
}

/// How an account comes to exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Creation {
    /// It needs no transaction.
    Needless,
    /// It is a Safe, which `quorate safe create` creates once. Its address determines who controls it.
    Safe,
    /// [`Starts::create`] creates it for each starting point. Its creator could keep control of it,
    /// so it must get no money until it has been verified.
    Verified,
}

/// What a founder asks for.
pub struct Founding<'a> {
    /// The draft of the chain's part of the genesis. Its chain id is the name that the founder gave.
    pub target: ChainTarget,
    /// The native asset of a network that the client does not know.
    pub fee_asset: Option<&'a str>,
    /// The height from which nodes search for deposits.
    pub first_block: Option<u64>,
    /// How many trustees sign a payment.
    pub threshold: usize,
}

/// Where the keys are that a node uses on a chain.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeySources<'a> {
    /// This trustee's chain key.
    pub approver: Option<&'a KeySource>,
    /// The wallet that pays fees.
    pub wallet: Option<&'a KeySource>,
    /// The address of a wallet that is not in a file.
    pub wallet_address: Option<ChainKey>,
    /// A secret file that the client reads by itself.
    pub own_file: Option<&'a PathBuf>,
}

/// For whom a chain is opened.
pub struct Setup<'a> {
    /// The cluster's rules.
    pub rules: &'a Arc<Rules>,
    /// This trustee.
    pub node_id: &'a NodeId,
    /// Where a running node stores what it has seen. A command has none, and stores nothing.
    pub data_dir: Option<&'a Path>,
    /// The directory that the nodes of one machine share.
    pub embedded_dir: &'a Path,
    /// Whether transactions may be sent.
    pub submits: bool,
    /// This trustee's chain key. Without it, nothing is approved.
    pub approver: Option<AccountKey>,
    /// The wallet that pays fees.
    pub wallet: Option<AccountKey>,
}

/// A chain's settings on one node. No method of this trait or of its parts has a default, so a
/// forgotten check does not compile.
#[async_trait]
pub trait ChainProvider: fmt::Debug + Send + Sync {
    /// Opens the chain with the handle that signs. This blocks, and a remote chain needs a tokio runtime.
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError>;

    /// Reads the files that [`Self::open`] would read, without a network and without any change.
    fn check_start(&self, submits: bool) -> Result<(), ChainError>;

    /// Where its keys are.
    fn keys(&self) -> KeySources<'_>;

    /// Checks a network at the endpoints, if there are any, and completes the draft of a genesis.
    /// A finding that is not a warning means that no account could pay on that network.
    async fn target(&self, founding: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError>;

    /// Where the chain is.
    fn location(&self) -> Location<'_>;
}

/// Where a chain is.
pub enum Location<'a> {
    /// The cluster has no chain.
    Nowhere,
    /// It is the file with this name in the shared directory.
    File(&'static str),
    /// It is behind endpoints.
    Network(&'a dyn NetworkProvider),
}

/// The part of a [`ChainProvider`] for a chain behind endpoints.
#[async_trait]
pub trait NetworkProvider: Send + Sync {
    /// The settings that all such chains share.
    fn remote(&self) -> &Remote;

    /// Fails if a setting is missing that a node needs when the rules name this chain.
    fn check_complete(&self, rules: &Rules) -> Result<(), ConfigError>;

    /// Tests everything that a payment needs, for `quorate chain check`.
    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError>;

    /// How the account is emptied without a node.
    fn recovery(&self) -> Box<dyn Recovery + '_>;

    /// Forgets which block was final, after an operator has investigated why it was undone.
    fn forget_final_block(&self, data_dir: &Path) -> std::io::Result<()>;

    /// How starting points are chosen and checked, if the chain pays through attempts.
    fn starts(&self) -> Option<&dyn Starts>;
}

/// The part of a [`ChainProvider`] for a chain whose rules name a starting point.
#[async_trait]
pub trait Starts: Send + Sync {
    /// Checks in a final state of the chain that the members of proposed rules control their account,
    /// and that it can pay from their starting point. Without this check, a node signs nothing for
    /// those rules. The error is for an endpoint that cannot tell.
    async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError>;

    /// Runs [`Self::check_destination`], and also checks that the handover would succeed now.
    async fn check_start(&self, proposed: &Rules) -> Result<Finding, ChainError>;

    /// The number in the starting point of rules that have a new account or a new start. The rules
    /// that are passed in have any other number.
    async fn start_number(&self, draft: &Rules) -> Result<u64, ChainError>;

    /// Creates what the account needs on the chain, and what it needs to receive these tokens. It is
    /// safe to repeat. The wallet pays. Returns nothing if an account needs no creation.
    async fn create(
        &self,
        setup: Setup<'_>,
        tokens: &[Address],
    ) -> Result<Vec<Finding>, ChainError>;
}

/// The checks of [`Starts`], for code that must not be able to open the chain with its keys.
#[derive(Clone, Debug)]
pub struct StartChecks(Arc<dyn ChainProvider>);

impl StartChecks {
    /// Hides everything else that a provider can do.
    pub fn of(provider: Arc<dyn ChainProvider>) -> Self {
        Self(provider)
    }

    /// See [`Starts::check_destination`].
    pub async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        self.0.starts()?.check_destination(proposed).await
    }

    /// See [`Starts::check_start`].
    pub async fn check_start(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        self.0.starts()?.check_start(proposed).await
    }
}

impl dyn ChainProvider + '_ {
    /// The part for a chain behind endpoints.
    pub fn network(&self) -> Option<&dyn NetworkProvider> {
        match self.location() {
            Location::Network(it) => Some(it),
            Location::Nowhere | Location::File(_) => None,
        }
    }

    /// The name of the chain's file in the shared directory, if the chain is a local file.
    pub fn embedded_file(&self) -> Option<&'static str> {
        match self.location() {
            Location::File(name) => Some(name),
            Location::Nowhere | Location::Network(_) => None,
        }
    }

    /// See [`NetworkProvider::recovery`].
    pub fn recovery(&self) -> Option<Box<dyn Recovery + '_>> {
        Some(self.network()?.recovery())
    }

    /// See [`NetworkProvider::starts`]. A missing part is an error, so that it verifies nothing.
    pub fn starts(&self) -> Result<&dyn Starts, ChainError> {
        let found = self.network().and_then(NetworkProvider::starts);
        found.ok_or_else(|| ChainError::Settings("this chain has no starting points".into()))
    }
}

#[async_trait]
impl ChainProvider for NoChain {
    fn open(&self, _: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError> {
        Ok(Arc::new(Self))
    }

    fn check_start(&self, _: bool) -> Result<(), ChainError> {
        Ok(())
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources::default()
    }

    async fn target(&self, _: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError> {
        Ok(Vec::new())
    }

    fn location(&self) -> Location<'_> {
        Location::Nowhere
    }
}

/// One thing that was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What was checked, such as "owners".
    pub what: String,
    /// What was found, or else what is wrong and what to do.
    pub is: Result<String, String>,
    /// What is wrong does not keep a payment from going through.
    pub is_warning: bool,
}

impl Finding {
    /// A result that stops payments if it is an error.
    pub fn new(what: impl Into<String>, is: Result<String, String>) -> Self {
        let what = what.into();
        Self {
            what,
            is,
            is_warning: false,
        }
    }

    /// A problem that does not stop payments.
    pub fn warning(what: impl Into<String>, why: String) -> Self {
        Self {
            is_warning: true,
            ..Self::new(what, Err(why))
        }
    }

    /// A warning that an endpoint's height differs from the one that counts. A command does not run
    /// for long enough to tell whether that lasts.
    pub fn of_distance(what: impl Into<String>, distance: impl std::fmt::Display) -> Self {
        let why = format!(
            "{distance}. Providers learn of new and final blocks at different times, so this is a \
             fault only if it lasts. A running node then reports the endpoint"
        );
        Self::warning(what, why)
    }

    /// A failure for each endpoint that has a fault, and one if the others show different blocks.
    /// An endpoint whose height differs gets a warning.
    pub fn of_endpoints(pool: &Pool, compared: Result<(), Trouble>) -> Vec<Self> {
        let faults = pool.faults().into_iter().map(String::from);
        let wrong = faults.chain(compared.err().map(|trouble| trouble.detail));
        let apart = pool.brief_distances().into_iter();
        wrong
            .map(|why| Self::new("endpoints", Err(why)))
            .chain(apart.map(|why| Self::of_distance("endpoints", why)))
            .collect()
    }

    /// A warning for each rate limit that has delayed the pool's requests lately.
    pub fn of_rate_limits(pool: &Pool) -> impl Iterator<Item = Self> {
        let limits = pool.limits().into_iter();
        limits.map(|it| Self::warning("rate limit", it))
    }

    /// Whether a node's chain key is its trustee's, and signs.
    pub async fn of_chain_key(remote: &Remote, setup: &Setup<'_>) -> Self {
        let checked = async {
            let source = remote
                .chain_key
                .as_ref()
                .ok_or("there is none: set keys.chain_key_path")?;
            let key = source.find_chain_key(curve_of(setup.rules), None).await;
            let key = key.map_err(|it| it.to_string())?;
            check_keys(setup.rules, setup.node_id, Some(&key), None)
                .map_err(|it| it.to_string())?;
            key.key().check().await.map_err(|it| it.to_string())?;
            Ok(format!(
                "it is in {}, and signs for {}",
                key.key().place(),
                setup.node_id
            ))
        };
        Self::new("chain key", checked.await)
    }
}

/// The curve of the chain keys and gas wallets of a cluster.
pub fn curve_of(rules: &Rules) -> Curve {
    let key = rules.members().find_map(|it| it.chain_key);
    key.map_or(Curve::Secp256k1, ChainKey::curve)
}

/// Checks that the approver's key is this trustee's, and that the wallet's key approves for nobody.
/// A wallet's key is more exposed, so it must not also be an owner of the account.
///
/// # Errors
/// [`ChainError::Key`] names the key that is wrong.
pub fn check_keys(
    rules: &Rules,
    node_id: &NodeId,
    approver: Option<&AccountKey>,
    wallet: Option<&AccountKey>,
) -> Result<(), ChainError> {
    let own = rules.member(node_id).and_then(|member| member.chain_key);
    let key = approver.map(AccountKey::id);
    if let (Some(key), Some(own)) = (key, own)
        && key != own
    {
        let why = format!(
            "the key's address is {key}, but the rules list {node_id} with the address {own}: \
             check keys.chain_key_path"
        );
        return Err(ChainError::Key(why));
    }
    let wallet = wallet.map(AccountKey::id);
    let owner = rules
        .members()
        .find(|member| wallet.is_some() && member.chain_key == wallet);
    match owner {
        Some(owner) => Err(ChainError::Key(format!(
            "the gas wallet uses the key that approves for {}: use a separate key for the wallet",
            owner.node_id
        ))),
        None => Ok(()),
    }
}
