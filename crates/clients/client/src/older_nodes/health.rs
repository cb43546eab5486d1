//! Reads the facts about a node's health from the sentences of versions before 0.3.0.
//!
//! These sentences are those of released programs, so they never follow a change of the wording.

use quorate_protocol::wire::{FailingKey, HealthFacts, InfoResponse, NotReadyCause};

/// Fills `facts` if the node is too old to send them. A current node always sends them.
pub fn complete_info(info: &mut InfoResponse) {
    if info.facts.is_none() {
        info.facts = Some(facts_in_sentences(info));
    }
}

fn facts_in_sentences(info: &InfoResponse) -> HealthFacts {
    let departures = [
        "the trustees removed ",
        "has had new keys",
        "left the rules",
    ];
    let causes = info.causes.iter().map(|cause| &cause.detail);
    let summary = info.pbft.iter().map(|pbft| &pbft.summary);
    HealthFacts {
        quarantined: info.signing_stopped.contains("(quarantine)"),
        left_rules: departures
            .iter()
            .any(|words| info.signing_stopped.contains(words)),
        lacks_quorum: causes
            .chain(summary)
            .any(|text| text.contains("members reached")),
        paused_by_restore: details(&info.warnings, "paused")
            .any(|detail| detail.starts_with("`quorate restore`")),
        watcher_stopped: details(&info.warnings, "automation_stopped")
            .any(|detail| detail.contains("watcher:")),
        failing_keys: details(&info.causes, "signer_unavailable")
            .filter_map(|detail| detail.split_once(": "))
            .map(|(name, error)| FailingKey {
                name: name.to_owned(),
                error: error.to_owned(),
            })
            .collect(),
        nodes_at_work: details(&info.warnings, "no_node_to_spare")
            .map(|detail| detail.trim_end_matches(". Start the missing nodes, and stop no other"))
            .collect(),
    }
}

fn details<'a>(all: &'a [NotReadyCause], cause: &'a str) -> impl Iterator<Item = &'a str> {
    all.iter()
        .filter(move |reported| reported.cause == cause)
        .map(|reported| reported.detail.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_older_node() -> InfoResponse {
        let said = |cause: &str, detail: &str| NotReadyCause {
            cause: cause.into(),
            detail: detail.into(),
            advice: String::new(),
        };
        InfoResponse {
            signing_stopped: "its journal was lost or is out of date (quarantine)".into(),
            causes: vec![
                said("board_unavailable", "PBFT: 1 of 4 members reached"),
                said("signer_unavailable", "the vote key: awskms:k: denied"),
            ],
            warnings: vec![
                said("paused", "`quorate restore` has paused this trustee"),
                said("automation_stopped", "watcher:bridge is held up"),
                said(
                    "no_node_to_spare",
                    "2 of 3. Start the missing nodes, and stop no other",
                ),
            ],
            ..InfoResponse::default()
        }
    }

    #[test]
    fn the_sentences_of_an_older_node_become_facts() {
        let mut info = of_older_node();
        complete_info(&mut info);
        let expected = HealthFacts {
            quarantined: true,
            left_rules: false,
            lacks_quorum: true,
            paused_by_restore: true,
            watcher_stopped: true,
            failing_keys: vec![FailingKey {
                name: "the vote key".into(),
                error: "awskms:k: denied".into(),
            }],
            nodes_at_work: "2 of 3".into(),
        };
        assert_eq!(info.facts, Some(expected));

        for sentence in [
            "the trustees removed bob in epoch 2: stop this node",
            "bob has had new keys since epoch 2",
            "the keys of this node left the rules in epoch 2",
        ] {
            info.signing_stopped = sentence.into();
            let facts = facts_in_sentences(&info);
            assert!(facts.left_rules && !facts.quarantined, "{sentence}");
        }
    }

    #[test]
    fn the_sentences_of_a_current_node_are_not_read() {
        let mut info = of_older_node();
        info.facts = Some(HealthFacts::default());
        complete_info(&mut info);
        assert_eq!(info.facts, Some(HealthFacts::default()));
    }
}
