//! Turns what one node reports into findings, and names the cause of each, so that a cause and its
//! consequences are shown as one finding.

use quorate_node::DISK_ADVICE;
use quorate_protocol::command;
use quorate_wire::v1::{ChainStatus, InfoResponse, PeerNode};

use super::{Findings, Level};
use crate::output::NEVER_SEEN;

/// How many revisions the audit record may lag behind the replicated log without a warning.
pub(super) const AUDIT_LAG: u64 = 1_000;

/// A node cannot tell whether the others are down or it is cut off, so it must promise no standstill.
pub(crate) const TOO_FEW: &str =
    "this node sees too few trustees, but the others can still pay if t of them reach each other";

/// The cause of findings about TLS files that cannot be loaded.
pub(super) const TLS_FILES: &str = "TLS files";

/// The cause of findings about a trustee that cannot be reached, on whichever account.
pub(super) fn absent(name: &str) -> String {
    format!("absence of {name}")
}

/// The cause of findings that a lack of space on a trustee's machine explains.
pub(super) fn disk(trustee: &str) -> String {
    format!("disk of {trustee}")
}

fn ban(trustee: &str) -> String {
    format!("ban of {trustee}")
}

fn first_ban(peers: &[PeerNode]) -> Option<String> {
    peers.iter().find(|it| it.banned).map(|it| ban(&it.node_id))
}

fn restore(info: &InfoResponse) -> String {
    format!("restore of {}", info.node_id)
}

fn outage(info: &InfoResponse) -> Option<String> {
    let mut causes = info.causes.iter();
    causes
        .any(|it| matches!(&*it.cause, "chain_unavailable" | "endpoint_refuses"))
        .then(|| format!("endpoints of {}", hex::encode(&info.cluster_id)))
}

fn is_banned(info: &InfoResponse) -> bool {
    info.warnings.iter().any(|it| it.cause == "trustee_banned")
}

fn is_of_chain(info: &InfoResponse, detail: &str) -> bool {
    info.chain_status
        .iter()
        .flat_map(|it| &it.troubles)
        .any(|it| it.detail == detail)
}

/// Whether the rules no longer have this node's trustee or its keys.
pub(crate) fn has_left(info: &InfoResponse) -> bool {
    info.facts.as_ref().is_some_and(|facts| facts.left_rules)
}

/// Whether the node signs nothing for a while, because its sign guard is old or missing.
pub(crate) fn is_quarantined(info: &InfoResponse) -> bool {
    info.facts.as_ref().is_some_and(|facts| facts.quarantined)
}

/// Whether the node accepts only stops, because a disk is full.
pub(crate) fn has_full_disk(info: &InfoResponse) -> bool {
    info.causes.iter().any(|found| found.cause == "no_room")
}

/// Whether nodes are missing, and the cluster cannot lose another one.
pub(crate) fn has_no_spare(info: &InfoResponse) -> bool {
    info.warnings
        .iter()
        .any(|found| found.cause == "no_node_to_spare")
}

