//! Wraps a [`Signer`] so that it can be relied on: every signature is verified, every wait is
//! bounded, and the latest result is kept for health checks.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_crypto::verify::verifies_strictly;
use quorate_crypto::{Ed25519Verifier, EthereumKey, SigningKey};
use quorate_protocol::chain_key::{ChainAddress, ChainKey, keccak};
use quorate_protocol::{Domain, PublicKey, Verifier};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout};

use crate::api::{Identity, SignError, Signer};
use crate::ecdsa;

/// How long a signer may take to answer.
const ANSWER: Duration = Duration::from_secs(10);

/// How long a signature for a ballot may wait for its turn. The engine asks again after a failure.
const QUEUE: Duration = Duration::from_secs(30);

/// How many signatures for ballots one key makes at a time. Signatures that keep the replicated log
/// moving do not queue behind them, because a slow signer would then cause endless view changes.
pub(crate) const AT_ONCE: usize = 3;

/// A signer is reported as slow if each of its last signatures took this long.
const SLOW: Duration = Duration::from_millis(100);

/// How often an idle signer is tested, and how often a failing one is.
const PROBE_IDLE: Duration = Duration::from_secs(30);
const PROBE_FAILING: Duration = Duration::from_secs(2);

/// What a test signs after the tag of member records. It is not a valid record, so the signature
/// has no other use.
const PROBE: &[u8] = b"\0probe";

/// Why a Web3Signer cannot hold the key for a chain with another hash function.
pub const ONLY_KECCAK: &str = "Web3Signer signs only Keccak-256 hashes, which this chain does not \
     use: keep the chain key in a file, a PKCS#11 token, AWS KMS or Azure Key Vault";

/// How a signer has worked lately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It signs, or has not been asked yet.
    Working,
    /// Each of its last three signatures took at least this long.
    Slow(Duration),
    /// Its last signature failed.
    Failing(SignError),
}

#[derive(Default)]
struct Lately {
    at: Option<Instant>,
    took: [Duration; 3],
    error: Option<SignError>,
}

/// A signer, together with the identity that it must have.
pub struct Key {
    signer: Arc<dyn Signer>,
    identity: Identity,
    turns: Semaphore,
    lately: Mutex<Lately>,
}

/// Waits for a signer's answer, and names the signer in an error.
pub(crate) async fn answer_of<T>(
    signer: &dyn Signer,
    asked: impl Future<Output = Result<T, SignError>>,
) -> Result<T, SignError> {
    let late = |_| {
        Err(SignError::Unavailable(format!(
            "no answer within {} s",
            ANSWER.as_secs()
        )))
    };
    let answer = timeout(ANSWER, asked).await.unwrap_or_else(late);
    answer.map_err(|error| error.of(&signer.place()))
}

impl Key {
    fn new(signer: Arc<dyn Signer>, identity: Identity) -> Arc<Self> {
        Arc::new(Self {
            signer,
            identity,
            turns: Semaphore::new(AT_ONCE),
            lately: Mutex::default(),
        })
    }

    /// Where the key is, without any credential.
    pub fn place(&self) -> String {
        self.signer.place()
    }

    /// See [`Signer::is_file`].
    pub fn is_file(&self) -> bool {
        self.signer.is_file()
    }

    /// How the signer has worked lately.
    pub fn condition(&self) -> Condition {
        let lately = self.lately.lock();
        match (&lately.error, lately.took.into_iter().min()) {
            (Some(error), _) => Condition::Failing(error.clone()),
            (None, Some(least)) if least >= SLOW => Condition::Slow(least),
            (None, _) => Condition::Working,
        }
    }

    /// Checks that the signer holds the right key, and that it signs with it.
    ///
    /// # Errors
    /// [`SignError`].
    pub async fn check(&self) -> Result<(), SignError> {
        let compared = answer_of(&*self.signer, async {
            match self.signer.identity().await? {
                found if found == self.identity => Ok(()),
                found => Err(SignError::WrongKey(format!(
                    "it holds the key {found}, but {} is expected",
                    self.identity
                ))),
            }
        });
        compared
            .await
            .inspect_err(|error| self.lately.lock().error = Some(error.clone()))?;
        let message = [Domain::Member.tag(), PROBE].concat();
        let verify = |signature: Vec<u8>| match &self.identity {
            Identity::Key(key) => Ed25519Verifier
                .verify(key, Domain::Member, PROBE, &signature)
                .then_some(()),
            Identity::Address(address) => {
                ecdsa::complete(*address, &keccak(&[&message]), &signature).map(drop)
            }
        };
        self.sign(&message, verify).await
    }

    /// Tests the signer whenever it is idle or failing, so that [`Key::condition`] stays current.
    /// The future never completes.
    pub async fn keep_checking(self: Arc<Self>) {
        loop {
            sleep(PROBE_FAILING).await;
            let is_idle = self
                .lately
                .lock()
                .at
                .is_none_or(|at| at.elapsed() >= PROBE_IDLE);
            if is_idle || matches!(self.condition(), Condition::Failing(_)) {
                // The check records its own result.
                let _ = self.check().await;
            }
        }
    }

