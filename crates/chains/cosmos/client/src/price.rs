//! Finds the current price of a million gas, for nodes and for commands.

use std::time::{Duration, Instant};

use prost::Message;
use quorate_chain::rpc::RpcError;
use quorate_cosmos_rules::Payments;
use quorate_cosmos_rules::sdk::one;
use quorate_protocol::Rules;
use quorate_protocol::wire::CosmosCoin;

use crate::networks::least_price;
use crate::rpc::{Node, inner, text};

/// The price if nothing says another.
const GUESS: u64 = 5_000;

/// Fees are numbers of 64 bits, and so is the price of a million gas.
const HIGHEST_PRICE: f64 = 1.8e13;

/// How often a node asks for the endpoint's minimum and looks for a fee market, when it is idle and
/// while payments wait.
const SURVEY: [Duration; 2] = [Duration::from_secs(3_600), Duration::from_secs(60)];

/// How often an idle node asks the fee market, for its estimates of costs.
const IDLE: Duration = Duration::from_secs(300);

/// The parameters of the module `feemarket`, which reports a price even while it is disabled.
#[derive(Message)]
struct MarketParams {
    #[prost(bool, tag = 11)]
    enabled: bool,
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
        if let Some(params) = optional(node, path, &[], inner::<MarketParams>).await? {
            return Ok(params.enabled.then_some(Self::Skip));
        }
        let base = optional(node, "/osmosis.txfees.v1beta1.Query/BaseDenom", &[], text).await?;
        Ok((base.as_deref() == Some(denom)).then_some(Self::Osmosis))
    }

    async fn price(self, node: &Node, denom: &str) -> Result<Option<u64>, RpcError> {
        match self {
            Self::Skip => {
                let read = |it: &[u8]| from_decimal(&inner::<CosmosCoin>(it)?.amount);
                optional(
                    node,
                    "/feemarket.feemarket.v1.Query/GasPrice",
                    &one(denom),
                    read,
                )
                .await
            }
            Self::Osmosis => {
                let path = "/osmosis.txfees.v1beta1.Query/GetEipBaseFee";
                optional(node, path, &[], |it| from_decimal(&text(it)?)).await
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
        let pause = SURVEY[usize::from(is_urgent)];
        if self.configured.is_none() && self.surveyed.is_none_or(|at| at.elapsed() > pause) {
            (self.surveyed, self.asked) = (Some(Instant::now()), None);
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
            .map(|it| self.market = it);
        let all = optional(node, "base.node.v1beta1.Service/Config", &[], text).await?;
        let own = |it: &str| it.strip_suffix(&self.denom)?.trim().parse::<f64>().ok();
        let price = all.unwrap_or_default().split(',').find_map(own);
        self.minimum = price
            .filter(|it| *it > 0.0)
            .map(|it| ((it * 1e6).round() as u64).max(1));
        market
    }

    /// The price, and where it comes from.
    pub(crate) fn current(&self) -> (u64, &'static str) {
        let quoted = self
            .quoted
            .clone()
            .and_then(|it| it.ok()?)
            .filter(|it| *it > 0);
        let known = [
            (self.minimum, "as the endpoint demands"),
            (self.preset, "which is usual on this network"),
            (quoted, "from the chain's fee market"),
        ];
        match (self.configured, known.into_iter().max_by_key(|it| it.0)) {
            (Some(price), _) => (price, "from chain.gas_price"),
            (_, Some((Some(price), source))) => (price, source),
            _ => (
                GUESS,
                "which is a guess: set chain.gas_price if payments are slow to start",
            ),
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
        .filter(|it| (1e-6..=HIGHEST_PRICE).contains(it))?;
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
