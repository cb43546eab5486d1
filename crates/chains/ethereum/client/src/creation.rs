//! Deploys a cluster's paying account, and the courier contract that its payments need.
//!
//! Anyone can deploy them, because their code and addresses do not depend on who sends the
//! transaction.

use std::sync::Arc;
use std::time::Duration;

use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::{COURIER, FACTORY, FALLBACK, MULTI_SEND, SAFE};
use quorate_ethereum_rules::{Amount, ChainAddress, Safe, Word};
use quorate_protocol::Rules;
use quorate_signer::AccountKey;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::account::{self, code_of};
use super::blocks;
use super::courier::{self, DEPLOYER};
use super::fees::{Fees, cap_for, words};
use super::network::Network;
use super::refusal::{Refusal, is_known};
use super::rpc::{Endpoints, RpcError};
use super::wallet::{Call, GasWallet};
use super::{GWEI, Options};
use quorate_chain::ChainError;

/// How often a transaction is looked for.
const LOOK: Duration = Duration::from_millis(500);

/// How long it is waited for: some 50 blocks of Ethereum.
const PATIENCE: Duration = Duration::from_secs(600);

/// How long a receipt is waited for. An endpoint can show a block's state before its receipts.
const RECEIPT_LAG: Duration = Duration::from_secs(30);

/// After this many blocks and this much time it pays more.
const LATE: (u64, Duration) = (2, Duration::from_secs(4));

/// After this many refusals in a row the command ends with the endpoint's words.
const REFUSALS: u32 = 3;

/// What [`create_account`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Created {
    /// The courier.
    pub courier: CreationOutcome,
    /// The account.
    pub account: CreationOutcome,
}

/// The outcome of deploying one contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreationOutcome {
    /// The contract already existed.
    Was,
    /// The contract was created by this transaction.
    Made(Word),
}

/// The reason why the account was not created or repaired. Running the command again resumes where
/// it stopped.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// The rules name no such account, or its genesis is gone.
    #[error(
        "an account can be created only from the genesis rules of a cluster that pays on Ethereum"
    )]
    NoAccount,
    /// There is nothing to pay for gas with.
    #[error("this command costs gas: configure a wallet with chain.wallet_key_path")]
    NoWallet,
    /// The settings cannot be used.
    #[error(transparent)]
    Settings(#[from] ChainError),
    /// No endpoint answers as it should.
    #[error("the chain is unavailable: {0}")]
    Away(String),
    /// This chain lacks what accounts are made from.
    #[error("{name}: {why}")]
    Missing {
        /// What.
        name: &'static str,
        /// What is wrong with it, and what to do.
        why: String,
    },
    /// Gas costs more than the ceiling.
    #[error(
        "a unit of gas costs {} now, but chain.max_fee_gwei allows only {}: raise the limit, or \
         wait for lower fees",
        words(*asked),
        words(*ceiling)
    )]
    FeeTooHigh {
        /// What it costs, in wei.
        asked: u128,
        /// What is allowed, in wei.
        ceiling: u128,
    },
    /// The wallet cannot pay for it.
    #[error(
        "the wallet {wallet} has {has}, but this may cost up to {needs}: send ether to the wallet"
    )]
    WalletEmpty {
        /// Its address.
        wallet: ChainAddress,
        /// What is in it.
        has: Amount,
        /// What must be.
        needs: Amount,
    },
    /// The wallet's key does not sign.
    #[error("the wallet cannot sign: {0}")]
    Signer(String),
    /// An endpoint says that it would not work.
    #[error("the transaction for {what} was refused: {why}")]
    Refused {
        /// Which contract.
        what: &'static str,
        /// The endpoint's words.
        why: String,
    },
    /// It is in no block yet.
    #[error("{what} is still in no block after {} minutes: it is safe to run the same command \
             again, which resumes where this one stopped", PATIENCE.as_secs() / 60)]
    Late {
        /// Which contract.
        what: &'static str,
    },
}

impl From<RpcError> for CreateError {
    fn from(error: RpcError) -> Self {
        Self::Away(error.to_string())
    }
}

/// The calls that make the courier and the account, in this order: what each makes, whom it
/// calls, and with what. Any wallet can send them. An adopted Safe needs only the courier.
pub fn creation_calls(rules: &Rules) -> Vec<(&'static str, ChainAddress, Vec<u8>)> {
    let courier = rules
        .safe()
        .map(|_| (COURIER.name, DEPLOYER, courier::creation()));
    let account = rules
        .account()
        .map(|it| ("account", FACTORY.address, it.call()));
    courier.into_iter().chain(account).collect()
}

