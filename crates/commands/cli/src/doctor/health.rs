//! Turns what one node reports into findings, and names the cause of each, so that a cause and its
//! consequences are shown as one finding. The level and the advice come from the table of conditions.

mod causes;

use quorate_node::Condition;
use quorate_node::monitoring::alerts::Name;
use quorate_protocol::command;
use quorate_wire::v1::{InfoResponse, PeerNode};

use self::causes::Causes;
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

/// The cause of findings about the account's backups.
pub(super) const BACKUP: &str = "backup";

/// Whether a node of any version reports this condition.
pub(crate) fn has(info: &InfoResponse, condition: Condition) -> bool {
    let mut all = info.causes.iter().chain(&info.warnings);
    all.any(|reported| reported.cause == condition.word())
}

fn outage(info: &InfoResponse) -> Option<String> {
    (has(info, Condition::ChainUnavailable) || has(info, Condition::EndpointRefuses))
        .then(|| format!("endpoints of {}", hex::encode(&info.cluster_id)))
}

fn is_banned(info: &InfoResponse) -> bool {
    has(info, Condition::TrusteeBanned)
}

/// The first line about an account: whether it can pay, and otherwise whom to call.
pub(crate) fn first_line(standing: Option<&quorate_wire::v1::AccountStanding>) -> &str {
    standing.map_or(
        "The node is too old to say whether the account can pay.",
        |standing| &standing.summary,
    )
}

/// Whether the rules no longer have this node's trustee or its keys.
pub(crate) fn has_left(info: &InfoResponse) -> bool {
    info.facts.as_ref().is_some_and(|facts| facts.left_rules)
}

/// Whether the node signs nothing for a while, because its sign guard is old or missing.
pub(crate) fn is_quarantined(info: &InfoResponse) -> bool {
    info.facts.as_ref().is_some_and(|facts| facts.quarantined)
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
    let is_full = has(info, Condition::NoRoom);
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
    let mut causes = Causes {
        info,
        peers,
        name,
        account,
        log: log.clone(),
        has_no_quorum: no_quorum.is_some(),
        shortage: None,
    };
    for reported in &info.causes {
        causes.report(reported, Level::Bad, findings);
    }
    // A fork leaves every node ready, so only this alert shows it.
    let tampering = info
        .alerts
        .iter()
        .find(|alert| alert.name == Name::StoreTampering.alertname());
    if let Some(alert) = tampering {
        let advice = "if another node holds a different log, follow \"Resolve a fork\" in \
                      docs/recover/data.md. This warning ends five minutes after the last such alert";
        findings.warn("board", (name, &alert.detail), advice);
    }

    let total = info.rules.as_ref().map_or(0, |rules| rules.total_nodes);
    if let Some(pbft) = &info.pbft
        && pbft.quiet
        && total > 0
        && pbft.quorum >= total
    {
        let found = "it has lost its PBFT votes, and the other nodes alone are not a quorum";
        let advice = "waiting does not help. All operators follow \"Restart PBFT after several lost \
                      disks\" in docs/recover/data.md";
        findings.warn("pbft", (name, found), advice);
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
    causes.shortage = missing.or(unsigned).or(inactive).or(causes.own_obstacle());
    for reported in &info.warnings {
        causes.report(reported, Level::Warn, findings);
    }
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
        && chain.troubles.is_empty()
        && !is_full
    {
        let found = format!(
            "chain {}, block {}, final {}",
            chain.chain_id, chain.latest_block, chain.final_block
        );
        findings.good("chain", name, found);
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
            _ => &super::peers::advice_for(
                peer,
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

#[cfg(test)]
mod tests {
    use quorate_wire::v1::{ChainStatus, ChainTrouble, HealthFacts, NotReadyCause, PbftStatus};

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
                ..InfoResponse::default()
            };
            let all = problems(&info, &[]);
            Vec::from_iter(all.0.iter().map(|finding| finding.advice.as_str())).join("\n")
        };
        assert!(advice("ethereum").contains("fund the account"));
        assert!(!advice("ledger").contains("fund the account"));
    }

    #[test]
    fn a_condition_of_a_newer_node_keeps_its_own_level_and_advice() {
        let info = InfoResponse {
            warnings: vec![said("meteor", "it comes"), said("comet", "it passes")],
            conditions: vec![quorate_wire::v1::Condition {
                name: "meteor".into(),
                severity: "critical".into(),
                advice: "Take cover.".into(),
                ..Default::default()
            }],
            in_service: true,
            ..InfoResponse::default()
        };
        let all = problems(&info, &[]).0;
        assert_eq!((all[0].level, &*all[0].advice), (Level::Bad, "Take cover."));
        assert_eq!(
            (all[1].level, &*all[1].found),
            (Level::Warn, "comet: it passes")
        );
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
