//! Classifies an endpoint's refusal of a transaction, and suggests a remedy.
//!
//! Ethereum clients share no error codes, so this module matches on their messages. The result only
//! selects the next attempt and the advice. Whether a transaction was executed is always read from
//! the chain.

use quorate_chain::rpc::{RpcError, mentions};
use quorate_protocol::sends::Sent;

/// Why a transaction was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// No endpoint answered, or all have a rate limit.
    Unanswered,
    /// The pool wants a higher fee.
    Underpriced,
    /// The pool holds another transaction with this nonce, which this one does not outbid.
    Rival,
    /// The gas times the fee cap is above the endpoint's limit, which is 1 ether by default.
    FeeCap,
    /// The wallet cannot pay for the gas, or for a Layer 2 network's L1 fee.
    Funds,
    /// It has too many bytes or too much gas.
    TooLarge,
    /// The plan or the key does not allow sending.
    Forbidden,
    /// The answer is not understood.
    Other,
}

impl Refusal {
    pub(super) fn of(error: &RpcError) -> Self {
        let RpcError::Refused { code, message, .. } = error else {
            return Self::Unanswered;
        };
        let kinds: [(Self, &[&str]); 6] = [
            (Self::FeeCap, &["configured cap", "fee cap exceeded"]),
            (
                Self::Funds,
                &["insufficient", "exceeds account balance", "enough funds"],
            ),
            (Self::Rival, &["replace"]),
            (
                Self::Underpriced,
                &[
                    "underpriced",
                    "below minimum",
                    "base fee",
                    "fee too low",
                    "feetoolow",
                    "price too low",
                ],
            ),
            (Self::TooLarge, &["oversized", "too large", "gas limit"]),
            (
                Self::Forbidden,
                &[
                    "method",
                    "forbidden",
                    "your plan",
                    "not allowed",
                    "unauthorized",
                    "read-only",
                ],
            ),
        ];
        let found = kinds.iter().find(|(_, words)| mentions(message, words));
        // This is JSON-RPC's code for a method that does not exist.
        let other = if *code == -32_601 {
            Self::Forbidden
        } else {
            Self::Other
        };
        found.map_or(other, |(kind, _)| *kind)
    }

    /// What an operator can do.
    pub(super) fn advice(self) -> &'static str {
        match self {
            Self::Unanswered => "If that lasts, add another endpoint",
            Self::Other => {
                "Quorate does not understand this answer. If it lasts, ask the provider, or add another endpoint"
            }
            Self::Forbidden => {
                "Check that the endpoint's plan and key allow eth_sendRawTransaction, or add another endpoint"
            }
            Self::Underpriced => {
                "Each further try offers more. If the fee has reached its ceiling, raise chain.max_fee_gwei"
            }
            Self::Rival => {
                "An earlier transaction of the gas wallet waits there, and may still be executed. If that lasts, add or switch to another endpoint"
            }
            Self::FeeCap => {
                "Wait for lower fees, raise the endpoint's limit on fees (--rpc.txfeecap in geth, Reth and Bor), or add another endpoint. \
                 The limit counts a payment's whole gas limit, which follows from the rules' call_gas. Rules with a lower call_gas \
                 avoid this for later payments, but a payment that is signed already keeps its gas"
            }
            Self::Funds => {
                "Send ether to the gas wallet. On a Layer 2 network it also pays an L1 fee"
            }
            Self::TooLarge => {
                "If even a single payment is too large, the rules' call_gas is too high for this endpoint: add another one"
            }
        }
    }
}

/// What a refusal says about the transaction's fee.
pub(super) fn as_answer(error: &RpcError) -> Sent {
    match Refusal::of(error) {
        _ if is_known(error) => Sent::Held,
        Refusal::Underpriced => Sent::TooCheap(error.to_string()),
        Refusal::Rival => Sent::RivalHeld(error.to_string()),
        _ => Sent::Failed(error.to_string()),
    }
}

/// Whether a refusal is about the transaction itself, and not about the endpoint or its plan.
pub(super) fn is_verdict(error: &RpcError) -> bool {
    matches!(
        Refusal::of(error),
        Refusal::FeeCap | Refusal::Funds | Refusal::TooLarge
    )
}

/// Whether an endpoint says that it has this very transaction.
pub(super) fn is_known(error: &RpcError) -> bool {
    error.mentions(&[
        "already known",
        "alreadyknown",
        "already imported",
        "known transaction",
    ]) && !error.mentions(&["unknown"])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_real_clients_are_understood() {
        for (message, expected) in [
            ("replacement transaction underpriced", Refusal::Rival),
            ("ReplacementNotAllowed", Refusal::Rival),
            (
                "INTERNAL_ERROR: could not replace existing tx",
                Refusal::Rival,
            ),
            (
                "transaction gas price below minimum: gas tip cap 1, minimum needed 25000000000",
                Refusal::Underpriced,
            ),
            (
                "tx fee (1.10 ether) exceeds the configured cap (1.00 ether)",
                Refusal::FeeCap,
            ),
            (
                "insufficient funds for gas * price + value: balance 0",
                Refusal::Funds,
            ),
            ("Upfront cost exceeds account balance", Refusal::Funds),
            ("oversized data", Refusal::TooLarge),
            (
                "Sender doesn't have enough funds to send tx.",
                Refusal::Funds,
            ),
            ("exceeds block gas limit", Refusal::TooLarge),
            ("nonce too low", Refusal::Other),
        ] {
            let (code, message, data) = (-32000, message.to_owned(), None);
            let error = RpcError::Refused {
                meaning: quorate_chain::rpc::Meaning::NotUnderstood,
                what: "refused".into(),
                code,
                message,
                data,
            };
            assert_eq!(Refusal::of(&error), expected, "{error}");
        }
    }
}
