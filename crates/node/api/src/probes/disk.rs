//! Reports disks that are full or nearly full.

use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::disk::Disks;

/// A full disk causes these too, and they would blame healthy peers, stores and endpoints.
const CONSEQUENCES: [Condition; 6] = [
    Condition::LogUnavailable,
    Condition::WritesStalled,
    Condition::AuditUnavailable,
    Condition::ChainUnavailable,
    Condition::IdsUnchecked,
    Condition::OutcomesUnrecorded,
];

/// Adds the state of the disks to the other results of a check.
pub(super) fn report(disks: &Disks, meter: &Meter, readiness: &mut Readiness) {
    for (dir, space) in disks.spaces() {
        let free = meter.disk_free.of([dir.display().to_string()]);
        free.set(space.free_bytes as f64);
    }
    let shortage = disks.shortage();
    meter.disk_low.set(f64::from(shortage.is_some()));
    let Some(detail) = shortage else { return };
    let findings = &mut readiness.findings;
    if disks.has_room() {
        return findings.push(Finding::new(Condition::DiskLow, detail));
    }
    findings.retain(|finding| !CONSEQUENCES.contains(&finding.condition));
    findings.insert(0, Finding::new(Condition::NoRoom, detail));
    readiness.facts.lacks_quorum = false;
}