/// Reports one node's health. `missing` is the cause of an earlier finding about an unreachable peer.
pub(crate) fn examine(
    name: &str,
    account: Option<&str>,
    info: &InfoResponse,
    peers: &[PeerNode],
    missing: Option<String>,
    findings: &mut Findings,
) {
    let (own, stopped) = (&info.node_id, &info.signing_stopped);
    if has_left(info) {
        let advice = "first wait until the other trustees' nodes are ready under the new rules on every account \
             (see docs/operate/rules.md). Keep the old keys, because money at a former address may need them";
        findings.bad("signing", (name, stopped), advice);
        // The other nodes refuse this one, which explains everything else that it reports.
        return findings.caused_by(format!("removal of {own}"));
    }
    let is_quarantined = is_quarantined(info);
    let unsigned = (!stopped.is_empty()).then(|| {
        let (cause, advice) = match is_quarantined {
            true => (
                restore(info),
                "wait. A quarantine ends by itself, and a restart would make it begin again",
            ),
            false => (
                stopped.clone(),
                "follow QuorateSigningStopped in docs/alerts.md",
            ),
        };
        findings.bad("signing", (name, stopped), advice);
        findings.caused_by(cause.clone());
        cause
    });
    // A node with a full disk closes its streams, so its peers are not to blame.
    let is_full = has_full_disk(info);
    if !is_full {
        streams(name, account, info, peers, findings);
    }
    let down = peers
        .iter()
        .find(|it| !(it.connected || it.banned || it.refused));
    let missing = is_banned(info)
        .then(|| ban(own))
        .or(down.map(|it| absent(&it.node_id)))
        .or(missing);
    let no_quorum = match &info.facts {
        Some(facts) if facts.lacks_quorum => missing.clone(),
        _ => None,
    };
    let log = no_quorum.clone().unwrap_or(format!("log of {name}"));
    let lacks_log = info.causes.iter().any(|it| it.cause == "board_unavailable");
    for it in &info.causes {
        let (mut level, mut advice) = (Level::Bad, &*it.advice);
        let cause = match &*it.cause {
            "signing_stopped" if unsigned.is_some() => continue,
            "no_room" => Some(disk(own)),
            "not_in_service" if is_full => continue,
            "not_in_service" | "board_unavailable" | "writes_stalled" => {
                if no_quorum.is_some() || lacks_log && it.cause != "board_unavailable" {
                    advice = "";
                }
                Some(log.clone())
            }
            "board_quota" | "certificate_expiring" | "crl_expiring" => {
                level = Level::Warn;
                (it.cause != "board_quota").then(|| "expiry".to_owned())
            }
            "chain_unavailable" | "endpoint_refuses" => outage(info),
            "too_few_trustees" => first_ban(peers),
            "clock_off" => Some(format!("clock of {own}")),
            "audit_unavailable" | "projector_stalled" => Some(format!("audit of {name}")),
            "signer_unavailable" | "approvals_withheld" => Some(format!("signer of {own}")),
            _ => None,
        };
        let check = if is_of_chain(info, &it.detail) {
            "chain"
        } else {
            "ready"
        };
        findings.add(
            level,
            check,
            (name, format!("{}: {}", it.cause, it.detail)),
            advice,
        );
        findings.caused_by(cause);
    }
    // A fork leaves every node ready, so only this alert shows it.
    let tampering = info
        .alerts
        .iter()
        .find(|it| it.name == "QuorateStoreTampering");
    if let Some(alert) = tampering {
        let advice = "if another node holds a different log, follow \"Resolve a fork\" in \
                      docs/recover/data.md. This warning ends five minutes after the last such alert";
        findings.warn("board", (name, &alert.detail), advice);
    }

    let inactive = info.pbft.as_ref().filter(|pbft| !pbft.active && !is_full);
    // A cause may quote the summary, which is then not shown again.
    let inactive = inactive.filter(|pbft| {
        !info
            .causes
            .iter()
            .any(|it| it.detail.contains(&pbft.summary))
    });
    let inactive = inactive.map(|pbft| {
        let advice = "start every node that is down, and do not stop any other node until this \
             one takes part in PBFT again (see docs/operate/stores.md#pbft)";
        findings.warn(
            "pbft",
            (name, &pbft.summary),
            if no_quorum.is_some() { "" } else { advice },
        );
        let cause = if pbft.quiet && no_quorum.is_none() {
            restore(info)
        } else {
            log
        };
        findings.caused_by(cause.clone());
        cause
    });
    warnings(name, info, missing.or(unsigned).or(inactive), findings);
    match (info.in_service, info.ready) {
        (true, true) => findings.good("ready", name, "in service and ready"),
        (false, _) if info.causes.is_empty() => {
            let advice = "wait, and check the node's log output. The node is still reading the \
                 replicated log, or waiting for its store";
            findings.bad("ready", (name, "not in service"), advice);
        }
        _ => {}
    }
    if let Some(chain) = &info.chain_status
        && !is_full
    {
        chain_of(name, info, chain, findings);
    }
    let lag = info.queues.map_or(0, |queues| queues.audit_lag);
    if lag > AUDIT_LAG {
        let found = format!("the audit record is {lag} revisions behind the replicated log");
        let advice = "check the audit store, unless the cluster is overloaded. Payments wait for the \
             record if chain.audit_first is on, which is the default on the embedded ledger";
        findings.warn("audit", (name, found), advice);
        findings.caused_by(format!("audit of {name}"));
    }
}

