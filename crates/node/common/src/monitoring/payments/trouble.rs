//! Maps each problem of the chain to its alert, and says whether it makes the node unready.
//!
//! | trouble | alert | unready |
//! |---|---|---|
//! | `finality_broken` | `QuorateFinalityBroken` | yes |
//! | `account_wrong` | `QuorateAccountWrong` | yes |
//! | `away`, `stale` | `QuorateChainUnavailable` | yes |
//! | `endpoints_disagree` | `QuorateEndpointsDisagree` | yes |
//! | `refused` | `QuorateEndpointRefuses` | yes |
//! | `rate_limited` | `QuorateRateLimited` | |
//! | `endpoint_left_out` | `QuorateEndpointLeftOut` | |
//! | `finality_late` | `QuorateFinalityLate` | |
//! | `fee_too_high`, `nonce_blocked` | `QuorateSubmissionStuck` | |
//! | `wallet_low` | `QuorateWalletLow` | |
//! | `wallet_shared` | `QuorateWalletShared` | |
//! | `money_left_behind` | `QuorateMoneyLeftBehind` | |
//! | `no_fee_estimate` | `QuorateNoFeeEstimate` | |

use std::time::Duration;

use quorate_chain::{Report, TroubleKind};

use crate::monitoring::alerts::{About, Found, Name};
use crate::monitoring::health::{Cause, Finding};

/// How long a problem must last before it raises an alert. Shorter ones resolve themselves.
pub(super) const WORTH_AN_ALERT: Duration = Duration::from_secs(5);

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

/// A row of the table: the problem's name, its alert, and its cause in `/ready`.
fn row(kind: TroubleKind) -> (&'static str, Name, Option<Cause>) {
    use TroubleKind as T;
    match kind {
        T::FinalityBroken => {
            let cause = Cause::FinalityBroken;
            ("finality_broken", Name::FinalityBroken, Some(cause))
        }
        T::AccountWrong => {
            let cause = Cause::AccountWrong;
            ("account_wrong", Name::AccountWrong, Some(cause))
        }
        T::Away => {
            let cause = Cause::ChainUnavailable;
            ("away", Name::ChainUnavailable, Some(cause))
        }
        T::EndpointsDisagree => {
            let cause = Cause::EndpointsDisagree;
            ("endpoints_disagree", Name::EndpointsDisagree, Some(cause))
        }
        T::Stale => (
            "stale",
            Name::ChainUnavailable,
            Some(Cause::ChainUnavailable),
        ),
        T::Refused => (
            "refused",
            Name::EndpointRefuses,
            Some(Cause::EndpointRefuses),
        ),
        T::RateLimited => ("rate_limited", Name::RateLimited, None),
        T::EndpointLeftOut => ("endpoint_left_out", Name::EndpointLeftOut, None),
        T::FinalityLate => ("finality_late", Name::FinalityLate, None),
        T::FeeTooHigh => ("fee_too_high", Name::SubmissionStuck, None),
        T::NonceBlocked => ("nonce_blocked", Name::SubmissionStuck, None),
        T::WalletLow => ("wallet_low", Name::WalletLow, None),
        T::WalletShared => ("wallet_shared", Name::WalletShared, None),
        T::MoneyLeftBehind => ("money_left_behind", Name::MoneyLeftBehind, None),
        T::NoFeeEstimate => ("no_fee_estimate", Name::NoFeeEstimate, None),
    }
}

/// The problem's name in metrics and responses.
pub fn word(kind: TroubleKind) -> &'static str {
    row(kind).0
}

/// What keeps this node from being ready.
pub(crate) fn causes(report: &Report) -> impl Iterator<Item = Finding> {
    report.troubles.iter().filter_map(|trouble| {
        let (_, _, cause) = row(trouble.kind);
        Some(Finding::new(cause?, &trouble.detail))
    })
}

/// The problems that do not make this node unready, each with its name.
pub(crate) fn warnings(report: Report) -> impl Iterator<Item = (&'static str, String)> {
    report.troubles.into_iter().filter_map(|trouble| {
        let (word, _, cause) = row(trouble.kind);
        cause.is_none().then_some((word, trouble.detail))
    })
}

/// The alerts to raise if these problems last, at most one for each alert name.
pub(crate) fn alerts(report: &Report, about: &About) -> Vec<Found> {
    let mut found: Vec<Found> = Vec::new();
    for trouble in &report.troubles {
        let (_, name, _) = row(trouble.kind);
        if let Some(same) = found.iter_mut().find(|found| found.name == name) {
            same.detail = format!("{}; {}", same.detail, trouble.detail);
            continue;
        }
        found.push(Found {
            name,
            about: about.clone(),
            detail: trouble.detail.clone(),
            after: WORTH_AN_ALERT,
        });
    }
    found
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_chain::Trouble;

    use super::*;

    #[test]
    fn each_trouble_has_its_word_and_is_told_in_time() {
        let words: BTreeSet<_> = KINDS.into_iter().map(word).collect();
        assert_eq!(words.len(), KINDS.len());
        let troubles = KINDS.into_iter().map(|kind| Trouble {
            kind,
            detail: word(kind).to_owned(),
        });
        let report = Report {
            block_seconds: 12.0,
            troubles: troubles.collect(),
            ..Report::default()
        };
        let about = vec![("node_id", "node1".to_owned())];
        let found = alerts(&report, &about);
        // Two pairs share an alert.
        assert_eq!(found.len(), KINDS.len() - 2);
        let stuck = found.iter().find(|f| f.name == Name::SubmissionStuck);
        let stuck = stuck.unwrap();
        assert_eq!(
            (&*stuck.detail, stuck.after.as_secs()),
            ("fee_too_high; nonce_blocked", 5)
        );
        let causes: Vec<_> = causes(&report).map(|found| found.cause).collect();
        let stop = [
            Cause::FinalityBroken,
            Cause::AccountWrong,
            Cause::ChainUnavailable,
            Cause::EndpointsDisagree,
            Cause::ChainUnavailable,
            Cause::EndpointRefuses,
        ];
        assert_eq!(causes, stop);
    }
}
