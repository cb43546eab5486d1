//! Computes EIP-1559 fees, in wei per unit of gas. A transaction pays at most `max`. Of that, `tip`
//! goes to the block's producer, and the base fee is burned.

use super::refusal::Refusal;

/// Blocks whose tips are looked at.
pub(super) const BLOCKS: u64 = 20;

/// The least tip that block makers take by default: 0.001 gwei (go-ethereum's
/// `miner.gasprice`).
const LEAST_TIP: u128 = 1_000_000;

/// geth and Reth refuse a transaction whose gas times its fee cap is above 1 ether, unless
/// their operator has changed `--rpc.txfeecap`.
const MOST_COST: u128 = 1_000_000_000_000_000_000;

/// Both fields of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fees {
    pub(super) max: u128,
    pub(super) tip: u128,
}

impl Fees {
    /// What others pay: twice the base fee, so that it may rise for six blocks, and the
    /// median of the tips. The tip is at least the one that the endpoint suggests, because a
    /// pool may want more than recent blocks paid.
    pub(super) fn market(base_fee: u128, tips: &[u128], suggested: u128) -> Self {
        let mut tips = tips.to_vec();
        tips.sort_unstable();
        let tip = tips.get(tips.len() / 2).copied().unwrap_or_default();
        let tip = tip.max(LEAST_TIP).max(suggested);
        let max = base_fee.saturating_mul(2).saturating_add(tip);
        Self { max, tip }
    }

    /// The same, but at most the ceiling.
    pub(super) fn up_to(self, ceiling: u128) -> Self {
        Self {
            max: self.max.min(ceiling),
            tip: self.tip.min(ceiling),
        }
    }

    /// What the wallet must hold for a transaction with this gas limit.
    pub(super) fn cost(self, gas: u64) -> u128 {
        self.max.saturating_mul(gas.into())
    }

    /// The gas limit that this many wei are enough for.
    pub(super) fn gas_for(self, wei: u128) -> u64 {
        u64::try_from(wei / self.max.max(1)).unwrap_or(u64::MAX)
    }

    /// The highest gas limit that endpoints take at these fees.
    pub(super) fn most_gas(self) -> u64 {
        self.gas_for(MOST_COST)
    }

    /// Returns the fees for a replacement transaction: an eighth more in both fields, or the
    /// market's fees if those are higher. Returns `None` if the ceiling leaves too little room,
    /// because Ethereum nodes require a tenth more in both fields.
    fn raised(self, market: Self, ceiling: u128) -> Option<Self> {
        let more = |old: u128, part: u128| old.saturating_add(old.div_ceil(part).max(1));
        let raised = Self {
            max: more(self.max, 8).max(market.max),
            tip: more(self.tip, 8).max(market.tip),
        };
        let raised = raised.up_to(ceiling);
        let is_enough = raised.max >= more(self.max, 10) && raised.tip >= more(self.tip, 10);
        is_enough.then_some(raised)
    }
}

/// The highest fee cap at which endpoints take about this much gas, and these wei pay for it.
pub(super) fn cap_for(gas: u64, wei: u128) -> u128 {
    wei.min(MOST_COST) / u128::from(gas + gas / 20).max(1)
}

/// Decides what a wallet offers at one block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bidding {
    pub(super) base_fee: u128,
    pub(super) market: Fees,
    pub(super) ceiling: u128,
}

impl Bidding {
    fn price(self) -> u128 {
        self.base_fee.saturating_add(self.market.tip)
    }

    /// The tip with which a unit of gas costs two and a half times the current price.
    pub(super) fn most_tip(self) -> u128 {
        (self.price().saturating_mul(5) / 2).saturating_sub(self.base_fee)
    }

    /// Whether the price has risen above these fees.
    pub(super) fn exceeds(self, fees: Fees) -> bool {
        fees.max < self.price() || fees.tip < self.market.tip
    }

    /// A fee cap so near the ceiling that nothing can replace it must cover every price up to there.
    fn rounded(self, fees: Fees) -> Fees {
        match fees.raised(fees, self.ceiling) {
            Some(_) => fees,
            None => Fees {
                max: self.ceiling,
                ..fees
            },
        }
    }

    /// The fees of a transaction that replaces none.
    pub(super) fn first(self) -> Fees {
        self.rounded(self.market.up_to(self.ceiling))
    }

    /// The fees that replace a transaction, if the ceiling allows that.
    pub(super) fn over(self, old: Fees) -> Option<Fees> {
        Some(self.rounded(old.raised(self.market, self.ceiling)?))
    }

    /// An eighth more tip, up to `most`, for a refused transaction whose fee cap cannot rise.
    pub(super) fn tip_only(self, old: Fees, most: u128) -> Option<Fees> {
        let max = self.ceiling;
        let unlimited = old.raised(self.market, u128::MAX)?;
        let tip = unlimited.tip.min(most).min(max);
        (tip > old.tip && self.price() <= max).then_some(Fees { max, tip })
    }

