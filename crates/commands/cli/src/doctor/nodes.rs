//! The checks of `quorate doctor` for running nodes. They ask each node about its health, with an
//! operator certificate, and then check that all nodes agree on the cluster, the rules, the version
//! and the time.

use std::time::Instant;

use quorate_wire::v1::{InfoRequest, InfoResponse, PeerNode, PeersRequest};

use super::{Findings, Headline, Level, expiry, health, upkeep};
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::notices;
use crate::output::{Out, clock_ms, short_hex};
use crate::remote::Target;

/// A clock offset from this many milliseconds on is a warning.
const CLOCKS_WARN_MS: i64 = 1_000;

/// A clock offset from this many milliseconds on is bad, because votes will soon be refused. It is
/// half the default clock skew of the rules.
const CLOCKS_BAD_MS: i64 = 15_000;

/// One node's answers.
pub(crate) struct Seen {
    name: String,
    account: Option<String>,
    pinned: Option<String>,
    info: InfoResponse,
    peers: Vec<PeerNode>,
    /// The node's clock minus this machine's clock, in milliseconds.
    off_ms: i64,
}

/// Asks each node and looks at the answers. Returns what each says about its account.
pub(crate) async fn examine(
    targets: Vec<Target>,
    out: Out,
    findings: &mut Findings,
) -> Vec<Headline> {
    for target in &targets {
        super::machine::secret(&target.context.key, findings);
    }
    let asked = targets.iter().map(ask);
    let answers = futures_util::future::join_all(asked).await;
    let mut seen = Vec::new();
    let mut headlines = Vec::new();
    for (target, answer) in targets.iter().zip(answers) {
        headlines.push(Headline::new(
            &target.name,
            answer.as_ref().ok().map(|seen| &seen.info),
        ));
        match answer {
            Ok(answer) => seen.push(answer),
            Err(failure) => unreachable_node(target, &failure, findings),
        }
    }
    for node in &seen {
        one(node, findings);
    }
    seen.retain(|it| !health::has_left(&it.info));
    for target in &targets {
        if let Some(node) = seen.iter().find(|it| it.name == target.name) {
            upkeep::of_node(target, &node.info, out, findings).await;
            notice(target, out, findings).await;
        }
    }
    together(&seen, findings);
    let serves = |target: &&Target| {
        seen.iter()
            .any(|it| it.name == target.name && it.info.in_service)
    };
    if let Some(target) = targets.iter().find(serves) {
        super::payments::examine(target, findings).await;
    }
    if let Some(why) = seen
        .iter()
        .find_map(|node| crate::output::held_back(&node.info))
    {
        findings.warn(
            "upgrade",
            ("cluster", why),
            "upgrade and start those nodes. The cluster works meanwhile. If a member is gone for \
             good, remove it from the rules",
        );
    }
    let without_list = seen.iter().filter(|node| node.info.lacks_revocation_list);
    let names: Vec<_> = without_list.map(|node| node.name.as_str()).collect();
    if !names.is_empty() {
        findings.warn(
            "revocation",
            (names.join(", "), "mtls.crl_path is not set, so `certs revoke` has no effect"),
            "make a list as \"Revocation lists\" in docs/operate/certificates.md describes, name it \
             in mtls.crl_path, and restart the node",
        );
    }
    headlines
}

/// Warns if the node's network, or a token in its address book, is reported to end.
async fn notice(target: &Target, out: Out, findings: &mut Findings) {
    let asked = async { notices::of_node(&Client::connect(target)?).await };
    match asked.await {
        Ok(notice) => notices::report(notice, findings),
        Err(why) => out.note(format!(
            "note: the network and the tokens of {} were not checked: {why}",
            target.name
        )),
    }
}

fn unreachable_node(target: &Target, failure: &Failure, findings: &mut Findings) {
    let advice = failure.advice().unwrap_or("check the node's log output");
    let check = if failure.reason() == Some("WRONG_CLUSTER") {
        "cluster"
    } else {
        "node"
    };
    findings.bad(check, (&target.name, failure), advice);
    findings.caused_by(
        (failure.exit() == Exit::Unavailable).then(|| health::absent(&upkeep::trustee(target))),
    );
}

async fn ask(target: &Target) -> Outcome<Seen> {
    let node = Client::connect(target)?;
    // The first call opens the connection, so only the second is used to compare clocks.
    let peers = node.peers(PeersRequest {}).await?.peers;
    let (began, wall_ms) = (Instant::now(), clock_ms());
    let info = node.info(InfoRequest {}).await?;
    let half_ms = u64::try_from(began.elapsed().as_millis() / 2).unwrap_or(0);
    let here = wall_ms + half_ms;
    let off = i128::from(info.server_time_ms) - i128::from(here);
    Ok(Seen {
        name: target.name.clone(),
        account: target.context.account.clone(),
        pinned: target.context.cluster_id.clone(),
        info,
        peers,
        off_ms: i64::try_from(off).unwrap_or(i64::MAX),
    })
}

