//! Defines how t chain keys empty the paying account without a node, for `quorate chain recover`.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::rules::Member;
use quorate_protocol::{NodeId, Rules};
use quorate_signer::{AccountKey, SignError};

use crate::api::ChainError;
use crate::rpc::RpcError;

/// What a recovery moves. Trustees get it from each other, so it holds no bytes to sign.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The epoch whose account is emptied, and whose members sign.
    pub rules: Arc<Rules>,
    /// Who gets everything.
    pub to: Address,
    /// The amount of each asset, in its smallest unit.
    pub amounts: BTreeMap<Token, u128>,
    /// What else the chain needs to build the transactions, such as a nonce, coins or a fee.
    pub parameters: BTreeMap<String, String>,
}

/// What a trustee asks a plan to do.
pub struct Wish<'a> {
    /// The epoch whose account is emptied.
    pub rules: &'a Arc<Rules>,
    /// Who gets everything.
    pub to: &'a Address,
    /// The tokens to move beside the native asset.
    pub tokens: &'a [Address],
    /// The t members that will sign, if [`Recovery::names_signers`].
    pub signers: &'a [NodeId],
    /// In that case, also the wallet that will send the plan.
    pub wallet: Option<AccountKey>,
}

/// A transaction that was built from a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsigned {
    /// The hash that trustees compare, as the chain's own tools write it.
    pub hash: String,
    /// What a signer must know beside the recipient and the amounts, such as the network and fees.
    pub summary: String,
    /// What each trustee signs. A chain may need one signature for each input.
    pub messages: Vec<Vec<u8>>,
}

/// Each trustee's signatures of all messages of a plan, in the order of the messages.
pub type Signatures = BTreeMap<NodeId, Vec<Vec<u8>>>;

/// The assets that a plan moves only in part or not at all, each with a human-readable reason.
pub type LeftOut = Vec<(Token, String)>;

/// Why a step of a recovery has failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The settings are wrong, or no endpoint answers.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// No transaction can be built from the plan.
    #[error("the plan is not valid: {0}")]
    Invalid(String),
    /// The members of the epoch do not control the account.
    #[error("the keys of epoch {epoch} do not control the account, which needs {found}")]
    OtherOwners {
        /// The epoch.
        epoch: u64,
        /// Whose signatures the chain requires.
        found: String,
    },
    /// Another transaction has taken the place of the plan.
    #[error("the plan is outdated and has moved nothing, because {0}")]
    Outdated(String),
    /// The chain would not execute the plan now.
    #[error("nothing was sent, because {0}")]
    WouldFail(String),
    /// Nothing pays for the fees.
    #[error("sending the plan costs fees, but no gas wallet is given")]
    NoWallet,
    /// The plan was not seen in a block. It is safe to send it again.
    #[error("{0}")]
    NotSent(String),
}

impl From<RpcError> for RecoveryError {
    fn from(error: RpcError) -> Self {
        Self::Chain(error.into())
    }
}

impl Plan {
    /// Reads a parameter.
    pub fn parameter<T: std::str::FromStr>(&self, name: &str) -> Result<T, RecoveryError> {
        let value = self.parameters.get(name).and_then(|it| it.parse().ok());
        value.ok_or_else(|| RecoveryError::Invalid(format!("its {name} is missing or not valid")))
    }
}

/// Refuses an earlier address of the account as the recipient.
pub fn check_recipient(rules: &Arc<Rules>, to: &Address) -> Result<(), RecoveryError> {
    let is_at = |it: &Arc<Rules>| it.chain().account == to.as_str();
    match !is_at(rules) && rules.history().any(is_at) {
        true => Err(RecoveryError::Invalid(format!(
            "{to} is an earlier address of the account, from which removed keys may spend"
        ))),
        false => Ok(()),
    }
}

/// A chain's part of a recovery. The methods that build, sign and verify use no endpoint.
#[async_trait(?Send)]
pub trait Recovery {
    /// Fails with [`RecoveryError::OtherOwners`] unless this epoch's members control its account.
    async fn check_owners(&self, rules: &Arc<Rules>) -> Result<(), RecoveryError>;

    /// Whether signatures cover who else signs and who pays the fee, so that a plan must name them.
    fn names_signers(&self) -> bool {
        false
    }

    /// Plans to move the native asset and the wanted tokens. A chain that can list an account's
    /// tokens may add others. The plan must not expire with time.
    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, LeftOut), RecoveryError>;

    /// Builds the transactions. Whatever the parameters are, they must move nothing but the plan's
    /// amounts to its recipient, and the fees that their summaries name.
    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError>;

    /// Signs one message of a transaction.
    async fn sign(&self, key: &AccountKey, message: &[u8]) -> Result<Vec<u8>, SignError>;

    /// Whether a member's chain key has signed the message.
    fn verifies(&self, rules: &Rules, member: &Member, message: &[u8], signature: &[u8]) -> bool;

    /// Sends what the chain has not executed yet, with the verified signatures of at least t
    /// members. Returns the ids of the transactions that this call sent. It waits for their block,
    /// unless blocks take minutes.
    async fn send(
        &self,
        plan: &Plan,
        signatures: &Signatures,
        wallet: Option<AccountKey>,
    ) -> Result<Vec<String>, RecoveryError>;

    /// The fewest confirmations of any of the plan's transactions, if [`Self::send`] does not wait.
    async fn confirmations(&self, _plan: &Plan) -> Result<Option<u64>, RecoveryError> {
        Ok(None)
    }

    /// What remains in the account after a plan that was sent, or `None` if that is not known.
    async fn balance(&self, plan: &Plan, token: &Token) -> Result<Option<u128>, RecoveryError>;
}
