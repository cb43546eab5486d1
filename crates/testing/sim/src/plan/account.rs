//! The steps for an account on Bitcoin, Cosmos or Solana. `pause` and `give-up` apply to a Safe too.
//! Amounts are in the chain's smallest unit, and `bitcoin` is another word for `account`.
//!
//! ```text
//! at 100 account deposit 600 times 3
//! at 200 account terms node1 estimate 150 max-fee 2000 daily 5000
//! at 300 account pause node1 for 4000
//! at 400 account root                      # `mistyped` may follow
//! at 500 account give-up tx-2 related pay  # or give-up, or none
//! at 600 account drain to 20000
//! at 700 account minimum 400
//! at 710 account landing 300
//! at 720 account endpoint node1 minimum 150
//! at 800 account empty for 30000
//! at 900 account unverified for 10000
//! at 910 account tokens 9000000            # a vote for 5000000 to 5999999 pays tokens
//! at 920 account seize to 4000
//! at 930 account give-up handover
//! ```
//!
//! Among the other steps, `stranger` uses the anchor or the next sequence, and `fee 2` triples the
//! market's price twice.

use quorate_protocol::attempt::Ceilings;

use super::text::Member;
use crate::tx::Tx;

/// Milliseconds between two blocks.
pub(crate) const BLOCK_MS: u64 = 1_000;

/// What an account begins with, which is also the amount of every root.
pub(crate) const FUNDS: u64 = 100_000_000;

/// What operators choose for the payments that hold up a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Related {
    /// They make no choice.
    None,
    /// They give those up too.
    GiveUp,
    /// They let those be paid.
    Pay,
}

impl Related {
    pub(crate) const ALL: &[Self] = &[Self::None, Self::GiveUp, Self::Pay];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::GiveUp => "give-up",
            Self::Pay => "pay",
        }
    }
}

/// What happens to an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccountAct {
    /// Somebody sends coins to the account.
    Deposit {
        /// The amount of each coin.
        units: u32,
        /// The number of coins.
        times: u8,
    },
    /// On Solana, somebody sends tokens to the account. Every handover of the plan names the token.
    Tokens {
        /// The amount.
        units: u32,
    },
    /// On Solana, the token's issuer takes tokens out of the account.
    Seize {
        /// What it leaves.
        left: u64,
    },
    /// All operators give up the next handover that has an attempt, and propose the change again.
    GiveUpHandover,
    /// A node gets another fee estimate, and other ceilings.
    Terms {
        /// Which node.
        node: usize,
        /// The estimate, as a percentage of the market's price. On Bitcoin, 0 means no estimate.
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
    /// The trustees name a new starting point. On Bitcoin that is a deposit which is in no block yet, and
    /// on Cosmos the next sequence.
    Root {
        /// Whether they name a starting point that does not exist instead.
        is_mistyped: bool,
    },
    /// All operators give a payment up as soon as they can, and repeat that after a restart.
    GiveUp {
        /// Which payment.
        tx: Tx,
        /// Their choice about the related payments.
        related: Related,
    },
    /// t owners take the money out with `quorate chain recover`.
    Drain {
        /// What they leave in the account.
        left: u64,
    },
    /// From now on the mempools of Bitcoin and Cosmos demand a price that the estimates do not show.
    Minimum {
        /// That price, as a percentage of the usual one.
        percent: u16,
    },
    /// From now on blocks demand a price that neither the estimates nor the mempools show.
    Landing {
        /// That price, as a percentage of the usual one.
        percent: u16,
    },
    /// On Bitcoin and Cosmos, one node's endpoint demands a price of its own from now on.
    Endpoint {
        /// Which node.
        node: usize,
        /// That price, as a percentage of the usual one.
        percent: u16,
    },
    /// Blocks take nothing from the mempool.
    Empty {
        /// For how long.
        for_ms: u64,
    },
    /// On Cosmos and Solana, the endpoints contradict the destination of a decided handover.
    Unverified {
        /// For how long.
        for_ms: u64,
    },
}

impl AccountAct {
    /// The words after `account` in a script with so many nodes.
    pub(crate) fn text(self, nodes: usize) -> String {
        let id = |index| Member { index, nodes };
        match self {
            Self::Deposit { units, times } => format!("deposit {units} times {times}"),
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
            Self::GiveUp { tx, related } => {
                format!("give-up {} related {}", tx.id(), related.name())
            }
            Self::Tokens { units } => format!("tokens {units}"),
            Self::Seize { left } => format!("seize to {left}"),
            Self::GiveUpHandover => "give-up handover".into(),
            Self::Drain { left } => format!("drain to {left}"),
            Self::Minimum { percent } => format!("minimum {percent}"),
            Self::Landing { percent } => format!("landing {percent}"),
            Self::Endpoint { node, percent } => format!("endpoint {} minimum {percent}", id(node)),
            Self::Empty { for_ms } => format!("empty for {for_ms}"),
            Self::Unverified { for_ms } => format!("unverified for {for_ms}"),
        }
    }
}
