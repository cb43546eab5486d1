//! The steps of a trustee's staff, who share one node. All their payments have the amount [`AMOUNT`].
//!
//! ```text
//! at 0 staff node1 rule hold 2 delay 3000     # or `rule approve`, or `rule allow`
//! at 100 staff node2 clerk request tx-60
//! at 200 staff node1 alice decline tx-60      # or approve, withdraw or cancel
//! at 300 staff node1 bob review tx-60
//! at 400 staff node1 bob overrule tx-60       # only the stops that his last review has shown
//! at 500 staff node1 alice withdraw tx-60 while-signing
//! at 600 staff node1 let-through
//! ```
//!
//! In a plan with such steps, nodes read their peers' clocks. Backups are marked
//! as `quorate backup` marks them, and `account pause` works on the ledger too.

use std::fmt;

use super::{Act, Plan};
use crate::tx::Tx;

/// The only amount to which a [`StaffRule`] applies.
pub const AMOUNT: u64 = 54_321;

/// The names in the callers' TLS certificates.
pub(crate) const CALLERS: &[&str] = &["alice", "bob", "service", "clerk"];

/// What a trustee's staff does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaffAct {
    /// The operator installs a policy with this rule. The policy allows all other values.
    Rule(StaffRule),
    /// From now on, the operator lets each proposed change of the rules through a pause.
    LetThrough,
    /// A caller calls the node.
    Call(Call),
}

/// What a policy demands before the trustee approves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaffRule {
    /// The node approves by itself.
    Approve,
    /// One caller must approve.
    Allow,
    /// Callers must approve, and then a delay must pass.
    Hold {
        /// How many callers.
        needed: usize,
        /// The delay after the last needed approval.
        delay_ms: u64,
    },
}

/// One call. The caller waits while the node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// Who calls.
    pub caller: &'static str,
    /// What the caller does.
    pub verb: Verb,
    /// Which payment.
    pub tx: Tx,
    /// Whether the caller waits until the node's signer is busy with the vote for that payment.
    pub awaits_signer: bool,
}

/// What a caller does with a payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Requests it as soon as no request for it is open.
    Request,
    /// Approves it without looking at any stop.
    Approve,
    /// Reads its stops.
    Review,
    /// Approves it, and overrules the stops that this caller has last read.
    Overrule,
    /// Declines it.
    Decline,
    /// Withdraws the trustee's approval.
    Withdraw,
    /// Cancels its request.
    Cancel,
}

impl Verb {
    pub(crate) const ALL: &[Self] = &[
        Self::Request,
        Self::Approve,
        Self::Review,
        Self::Overrule,
        Self::Decline,
        Self::Withdraw,
        Self::Cancel,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Request => "request",
            Self::Approve => "approve",
            Self::Review => "review",
            Self::Overrule => "overrule",
            Self::Decline => "decline",
            Self::Withdraw => "withdraw",
            Self::Cancel => "cancel",
        }
    }
}

impl fmt::Display for StaffAct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rule(StaffRule::Approve) => f.write_str("rule approve"),
            Self::Rule(StaffRule::Allow) => f.write_str("rule allow"),
            Self::Rule(StaffRule::Hold { needed, delay_ms }) => {
                write!(f, "rule hold {needed} delay {delay_ms}")
            }
            Self::LetThrough => f.write_str("let-through"),
            Self::Call(call) => {
                let when = if call.awaits_signer {
                    " while-signing"
                } else {
                    ""
                };
                write!(f, "{} {} {}{when}", call.caller, call.verb.name(), call.tx)
            }
        }
    }
}

impl Plan {
    /// Whether any trustee's staff acts.
    pub fn has_staff(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step.act, Act::Staff { .. }))
    }
}
