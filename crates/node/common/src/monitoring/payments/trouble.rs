//! Names each problem of the chain, and gives the condition that it is.

use quorate_chain::TroubleKind;

use crate::monitoring::conditions::Condition;

/// Every kind there is.
pub(crate) const KINDS: [TroubleKind; 15] = [
    TroubleKind::FinalityBroken,
    TroubleKind::AccountWrong,
    TroubleKind::Away,
    TroubleKind::EndpointsDisagree,
    TroubleKind::Stale,
    TroubleKind::Refused,
    TroubleKind::RateLimited,
    TroubleKind::EndpointLeftOut,
    TroubleKind::FinalityLate,
    TroubleKind::FeeTooHigh,
    TroubleKind::NonceBlocked,
    TroubleKind::WalletLow,
    TroubleKind::WalletShared,
    TroubleKind::MoneyLeftBehind,
    TroubleKind::NoFeeEstimate,
];

/// The condition under which a problem is reported.
pub(crate) fn condition(kind: TroubleKind) -> Condition {
    match kind {
        TroubleKind::Away | TroubleKind::Stale => Condition::ChainUnavailable,
        TroubleKind::Refused => Condition::EndpointRefuses,
        TroubleKind::FinalityBroken => Condition::FinalityBroken,
        TroubleKind::AccountWrong => Condition::AccountWrong,
        TroubleKind::EndpointsDisagree => Condition::EndpointsDisagree,
        TroubleKind::RateLimited => Condition::RateLimited,
        TroubleKind::EndpointLeftOut => Condition::EndpointLeftOut,
        TroubleKind::FinalityLate => Condition::FinalityLate,
        TroubleKind::FeeTooHigh => Condition::FeeTooHigh,
        TroubleKind::NonceBlocked => Condition::NonceBlocked,
        TroubleKind::WalletLow => Condition::WalletLow,
        TroubleKind::WalletShared => Condition::WalletShared,
        TroubleKind::MoneyLeftBehind => Condition::MoneyLeftBehind,
        TroubleKind::NoFeeEstimate => Condition::NoFeeEstimate,
    }
}

/// The problem's name in metrics and responses. Three were released under names of their own.
pub fn word(kind: TroubleKind) -> &'static str {
    match kind {
        TroubleKind::Away => "away",
        TroubleKind::Stale => "stale",
        TroubleKind::Refused => "refused",
        other => condition(other).word(),
    }
}

/// Whether the chain's client finds this condition.
pub fn is_of_chain(wanted: Condition) -> bool {
    KINDS.into_iter().any(|kind| condition(kind) == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_trouble_keeps_its_released_name() {
        assert_eq!(
            KINDS.map(word).join(" "),
            "finality_broken account_wrong away endpoints_disagree stale refused rate_limited \
             endpoint_left_out finality_late fee_too_high nonce_blocked wallet_low wallet_shared \
             money_left_behind no_fee_estimate"
        );
    }
}
