//! Defines how t chain keys empty the paying account without a node, for `quorate chain recover`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use quorate_protocol::payment::{Address, Token};
use quorate_protocol::rules::Member;
use quorate_protocol::{NodeId, Rules};
use quorate_signer::{AccountKey, SignError};

use crate::api::ChainError;
use crate::rpc::RpcError;

/// The advice for an endpoint of another chain, if an upgrade can change the chain's id.
pub fn new_id_advice(account_name: Option<&str>) -> String {
    let recover = quorate_protocol::command!(
        on account_name,
        "quorate chain recover plan --new-chain-id ID --config FILE --to ADDRESS"
    );
    format!(
        "Use an endpoint of the cluster's chain. If that chain has announced an upgrade with a new \
         id, nodes cannot pay any more, but t trustees can move the money with {recover}. Each \
         trustee must take the id from that announcement, and not from an endpoint or a plan. See \
         docs/recover/money.md"
    )
}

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
    /// The id that an upgrade has given the chain. The user has named it, and not only the plan's file.
    pub new_chain_id: Option<String>,
}

/// How a chain's recovery differs for its users.
#[derive(Clone, Copy, Debug)]
pub struct Procedure {
    /// Signatures cover who else signs and who pays the fee, so a plan must name them.
    pub names_signers: bool,
    /// The account consists of coins, whose search takes long.
    pub has_coins: bool,
    /// The account keeps its address when its members change.
    pub keeps_address: bool,
    /// The checksum of an address is in its upper and lower case, and can be left out.
    pub has_optional_checksum: bool,
    /// Some recipients need a memo, which a recovery lacks.
    pub has_memos: bool,
    /// An upgrade can change the chain's id and keep the balances.
    pub can_change_id: bool,
    /// The page of the manual that says what becomes of pending payments.
    pub page: &'static str,
}

/// Where a recovery looks for the cluster's money.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The epoch whose account is emptied.
    pub rules: &'a Arc<Rules>,
    /// All known epochs, the latest first.
    pub epochs: &'a [Arc<Rules>],
    /// The tokens to move beside the native asset.
    pub tokens: &'a [Address],
    /// Other tokens that the trustees use, which no number of strangers' tokens may hide.
    pub known: &'a [Address],
}

impl<'a> Scope<'a> {
    /// One epoch for each address, beginning with the address that is emptied.
    pub fn accounts(self) -> impl Iterator<Item = &'a Arc<Rules>> {
        let (all, mut seen) = ([self.rules].into_iter().chain(self.epochs), BTreeSet::new());
        all.filter(move |it| seen.insert(it.chain().account.clone()))
    }

    /// The native asset and the tokens to move.
    pub fn wanted(self) -> impl Iterator<Item = Token> {
        [None]
            .into_iter()
            .chain(self.tokens.iter().cloned().map(Some))
    }

    /// The wanted assets, and then the known ones.
    pub fn assets(self) -> Vec<Token> {
        let (known, mut seen) = (self.known.iter().cloned().map(Some), BTreeSet::new());
        self.wanted()
            .chain(known)
            .filter(|it| seen.insert(it.clone()))
            .collect()
    }

    /// Searches each address. Only a failure at the address that is emptied stops the recovery.
    pub async fn survey(
        self,
        search: impl AsyncFn(&Arc<Rules>, &mut Rest) -> Result<(), RecoveryError>,
    ) -> Result<Rest, RecoveryError> {
        let mut rest = Rest::default();
        search(self.rules, &mut rest).await?;
        for rules in self.accounts().skip(1) {
            if let Err(why) = search(rules, &mut rest).await {
                rest.not_searched.push(format!(
                    "the address of epoch {0} was not searched ({why}). A plan with --epoch {0} searches it again",
                    rules.epoch()
                ));
            }
        }
        Ok(rest)
    }
}

/// What a trustee asks a plan to do.
pub struct Wish<'a> {
    /// What to move, and where else to look.
    pub scope: Scope<'a>,
    /// Who gets everything.
    pub to: &'a Address,
    /// See [`Plan::new_chain_id`].
    pub new_chain_id: Option<String>,
    /// The t members that will sign, if [`Procedure::names_signers`].
    pub signers: &'a [NodeId],
    /// In that case, also the wallet that will send the plan.
    pub wallet: Option<AccountKey>,
}

impl Wish<'_> {
    /// A plan that moves nothing yet.
    pub fn draft(&self) -> Plan {
        Plan {
            rules: self.scope.rules.clone(),
            to: self.to.clone(),
            amounts: BTreeMap::new(),
            parameters: BTreeMap::new(),
            new_chain_id: self.new_chain_id.clone(),
        }
    }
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

