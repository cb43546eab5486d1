//! Opens the account of a local cluster on Cosmos or Solana.

use std::sync::Arc;

use quorate_node::{Config, with_wallet};
use quorate_protocol::Rules;
use quorate_testkit::devnet::Devnet;
use tokio::task::spawn_blocking;

use super::layout::Layout;
use crate::failure::{Failure, Outcome};

/// The example payees on Cosmos and on Solana: acme, globex and a stranger.
pub(super) const COSMOS_PAYEES: [&str; 3] = [
    "cosmos1sg4n8tv8c9y2pgs2twnu6h4u4f5dx6scgtnt78",
    "cosmos1t0q6prfgus87089rajc80vaaznlsphumm8wnfe",
    "cosmos13t9y7dnhf7p2vlzs0juujenefqhze3m8yvmt3e",
];
pub(super) const SOLANA_PAYEES: [&str; 3] = [
    "BBFp9QCfGyfqEhMeCSEUUDrT2fcdjV6Ths83ta8T1rgR",
    "7BBM2hZyd8PkLjMc7NkroVfU8xLktr6fR6cX7ybn7BCz",
    "86YVY6dFm6RfAarTnAbRCreHcCvkGEZnKyBSXWDzUkhV",
];

/// The lamports of a gas wallet.
const GAS_MONEY: u128 = 10_000_000_000;

async fn fund(chain: Devnet, all: Vec<(String, u128)>) -> Outcome {
    let funded = spawn_blocking(move || chain.fund(&all))
        .await
        .map_err(Failure::failed)?;
    funded.map_err(|why| Failure::failed(format!("the local chain cannot be used: {why}")))
}

/// Fills the gas wallets. Before the first start, it also creates the account, and gives it 1,000 ATOM
/// or SOL. Later that address may belong to an earlier epoch.
pub(super) async fn open_account(chain: Devnet, rules: &Arc<Rules>, layout: &Layout) -> Outcome {
    let load = |id| Config::load(Some(&layout.node(id).config()), &[]).map_err(Failure::failed);
    let configs = rules
        .members()
        .map(|it| load(&it.node_id))
        .collect::<Outcome<Vec<_>>>()?;
    let mut setups = Vec::new();
    for config in &configs {
        setups.push(with_wallet(config, rules).await.map_err(Failure::failed)?);
    }
    fund(
        chain,
        setups
            .iter()
            .filter_map(|it| Some((it.wallet.as_ref()?.id().to_string(), GAS_MONEY)))
            .collect(),
    )
    .await?;
    let has_run = configs
        .iter()
        .any(|it| it.node.data_dir.join("latest.rules").exists());
    let Some((config, setup)) = configs.last().zip(setups.pop()).filter(|_| !has_run) else {
        return Ok(());
    };
    let starts = config.chain.provider(rules).starts();
    let created = starts.map_err(Failure::failed)?.create(setup, &[]).await;
    created.map_err(Failure::failed)?;
    let assets = quorate_chains::payment_format(Some(rules)).assets();
    let decimals = assets.first().map_or(0, |it| it.decimals);
    fund(
        chain,
        vec![(rules.chain().account.clone(), 1_000 * 10_u128.pow(decimals))],
    )
    .await
}
