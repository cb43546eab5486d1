//! The checks behind `quorate doctor`, and the findings that they produce. `machine` checks one
//! node's files, keys, ports and stores on its own machine. `nodes` asks running nodes about their
//! health and compares their answers. `watchers` compares a policy with its source chains.
//! `accounts` compares the accounts of one trustee. `health` traces what one node reports to its
//! causes, and `upkeep` checks backups, policies and expiries. `quorate status` also uses those two.
//! `certificates` checks the TLS certificates with which this command calls the nodes.

pub(crate) mod accounts;
pub(crate) mod certificates;
pub(crate) mod directories;
pub(crate) mod headline;
pub(crate) mod health;
mod journal;
pub(crate) mod machine;
pub(crate) mod nodes;
mod payments;
mod peers;
mod signers;
pub(crate) mod upkeep;
mod watchers;

pub(crate) use headline::Headline;
pub(crate) use quorate_console::findings::{Findings, Level};
use quorate_node::monitoring::health::RENEWAL;

/// Checks when a TLS certificate or a revocation list expires. It is bad once expired, and a warning
/// in its last 30 days.
pub(crate) fn expiry(
    findings: &mut Findings,
    subject: impl ToString,
    not_after_ms: u64,
    now_ms: u64,
) {
    expiry_with_advice(findings, subject, not_after_ms, now_ms, RENEWAL);
    findings.caused_by("expiry".to_owned());
}

fn expiry_with_advice(
    findings: &mut Findings,
    subject: impl ToString,
    not_after_ms: u64,
    now_ms: u64,
    advice: &str,
) {
    const SOON_MS: u64 = 30 * 24 * 3600 * 1000;
    let until = crate::output::clock(not_after_ms);
    let left = not_after_ms.saturating_sub(now_ms);
    let (level, state, advice) = match left {
        0 => (Level::Bad, "expired at", advice),
        1..SOON_MS => (Level::Warn, "expires at", advice),
        _ => (Level::Good, "valid until", ""),
    };
    let found = format!("{state} {until}");
    findings.add(level, "certificate", (subject, found), advice);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_judged_by_the_time_left() {
        let day = 24 * 3600 * 1000;
        let now = 1_800_000_000_000;
        for (left, level) in [(31, Level::Good), (29, Level::Warn), (0, Level::Bad)] {
            let mut findings = Findings::default();
            expiry(&mut findings, "x", now + left * day, now);
            assert_eq!(findings.0[0].level, level, "{left}");
            assert_eq!(findings.0[0].advice.is_empty(), level == Level::Good);
        }
    }
}