/// Money that a plan does not move.
#[derive(Clone, Debug)]
pub struct Left {
    /// The epoch whose address holds it.
    pub rules: Arc<Rules>,
    /// Its asset.
    pub token: Token,
    /// Its amount, or `None` if that is not known.
    pub units: Option<u128>,
    /// Why it stays and what moves it, unless another plan is all that it needs.
    pub obstacle: Option<String>,
    /// Whether moving it would cost more than it is worth.
    pub is_dust: bool,
}

impl Left {
    /// Money that a plan could move.
    pub fn new(rules: &Arc<Rules>, token: Token, units: Option<u128>) -> Self {
        Self {
            rules: rules.clone(),
            token,
            units,
            obstacle: None,
            is_dust: false,
        }
    }

    /// The same money with an obstacle.
    #[must_use]
    pub fn because(self, why: impl Into<String>) -> Self {
        Self {
            obstacle: Some(why.into()),
            ..self
        }
    }

    /// Whether the address of this epoch holds it.
    pub fn is_at(&self, rules: &Rules) -> bool {
        self.rules.chain().account == rules.chain().account
    }
}

/// What a recovery leaves behind. A wanted asset that it does not list has no balance.
#[derive(Clone, Debug, Default)]
pub struct Rest {
    /// The money at all addresses of the [`Scope`].
    pub left: Vec<Left>,
    /// Where more money may be, each with a remedy.
    pub not_searched: Vec<String>,
    /// What else the trustees must know about a plan.
    pub warnings: Vec<String>,
}

impl Rest {
    /// Adds money, unless its amount is zero.
    pub fn add(&mut self, left: Left) {
        self.left
            .extend(Some(left).filter(|it| it.units != Some(0)));
    }

    /// Removes the part of an asset that has no obstacle at an epoch's address, and returns it.
    pub fn take(&mut self, rules: &Arc<Rules>, token: &Token) -> Left {
        let is_it = |it: &Left| it.is_at(rules) && it.token == *token && it.obstacle.is_none();
        match self.left.iter().position(is_it) {
            Some(at) => self.left.remove(at),
            None => Left::new(rules, token.clone(), Some(0)),
        }
    }

    /// What an epoch's address holds of a wanted asset other than dust, if that is known.
    pub fn balance(&self, rules: &Rules, token: &Token) -> Option<u128> {
        let mut all = self
            .left
            .iter()
            .filter(|it| it.is_at(rules) && it.token == *token && !it.is_dust);
        all.try_fold(0, |sum: u128, it| Some(sum.saturating_add(it.units?)))
    }
}

/// Why a step of a recovery has failed.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The settings are wrong, or no endpoint answers.
    #[error(transparent)]
    Chain(#[from] ChainError),
    /// The endpoint names another chain, which may be the cluster's after an upgrade.
    #[error("the endpoint serves chain {found:?}, and not {expected:?}")]
    OtherId {
        /// The endpoint's id.
        found: String,
        /// The id in the rules, or the one that the user has named.
        expected: String,
        /// The account's name, for [`new_id_advice`].
        account_name: Option<String>,
    },
    /// Neither the plan nor an endpoint proves what a signature would cost.
    #[error("nothing was signed, because {0}")]
    Unverified(String),
    /// The plan can no longer be sent, and the endpoint does not show what has happened.
    #[error("it is not known whether the plan was executed, because {0}")]
    Untraceable(String),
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

/// A chain's part of a recovery. `build`, `sign` and `verifies` use no endpoint.
#[async_trait(?Send)]
pub trait Recovery {
    /// Fails with [`RecoveryError::OtherOwners`] unless this epoch's members control its account.
    async fn check_owners(&self, rules: &Arc<Rules>) -> Result<(), RecoveryError>;

    /// How this chain's recovery differs for its users.
    fn procedure(&self) -> Procedure;

    /// Plans to move the native asset and the wanted tokens. A chain that can list an account's
    /// tokens may add others. The plan must not expire with time.
    async fn plan(&self, wish: Wish<'_>) -> Result<(Plan, Rest), RecoveryError>;

    /// Builds the transactions. Whatever the parameters are, they must move nothing but the plan's
    /// amounts to its recipient, and the fees that their summaries name.
    fn build(&self, plan: &Plan) -> Result<Vec<Unsigned>, RecoveryError>;

    /// Verifies what the summaries state but the plan does not prove, before a trustee signs. It uses
    /// an endpoint only if there is such a fact, and is [`RecoveryError::Unverified`] without one.
    async fn check_facts(&self, plan: &Plan) -> Result<(), RecoveryError>;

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
    async fn confirmations(&self, plan: &Plan) -> Result<Option<u64>, RecoveryError>;

    /// What remains after a plan that was sent.
    async fn remaining(&self, plan: &Plan, scope: Scope<'_>) -> Result<Rest, RecoveryError>;
}