/// `short_of` is the cause that would explain why the cluster has no node to spare.
fn warnings(name: &str, info: &InfoResponse, short_of: Option<String>, findings: &mut Findings) {
    let facts = info.facts.clone().unwrap_or_default();
    let has_too_few = info
        .warnings
        .iter()
        .any(|warning| warning.cause == "too_few_at_work");
    for warning in &info.warnings {
        let level = match warning.cause.as_str() {
            "revocations_ignored"
            | "ids_unchecked"
            | "key_file_changed"
            | "trustee_banned"
            | "too_few_at_work"
            | "policy_invalid"
            | "automation_stopped" => Level::Bad,
            // The checks of the chain and of the trustees report these.
            "no_trustee_to_spare" if info.rules.is_some() => continue,
            "no_node_to_spare" if has_too_few => continue,
            _ if is_of_chain(info, &warning.detail) => continue,
            "payment_waits" => {
                findings.good("payments", name, &warning.detail);
                continue;
            }
            _ => Level::Warn,
        };
        let found = format!("{}: {}", warning.cause, warning.detail);
        let cause = match warning.cause.as_str() {
            "paused" if facts.paused_by_restore => {
                let found =
                    "paused: it was restored from a backup, and nobody has confirmed the restore";
                let advice = "run `quorate status` on the node's machine, which says what to check and how to confirm it";
                findings.warn("ready", (name, found), advice);
                findings.caused_by(restore(info));
                continue;
            }
            "no_node_to_spare" if short_of.is_some() => {
                let found = format!(
                    "{}: {}. Stop no other node",
                    warning.cause, facts.nodes_at_work
                );
                findings.warn("ready", (name, found), "");
                findings.caused_by(short_of.clone());
                continue;
            }
            "payment_stuck" | "destination_unverified" => outage(info),
            "too_few_at_work" => short_of.clone(),
            "disk_low" => Some(disk(&info.node_id)),
            "trustee_banned" => Some(ban(&info.node_id)),
            "certificates_not_taken" => Some(TLS_FILES.to_owned()),
            _ => None,
        };
        let page = match warning.cause.as_str() {
            "watcher_doubtful" => "docs/build/bridge.md",
            "automation_stopped" if facts.watcher_stopped => "docs/build/bridge.md",
            "automation_stopped" => "docs/build/callbacks.md",
            "paused" | "policy_invalid" | "payee_unannounced" | "payee_stalled" => {
                "docs/operate/policy.md"
            }
            "decimals_unverified" => "docs/operate/policy.md#wrong-decimals",
            "revocations_ignored" => "docs/operate/certificates.md#revocation-lists",
            "trustee_banned" => "docs/recover/bans.md#lift-a-ban",
            "transactions_unrecorded" | "vote_requests_unrecorded" | "payee_steps_unrecorded" => {
                "docs/operate/upgrading.md"
            }
            "outcomes_unrecorded" => "docs/operate/audit.md#what-became-of-a-payment",
            "traces_unexported" => "docs/operate/tracing.md",
            "signer_slow" => "docs/operate/keys.md",
            "passkeys_missing" => "docs/operate/people.md",
            "ids_unchecked" => "docs/operate/accounts.md",
            "webhook_failing" => "docs/build/notifications.md",
            "waits_for_money" => "docs/pay/repeat.md",
            "destination_unverified" | "consent_required" => "docs/operate/rules.md",
            _ => "docs/operate/monitoring.md",
        };
        let advice = match warning.cause.as_str() {
            "waits_for_money" if info.chain == "ledger" => {
                "the development ledger takes no deposits, so decline the request or let it expire"
                    .to_owned()
            }
            "waits_for_money" => format!(
                "if money is missing, fund the account that `quorate info` shows. If a simulation \
                 fails, remove its cause. The request is then paid by itself, so decline it before \
                 you pay in another way (see {page})"
            ),
            "disk_low" => DISK_ADVICE.to_owned(),
            "too_few_at_work" => format!("{TOO_FEW}. Tell their operators, and stop no other node"),
            "deposits_held" => {
                "run that command, review its list with your colleagues, and then confirm it"
                    .to_owned()
            }
            "approval_held" => {
                "read the warnings in `quorate inbox`. Remove their cause, or decline the request"
                    .to_owned()
            }
            "key_file_changed" => {
                "do not restart the node, and delete no backup. Follow \"Restore a \
                 key file\" in docs/operate/backups.md"
                    .to_owned()
            }
            "task_failed" => "this is a bug in Quorate, so report it. Follow QuorateTaskFailed in \
                 docs/alerts.md, and never pay a waiting payment by other means"
                .to_owned(),
            "address_book_invalid" => {
                "correct the file, and then check it with `quorate addresses`".to_owned()
            }
            "certificates_not_taken" => {
                "correct the file before the node restarts. The node then loads it within a second"
                    .to_owned()
            }
            "overloaded" => "send fewer ballots, or give the nodes faster machines (see \"Back \
                 pressure\" in docs/build/clients.md)"
                .to_owned(),
            "payment_stuck" => "follow QuorateSubmissionStuck in docs/alerts.md, and never pay a \
                 waiting payment by other means"
                .to_owned(),
            _ => format!("{page} has the procedure"),
        };
        findings.add(level, "ready", (name, found), &advice);
        findings.caused_by(cause);
    }
}

