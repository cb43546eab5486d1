//! Finds the current price of a million gas, for nodes and for commands.

use std::time::{Duration, Instant};

use prost::Message;
use quorate_chain::rpc::RpcError;
use quorate_cosmos_rules::Payments;
use quorate_protocol::Rules;

use crate::networks::least_price;
use crate::queries::{
    ConfigResponse, GasPriceRequest, GasPriceResponse, ParamsResponse, QueryBaseDenomResponse,
    QueryEipBaseFeeResponse,
};
use crate::rpc::Node;

/// The price if nothing says another.
const GUESS: u64 = 5_000;

/// Fees are numbers of 64 bits, and so is the price of a million gas.
const HIGHEST_PRICE: f64 = 1.8e13;

/// How often a node asks for the endpoint's minimum and looks for a fee market, when it is idle and
/// while payments wait.
const SURVEY_IDLE: Duration = Duration::from_secs(3_600);
const SURVEY_URGENT: Duration = Duration::from_secs(60);

/// How often an idle node asks the fee market, for its estimates of costs.
const IDLE: Duration = Duration::from_secs(300);

/// The current price of a million gas.
pub(crate) struct Quote {
    pub(crate) price: u64,
    /// Where it comes from, as the end of a sentence.
    pub(crate) source: &'static str,
}

/// A module that sets the price for each block.
#[derive(Clone, Copy)]
enum Market {
    /// Skip's `feemarket`, which the Cosmos Hub uses.
    Skip,
    /// Osmosis's `txfees`. Its price applies only to the chain's base denomination.
    Osmosis,
}

/// What is known about the price.
#[derive(Clone, Default)]
pub(crate) struct Prices {
    denom: String,
    configured: Option<u64>,
    preset: Option<u64>,
    /// What the endpoint's operator demands.
    minimum: Option<u64>,
    market: Option<Market>,
    /// The market's last answer.
    quoted: Option<Result<Option<u64>, RpcError>>,
    surveyed: Option<Instant>,
    /// Why the last survey has failed.
    unsurveyed: Option<RpcError>,
    /// At which height and when the market was asked.
    asked: Option<(u64, Instant)>,
}

/// Protobuf carries the SDK's decimals as whole numbers of 10⁻¹⁸. The result is rounded up, and one
/// that is too high becomes the highest price, so that the ceilings report it.
fn from_decimal(digits: &str) -> Option<u64> {
    let price = digits.parse::<u128>().ok()?.div_ceil(1_000_000_000_000);
    Some(price.try_into().unwrap_or(u64::MAX))
}

/// Runs a query that a chain or a provider may not offer.
async fn optional<T>(
    node: &Node,
    path: &str,
    data: &[u8],
    read: fn(&[u8]) -> Option<T>,
) -> Result<Option<T>, RpcError> {
    match node.ask(path, data, 0, read).await {
        Err(RpcError::Refused { .. }) => Ok(None),
        answer => answer.map(Some),
    }
}

impl Market {
    async fn find(node: &Node, denom: &str) -> Result<Option<Self>, RpcError> {
        let path = "/feemarket.feemarket.v1.Query/Params";
        let read = |bytes: &[u8]| Some(ParamsResponse::decode(bytes).ok()?.params);
        if let Some(params) = optional(node, path, &[], read).await? {
            // The module reports a price even while it is disabled.
            return Ok(params.enabled.then_some(Self::Skip));
        }
        let read = |bytes: &[u8]| Some(QueryBaseDenomResponse::decode(bytes).ok()?.base_denom);
        let base = optional(node, "/osmosis.txfees.v1beta1.Query/BaseDenom", &[], read).await?;
        Ok((base.as_deref() == Some(denom)).then_some(Self::Osmosis))
    }

    async fn price(self, node: &Node, denom: &str) -> Result<Option<u64>, RpcError> {
        match self {
            Self::Skip => {
                let request = GasPriceRequest {
                    denom: denom.into(),
                };
                let read = |bytes: &[u8]| {
                    from_decimal(&GasPriceResponse::decode(bytes).ok()?.price.amount)
                };
                optional(
                    node,
                    "/feemarket.feemarket.v1.Query/GasPrice",
                    &request.encode_to_vec(),
                    read,
                )
                .await
            }
            Self::Osmosis => {
                let path = "/osmosis.txfees.v1beta1.Query/GetEipBaseFee";
                let read = |bytes: &[u8]| {
                    from_decimal(&QueryEipBaseFeeResponse::decode(bytes).ok()?.base_fee)
                };
                optional(node, path, &[], read).await
            }
        }
    }
}

