//! Checks when the TLS certificates and the revocation lists expire.

use std::time::Duration;

use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::metrics::{Meter, seconds};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::human;
use quorate_node_driver::peers::certificates::Certificates;
use quorate_tls::{OutwardTls, TlsMaterial};

const DAY_S: f64 = 86_400.0;

/// A renewal needs the founder and every trustee, so its alert comes well before the node is unready.
const CERTIFICATE_NOTICE_S: f64 = 7.0 * DAY_S;
const CRL_NOTICE_S: f64 = 2.0 * DAY_S;

/// The most lost revocations that a finding names.
const MOST_NAMED: usize = 10;

/// What is wrong with the TLS files. A file that expires within `margin` makes the node unready.
pub(super) fn findings(
    certificates: &Certificates,
    meter: &Meter,
    margin: Duration,
) -> Vec<Finding> {
    let tls = &certificates.tls;
    let mut found = Vec::new();
    for (what, left) in expiries(tls, certificates.outward.as_deref(), meter, wall_ms()) {
        let is_near = left <= margin.as_secs_f64();
        let condition = match what {
            "crl" if is_near => Condition::CrlExpiring,
            "crl" if left < CRL_NOTICE_S => Condition::CrlRenewalDue,
            "crl" => continue,
            _ if is_near => Condition::CertificateExpiring,
            _ if left < CERTIFICATE_NOTICE_S => Condition::CertificateRenewalDue,
            _ => continue,
        };
        let time = human::duration(Duration::try_from_secs_f64(left.abs()).unwrap_or_default());
        let detail = match left > 0.0 {
            true => format!("{what}: expires in {time}"),
            false => format!("{what}: expired {time} ago"),
        };
        found.push(Finding::new(condition, detail));
    }
    if tls.own_revoked() {
        let serial = &tls.own().serial;
        let detail = format!("this node's TLS certificate (serial number {serial}) is revoked");
        found.push(Finding::new(Condition::CertificateRevoked, detail));
    }
    let ignored = tls.ignored_revocations().into_iter();
    found.extend(ignored.map(|why| Finding::new(Condition::RevocationsIgnored, why)));
    found.extend(Finding::of(
        Condition::RevocationsLost,
        lost_revocations(tls),
    ));
    found.extend(Finding::of(
        Condition::RevocationsNotStored,
        tls.revocations_not_stored(),
    ));
    found.extend(Finding::of(
        Condition::CertificatesNotTaken,
        certificates.warning(),
    ));
    found
}

/// Names the revocations that only this node's memory still has.
fn lost_revocations(tls: &TlsMaterial) -> Option<String> {
    let lost = tls.lost_revocations();
    let named = lost.iter().take(MOST_NAMED);
    let mut named =
        Vec::from_iter(named.map(|lost| format!("{} from {}", lost.serial, lost.issuer)));
    if lost.len() > MOST_NAMED {
        named.push(format!("{} more", lost.len() - MOST_NAMED));
    }
    (!named.is_empty()).then(|| {
        format!(
            "the revocation lists no longer have these revoked TLS certificates, which this node \
             keeps refusing: {}",
            named.join("; ")
        )
    })
}

/// Returns the seconds until each certificate and revocation list expires, by metric label,
/// and updates those metrics.
pub(super) fn expiries(
    tls: &TlsMaterial,
    outward: Option<&OutwardTls>,
    meter: &Meter,
    now_ms: u64,
) -> Vec<(&'static str, f64)> {
    let expiries = tls.expiries();
    let outward = outward.map(OutwardTls::expiries);
    let left = |not_after_ms: u64| seconds(not_after_ms) - seconds(now_ms);
    let mut all = Vec::new();
    for (what, at) in [
        ("node", Some(expiries.own_ms)),
        ("ca", expiries.cluster_ca_ms),
        ("clients_ca", expiries.clients_ca_ms),
        ("etcd", outward.and_then(|outward| outward.own_ms)),
        ("etcd_ca", outward.and_then(|outward| outward.ca_ms)),
    ] {
        if let Some(at) = at {
            meter.certificate_expiry.of([what]).set(left(at));
            all.push((what, left(at)));
        }
    }
    const YEAR_S: f64 = 365.0 * DAY_S;
    meter.crl_expiry.set(expiries.crl_ms.map_or(YEAR_S, left));
    all.extend(expiries.crl_ms.map(|at| ("crl", left(at))));
    all
}
