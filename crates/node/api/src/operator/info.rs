//! Implements `Info`, which reports the node's identity, health and queue lengths.

use std::time::Duration;

use quorate_chain::{Report, Wallet};
use quorate_engine::{PROTOCOL_MIN, PROTOCOL_VERSION};
use quorate_invoice::amount;
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::payments::trouble;
use quorate_node_common::monitoring::standing::standing_after_leaving;
use quorate_node_common::shared::clock;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::wire::{
    BallotCount, ChainStatus, ChainTrouble, GasWallet, InfoResponse, NotReadyCause, Queues,
};
use quorate_telemetry::LogHandle;

use super::Operators;
use crate::service::in_time;

const WEI_IN_GWEI: u128 = 1_000_000_000;

pub(super) async fn info(node: &Operators) -> Result<InfoResponse, ApiError> {
    let mut readiness = node.readiness.borrow().clone();
    let retirement = node.streams.retirement(readiness.account.as_deref());
    let mut facts = readiness.facts.clone();
    // The causes are those of the last health check, but PBFT's status is the present one.
    facts.lacks_quorum |= node.streams.lacks_quorum();
    let look = node.mailbox.look(move |engine, now| {
        // These two explain `signing_stopped`, so they must be from the same moment.
        facts.quarantined = retirement.is_none() && engine.is_quarantined(now);
        facts.left_rules = retirement.is_some() || engine.has_left_rules();
        // An operator who has just paused or resumed must not see the last health check's pause.
        facts.paused_by_restore = engine.is_paused_by_restore();
        let pause = engine.pause_refusal().map(|refusal| refusal.to_string());
        let ballots = engine.state().census().into_iter();
        let older = engine.state().holding_back(PROTOCOL_VERSION);
        let seen = InfoResponse {
            server_time_ms: now.wall_ms,
            generation: engine.generation(),
            in_service: engine.is_in_service(),
            signing_stopped: retirement
                .or(engine.signing_stopped(now))
                .unwrap_or_default(),
            facts: Some(facts),
            board_revision: engine.state().revision(),
            protocol: engine.state().protocol(),
            holding_back: older.map(ToString::to_string).collect(),
            ballots: ballots
                .map(|(state, count)| BallotCount {
                    state: state.into(),
                    count,
                })
                .collect(),
            ..InfoResponse::default()
        };
        (seen, engine.load(), pause)
    });
    let (seen, load, pause) = in_time(look).await??;
    // The last health check may still have counted this trustee as a member.
    if seen.facts.as_ref().is_some_and(|facts| facts.left_rules) {
        readiness.standing = standing_after_leaving();
    }
    let findings = &mut readiness.findings;
    findings.retain(|finding| finding.condition != Condition::Paused);
    findings.splice(..0, Finding::of(Condition::Paused, pause));
    let causes = readiness.causes().map(|finding| NotReadyCause {
        cause: finding.condition.word().to_owned(),
        detail: finding.detail.clone(),
        advice: finding.condition.advice(readiness.account.as_deref()),
    });
    let warnings = readiness.warnings().map(|finding| NotReadyCause {
        cause: finding.condition.word().to_owned(),
        detail: finding.detail.clone(),
        advice: String::new(),
    });
    let audit_revision = node.audit.known().revision;
    let rules = node.rules.get();
    let member = rules.member(&node.own);
    Ok(InfoResponse {
        node_id: node.own.to_string(),
        peer_id: member.map_or_else(Vec::new, |m| m.peer_id.0.to_vec()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_name: rules.cluster_name().to_owned(),
        cluster_id: rules.cluster_id().0.to_vec(),
        rules: Some(rules.summary()),
        started_ms: node.started_ms,
        protocol_min: PROTOCOL_MIN,
        protocol_max: PROTOCOL_VERSION,
        ready: readiness.is_ready(),
        causes: causes.collect(),
        coordinator: node.switch.kind().to_string(),
        pbft: node.streams.status(),
        audit_store: node.audit.store().backend().to_owned(),
        audit_revision,
        chain: node.chain.kind().to_owned(),
        listen_addr: node.addr.to_string(),
        health_addr: node.health_addr.map(|a| a.to_string()).unwrap_or_default(),
        certificate_not_after_ms: node.tls.own().not_after_ms,
        log_level: node.log.as_ref().map(LogHandle::level).unwrap_or_default(),
        queues: Some(Queues {
            mailbox: count(node.mailbox.waiting()),
            requests: count(load.requests),
            own_votes: count(load.own_votes),
            held_votes: count(load.held_votes),
            // Nothing of the log is held back any more.
            held_entries: 0,
            questions: count(load.questions),
            transactions: count(load.transactions),
            streams: count(load.streams),
            audit_lag: seen.board_revision.saturating_sub(audit_revision),
        }),
        warnings: warnings.collect(),
        standing: Some(readiness.account_standing()),
        conditions: Vec::from_iter(
            readiness
                .findings
                .iter()
                .map(|finding| readiness.describe(finding)),
        ),
        lacks_revocation_list: !node.tls.has_revocation_list(),
        alerts: node.alerts.firing(),
        chain_status: node.reports.report().map(|report| status(node, report)),
        ..seen
    })
}

/// The status of a chain that is reached over a network.
fn status(node: &Operators, report: Report) -> ChainStatus {
    let rules = node.rules.get();

    let approver = rules.member(&node.own).and_then(|m| m.chain_address);
    let millis = |seconds| clock::millis(Duration::try_from_secs_f64(seconds).unwrap_or_default());
    let troubles = report.troubles.into_iter().map(|trouble| ChainTrouble {
        trouble: trouble::word(trouble.kind).to_owned(),
        detail: trouble.detail,
    });
    // The released fields count in wei, which no chain with attempts does.
    let format = rules
        .settlement()
        .attempts()
        .and(rules.settlement().payments());
    let native = format.and_then(|it| it.assets().into_iter().next());
    let written = |units: Option<u128>| match units.zip(native.as_ref()) {
        Some((units, it)) => format!("{} {}", amount::write(units, it.decimals), it.symbol),
        None => String::new(),
    };
    let wallet = |wallet: Wallet| GasWallet {
        address: wallet.address,
        balance_gwei: u64::try_from(wallet.balance / WEI_IN_GWEI).unwrap_or(u64::MAX),
        payments: wallet.payments,
        balance: native.as_ref().map_or_else(String::new, |it| {
            format!("{} {}", amount::write(wallet.balance, 18), it.symbol)
        }),
    };
    ChainStatus {
        chain_id: rules.chain().chain_id.clone(),
        account: rules.settlement().account().unwrap_or_default(),
        approver: approver
            .filter(|_| native.is_none())
            .map_or_else(String::new, |address| address.to_string()),
        latest_block: report.latest_block,
        final_block: report.final_block,
        balance_wei: report
            .balance
            .filter(|_| native.is_none())
            .map(|wei| wei.to_string())
            .unwrap_or_default(),
        next_nonce: report.next_nonce,
        block_ms: millis(report.block_seconds),
        finality_ms: millis(report.finality_seconds),
        base_fee_wei: u64::try_from(report.base_fee).unwrap_or(u64::MAX),
        wallet: report.wallet.map(wallet),
        troubles: troubles.collect(),
        balance: written(report.balance),
        fee: written(node.chain.cost(1).map(|it| it.fee)),
    }
}

fn count(number: usize) -> u64 {
    number.try_into().unwrap_or(u64::MAX)
}
