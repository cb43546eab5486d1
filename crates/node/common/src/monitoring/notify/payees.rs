//! Writes the message that announces a new payee, or confirms that it was stopped.

use quorate_protocol::command;
use quorate_protocol::wire::{PayeeProposal, PayeeState};
use quorate_protocol::words::span;
use serde_json::json;

use super::message::{inert, rfc3339};
use super::{Format, Message, Sender};

/// A gateway chooses the name and a stop's reason. So the name comes last, and the reason is left out.
pub fn announcement(
    format: Format,
    sender: &Sender<'_>,
    it: &PayeeProposal,
    delay_ms: u64,
) -> Message {
    let (id, address) = (&it.id, &it.address);
    let place = sender.place();
    let account = sender.account;
    let stop = command!(on account, "quorate addresses --stop {}", id);
    let (kind, mut lines) = match it.state() {
        PayeeState::Stopped => ("stopped", vec![format!(
            "The payee {id} in {place} was stopped or removed. Its address was {address}"
        )]),
        _ => ("announced", vec![
            format!("A new payee in {place} has the address {address}"),
            format!(
                "{} has proposed it, and {} has confirmed it. It takes effect {} after this message.",
                it.proposed_by, it.confirmed_by, span(delay_ms)
            ),
            "Compare the whole address in this message with the one that the payee gave you. If it \
             differs, or if these colleagues know nothing of it, stop it and tell your operator.".into(),
            format!(
                "Any approver can stop it on the Payees page. If the pages may be lying, only this \
                 command is sure to stop it: {}",
                stop.line()
            ),
        ]),
    };
    lines.extend(
        it.warnings
            .iter()
            .map(|it| format!("Warning: {}.", it.message)),
    );
    lines.push(format!("Name (not verified): {}", it.name));
    let section = |line: &String| json!({"type": "section", "text": {"type": "plain_text", "text": inert(line), "emoji": false}});
    let body = match format {
        Format::Slack => json!({
            "text": lines[0],
            "blocks": Vec::from_iter(lines.iter().map(section)),
            "unfurl_links": false,
            "unfurl_media": false,
        }),
        Format::Json => json!({
            "type": format!("payee.{kind}"),
            "timestamp": rfc3339(it.since_ms),
            "data": {
                "cluster": sender.cluster, "cluster_id": sender.cluster_id, "account": account.unwrap_or_default(),
                "node_id": sender.node_id, "id": id, "name": it.name, "address": address,
                "proposed_by": it.proposed_by, "confirmed_by": it.confirmed_by, "delay_ms": delay_ms,
                "text": lines.join("\n"),
            },
        }),
    };
    Message {
        id: format!("msg_{id}_{kind}"),
        body: body.to_string(),
    }
}