fn streams(
    name: &str,
    account: Option<&str>,
    info: &InfoResponse,
    peers: &[PeerNode],
    findings: &mut Findings,
) {
    for peer in peers {
        let (word, _) = crate::output::stream_word(peer);
        let advice = match (peer.banned, peer.refused, peer.connected) {
            (_, false, true) => continue,
            // The ban explains the missing stream.
            (false, false, false) if is_banned(info) => continue,
            (true, ..) => &format!(
                "see the reason with `quorate violations`. If the ban is justified, do nothing. \
                 Otherwise t trustees must run {}",
                command!(on account, "quorate unban {}", peer.node_id)
            ),
            (_, true, _) => {
                "talk to the other operators. `quorate violations` shows this node's accusation. \
                 The refusal ends only after t trustees have banned the peer and t trustees \
                 have lifted that ban"
            }
            _ => &super::peers::advice(
                quorate_tls::Stage::named(&peer.last_error_stage),
                &peer.last_error,
                &peer.last_error_address,
                "`quorate setup accept FILE`, and with --dir unless the files are in /etc/quorate",
            ),
        };
        let id = &peer.node_id;
        let found = match word {
            NEVER_SEEN => format!("its stream to {id} is down, and it has never seen {id} start"),
            _ => format!("its stream to {id} is {word}"),
        };
        findings.warn("streams", (name, found), advice);
        findings.caused_by(match peer.banned || peer.refused {
            true => ban(&peer.node_id),
            false => absent(&peer.node_id),
        });
        if let Some(trouble) = crate::output::peer_trouble(peer) {
            findings.warn("streams", (name, trouble), "");
            findings.caused_by(absent(&peer.node_id));
        }
    }
    let banned = peers.iter().filter(|peer| peer.banned).count();
    let spare = info
        .rules
        .as_ref()
        .map(|rules| rules.total_nodes.saturating_sub(rules.threshold));
    if banned > 0 && spare == u32::try_from(banned).ok() {
        let found = "only t trustees are not banned, so every ballot needs all of their votes";
        findings.warn(
            "trustees",
            (name, found),
            "lift the bans that were mistakes: see `quorate unban --help`",
        );
        findings.caused_by(first_ban(peers));
    }
}

/// Reports the problems that a node has with its chain.
fn chain_of(name: &str, info: &InfoResponse, chain: &ChainStatus, findings: &mut Findings) {
    let kind = &info.chain;
    for trouble in &chain.troubles {
        if info.causes.iter().any(|it| it.detail == trouble.detail) {
            continue;
        }
        let level = match trouble.trouble.as_str() {
            "account_wrong" | "away" | "endpoints_disagree" | "finality_broken" | "refused"
            | "stale" => Level::Bad,
            _ => Level::Warn,
        };
        let found = format!("{}: {}", trouble.trouble, trouble.detail);
        let advice = match trouble.trouble.as_str() {
            "endpoint_left_out" | "endpoints_disagree" | "rate_limited" => {
                "docs/chains/endpoints.md explains how a node uses its endpoints".to_owned()
            }
            "money_left_behind" => "follow QuorateMoneyLeftBehind in docs/alerts.md".to_owned(),
            _ if matches!(kind.as_str(), "ethereum" | "ledger") => {
                format!("docs/chains/{kind}.md explains how a node pays on this chain")
            }
            _ => format!(
                "docs/chains/README.md lists what a payment can wait for and what to do, and \
                 docs/chains/{kind}.md has the details of this chain"
            ),
        };
        findings.add(level, "chain", (name, found), &advice);
        let is_outage = matches!(
            &*trouble.trouble,
            "away" | "stale" | "refused" | "endpoint_left_out" | "rate_limited" | "finality_late"
        );
        findings.caused_by(outage(info).filter(|_| is_outage));
    }
    if chain.troubles.is_empty() {
        let found = format!(
            "chain {}, block {}, final {}",
            chain.chain_id, chain.latest_block, chain.final_block
        );
        findings.good("chain", name, found);
    }
}

#[cfg(test)]
mod tests {
    use quorate_wire::v1::{ChainTrouble, HealthFacts, NotReadyCause, PbftStatus};

