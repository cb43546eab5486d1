//! The steps that test the guards of one node. Without them, a node's checks pass at once.
//!
//! ```text
//! at 100 guard node1 funds negative for 4000   # or screening, rules or account
//! at 100 guard node1 funds late 900 for 4000   # or never
//! at 200 guard node2 claim tx-60 for 3000      # another account of the trustee has the id
//! at 200 guard node2 claims-away for 3000
//! at 300 guard node3 give-up tx-60             # as soon as the node takes it
//! at 300 guard node3 give-up-for-good tx-60    # at any stage, as soon as protocol 10 is in force
//! at 900 guard node3 overrule tx-60
//! at 400 guard node1 refuse                    # the policy refuses the amount 76543 from now on
//! ```

use std::fmt;

use super::{Act, Plan};
use crate::tx::Tx;

/// The amount that a policy refuses after [`GuardAct::Refuse`].
pub const REFUSED: u64 = 76_543;

/// The direct ballot for that amount in random schedules.
pub(crate) const REFUSED_TX: Tx = Tx(290);

/// What happens at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GuardAct {
    /// The node answers one of its engine's checks in another way.
    Answer {
        /// Which check.
        check: Check,
        /// How.
        reply: Reply,
        /// For how long.
        for_ms: u64,
    },
    /// Another account of the trustee claims an id, unless this account has claimed it first.
    Claim {
        /// Which payment.
        tx: Tx,
        /// After this time, the other account releases the id.
        for_ms: u64,
    },
    /// The claims of the trustee's accounts cannot be read.
    ClaimsAway {
        /// For how long.
        for_ms: u64,
    },
    /// The operator gives a payment up. Before its nonce, only a node that is out of touch takes that.
    GiveUp(Tx),
    /// The operator gives an id up at any stage. t such give-ups end it for good before its nonce.
    GiveUpForGood(Tx),
    /// The operator overrules a give-up of either kind.
    Overrule(Tx),
    /// The operator makes the policy refuse the amount [`REFUSED`].
    Refuse,
}

/// A check that a node makes for its engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// Whether the account can pay a released request.
    Funds,
    /// Whether a request may be approved without a person.
    Screening,
    /// Whether proposed rules have consequences that no operator has accepted.
    Rules,
    /// Whether the account of proposed rules is as they describe it.
    Account,
}

/// How a node answers a check, other than by passing it at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The check passes after so many milliseconds.
    Late(u64),
    /// The check fails, or the endpoint that it needs does.
    Negative,
    /// No answer comes.
    Never,
}

impl Check {
    pub(crate) const ALL: &[Self] = &[Self::Funds, Self::Screening, Self::Rules, Self::Account];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Funds => "funds",
            Self::Screening => "screening",
            Self::Rules => "rules",
            Self::Account => "account",
        }
    }
}

impl fmt::Display for GuardAct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Answer {
                check,
                reply,
                for_ms,
            } => write!(f, "{} {reply} for {for_ms}", check.name()),
            Self::Claim { tx, for_ms } => write!(f, "claim {tx} for {for_ms}"),
            Self::ClaimsAway { for_ms } => write!(f, "claims-away for {for_ms}"),
            Self::GiveUp(tx) => write!(f, "give-up {tx}"),
            Self::GiveUpForGood(tx) => write!(f, "give-up-for-good {tx}"),
            Self::Overrule(tx) => write!(f, "overrule {tx}"),
            Self::Refuse => f.write_str("refuse"),
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Late(by_ms) => write!(f, "late {by_ms}"),
            Self::Negative => f.write_str("negative"),
            Self::Never => f.write_str("never"),
        }
    }
}

impl Plan {
    /// The steps that test the guards of a member's node.
    pub(crate) fn guard_acts(&self, member: usize) -> impl Iterator<Item = GuardAct> {
        self.steps.iter().filter_map(move |step| match step.act {
            Act::Guard { node, act } if node == member => Some(act),
            _ => None,
        })
    }
}
