//! Knows the public networks, and describes any other one for a genesis.

use quorate_chain::{ChainError, Finding, Founding, Remote};
use quorate_protocol::wire::CosmosNetwork;

use crate::noble;
use crate::rpc::Node;

/// A network that needs no `--fee-asset`.
struct Network {
    /// The name of its preset, if it is offered as one.
    preset: Option<&'static str>,
    chain_id: &'static str,
    prefix: &'static str,
    fee_asset: &'static str,
    /// The lowest price of a million gas.
    least_price: u64,
}

const NETWORKS: [Network; 4] = [
    Network {
        preset: Some("cosmoshub"),
        chain_id: "cosmoshub-4",
        prefix: "cosmos",
        fee_asset: "ATOM:6:uatom",
        least_price: 5_000,
    },
    // The clusters that exist on Noble need its price to move their money out.
    Network {
        preset: None,
        chain_id: noble::CHAIN_ID,
        prefix: "noble",
        fee_asset: "USDC:6:uusdc",
        least_price: 100_000,
    },
    Network {
        preset: Some("osmosis"),
        chain_id: "osmosis-1",
        prefix: "osmo",
        fee_asset: "OSMO:6:uosmo",
        least_price: 30_000,
    },
    Network {
        preset: Some("local"),
        chain_id: "quorate-test-1",
        prefix: "cosmos",
        fee_asset: "ATOM:6:uatom",
        least_price: 5_000,
    },
];

/// The lowest price on a known network.
pub(crate) fn least_price(chain_id: &str) -> Option<u64> {
    let network = NETWORKS.iter().find(|known| known.chain_id == chain_id)?;
    Some(network.least_price)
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
    let known = NETWORKS
        .iter()
        .find(|known| known.preset == Some(name) || known.chain_id == name);
    let asset = fee_asset.or(known.map(|known| known.fee_asset)).ok_or_else(|| {
        ChainError::Settings(format!(
            "{name:?} is not cosmoshub, osmosis or local. For another chain, give its chain id, \
             and its fee asset as in --fee-asset JUNO:6:ujuno"
        ))
    })?;
    let chain_id = known.map_or(name, |known| known.chain_id);
    let node = Node::connect(remote, chain_id).await?;
    let prefix = match known {
        Some(known) => known.prefix.into(),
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
    let caution = format!(
        "the preset for {chain_id} has not been tried on that network. Read the notices of the chain \
         and of the issuer of {0}, because no money can leave the account if {0} cannot be transferred",
        network.symbol
    );
    (founding.target.chain_id, founding.target.cosmos) = (chain_id.into(), Some(network));
    match known.and_then(|known| known.preset) {
        None | Some("local") => Ok(Vec::new()),
        Some(_) => Ok(vec![Finding::warning("preset", caution)]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noble_keeps_its_price_without_a_preset() {
        assert_eq!(least_price("noble-1"), Some(100_000));
        assert_eq!(least_price("osmosis-1"), Some(30_000));
        assert_eq!(least_price("juno-1"), None);
        let presets = Vec::from_iter(NETWORKS.iter().filter_map(|known| known.preset));
        assert_eq!(presets, ["cosmoshub", "osmosis", "local"]);
    }
}