/// Deploys the account that the rules name and the courier, unless they exist. Returns when both
/// are in a block. That block may still be reorganised for some minutes.
///
/// # Errors
/// [`CreateError`]. It is safe to retry, because an existing contract is not deployed again.
pub async fn create_account(options: &Options) -> Result<Created, CreateError> {
    let rules = &options.rules;
    let safe = rules.safe().ok_or(CreateError::NoAccount)?;
    Maker::new(options, safe)?.create(rules).await
}

/// Sends the transactions of a command from the gas wallet.
pub(super) struct Maker {
    wallet: GasWallet,
    ceiling: u128,
}

/// What was sent last, and all that was sent at its nonce.
#[derive(Clone)]
struct Sent {
    nonce: u64,
    fees: Fees,
    hashes: Vec<Word>,
    /// The latest block and the time when it was sent.
    since: (u64, Instant),
    /// How many in a row were refused for another reason than their fee.
    refusals: u32,
    /// Why the last one was not taken.
    refusal: Option<Refusal>,
}

impl Maker {
    pub(super) fn new(options: &Options, safe: &Safe) -> Result<Self, CreateError> {
        let endpoints = Arc::new(options.connect(safe)?);
        let key = options.wallet.clone().ok_or(CreateError::NoWallet)?;
        Ok(Self::with(endpoints, key, safe, options.max_fee_gwei))
    }

    pub(super) fn with(
        endpoints: Arc<Endpoints>,
        key: AccountKey,
        safe: &Safe,
        max_fee_gwei: u64,
    ) -> Self {
        Self {
            wallet: GasWallet::new(endpoints, key, safe.chain_id),
            ceiling: u128::from(max_fee_gwei) * GWEI,
        }
    }

    /// Checks Safe's published contracts, and deploys the courier and the account unless they exist.
    pub(super) async fn create(&self, rules: &Rules) -> Result<Created, CreateError> {
        blocks::prefer_current(&self.wallet.endpoints).await;
        let safe = rules.safe().ok_or(CreateError::NoAccount)?;
        let mut calls = creation_calls(rules).into_iter();
        let courier = calls.next().ok_or(CreateError::NoAccount)?;
        for contract in [SAFE, FACTORY, FALLBACK, MULTI_SEND] {
            let found = code_of(&self.wallet.endpoints, &contract, &json!("latest")).await?;
            if let Err(why) = found.is {
                let name = contract.name;
                return Err(CreateError::Missing { name, why });
            }
        }
        Ok(Created {
            courier: self.make(&COURIER.address, courier).await?,
            account: match calls.next() {
                Some(account) => self.make(&safe.account, account).await?,
                None => CreationOutcome::Was,
            },
        })
    }

    /// Sends a call until the Safe has used this nonce, for that call or for another one.
    pub(super) async fn use_nonce(
        &self,
        what: &'static str,
        call: Call<'_>,
        safe: &Safe,
        nonce: u64,
    ) -> Result<CreationOutcome, CreateError> {
        let (endpoints, latest) = (&self.wallet.endpoints, json!("latest"));
        let is_used = async || Ok(account::nonce(endpoints, &safe.account, &latest).await? > nonce);
        self.send(what, call, is_used).await
    }

    async fn is_there(&self, at: &ChainAddress) -> Result<bool, RpcError> {
        let code = self.wallet.endpoints.code(at, &json!("latest")).await?;
        Ok(!code.is_empty())
    }

