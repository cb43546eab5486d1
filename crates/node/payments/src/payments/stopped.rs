//! Keeps a node from approving by itself what was requested for a payee that had been stopped.

use std::collections::BTreeMap;

use quorate_node_driver::record::journal::Proposal;
use quorate_protocol::TxId;
use quorate_protocol::payment::Address;

use super::assess::Row;
use super::facts::Viewer;

/// Says by digest why rows need a person: their ids were first requested before a stopped address
/// came into the address book, so whoever planted that address may have made them.
pub(super) async fn holds(viewer: &mut Viewer<'_>, rows: &[Row]) -> BTreeMap<Vec<u8>, String> {
    let journal = &viewer.node.journal;
    let stopped = match journal.run(|journal| journal.stopped_proposals()).await {
        Ok(stopped) if stopped.is_empty() => return BTreeMap::new(),
        Ok(stopped) => stopped,
        Err(error) => {
            let why = format!("the stopped payees cannot be read: {error}");
            let hold = |row: &Row| (row.payment.digest.clone(), why.clone());
            return rows.iter().map(hold).collect();
        }
    };
    let mut holds = BTreeMap::new();
    for row in rows {
        let payees = payees_of(viewer, row);
        for proposal in &stopped {
            let address = &proposal.view.address;
            if payees.iter().any(|payee| payee.as_str() == address)
                && !follows_readmission(viewer, &row.item.tx_id, proposal).await
            {
                let why = format!("the address {address} was {}", proposal.stop_words());
                holds.insert(row.payment.digest.clone(), why);
            }
        }
    }
    holds
}

/// Everybody whom a row pays, calls or gives an allowance.
fn payees_of(viewer: &Viewer<'_>, row: &Row) -> Vec<Address> {
    let action = row.item.action(&viewer.rules);
    let named = action.parts().iter().filter_map(|part| part.payee.clone());
    let movements = viewer.rules.movements(&action).into_iter();
    let paid = movements.map(|movement| movement.transfer.payee);
    paid.chain(named).collect()
}

/// Whether every request with an id, open or ended, is known to be later than the address's return.
async fn follows_readmission(viewer: &mut Viewer<'_>, tx_id: &TxId, stopped: &Proposal) -> bool {
    let Some(readmitted_ms) = stopped.readmitted_ms else {
        return false;
    };
    let id = tx_id.clone();
    let are_open_later = viewer.node.look(move |engine| {
        let requested = engine.state().requested(&id);
        let mut open = requested.iter().flat_map(|requested| &requested.all);
        open.all(|request| request.opened_ms > readmitted_ms)
    });
    if !are_open_later.await.unwrap_or(false) || viewer.catch_up().await.is_err() {
        return false;
    }
    let ended = viewer.closed(tx_id);
    // Only the last hundred requests are read, and a trustee can make that many.
    ended.len() < 100
        && ended
            .iter()
            .all(|request| request.opened_ms > readmitted_ms)
}
