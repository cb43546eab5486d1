//! Writes human-readable keys into the log's store: the state of each ballot, the bans, t
//! and N. The node that currently writes the log updates them within two seconds. They
//! exist for operators, and no node reads them.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_log::LogStore;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_protocol::ballot::{Ballot, is_final, state_name};
use quorate_protocol::state::LogState;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{NodeId, TxId, Value};

use crate::record::feed::Feed;

/// What changes within this time is written together.
const TOGETHER: Duration = Duration::from_secs(1);

/// Ballots that are shown at once: they are looked up while the engine waits.
const MOST: usize = 4096;

/// Entries read at once.
const CHUNK: usize = 512;

/// What has changed.
#[derive(Default)]
struct Changed {
    ballots: BTreeSet<TxId>,
    members: BTreeSet<NodeId>,
}

/// Shows what the log says for as long as the node runs.
pub(crate) async fn show(store: Arc<dyn LogStore>, mailbox: Mailbox, feed: Arc<Feed>) {
    let mut heads = feed.heads();
    let mut shown = feed.head();
    let mut epoch = None;
    let mut put_off = BTreeSet::new();
    loop {
        if put_off.is_empty() && heads.wait_for(|head| *head > shown).await.is_err() {
            return;
        }
        tokio::time::sleep(TOGETHER).await;
        let writes = mailbox.look(|engine, _| engine.is_in_service() && engine.writes());
        let Ok(writes) = writes.await else { return };
        if !writes {
            shown = feed.head();
            if put_off.is_empty() {
                continue;
            }
        }
        let mut changed = Changed::default();
        while changed.ballots.len() < MOST
            && let Ok(entries) = feed.read(shown, CHUNK).await
            && let Some(last) = entries.last()
        {
            shown = last.revision;
            let events = entries.iter().flat_map(|entry| &entry.events);
            for event in events {
                changed.ballots.extend(TxId::new(&event.tx_id));
                if let Some(Event::Banned(wire)) = &event.event {
                    changed.members.extend(NodeId::new(&wire.node_id));
                }
                if let Some(Event::RulesChanged(wire)) = &event.event {
                    changed
                        .members
                        .extend(wire.left.iter().flat_map(|id| NodeId::new(id)));
                }
                if let Some(Event::Unbanned(wire)) = &event.event {
                    changed.members.extend(NodeId::new(&wire.node_id));
                }
            }
        }
        let overdue = std::mem::take(&mut put_off);
        let look = mailbox.look(move |engine, _| {
            let state = engine.state();
            // Most ballots end within the next round, so waiting for it saves half of the writes.
            let is_moving = |tx_id: &TxId| {
                !overdue.contains(tx_id)
                    && state.ballot(tx_id).is_some_and(|it| !is_final(it.state))
            };
            let moving: BTreeSet<_> = changed.ballots.extract_if(.., is_moving).collect();
            changed.ballots.extend(overdue);
            (keys(state, &changed), state.rules().clone(), moving)
        });
        let Ok((mut keys, rules, moving)) = look.await else {
            return;
        };
        put_off = moving;
        if epoch.replace(rules.epoch()) != Some(rules.epoch()) {
            keys.extend([
                (
                    "config/threshold".to_owned(),
                    Some(rules.threshold().to_string()),
                ),
                (
                    "config/total_nodes".to_owned(),
                    Some(rules.total().to_string()),
                ),
            ]);
        }
        if let Err(error) = store.show(keys).await {
            // Manual: The node could not write the human-readable status keys to the store. No node
            // reads these keys.
            tracing::debug!(%error, "store.not_shown");
        }
    }
}

fn keys(state: &LogState, changed: &Changed) -> Vec<(String, Option<String>)> {
    let ballots = changed.ballots.iter().map(|tx_id| {
        let value = state.ballot(tx_id).map(told);
        (format!("transaction_status/{tx_id}"), value)
    });
    let members = changed.members.iter().map(|node_id| {
        let ban = state.member(node_id).and_then(|member| member.ban.as_ref());
        let value = ban.map(|ban| {
            let kind = ban.kind.as_str_name();
            let proof = hex::encode(ban.proof.encode_to_vec());
            format!("{{\"reason\":\"{kind}\",\"proof\":\"{proof}\"}}")
        });
        (format!("banned/{node_id}"), value)
    });
    ballots.chain(members).collect()
}

fn told(ballot: &Ballot) -> String {
    let mut text = format!(
        "{{\"state\":\"{}\",\"rules_digest\":\"{}\"",
        state_name(ballot.state),
        ballot.rules.digest()
    );
    // Writing to a String does not fail.
    let _ = match &ballot.value {
        Some(Value::Number(number)) => write!(text, ",\"value\":\"{number}\""),
        Some(Value::Data(data)) => write!(text, ",\"data\":\"{}\"", hex::encode(data)),
        None => Ok(()),
    };
    if let Some(reservation) = &ballot.reservation {
        let _ = write!(
            text,
            ",\"account\":\"{}\",\"nonce\":{},\"payload\":\"{}\"",
            reservation.account,
            reservation.nonce,
            hex::encode(&reservation.payload)
        );
    }
    if ballot.given_up {
        text.push_str(",\"given_up\":true");
    }
    text.push('}');
    text
}