    /// Makes what belongs to an address. Only what stands there counts: somebody else may
    /// make it meanwhile.
    async fn make(
        &self,
        at: &ChainAddress,
        (what, by, data): (&'static str, ChainAddress, Vec<u8>),
    ) -> Result<CreationOutcome, CreateError> {
        if self.is_there(at).await? {
            return Ok(CreationOutcome::Was);
        }
        if !self.is_there(&by).await? {
            let name = "the deterministic deployment proxy";
            let why = format!(
                "missing at {by}: deploy it as described at \
                 github.com/Arachnid/deterministic-deployment-proxy, and try again"
            );
            return Err(CreateError::Missing { name, why });
        }
        let call = Call {
            to: by,
            data: &data,
        };
        self.send(what, call, async || self.is_there(at).await)
            .await
    }

    /// Sends a call until the chain shows its effect, whoever has caused that.
    async fn send(
        &self,
        what: &'static str,
        call: Call<'_>,
        is_done: impl AsyncFn() -> Result<bool, RpcError>,
    ) -> Result<CreationOutcome, CreateError> {
        let begun = Instant::now();
        let mut sent = None;
        while begun.elapsed() < PATIENCE {
            let pushed = self.push(what, call, sent.clone()).await;
            let pushed = pushed.map(|it| sent = Some(it));
            if is_done().await? {
                return Ok(self.outcome(sent).await?);
            }
            pushed?;
            sleep(LOOK).await;
        }
        Err(CreateError::Late { what })
    }

    /// Whether an effect that the chain shows was caused by this wallet's transaction.
    async fn outcome(&self, sent: Option<Sent>) -> Result<CreationOutcome, RpcError> {
        let (begun, latest) = (Instant::now(), json!("latest"));
        while let Some(sent) = sent.as_ref().filter(|_| begun.elapsed() < RECEIPT_LAG) {
            match self.wallet.receipt(&sent.hashes).await? {
                Some(it) if it.succeeded() => {
                    return Ok(CreationOutcome::Made(it.transaction_hash.0));
                }
                None if sent.nonce < self.wallet.standing(&latest).await?.nonce => {
                    sleep(LOOK).await;
                }
                _ => break,
            }
        }
        Ok(CreationOutcome::Was)
    }

    /// Sends a call, or sees to it that the one sent gets into a block.
    async fn push(
        &self,
        what: &'static str,
        call: Call<'_>,
        sent: Option<Sent>,
    ) -> Result<Sent, CreateError> {
        let latest = json!("latest");
        blocks::prefer_current(&self.wallet.endpoints).await;
        let head = blocks::tip(&self.wallet.endpoints).await?;
        let block = head.number.0;
        let wallet = self.wallet.standing(&latest).await?;
        let is_young =
            |sent: &Sent| block < sent.since.0 + LATE.0 || sent.since.1.elapsed() < LATE.1;
        let is_through = |sent: &Sent| sent.nonce < wallet.nonce;
        if let Some(through) = sent.as_ref().filter(|sent| is_through(sent)) {
            let receipt = self.wallet.receipt(&through.hashes).await?;
            if receipt.is_some_and(|receipt| !receipt.succeeded()) {
                let why = "the transaction failed".into();
                return Err(CreateError::Refused { what, why });
            }
        }
        let old = match sent {
            Some(sent) if is_young(&sent) => return Ok(sent),
            // Its nonce is another's.
            Some(sent) if is_through(&sent) => None,
            sent => sent,
        };
        let asked = wallet.price();
        if asked > self.ceiling {
            let ceiling = self.ceiling;
            return Err(CreateError::FeeTooHigh { asked, ceiling });
        }
        let most = Network::of(self.wallet.chain_id, &head).max_gas;
        let gas = match self.wallet.estimate(call, most, &latest).await {
            Ok(gas) => gas.saturating_add(gas / 5).min(most),
            Err(RpcError::Refused { message: why, .. }) => {
                return Err(CreateError::Refused { what, why });
            }
            Err(error) => return Err(error.into()),
        };
        // The endpoints' limit on a transaction's cost acts as a lower ceiling, if it covers the price.
        let cap = Some(cap_for(gas, u128::MAX)).filter(|cap| *cap >= asked);
        let bid = wallet.bidding(self.ceiling.min(cap.unwrap_or(u128::MAX)));
        let raised = old.as_ref().map(|old| bid.after(old.fees, old.refusal));
        let same = old
            .as_ref()
            .map(|old| old.fees)
            .filter(|it| !bid.exceeds(*it));
        let fees = raised.flatten().or(same).unwrap_or_else(|| bid.first());
        let needs = fees
            .cost(gas)
            .saturating_add(self.wallet.l1_fee(call.data.len()).await?);
        if wallet.balance < needs {
            return Err(CreateError::WalletEmpty {
                wallet: self.wallet.address(),
                has: Amount(wallet.balance),
                needs: Amount(needs),
            });
        }
        let signed = self.wallet.sign(wallet.nonce, fees, gas, call).await;
        let signed = signed.map_err(CreateError::Signer)?;
        // Whatever an endpoint says: the next look shows what came of it.
        let mut refusals = 0;
        let error = self
            .wallet
            .send(&signed.raw)
            .await
            .err()
            .filter(|it| !is_known(it));
        if let Some(error) = &error {
            // Manual: An endpoint refused the transaction that creates the paying account.
            tracing::warn!(what, %error, "account.not_taken");
            let refusal = Refusal::of(error);
            let may_rise =
                matches!(refusal, Refusal::Underpriced | Refusal::Rival) && raised != Some(None);
            refusals = old.as_ref().map_or(0, |old| old.refusals) + u32::from(!may_rise);
            if refusals >= REFUSALS {
                let why = format!(
                    "the endpoint rejected the transaction: {error}. {}",
                    refusal.advice()
                );
                return Err(CreateError::Refused { what, why });
            }
        }
        let mut hashes = old.map(|old| old.hashes).unwrap_or_default();
        hashes.push(signed.hash);
        Ok(Sent {
            nonce: wallet.nonce,
            fees,
            hashes,
            since: (block, Instant::now()),
            refusal: error.as_ref().map(Refusal::of),
            refusals,
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_crypto::EthereumKey;
    use quorate_ethereum_rules::keccak;
    use quorate_testkit::Cluster;
    use quorate_testkit::servers::{Anvil, AnvilOptions, Misbehaving};

    use super::*;

    fn options(anvil: &Anvil, wallet: usize) -> Options {
        let cluster = Cluster::with(4, 3, quorate_testkit::Options::default().ethereum());
        let key = EthereumKey::from_bytes(&Anvil::wallet(wallet).key);
        Options {
            rules: Arc::clone(cluster.rules()),
            node_id: cluster.node_id(0),
            endpoints: vec![anvil.endpoint().parse().unwrap()],
            ca_path: None,
            data_dir: None,
            approver: None,
            wallet: Some(key.unwrap().into()),
            max_fee_gwei: 100,
            account_name: None,
            requests: Default::default(),
        }
    }

    #[tokio::test]
    #[ignore = "needs anvil"]
    async fn a_transaction_is_reported_although_its_receipt_comes_late() {
        let anvil = Anvil::start(&AnvilOptions::default());
        let (proxy, mut options) = (Misbehaving::before(&anvil), options(&anvil, 0));
        options.endpoints = vec![proxy.endpoint().parse().unwrap()];
        proxy.set(|it| it.late_receipts = 2);
        let made = create_account(&options).await.unwrap();
        assert!(matches!(made.account, CreationOutcome::Made(_)), "{made:?}");
    }

    #[tokio::test]
    #[ignore = "needs anvil"]
    async fn an_account_is_made_once() {
        let anvil = Anvil::start(&AnvilOptions::default());
        anvil.set_code(COURIER.address, &[]);
        let at = COURIER.address.to_lower();
        anvil.ask("anvil_setNonce", json!([at, "0x0"]));
        let mut options = options(&anvil, 0);
        options.max_fee_gwei = 0;
        let dear = create_account(&options).await;
        assert!(
            matches!(dear, Err(CreateError::FeeTooHigh { .. })),
            "{dear:?}"
        );
        options.max_fee_gwei = 100;
        let wallet = Anvil::wallet(0).address;
        let before = anvil.balance(wallet);
        anvil.set_balance(wallet, 1_000);
        let poor = create_account(&options).await;
        assert!(
            matches!(poor, Err(CreateError::WalletEmpty { .. })),
            "{poor:?}"
        );
        anvil.set_balance(wallet, before);

        let made = create_account(&options).await.unwrap();
        assert!(matches!(
            made,
            Created {
                courier: CreationOutcome::Made(_),
                account: CreationOutcome::Made(_)
            }
        ));
        let code = |of: ChainAddress| {
            let code = anvil.ask("eth_getCode", json!([of.to_lower(), "latest"]));
            hex::decode(&code.as_str().unwrap()[2..]).unwrap()
        };
        assert_eq!(keccak(&[&code(COURIER.address)]), COURIER.code_hash);
        assert!(!code(options.rules.safe().unwrap().account).is_empty());
        let again = create_account(&options).await.unwrap();
        assert_eq!(
            (again.courier, again.account),
            (CreationOutcome::Was, CreationOutcome::Was)
        );

        anvil.set_code(FACTORY.address, &[]);
        let missing = create_account(&options).await;
        assert!(matches!(missing, Err(CreateError::Missing { name, .. }) if name == FACTORY.name));
    }
}