fn one(node: &Seen, findings: &mut Findings) {
    let (name, info) = (&node.name, &node.info);
    health::examine(
        name,
        node.account.as_deref(),
        info,
        &node.peers,
        None,
        findings,
    );
    if health::has_left(info) {
        return;
    }
    expiry(findings, name, info.certificate_not_after_ms, clock_ms());
    let cluster_id = hex::encode(&info.cluster_id);
    if let Some(pinned) = node.pinned.as_ref().filter(|pinned| **pinned != cluster_id) {
        let found =
            format!("belongs to cluster {cluster_id}, but the context expects cluster {pinned}");
        let advice = "compare the cluster ids with the other trustees. Either this is another \
             cluster with the same name, or the context is outdated";
        findings.bad("cluster", (name, found), advice);
    }
}

/// Names the members that have another version than this command. A trustee can ask only its own
/// node, which knows the versions of the peers that it has reached.
fn versions(seen: &[Seen], findings: &mut Findings) {
    let own = env!("CARGO_PKG_VERSION");
    let mut others = Vec::new();
    for node in seen {
        others.push((&node.info.node_id, &node.info.version));
        others.extend(node.peers.iter().map(|it| (&it.node_id, &it.version)));
    }
    others.retain(|it| !it.1.is_empty() && it.1 != own);
    if others.is_empty() && !seen.is_empty() {
        findings.good("version", format!("{} nodes", seen.len()), own);
    }
    for (name, version) in others {
        let found = format!("last reported {version}, but this command has {own}");
        let advice = "finish the upgrade of the nodes and of this command \
             (see docs/operate/upgrading.md)";
        findings.warn("version", (name, found), advice);
    }
}

/// Compares the nodes with each other.
fn together(seen: &[Seen], findings: &mut Findings) {
    clocks(seen, findings);
    let of = |say: fn(&InfoResponse) -> String| -> Vec<(String, String)> {
        let said = seen.iter().map(|node| (node.name.clone(), say(&node.info)));
        said.collect()
    };
    alike(
        &of(|info| short_hex(&info.cluster_id)),
        ("cluster", Level::Bad),
        "compare the cluster ids. Nodes of different clusters never accept each other's votes",
        findings,
    );
    let digest = |info: &InfoResponse| {
        let rules = info.rules.clone().unwrap_or_default();
        format!("epoch {}, {}", rules.epoch, short_hex(&rules.digest))
    };
    alike(
        &of(digest),
        ("rules", Level::Bad),
        "run `quorate rules show --history` for each node, and check again. All nodes need the \
         same rules, and a node in an earlier epoch must first catch up with the replicated log",
        findings,
    );
    versions(seen, findings);
}

fn clocks(seen: &[Seen], findings: &mut Findings) {
    let mut offs: Vec<_> = seen.iter().map(|node| node.off_ms).collect();
    offs.sort_unstable();
    // Compare with the median, so that one wrong clock, including this machine's, does not make the
    // others look wrong.
    let Some(middle) = offs.get(offs.len() / 2).copied() else {
        return;
    };
    for node in seen {
        let off = node.off_ms - middle;
        let found = format!("differs by {off} ms from the median of the nodes' clocks");
        let level = match off.abs() {
            CLOCKS_BAD_MS.. => Level::Bad,
            CLOCKS_WARN_MS.. => Level::Warn,
            _ => Level::Good,
        };
        let advice = match level {
            Level::Good => "",
            _ => {
                "synchronise the node's clock with NTP. A vote is refused if its time is off by \
                 more than the clock skew in the rules"
            }
        };
        findings.add(level, "clock", (&node.name, found), advice);
        findings.caused_by(format!("clock of {}", node.info.node_id));
    }
    if middle.abs() >= CLOCKS_WARN_MS {
        let found = format!("differs by {} ms from the nodes' clocks", -middle);
        let advice =
            "synchronise this machine's clock with NTP, especially if votes are signed here";
        findings.warn("clock", ("this machine", found), advice);
    }
}

