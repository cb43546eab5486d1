//! Writes a log event for each event of the replicated log that the node applies. Events of
//! a transaction carry its trace id, which is the same on every trustee's node.

use quorate_protocol::ballot::{is_final, state_name};
use quorate_protocol::wire::{self, BoardEntry, board_event};
use quorate_protocol::words::{request_change, shown_reason, violation_word};
use quorate_protocol::{ClusterId, Rules, TxId, Value};
use quorate_telemetry::TraceId;

/// The manual promises a log filter with this name, so it must not follow the module's path.
const TARGET: &str = "quorate_node::monitoring::events";

/// The trace id of a transaction, as a log field. `None` if `tx_id` names no transaction.
pub(crate) fn trace_of(cluster_id: &ClusterId, tx_id: &str) -> Option<String> {
    let tx_id = TxId::new(tx_id).ok()?;
    Some(TraceId::of(cluster_id, &tx_id).to_string())
}

/// Logs the events of one entry. Voted values are included only if `values` is set.
pub fn tell(rules: &Rules, values: bool, entry: &BoardEntry) {
    let cluster_id = &rules.cluster_id();
    let value = |choice: &Option<wire::Choice>| {
        let value = Value::try_from(choice.as_ref().filter(|_| values)?).ok()?;
        Some(rules.words(&value))
    };
    use board_event::Event as E;
    for event in &entry.events {
        let (revision, tx_id) = (event.revision, &event.tx_id);
        // Derived only if the event is wanted.
        let trace = || trace_of(cluster_id, tx_id);
        match &event.event {
            Some(E::StateChanged(change)) if !is_final(change.from()) && !is_final(change.to()) => {
                tracing::debug!(
                    target: TARGET, revision, %tx_id, trace_id = trace(), from = state_name(change.from()),
                    to = state_name(change.to()), row = change.row,
                    reason = shown_reason(&change.reason), "ballot.state_changed"
                );
            }
            // Manual: A ballot changed its state. The event gives the old state, the new state, the
            // reason, and the row in the [table of
            // states](docs/design/protocol.md#states-of-a-ballot). The level is `info` if the old
            // or the new state is final, and otherwise `debug`.
            Some(E::StateChanged(change)) => tracing::info!(
                target: TARGET, revision, %tx_id, trace_id = trace(), from = state_name(change.from()),
                to = state_name(change.to()), row = change.row, reason = shown_reason(&change.reason),
                "ballot.state_changed"
            ),
            // Manual: The replicated log recorded a trustee's vote. `late` is true if the vote came
            // after the decision. The value is shown only if `telemetry.trace_values` is set.
            Some(E::VoteRecorded(vote)) => tracing::debug!(
                target: TARGET, revision, %tx_id, trace_id = trace(), node_id = %vote.node_id, late = vote.late,
                value = value(&vote.choice), "vote.recorded"
            ),
            // Manual: The replicated log recorded a violation. The event names the trustee and the
            // kind of violation.
            Some(E::ViolationFound(found)) => tracing::warn!(
                target: TARGET, revision, %tx_id, trace_id = trace(), node_id = %found.node_id,
                kind = violation_word(found.r#type()), "violation.found"
            ),
            // Manual: A trustee was banned. The event names the trustee and the kind of violation.
            Some(E::Banned(banned)) => tracing::warn!(
                target: TARGET, revision, node_id = %banned.node_id,
                kind = violation_word(banned.r#type()), "member.banned"
            ),
            Some(E::Unbanned(unbanned)) => {
                // Manual: The ban of a trustee was lifted.
                tracing::warn!(target: TARGET, revision, node_id = %unbanned.node_id, "member.unbanned");
            }
            // Manual: A member proposed new rules. `quorate rules diff` shows the changes.
            Some(E::RulesProposed(proposed)) => tracing::warn!(
                target: TARGET, revision, %tx_id, node_id = %proposed.node_id, changes = %proposed.changes,
                "rules.proposed: run `quorate rules diff` to see the changes"
            ),
            // Manual: New rules came into force, and a new epoch began.
            Some(E::RulesChanged(changed)) => tracing::warn!(
                target: TARGET, revision, %tx_id, epoch = changed.epoch, changes = %changed.changes,
                "rules.changed"
            ),
            // Manual: The replicated log recorded a change of a [request](docs/pay/approvals.md).
            // `change` says what happened, such as an approval, the release or the end of the
            // request.
            Some(E::RequestChanged(changed)) => tracing::info!(
                target: TARGET, revision, %tx_id, change = request_change(changed), "request.changed"
            ),
            _ => {
                // Manual: The replicated log produced an event that has no name of its own.
                tracing::trace!(target: TARGET, revision, %tx_id, trace_id = trace(), "board.event")
            }
        }
    }
}