impl Prices {
    /// `configured` is `chain.gas_price`, which replaces all other sources.
    pub(crate) fn new(configured: Option<u64>, rules: &Rules) -> Self {
        Self {
            denom: Payments::of(rules.chain()).network.denom,
            configured,
            preset: least_price(&rules.chain().chain_id),
            ..Self::default()
        }
    }

    /// Asks what is due. While payments wait, the market is asked once in each block. Its old price
    /// is dropped after a failure, because that price may be from a spike.
    pub(crate) async fn refresh(&mut self, node: &Node, height: u64, is_busy: bool) {
        let is_urgent = is_busy || self.failure().is_some();
        let pause = if is_urgent {
            SURVEY_URGENT
        } else {
            SURVEY_IDLE
        };
        if self.configured.is_none() && self.surveyed.is_none_or(|at| at.elapsed() > pause) {
            self.surveyed = Some(Instant::now());
            self.asked = None;
            self.unsurveyed = self.survey(node).await.err();
        }
        if self
            .asked
            .is_none_or(|(block, at)| is_urgent && block != height || at.elapsed() > IDLE)
        {
            self.asked = Some((height, Instant::now()));
            self.quoted = match self.market {
                Some(market) => Some(market.price(node, &self.denom).await),
                None => None,
            };
        }
    }

    /// Why the price may be out of date.
    pub(crate) fn failure(&self) -> Option<&RpcError> {
        self.unsurveyed
            .as_ref()
            .or_else(|| self.quoted.as_ref()?.as_ref().err())
    }

    async fn survey(&mut self, node: &Node) -> Result<(), RpcError> {
        let market = Market::find(node, &self.denom)
            .await
            .map(|market| self.market = market);
        let read = |bytes: &[u8]| Some(ConfigResponse::decode(bytes).ok()?.minimum_gas_price);
        let all = optional(node, "base.node.v1beta1.Service/Config", &[], read).await?;
        let own = |entry: &str| entry.strip_suffix(&self.denom)?.trim().parse::<f64>().ok();
        let price = all.unwrap_or_default().split(',').find_map(own);
        self.minimum = price
            .filter(|price| *price > 0.0)
            .map(|price| ((price * 1e6).round() as u64).max(1));
        market
    }

    /// The price, and where it comes from.
    pub(crate) fn current(&self) -> Quote {
        let quoted = self
            .quoted
            .clone()
            .and_then(|answer| answer.ok()?)
            .filter(|price| *price > 0);
        let known = [
            (self.minimum, "as the endpoint demands"),
            (self.preset, "which is usual on this network"),
            (quoted, "from the chain's fee market"),
        ];
        // A transaction must satisfy every source, so the highest price counts.
        let highest = known.into_iter().max_by_key(|(price, _)| *price);
        match (self.configured, highest) {
            (Some(price), _) => Quote {
                price,
                source: "from chain.gas_price",
            },
            (_, Some((Some(price), source))) => Quote { price, source },
            _ => Quote {
                price: GUESS,
                source: "which is a guess: set chain.gas_price if payments are slow to start",
            },
        }
    }

    /// The lowest price to sign. It ignores the fee market, which evicts cheaper transactions itself.
    pub(crate) fn least(&self) -> u64 {
        match (self.configured, self.preset) {
            (Some(own), Some(usual)) if own >= usual => usual.max(own / 2),
            (None, Some(usual)) => usual,
            (own, _) => own.or(self.minimum).unwrap_or(GUESS) / 2,
        }
    }
}

/// Reads the price of one gas, and returns that of a million.
pub(crate) fn read_price(text: &str) -> Option<u64> {
    let price = text
        .trim()
        .parse::<f64>()
        .ok()
        .filter(|price| (1e-6..=HIGHEST_PRICE).contains(price))?;
    Some((price * 1e6).round() as u64)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_gas_prices_of_assets_with_18_decimals_are_read() {
        assert_eq!(super::read_price("5000000000000"), Some(5 * 10_u64.pow(18)));
        assert_eq!(super::read_price("50000000000000"), None);
    }

    #[test]
    fn a_market_price_is_rounded_up() {
        assert_eq!(super::from_decimal("5000000000000000"), Some(5_000));
        assert_eq!(super::from_decimal("5000000000000001"), Some(5_001));
        assert_eq!(super::from_decimal(&"9".repeat(35)), Some(u64::MAX));
        assert_eq!(super::from_decimal("-1"), None);
    }
}
