//! Writes the messages that announce new payees, or confirm that they were stopped.
//!
//! A gateway chooses a name and a stop's reason. So the name comes after the address, and the reason is
//! left out.

use std::ops::Range;

use quorate_protocol::command;
use quorate_protocol::wire::{PayeeProposal, PayeeState};
use quorate_protocol::words::span;
use serde_json::{Value, json};

use super::message::{inert, rfc3339};
use super::{Format, Message, Sender};

/// Slack refuses a message of more than 50 blocks. The introduction takes up to four.
const MOST_SECTIONS: usize = 46;

/// The most bytes about payees in a message. Slack refuses long messages even with few blocks.
pub(super) const MOST_BYTES: usize = 10_000;

/// A message about payees.
pub struct Announcement {
    /// The places of the payees whose addresses it has.
    pub payees: Range<usize>,
    /// The message.
    pub message: Message,
}

/// The messages about payees that have the same state, people and delay. Each payee is in exactly one.
///
/// A program gets one message for each payee. Its answer starts the delay, so it must not be able to
/// accept a list of which it reads only the field `address`.
pub fn announcements(
    format: Format,
    sender: &Sender<'_>,
    payees: &[&PayeeProposal],
    delay_ms: u64,
) -> Vec<Announcement> {
    let mut all = Vec::new();
    let mut start = 0;
    while start < payees.len() {
        let count = match format {
            Format::Json => 1,
            Format::Slack => fitting(&payees[start..]).max(1),
        };
        let places = start..start + count;
        let message = match &payees[places.clone()] {
            [only] => about_one(format, sender, only, delay_ms),
            several => about_several(sender, several, delay_ms),
        };
        all.push(Announcement {
            payees: places,
            message,
        });
        start += count;
    }
    all
}

/// How many of the first payees fit into one of Slack's messages.
fn fitting(payees: &[&PayeeProposal]) -> usize {
    let (mut sections, mut bytes) = (0, 0);
    let fits = |payee: &&&PayeeProposal| {
        let lines = entry(payee);
        sections += lines.len();
        bytes += lines.iter().map(|line| inert(line).len()).sum::<usize>();
        sections <= MOST_SECTIONS && bytes <= MOST_BYTES
    };
    payees.iter().take_while(fits).count()
}

/// One payee of a list. Each warning has its own section, because Slack limits a section's length.
fn entry(payee: &PayeeProposal) -> Vec<String> {
    let PayeeProposal {
        id, name, address, ..
    } = payee;
    let mut lines = vec![format!("{address}\nID {id}. Name (not verified): {name}")];
    let warnings = payee.warnings.iter();
    lines.extend(warnings.map(|warning| format!("Warning about {id}: {}.", warning.message)));
    lines
}

pub(super) fn for_slack(lines: &[String]) -> Value {
    let section = |line: &String| json!({"type": "section", "text": {"type": "plain_text", "text": inert(line), "emoji": false}});
    json!({
        "text": lines[0],
        "blocks": Vec::from_iter(lines.iter().map(section)),
        "unfurl_links": false,
        "unfurl_media": false,
    })
}

fn about_several(sender: &Sender<'_>, payees: &[&PayeeProposal], delay_ms: u64) -> Message {
    let (first, count) = (payees[0], payees.len());
    let place = sender.place();
    let account = sender.account;
    let stop = command!(on account, "quorate addresses --stop {}", "ID");
    let mut lines = match first.state() {
        PayeeState::Stopped => vec![format!("These {count} payees in {place} were stopped or removed")],
        _ => vec![
            format!("{count} new payees in {place} have the addresses below"),
            format!(
                "{} has proposed them, and {} has confirmed them. They take effect {} after this message.",
                first.proposed_by, first.confirmed_by, span(delay_ms)
            ),
            "Compare each whole address in this message with the one that its payee gave you. If one \
             differs, or if these colleagues know nothing of it, stop it and tell your operator.".into(),
            format!(
                "Any approver can stop a payee on the Payees page, and a pause stops all of them. If the \
                 pages may be lying, only this command is sure to stop one: {}",
                stop.line()
            ),
        ],
    };
    lines.extend(payees.iter().flat_map(|payee| entry(payee)));
    let body = for_slack(&lines).to_string();
    let id = format!("msg_{}", &blake3::hash(body.as_bytes()).to_hex()[..32]);
    Message { id, body }
}

fn about_one(format: Format, sender: &Sender<'_>, it: &PayeeProposal, delay_ms: u64) -> Message {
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
    let body = match format {
        Format::Slack => for_slack(&lines),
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

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::Warning;

    use super::*;

    #[test]
    fn a_list_of_payees_is_split_within_slacks_limits_and_loses_nothing() {
        let warning = Warning {
            message: "&".repeat(400),
            ..Warning::default()
        };
        let payees = Vec::from_iter((0..300).map(|number| PayeeProposal {
            id: format!("{number:016x}"),
            name: "&".repeat(if number < 40 { 60 } else { 2 }),
            address: format!("bc1p{number:058}"),
            warnings: vec![warning.clone(); if number == 100 { 9 } else { 0 }],
            ..PayeeProposal::default()
        }));
        let payees = Vec::from_iter(&payees);
        for (format, most) in [(Format::Slack, 10), (Format::Json, 300)] {
            let all = announcements(format, &Sender::default(), &payees, 1_000);
            assert!(all.len() <= most, "{}", all.len());
            assert!(all.iter().flat_map(|one| one.payees.clone()).eq(0..300));
            for Announcement {
                payees: places,
                message,
            } in all
            {
                assert!(
                    payees[places]
                        .iter()
                        .all(|payee| message.body.contains(&payee.address))
                );
                let body: Value = serde_json::from_str(&message.body).unwrap();
                let blocks = body["blocks"].as_array().cloned().unwrap_or_default();
                assert!(blocks.len() <= 50);
                assert!(
                    blocks
                        .iter()
                        .all(|block| block["text"]["text"].as_str().unwrap().len() <= 3_000)
                );
            }
        }
    }
}