    use super::*;

    fn said(cause: &str, detail: &str) -> NotReadyCause {
        NotReadyCause {
            cause: cause.into(),
            detail: detail.into(),
            advice: "repair it".into(),
        }
    }

    /// The problems when three nodes report the same, and miss these peers.
    fn problems(info: &InfoResponse, down: &[&str]) -> Findings {
        let peer = |it: &&str| PeerNode {
            node_id: (*it).into(),
            ..PeerNode::default()
        };
        let mut findings = Findings::default();
        for name in ["a (x)", "a (y)", "a (z)"] {
            examine(
                name,
                None,
                info,
                &Vec::from_iter(down.iter().map(peer)),
                None,
                &mut findings,
            );
        }
        findings.merged()
    }

    #[test]
    fn the_advice_for_a_ban_names_the_trustee_and_the_account() {
        let banned = PeerNode {
            node_id: "bob".into(),
            banned: true,
            ..PeerNode::default()
        };
        let mut findings = Findings::default();
        streams(
            "a",
            Some("sol"),
            &InfoResponse::default(),
            &[banned],
            &mut findings,
        );
        let advice = &findings.0[0].advice;
        assert!(
            advice.ends_with("`quorate unban bob --account sol`"),
            "{advice}"
        );
    }

    #[test]
    fn the_advice_for_a_waiting_payment_fits_the_chain() {
        let advice = |chain: &str| {
            let info = InfoResponse {
                chain: chain.into(),
                warnings: vec![said("waits_for_money", "rent")],
                chain_status: Some(ChainStatus {
                    troubles: vec![ChainTrouble {
                        trouble: "fee_too_high".into(),
                        detail: "90 sat/vB".into(),
                    }],
                    ..ChainStatus::default()
                }),
                ..InfoResponse::default()
            };
            let all = problems(&info, &[]);
            Vec::from_iter(all.0.iter().map(|finding| finding.advice.as_str())).join("\n")
        };
        assert!(advice("bitcoin").contains("docs/chains/README.md"));
        assert!(advice("ethereum").contains("docs/chains/ethereum.md"));
        assert!(advice("ethereum").contains("fund the account"));
        assert!(!advice("ledger").contains("fund the account"));
    }

    #[test]
    fn one_cause_is_one_finding_and_hides_no_other() {
        // The details say nothing, so only the facts can lead to a diagnosis.
        let why = "some words";
        let stopped = |left_rules: bool| InfoResponse {
            facts: Some(HealthFacts {
                left_rules,
                quarantined: !left_rules,
                paused_by_restore: true,
                ..HealthFacts::default()
            }),
            signing_stopped: why.into(),
            causes: vec![said("signing_stopped", why)],
            warnings: vec![said("paused", why), said("no_node_to_spare", "2 of 3")],
            pbft: Some(PbftStatus {
                quiet: true,
                summary: "quiet".into(),
                ..PbftStatus::default()
            }),
            ..InfoResponse::default()
        };
        let outage = InfoResponse {
            causes: vec![said("chain_unavailable", "HTTP 503")],
            warnings: vec![said("payment_stuck", "rent")],
            chain_status: Some(ChainStatus {
                troubles: vec![ChainTrouble {
                    trouble: "away".into(),
                    detail: "HTTP 503".into(),
                }],
                ..ChainStatus::default()
            }),
            ..InfoResponse::default()
        };
        let alone = InfoResponse {
            causes: vec![said("not_in_service", ""), said("board_unavailable", why)],
            facts: Some(HealthFacts {
                lacks_quorum: true,
                ..HealthFacts::default()
            }),
            ..InfoResponse::default()
        };
        let mut restored = stopped(false);
        for (info, down, advice) in [
            (&restored, &[][..], "quorate status"),
            (&stopped(true), &["b", "c"], "Keep the old keys"),
            (&outage, &[], "never pay"),
            (&alone, &["b"], "the peer is running"),
        ] {
            let all = problems(info, down);
            let [one] = &all.0[..] else {
                panic!("{all:#?}")
            };
            assert_eq!(
                (one.level, &*one.subject),
                (Level::Bad, "a (x), a (y), a (z)")
            );
            assert!(one.advice.contains(advice), "{one:?}");
            assert_eq!(one.advice.contains("quarantine"), *info == restored);
        }
        restored.causes.push(said("clock_off", "1 h"));
        assert_eq!(problems(&restored, &["b"]).0.len(), 3);
    }
}
