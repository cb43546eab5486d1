//! The steps that have an effect only with `chain bitcoin`. Amounts are in satoshis.
//!
//! ```text
//! at 100 bitcoin deposit 600 times 3
//! at 200 bitcoin terms node1 estimate 150 max-fee 2000 daily 5000
//! at 300 bitcoin pause node1 for 4000
//! at 400 bitcoin root                  # `mistyped` may follow
//! ```
//!
//! Among the other steps, `stranger` spends the anchor, and `fee 2` triples the market's rate twice.

use quorate_protocol::attempt::Ceilings;

use super::text::Member;

/// Milliseconds between two blocks.
pub(crate) const BLOCK_MS: u64 = 1_000;

/// The amount of every root.
pub(crate) const ROOT_SATOSHIS: u64 = 100_000_000;

/// What people do with a Bitcoin account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BitcoinAct {
    /// Somebody sends coins to the account.
    Deposit {
        /// The amount of each coin.
        satoshis: u32,
        /// The number of coins.
        times: u8,
    },
    /// A node gets another fee estimate, and ceilings that last until the faults end.
    Terms {
        /// Which node.
        node: usize,
        /// The estimate, as a percentage of the market's rate.
        percent: u64,
        /// The ceilings.
        ceilings: Ceilings,
    },
    /// An operator runs `quorate pause`, and later `quorate resume`.
    Pause {
        /// At which node.
        node: usize,
        /// For how long.
        for_ms: u64,
    },
    /// The trustees make a deposit, and name it as the root without waiting for a block.
    Root {
        /// Whether they name a coin that does not exist instead.
        is_mistyped: bool,
    },
}

impl BitcoinAct {
    /// The words after `bitcoin` in a script with so many nodes.
    pub(crate) fn text(self, nodes: usize) -> String {
        let id = |index| Member { index, nodes };
        match self {
            Self::Deposit { satoshis, times } => format!("deposit {satoshis} times {times}"),
            Self::Terms {
                node,
                percent,
                ceilings,
            } => format!(
                "terms {} estimate {percent} max-fee {} daily {}",
                id(node),
                ceilings.max_fee,
                ceilings.max_daily_fees
            ),
            Self::Pause { node, for_ms } => format!("pause {} for {for_ms}", id(node)),
            Self::Root { is_mistyped: false } => "root".into(),
            Self::Root { is_mistyped: true } => "root mistyped".into(),
        }
    }
}
