//! The extra setup of a local cluster that pays on Ethereum: gas money for each trustee, and the
//! paying account on the chain.

use std::sync::Arc;

use quorate_chain_ethereum::{Options, create_account};
use quorate_crypto::EthereumKey;
use quorate_ethereum_rules::Amount;
use quorate_ethereum_rules::SafeRules as _;
use quorate_protocol::Rules;
use quorate_wire::v1::{ChainKind, ChainTarget, PayloadEncoding};

use super::chain::{Faucet, Software};
use super::layout::Layout;
use crate::failure::{Failure, Outcome};

const ETHER: u128 = 10_u128.pow(18);

/// What the account has at each start, at least.
const MONEY: Amount = Amount(1_000 * ETHER);

/// The same for a gas wallet.
const GAS_MONEY: Amount = Amount(10 * ETHER);

/// Where such a cluster pays; the account follows from the rest of the genesis.
pub(super) fn target(software: Software) -> ChainTarget {
    ChainTarget {
        kind: ChainKind::Ethereum.into(),
        chain_id: software.chain_id().to_string(),
        encoding: PayloadEncoding::EvmCall.into(),
        call_gas: 1_000_000,
        ..ChainTarget::default()
    }
}

/// Funds the gas wallets and the paying account, and deploys the account. It is safe to call again.
///
/// # Errors
/// When the chain does not do it.
pub(super) async fn open_account(
    software: Software,
    url: &str,
    rules: &Arc<Rules>,
    layout: &Layout,
) -> Outcome {
    let (mut first, mut money) = (None, Vec::new());
    for member in rules.members() {
        let node = layout.node(&member.node_id);
        let wallet = EthereumKey::read(&node.wallet_key(), None).map_err(Failure::failed)?;
        money.push((wallet.address(), GAS_MONEY));
        first.get_or_insert((member.node_id.clone(), wallet));
    }
    let (Some(safe), Some((node_id, wallet))) = (rules.safe(), first) else {
        return Ok(());
    };
    money.push((safe.account, MONEY));
    Faucet::at(url)?.fund(software, &money).await?;
    let options = Options {
        rules: rules.clone(),
        node_id,
        endpoints: vec![url.parse().map_err(Failure::failed)?],
        ca_path: None,
        data_dir: None,
        approver: None,
        wallet: Some(wallet.into()),
        max_fee_gwei: 100,
        account_name: None,
        requests: Default::default(),
    };
    let made = create_account(&options).await.map_err(Failure::failed)?;
    // Manual: The paying account of a local development cluster exists on the chain.
    tracing::info!(account = %safe.account, ?made, "account.made");
    Ok(())
}
