//! Declares the settings for Cosmos, and connects them to the node and the commands.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::recovery::{Recovery, new_id_advice};
use quorate_chain::{
    ChainClient, ChainError, ChainProvider, Creation, Finding, Founding, KeySources, Location,
    NetworkProvider, Payer, Profile, Remote, Setup, SigningChain, Starts, check_keys,
};
use quorate_protocol::Rules;
use quorate_protocol::multisig::FIRST_START;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding};
use quorate_settings::{ConfigError, Key, Kind};

use crate::follower::Cosmos;
use crate::recovery::BankRecovery;
use crate::rpc::Node;
use crate::settings::CosmosSettings;
use crate::{check, networks, noble};

const KEYS: &[Key] = &Remote::keys_with::<19>(&[
    Key::text("chain.max_fee"),
    Key::text("chain.max_daily_fees"),
    Key::new("chain.poll_ms", Kind::Number(50, 60_000)),
    Key::text("chain.gas_price"),
    Key::new("chain.pad_gas", Kind::Flag).or("false"),
]);

/// The entry of Cosmos in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: KEYS,
    payer: Payer::Account,
    purpose: "is for payments on Cosmos",
    advice: Some("On Cosmos, keys.chain_key_path signs payments and the account pays its own fees"),
    read: |settings| {
        let remote = Remote::read(settings)?;
        Ok(Arc::new(CosmosSettings {
            remote,
            ..settings.section(KEYS, "chain")?
        }))
    },
    profile: Some(Profile {
        draft: || ChainTarget {
            kind: ChainKind::Cosmos.into(),
            encoding: PayloadEncoding::CosmosPayment.into(),
            confirmations: 1,
            start: FIRST_START.into(),
            ..ChainTarget::default()
        },
        network_flag: "--network",
        networks: "cosmoshub, osmosis, or a chain id with --fee-asset",
        flags: &["--fee-asset"],
        needs_endpoint: true,
        signs_digests: true,
        gas_money: None,
        creation: Creation::Needless,
        test_units: 1,
        fee_preset: |_| None,
        withdrawn_preset: noble::withdrawn_preset,
        notice: noble::notice,
    }),
};

#[async_trait]
impl ChainProvider for CosmosSettings {
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError> {
        check_keys(setup.rules, setup.node_id, setup.approver.as_ref(), None)?;
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|error| ChainError::Unavailable(error.to_string()))?;
        match runtime.block_on(Cosmos::open(self, setup)) {
            Err(why @ ChainError::OtherChain { .. }) => {
                let advice = new_id_advice(self.remote.account_name());
                Err(ChainError::Settings(format!("{why}. {advice}")))
            }
            opened => Ok(Arc::new(opened?)),
        }
    }

    fn check_start(&self, _: bool) -> Result<(), ChainError> {
        Node::new(&self.remote, "").map(drop)
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources {
            approver: self.remote.chain_key.as_ref(),
            ..KeySources::default()
        }
    }

    async fn target(&self, founding: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError> {
        networks::target(&self.remote, founding).await
    }

    fn location(&self) -> Location<'_> {
        Location::Network(self)
    }
}

#[async_trait]
impl NetworkProvider for CosmosSettings {
    fn remote(&self) -> &Remote {
        &self.remote
    }

    fn check_complete(&self, rules: &Rules) -> Result<(), ConfigError> {
        self.remote.check_for_attempts(rules)
    }

    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError> {
        let mut all = Vec::new();
        if let Err(error) = check::check_chain(self, &setup, &mut all).await {
            all.push(Finding::new("endpoints", Err(error.to_string())));
        }
        all.push(Finding::of_chain_key(&self.remote, &setup).await);
        Ok(all)
    }

    fn recovery(&self) -> Box<dyn Recovery + '_> {
        Box::new(BankRecovery(self))
    }

    /// A node stores no final block on this chain.
    fn forget_final_block(&self, _: &Path) -> std::io::Result<()> {
        Ok(())
    }

    fn starts(&self) -> Option<&dyn Starts> {
        Some(self)
    }
}

#[async_trait]
impl Starts for CosmosSettings {
    async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        check::check_sequence(&self.connect(proposed).await?, proposed).await
    }

    async fn check_start(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        check::check_start(self, proposed).await
    }

    async fn start_number(&self, draft: &Rules) -> Result<u64, ChainError> {
        let (_, account) = self
            .connect(draft)
            .await?
            .account(&draft.chain().account)
            .await?;
        Ok(account.map_or(0, |it| it.sequence))
    }

    async fn create(&self, _: Setup<'_>, _: &[Address]) -> Result<Vec<Finding>, ChainError> {
        Ok(Vec::new())
    }
}