    /// Higher fees for a transaction that is in no block, if the price or the endpoint's answer gives a
    /// reason for them.
    pub(super) fn after(self, old: Fees, refusal: Option<Refusal>) -> Option<Fees> {
        let new = self.over(old)?;
        match refusal {
            Some(Refusal::Underpriced) => Some(new),
            // A rival with a higher tip than this does not wait because of its fee.
            Some(Refusal::Rival) => Some(Fees {
                tip: new.tip.min(self.most_tip()),
                ..new
            }),
            _ if self.exceeds(old) => Some(new),
            // Any other refusal says nothing about the fee.
            Some(_) => None,
            // The endpoint may have lost it, or the blocks may be empty. Room under the ceiling is kept
            // for a cancellation and for a rise of the price.
            None => (new.tip <= self.market.tip.saturating_mul(2)
                && new.max <= self.ceiling / 5 * 4)
                .then_some(new),
        }
    }
}

/// Formats a price in human-readable form.
pub(super) fn words(wei: u128) -> String {
    const GWEI: u128 = 1_000_000_000;
    match (wei / GWEI, wei % GWEI / 1_000_000) {
        (0, 0) => format!("{wei} wei"),
        (whole, 0) => format!("{whole} gwei"),
        (whole, part) => {
            let part = format!("{part:03}");
            format!("{whole}.{} gwei", part.trim_end_matches('0'))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GWEI: u128 = 1_000_000_000;

    fn fees(max: u128, tip: u128) -> Fees {
        Fees { max, tip }
    }

    #[test]
    fn the_market_is_twice_the_base_fee_and_the_median_tip() {
        for (base_fee, tips, market) in [
            (10, vec![3, 1, 2], fees(22, 2)),
            (10, vec![4, 1, 2, 3], fees(23, 3)),
            // One greedy maker of blocks, or one who takes nothing, changes nothing.
            (10, vec![2, 900, 2, 2, 0], fees(22, 2)),
        ] {
            let tips: Vec<_> = tips.into_iter().map(|tip| tip * GWEI).collect();
            let market = fees(market.max * GWEI, market.tip * GWEI);
            assert_eq!(Fees::market(base_fee * GWEI, &tips, 0), market);
        }
        assert_eq!(Fees::market(0, &[], 0), fees(LEAST_TIP, LEAST_TIP));
        assert_eq!(
            Fees::market(7, &[0; 20], 0),
            fees(14 + LEAST_TIP, LEAST_TIP)
        );
        assert_eq!(Fees::market(u128::MAX, &[1], 0).max, u128::MAX);
        assert_eq!(
            Fees::market(GWEI, &[GWEI], 25 * GWEI),
            fees(27 * GWEI, 25 * GWEI)
        );
    }

    #[test]
    fn a_replacement_pays_an_eighth_more_up_to_the_ceiling() {
        // What the old one paid, the market, the ceiling, and what the new one pays.
        for (old, market, ceiling, new) in [
            ((800, 80), (500, 50), 2_000, Some((900, 90))),
            ((800, 80), (1_500, 50), 2_000, Some((1_500, 90))),
            ((800, 80), (1_500, 200), 2_000, Some((1_500, 200))),
            ((800, 80), (500, 200), 2_000, Some((900, 200))),
            // Rounded up, and never the same.
            ((801, 1), (0, 0), 2_000, Some((902, 2))),
            ((9, 0), (0, 0), 2_000, Some((11, 1))),
            // The ceiling leaves a tenth, and less.
            ((800, 80), (1_500, 80), 880, Some((880, 90))),
            ((800, 80), (1_500, 80), 879, None),
            ((800, 800), (900, 800), 850, None),
            ((800, 80), (1_500, 80), 500, None),
        ] {
            let new = new.map(|(max, tip)| fees(max, tip));
            let (old, market) = (fees(old.0, old.1), fees(market.0, market.1));
            assert_eq!(old.raised(market, ceiling), new, "{old:?} {market:?}");
        }
    }

    #[test]
    fn prices_read_in_gwei() {
        for (wei, text) in [
            (7, "7 wei"),
            (12 * GWEI, "12 gwei"),
            (GWEI / 2, "0.5 gwei"),
            (100 * GWEI + 50_000_001, "100.05 gwei"),
        ] {
            assert_eq!(words(wei), text);
        }
    }

    #[test]
    fn no_more_than_the_ceiling_is_paid() {
        assert_eq!(fees(100, 10).up_to(50), fees(50, 10));
        assert_eq!(fees(100, 90).up_to(50), fees(50, 50));
        assert_eq!(fees(100, 10).up_to(500), fees(100, 10));
    }
}
