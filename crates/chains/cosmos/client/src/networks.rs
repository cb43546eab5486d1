//! Knows the public networks, and describes any other one for a genesis.

use quorate_chain::{ChainError, Finding, Founding, Remote};
use quorate_protocol::wire::CosmosNetwork;

use crate::rpc::Node;

/// When the presets were last checked. The manual has this date too.
const CHECKED: &str = "2026-12-29";

/// The name, the chain id, the prefix, the fee asset, and the lowest price of a million gas.
const PRESETS: [(&str, &str, &str, &str, u64); 4] = [
    ("cosmoshub", "cosmoshub-4", "cosmos", "ATOM:6:uatom", 5_000),
    ("noble", "noble-1", "noble", "USDC:6:uusdc", 100_000),
    ("osmosis", "osmosis-1", "osmo", "OSMO:6:uosmo", 30_000),
    ("local", "quorate-test-1", "cosmos", "ATOM:6:uatom", 5_000),
];

/// The lowest price on a known network.
pub(crate) fn least_price(chain_id: &str) -> Option<u64> {
    Some(PRESETS.iter().find(|it| it.1 == chain_id)?.4)
}

fn read_asset(prefix: String, text: &str) -> Option<CosmosNetwork> {
    let (symbol, rest) = text.trim().split_once(':')?;
    let (decimals, denom) = rest.split_once(':')?;
    Some(CosmosNetwork {
        prefix,
        denom: denom.into(),
        symbol: symbol.into(),
        decimals: decimals.parse().ok()?,
    })
}

/// Checks the network with this name or chain id at the endpoints.
pub(crate) async fn target(
    remote: &Remote,
    founding: &mut Founding<'_>,
) -> Result<Vec<Finding>, ChainError> {
    let (name, fee_asset) = (&*founding.target.chain_id, founding.fee_asset);
    let preset = PRESETS.iter().find(|it| [it.0, it.1].contains(&name));
    let asset = fee_asset.or(preset.map(|it| it.3)).ok_or_else(|| {
        ChainError::Settings(format!(
            "{name:?} is not cosmoshub, noble, osmosis or local. For another chain, give its chain id, \
             and its fee asset as in --fee-asset JUNO:6:ujuno"
        ))
    })?;
    let chain_id = preset.map_or(name, |it| it.1);
    let node = Node::connect(remote, chain_id).await?;
    let prefix = match preset {
        Some(it) => it.2.into(),
        None => node.prefix().await?,
    };
    let form = "--fee-asset must be SYMBOL:DECIMALS:DENOMINATION, as in JUNO:6:ujuno";
    let network = read_asset(prefix, asset).ok_or_else(|| ChainError::Settings(form.into()))?;
    if fee_asset.is_some() && node.supply(&network.denom).await? == 0 {
        let why = format!(
            "the chain has no coins of {:?}: check --fee-asset",
            network.denom
        );
        return Err(ChainError::Settings(why));
    }
    let age = format!(
        "the preset for {chain_id} was last checked on {CHECKED}. Read the notices of the chain and \
         of the issuer of {0}, because no money can leave the account if {0} cannot be transferred",
        network.symbol
    );
    (founding.target.chain_id, founding.target.cosmos) = (chain_id.into(), Some(network));
    let public = preset.filter(|it| it.0 != "local");
    Ok(Vec::from_iter(
        public.map(|_| Finding::warning("preset", age)),
    ))
}
