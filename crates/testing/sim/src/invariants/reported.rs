//! Finds the observations on which a conclusion rests. This reads the reports in the log's segments
//! itself, so that a bug in how the product counts them cannot hide.

use std::collections::BTreeSet;

use quorate_protocol::NodeId;
use quorate_protocol::statement::{ObservationBody, ReportBody};
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::wire::board_event::Event;

use super::verified_under;
use crate::world::World;

/// The members that have reported what an entry concludes, each with the round that it named.
pub(super) fn reporters(world: &World, entry: &BoardEntry) -> BTreeSet<(u32, NodeId)> {
    let concluded = entry.events.iter().find_map(|event| match &event.event {
        Some(Event::Concluded(concluded)) => Some((&event.tx_id, concluded)),
        _ => None,
    });
    let Some((tx_id, concluded)) = concluded else {
        return BTreeSet::new();
    };
    let says_so = |seen: &ObservationBody| {
        seen.tx_id.as_str() == tx_id
            && (seen.outcome, seen.block_number) == (concluded.outcome(), concluded.block_number)
            && (&seen.tx_hash, &seen.block_hash) == (&concluded.tx_hash, &concluded.block_hash)
    };
    let all = world.store().views().iter().flat_map(|view| view.reports());
    let names_it = |bytes: &[u8]| bytes.windows(tx_id.len()).any(|it| it == tx_id.as_bytes());
    let all = all.filter(|signed| names_it(&signed.statement));
    let rules = world.rules_of(tx_id);
    let mut found = BTreeSet::new();
    for (by, report) in all.filter_map(|it| verified_under::<ReportBody>(it, |_| rules).ok()) {
        let agreeing = report.observations.iter().filter(|seen| says_so(seen));
        found.extend(agreeing.map(|seen| (seen.round, by.clone())));
    }
    found
}