/// Reports each node whose answer differs from the most common answer.
fn alike(
    said: &[(String, String)],
    (check, level): (&'static str, Level),
    advice: &str,
    findings: &mut Findings,
) {
    let count = |text: &String| said.iter().filter(|(_, other)| other == text).count();
    let Some((_, most)) = said.iter().max_by_key(|(_, text)| count(text)) else {
        return;
    };
    let mut others = said.iter().filter(|(_, text)| text != most).peekable();
    if others.peek().is_none() {
        findings.good(check, format!("{} nodes", said.len()), most);
    }
    for (name, text) in others {
        let found = format!("has {text}, but most nodes have {most}");
        findings.add(level, check, (name, found), advice);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(name: &str, off_ms: i64) -> Seen {
        Seen {
            name: name.into(),
            account: None,
            pinned: None,
            info: InfoResponse::default(),
            peers: Vec::new(),
            off_ms,
        }
    }

    fn levels(findings: &Findings, check: &str) -> Vec<(String, Level)> {
        let of_check = findings.0.iter().filter(|f| f.check == check);
        of_check.map(|f| (f.subject.clone(), f.level)).collect()
    }

    #[test]
    fn a_clock_is_held_against_the_middle_one() {
        let nodes = [
            seen("a", 2),
            seen("b", -3),
            seen("c", 2_000),
            seen("d", 40_000),
            seen("e", 1),
        ];
        let mut findings = Findings::default();
        clocks(&nodes, &mut findings);
        let expected = [
            ("a", Level::Good),
            ("b", Level::Good),
            ("c", Level::Warn),
            ("d", Level::Bad),
            ("e", Level::Good),
        ];
        assert_eq!(
            levels(&findings, "clock"),
            expected.map(|(name, level)| (name.to_owned(), level))
        );
        // This machine's own clock, and nobody else's.
        let mut findings = Findings::default();
        clocks(&[seen("a", -5_000), seen("b", -5_010)], &mut findings);
        let found = levels(&findings, "clock");
        assert_eq!(
            found.last(),
            Some(&("this machine".to_owned(), Level::Warn))
        );
        assert_eq!(findings.count(Level::Warn), 1);
    }

    #[test]
    fn who_differs_from_most_is_named() {
        let said = |versions: &[&str]| -> Vec<_> {
            let named = versions.iter().enumerate();
            named
                .map(|(i, v)| (format!("node{i}"), (*v).to_owned()))
                .collect()
        };
        let mut findings = Findings::default();
        alike(
            &said(&["1", "1", "2"]),
            ("version", Level::Warn),
            "x",
            &mut findings,
        );
        assert_eq!(
            levels(&findings, "version"),
            [("node2".to_owned(), Level::Warn)]
        );
        let mut findings = Findings::default();
        alike(
            &said(&["1", "1"]),
            ("version", Level::Warn),
            "x",
            &mut findings,
        );
        assert_eq!(
            levels(&findings, "version"),
            [("2 nodes".to_owned(), Level::Good)]
        );
        let mut nodes = [seen("a", 0), seen("b", 0)];
        nodes[0].info.version = env!("CARGO_PKG_VERSION").into();
        nodes[1].info.version = "0.0.1".into();
        nodes[1].info.node_id = "bob".into();
        let mut findings = Findings::default();
        together(&nodes, &mut findings);
        assert_eq!(
            levels(&findings, "version"),
            [("bob".to_owned(), Level::Warn)]
        );
    }

    #[test]
    fn what_a_node_says_of_itself_becomes_a_finding() {
        let mut node = seen("a", 0);
        node.pinned = Some("00".repeat(32));
        node.info.signing_stopped = "STORE_ROLLBACK: it ends at 3".into();
        node.info.queues = Some(quorate_wire::v1::Queues {
            audit_lag: health::AUDIT_LAG + 1,
            ..Default::default()
        });
        node.info.chain_status = Some(Default::default());
        node.info.causes = vec![quorate_wire::v1::NotReadyCause {
            cause: "finality_broken".into(),
            ..Default::default()
        }];
        node.info.chain_status.as_mut().unwrap().troubles = vec![Default::default()];
        node.peers = vec![PeerNode {
            node_id: "b".into(),
            ..PeerNode::default()
        }];
        let mut findings = Findings::default();
        one(&node, &mut findings);
        for (check, level) in [
            ("signing", Level::Bad),
            ("cluster", Level::Bad),
            ("streams", Level::Warn),
            ("audit", Level::Warn),
            ("chain", Level::Bad),
        ] {
            assert_eq!(
                levels(&findings, check),
                [("a".to_owned(), level)],
                "{check}"
            );
        }
        let silent = findings
            .0
            .iter()
            .find(|f| f.level != Level::Good && f.advice.is_empty());
        assert_eq!(silent, None);
    }
}
