//! Shows a trustee's people the doubts that a colleague has accepted about the file of a run.

use std::collections::{BTreeSet, HashMap};

use quorate_invoice::Finding;
use quorate_node_driver::record::runs::Runs;

use super::assess::Row;
use super::facts::Viewer;

/// Each row of a run repeats so many of its accepted doubts, and a thousand rows still fit a response.
const SHOWN_DOUBTS: usize = 3;

const UNREADABLE: &str = "it is not known whether the requester has accepted a doubt, because runs.db \
                          cannot be read. Ask the requester";

/// The doubts of one run by the ids of their rows. Those about the whole run have an empty id.
type RunDoubts = HashMap<String, Vec<String>>;

/// Warns of the doubts that concern each of this trustee's own requests.
pub(super) async fn add(viewer: &Viewer<'_>, rows: &mut [&mut Row]) {
    let own_run = |row: &Row| {
        let run = row.run.as_ref()?;
        (run.requested_by == viewer.node.own.as_str()).then_some(run.expires_ms)
    };
    let expiries = BTreeSet::from_iter(rows.iter().filter_map(|row| own_run(row)));
    if expiries.is_empty() {
        return;
    }
    let node = viewer.node.clone();
    let reading = tokio::task::spawn_blocking(move || read(&node.runs, expiries));
    let runs = reading.await.unwrap_or_default();
    for row in rows {
        let Some(expires_ms) = own_run(row) else {
            continue;
        };
        let message = match runs.get(&expires_ms) {
            Some(doubts) => describe(doubts, row.item.tx_id.as_str()),
            None => Some(UNREADABLE.to_owned()),
        };
        row.add(message.map(|message| Finding::AcceptedDoubt.warning(message)));
    }
}

/// Reads each run once. It stops at the first error, because every further try could wait for a lock.
fn read(file: &Runs, expiries: BTreeSet<u64>) -> HashMap<u64, RunDoubts> {
    let mut runs = HashMap::<u64, RunDoubts>::new();
    for expires_ms in expiries {
        let Ok(doubts) = file.doubts(expires_ms) else {
            break;
        };
        let run = runs.entry(expires_ms).or_default();
        for doubt in doubts {
            run.entry(doubt.tx_id).or_default().push(doubt.message);
        }
    }
    runs
}

fn describe(doubts: &RunDoubts, tx_id: &str) -> Option<String> {
    let [of_row, of_run] = [tx_id, ""].map(|id| doubts.get(id).map_or(&[][..], Vec::as_slice));
    let count = of_row.len() + of_run.len();
    if count == 0 {
        return None;
    }
    let shown = of_row.iter().chain(of_run).take(SHOWN_DOUBTS);
    let mut text = Vec::from_iter(shown.map(String::as_str)).join("; ");
    if let more @ 1.. = count.saturating_sub(SHOWN_DOUBTS) {
        text += &format!("; and {more} more, which the run's page lists");
    }
    Some(format!("the requester was warned, and went on: {text}"))
}
