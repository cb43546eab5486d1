//! Reports disks that are full or nearly full.

use quorate_node_common::monitoring::health::{Cause, Finding, Readiness};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::disk::Disks;

/// Adds the state of the disks to the other results of a check.
pub(super) fn report(disks: &Disks, meter: &Meter, readiness: &mut Readiness) {
    for (dir, space) in disks.spaces() {
        let free = meter.disk_free.of([dir.display().to_string()]);
        free.set(space.free_bytes as f64);
    }
    let shortage = disks.shortage();
    meter.disk_low.set(f64::from(shortage.is_some()));
    let Some(detail) = shortage else { return };
    if disks.has_room() {
        return readiness.warnings.push(("disk_low", detail));
    }
    // A full disk causes these too, and they would blame healthy peers, stores and endpoints.
    let causes = [
        Cause::LogUnavailable,
        Cause::WritesStalled,
        Cause::AuditUnavailable,
        Cause::ChainUnavailable,
    ];
    let warnings = [
        "no_node_to_spare",
        "too_few_at_work",
        "ids_unchecked",
        "outcomes_unrecorded",
    ];
    readiness
        .findings
        .retain(|finding| !causes.contains(&finding.cause));
    readiness
        .warnings
        .retain(|(word, _)| !warnings.contains(word));
    readiness.facts.lacks_quorum = false;
    readiness.facts.nodes_at_work.clear();
    readiness
        .findings
        .insert(0, Finding::new(Cause::NoRoom, detail));
}
