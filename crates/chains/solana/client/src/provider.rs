//! Declares the settings for Solana, and connects them to the node and the commands.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::recovery::Recovery;
use quorate_chain::{
    ChainClient, ChainError, ChainProvider, Creation, Finding, Founding, GasWallet, KeySources,
    Location, NetworkProvider, Payer, Profile, Remote, Setup, SigningChain, Starts, check_keys,
};
use quorate_protocol::Rules;
use quorate_protocol::multisig::FIRST_START;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding};
use quorate_settings::{ConfigError, Key, Kind};
use quorate_solana_rules::NETWORKS;
use quorate_solana_rules::Pubkey;

use crate::account::Checked;
use crate::follower::Solana;
use crate::recovery::NonceRecovery;
use crate::rpc::Node;
use crate::settings::{SolanaSettings, random};
use crate::{account, check};

const KEYS: &[Key] = &Remote::keys_with::<21>(&[
    Key::text("chain.wallet_key_path"),
    Key::text("chain.wallet_key_uri"),
    Key::text("chain.wallet"),
    Key::text("chain.max_fee"),
    Key::text("chain.max_daily_fees"),
    Key::new("chain.poll_ms", Kind::Number(50, 60_000)),
    Key::new("chain.priority_fee", Kind::Number(1, 1_000_000_000)),
]);

/// Solana's entry in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: KEYS,
    payer: Payer::Node(&["chain.wallet_key_path", "chain.wallet_key_uri"]),
    purpose: "is for payments on Solana",
    advice: Some(
        "On Solana, keys.chain_key_path signs payments and chain.wallet_key_path pays fees and rent",
    ),
    read: |settings| {
        let (remote, wallet) = (Remote::read(settings)?, GasWallet::read(settings)?);
        Ok(Arc::new(SolanaSettings {
            remote,
            wallet,
            ..settings.section(KEYS, "chain")?
        }))
    },
    profile: Some(Profile {
        draft: || ChainTarget {
            kind: ChainKind::Solana.into(),
            encoding: PayloadEncoding::SolanaPayment.into(),
            confirmations: 1,
            start: FIRST_START.into(),
            ..ChainTarget::default()
        },
        network_flag: "--network",
        networks: "mainnet, devnet or testnet. Solana is experimental",
        flags: &[],
        needs_endpoint: true,
        signs_digests: true,
        gas_money: Some("SOL for a few days of fees and rent, such as 0.5 SOL,"),
        creation: Creation::Verified,
        test_units: 1_000_000,
        fee_preset: |_| None,
        withdrawn_preset: |_| None,
        notice: |_, _| None,
    }),
};

#[async_trait]
impl ChainProvider for SolanaSettings {
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError> {
        check_keys(
            setup.rules,
            setup.node_id,
            setup.approver.as_ref(),
            setup.wallet.as_ref(),
        )?;
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|error| ChainError::Unavailable(error.to_string()))?;
        Ok(Arc::new(runtime.block_on(Solana::open(self, setup))?))
    }

    fn check_start(&self, _: bool) -> Result<(), ChainError> {
        Node::new(&self.remote, "").map(drop)
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources {
            approver: self.remote.chain_key.as_ref(),
            wallet: self.wallet.source.as_ref(),
            wallet_address: self.wallet.address,
            own_file: None,
        }
    }

    async fn target(&self, founding: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError> {
        let network = &*founding.target.chain_id;
        let name = network.trim_end_matches("-beta");
        let genesis = match NETWORKS.iter().find(|it| it.0 == name) {
            Some((_, hash)) => hash,
            None if network == "local" => "",
            None if network.parse::<Pubkey>().is_ok() => network,
            None => {
                return Err(ChainError::Settings(
                    "the network must be mainnet, devnet, testnet, local or a genesis hash".into(),
                ));
            }
        };
        let found = Node::connect(&self.remote, genesis)
            .await?
            .genesis()
            .await?;
        if let Some((name, _)) = NETWORKS
            .iter()
            .find(|it| genesis.is_empty() && it.1 == found)
        {
            return Err(ChainError::OtherChain {
                found: name.to_string(),
                expected: network.into(),
            });
        }
        founding.target.chain_id = found;
        Ok(Vec::new())
    }

    fn location(&self) -> Location<'_> {
        Location::Network(self)
    }
}

#[async_trait]
impl NetworkProvider for SolanaSettings {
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
        Box::new(NonceRecovery(self))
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
impl Starts for SolanaSettings {
    async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        account::verify(
            &self.connect(proposed).await?,
            proposed,
            Checked::Destination,
        )
        .await
    }

    async fn check_start(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        let node = self.connect(proposed).await?;
        match account::unmovable(&node, proposed).await? {
            Some(why) => Ok(Finding::new("handover", Err(why))),
            None => account::verify(&node, proposed, Checked::Proposal).await,
        }
    }

    /// A trustee that could predict the next address could block its removal by taking that address.
    async fn start_number(&self, _: &Rules) -> Result<u64, ChainError> {
        random()
    }

    async fn create(
        &self,
        setup: Setup<'_>,
        tokens: &[Address],
    ) -> Result<Vec<Finding>, ChainError> {
        let why = "a gas wallet must pay for the account: use a configuration that has chain.wallet_key_path";
        let wallet = setup
            .wallet
            .ok_or_else(|| ChainError::Settings(why.into()))?;
        let mints = Vec::from_iter(tokens.iter().filter_map(|it| it.as_str().parse().ok()));
        account::create(
            &self.connect(setup.rules).await?,
            setup.rules,
            &wallet,
            &mints,
        )
        .await
    }
}