    async fn turn(&self) -> Result<SemaphorePermit<'_>, SignError> {
        let turn = timeout(QUEUE, self.turns.acquire()).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| {
            let why = format!(
                "earlier signatures have kept it busy for {} s",
                QUEUE.as_secs()
            );
            SignError::Unavailable(why).of(&self.place())
        })
    }

    async fn sign<T>(
        &self,
        message: &[u8],
        verify: impl FnOnce(Vec<u8>) -> Option<T>,
    ) -> Result<T, SignError> {
        let is_hashed =
            matches!(self.identity, Identity::Address(_)) && !self.signer.hashes_by_itself();
        let digest = is_hashed.then(|| keccak(&[message]));
        let input = digest.as_ref().map_or(message, |it| it);
        self.sign_input(input, verify).await
    }

    async fn sign_input<T>(
        &self,
        input: &[u8],
        verify: impl FnOnce(Vec<u8>) -> Option<T>,
    ) -> Result<T, SignError> {
        let began = Instant::now();
        let invalid =
            || SignError::WrongKey(format!("its signature is not valid for {}", self.identity));
        let verified = async { verify(self.signer.sign(input).await?).ok_or_else(invalid) };
        let result = answer_of(&*self.signer, verified).await;
        let mut lately = self.lately.lock();
        *lately = Lately {
            at: Some(began),
            took: [began.elapsed(), lately.took[0], lately.took[1]],
            error: result.as_ref().err().cloned(),
        };
        result
    }
}

/// A vote key or a node key.
#[derive(Clone)]
pub struct StatementKey {
    key: Arc<Key>,
    public: PublicKey,
    in_memory: Option<Arc<SigningKey>>,
}

impl From<SigningKey> for StatementKey {
    fn from(key: SigningKey) -> Self {
        let key = Arc::new(key);
        Self {
            in_memory: Some(key.clone()),
            ..Self::new(key.clone(), key.public_key())
        }
    }
}

impl StatementKey {
    /// A key in a signer, which is not contacted yet.
    pub fn new(signer: Arc<dyn Signer>, public: PublicKey) -> Self {
        Self {
            key: Key::new(signer, Identity::Key(public.clone())),
            public,
            in_memory: None,
        }
    }

    /// The public key.
    pub fn public_key(&self) -> &PublicKey {
        &self.public
    }

    /// The signer, for health checks.
    pub fn key(&self) -> &Arc<Key> {
        &self.key
    }

    /// The private key, if it was read from a file. Such a key never waits, so a caller can sign
    /// without a task. That caller must verify the signatures, which is cheaper in a batch.
    pub fn in_memory(&self) -> Option<&SigningKey> {
        self.in_memory.as_deref()
    }

    /// Signs a statement, and verifies the signature with `verifier`.
    ///
    /// # Errors
    /// [`SignError`].
    pub async fn sign(
        &self,
        verifier: &dyn Verifier,
        domain: Domain,
        statement: &[u8],
    ) -> Result<Vec<u8>, SignError> {
        let _turn = match domain {
            Domain::Batch
            | Domain::Boot
            | Domain::Head
            | Domain::Hello
            | Domain::Pbft
            | Domain::PbftHello => None,
            _ => Some(self.key.turn().await?),
        };
        let verify = |signature: Vec<u8>| {
            verifier
                .verify(&self.public, domain, statement, &signature)
                .then_some(signature)
        };
        self.key
            .sign(&[domain.tag(), statement].concat(), verify)
            .await
    }
}

/// A chain key or a gas wallet.
#[derive(Clone)]
pub struct AccountKey {
    key: Arc<Key>,
    id: ChainKey,
}

impl From<EthereumKey> for AccountKey {
    fn from(key: EthereumKey) -> Self {
        let address = key.address();
        Self::new(Arc::new(key), address)
    }
}

impl AccountKey {
    /// A key in a signer, which is not contacted yet.
    pub fn new(signer: Arc<dyn Signer>, id: impl Into<ChainKey>) -> Self {
        let id = id.into();
        let identity = match id {
            ChainKey::Secp256k1(address) => Identity::Address(address),
            ChainKey::Ed25519(key) => Identity::Key(PublicKey::ed25519(key)),
        };
        Self {
            key: Key::new(signer, identity),
            id,
        }
    }

    /// The public name.
    pub fn id(&self) -> ChainKey {
        self.id
    }

    /// The address of a secp256k1 key. An Ed25519 key has the zero address, for which no signature
    /// is valid.
    pub fn address(&self) -> ChainAddress {
        self.id.address().unwrap_or(ChainAddress::ZERO)
    }

    /// Signs a message as it is with an Ed25519 key, and verifies the result.
    ///
    /// # Errors
    /// [`SignError`]. A secp256k1 key always fails.
    pub async fn sign_ed25519(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let ChainKey::Ed25519(key) = self.id else {
            return Err(
                SignError::WrongKey("it is not an Ed25519 key".into()).of(&self.key.place())
            );
        };
        let _turn = self.key.turn().await?;
        let verify = |it: Vec<u8>| verifies_strictly(&key, message, &it).then_some(it);
        self.key.sign_input(message, verify).await
    }

    /// The signer, for health checks.
    pub fn key(&self) -> &Arc<Key> {
        &self.key
    }

    /// Signs the Keccak-256 of `message`, and verifies the result. It consists of r, the low s,
    /// and v, which is 27 or 28.
    ///
    /// # Errors
    /// [`SignError`].
    pub async fn sign(&self, message: &[u8]) -> Result<[u8; 65], SignError> {
        let _turn = self.key.turn().await?;
        self.key
            .sign(message, |rs| {
                ecdsa::complete(self.address(), &keccak(&[message]), &rs)
            })
            .await
    }

    /// Signs a digest of any hash function, and verifies the result. It consists of r and the low s.
    ///
    /// # Errors
    /// [`SignError`]. A Web3Signer always fails.
    pub async fn sign_digest(&self, digest: &[u8; 32]) -> Result<[u8; 64], SignError> {
        if self.key.signer.hashes_by_itself() {
            return Err(SignError::WrongKey(ONLY_KECCAK.into()).of(&self.key.place()));
        }
        let _turn = self.key.turn().await?;
        let verify = |rs: Vec<u8>| {
            ecdsa::complete(self.address(), digest, &rs)?
                .first_chunk()
                .copied()
        };
        self.key.sign_input(digest, verify).await
    }
}
